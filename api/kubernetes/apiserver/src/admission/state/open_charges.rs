//! Requests that have charged a ResourceQuota, and may not have stored their objects yet.
//!
//! The quota controller reads a quota and then counts the objects. If it missed one that is charged but not stored, it
//! would give that share away a second time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Longest wait for these requests. One of them may be waiting for the webhook of another quota.
const PATIENCE: Duration = Duration::from_secs(5);

/// The namespace of each request, with a token that its end cancels.
#[derive(Default)]
pub struct OpenCharges(Mutex<Vec<(String, CancellationToken)>>);

impl OpenCharges {
    /// Opens a charge until the result is dropped.
    pub fn open(&self, namespace: &str) -> DropGuard {
        let token = CancellationToken::new();
        let mut all = self.0.lock();
        all.retain(|(_, token)| !token.is_cancelled());
        all.push((namespace.to_owned(), token.clone()));
        token.drop_guard()
    }

    /// Waits for the charges of a namespace that are open now, but not for later ones.
    pub async fn closed(&self, namespace: &str) {
        let open: Vec<_> =
            self.0.lock().iter().filter(|(own, _)| own == namespace).map(|(_, token)| token.clone()).collect();
        let all = futures_util::future::join_all(open.iter().map(CancellationToken::cancelled));
        let _ = tokio::time::timeout(PATIENCE, all).await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_count_waits_only_for_the_earlier_charges_of_its_namespace() {
        let charges = OpenCharges::default();
        let (earlier, _elsewhere) = (charges.open("a"), charges.open("b"));
        let mut closed = pin!(charges.closed("a"));
        assert!(closed.as_mut().now_or_never().is_none());
        let _later = charges.open("a");
        drop(earlier);
        assert!(closed.now_or_never().is_some());
    }
}
