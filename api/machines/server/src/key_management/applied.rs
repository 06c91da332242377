//! The service account keys in this server's API server. They come straight from the store, so that a full disk does
//! not delay a revocation.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use kelson_kube::Gateway;

use crate::records::Records;

/// The verifying keys, and when they were applied.
#[derive(Default)]
pub struct AppliedKeys(Mutex<Option<(Vec<String>, Instant)>>);

impl AppliedKeys {
    /// Applies the latest keys that this server has seen.
    pub fn update(&self, gateway: &Gateway, records: &Records) -> Result<()> {
        let mut applied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = records.known.borrow().clone();
        let verifying = keys.verifying_keys();
        if applied.as_ref().is_none_or(|(present, _)| *present != verifying) {
            gateway.replace_service_account_keys(&keys.service_account_key, &verifying)?;
            *applied = Some((verifying, Instant::now()));
        }
        Ok(())
    }

    /// Applies each change. Runs until it is dropped.
    pub async fn follow(&self, gateway: &Gateway, records: &Records) -> Result<()> {
        let mut known = records.known.subscribe();
        loop {
            self.update(gateway, records)?;
            known.changed().await?;
        }
    }

    /// Time for which the API server has noted the uses of earlier keys.
    pub fn age(&self) -> Duration {
        let applied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        applied.as_ref().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}
