//! Leases for objects that expire: Events.

use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::store::Store;
use tokio::sync::Mutex;

use crate::status::ApiResult;

/// Maximum number of objects with one lease: kube-apiserver's own number.
const MAX_OBJECTS: u32 = 1_000;

/// Longest time for which one lease is handed out.
const MAX_REUSE: Duration = Duration::from_secs(60);

/// Hands out leases, one for many objects, as a lease each would cost more than the objects.
#[derive(Default)]
pub struct EventLeases(Mutex<Option<Current>>);

struct Current {
    id: i64,
    granted: Instant,
    objects: u32,
}

impl EventLeases {
    /// A lease that lives at least `ttl` from now, and at most a twentieth or a minute longer, whichever is less. A
    /// `ttl` below one second means no expiry, and gives 0.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn lease(&self, store: &dyn Store, ttl: Duration) -> ApiResult<i64> {
        if ttl.as_secs() == 0 {
            return Ok(0);
        }

        let reuse = Duration::from_secs(ttl.as_secs() / 20).min(MAX_REUSE);
        let mut current = self.0.lock().await;
        if let Some(current) = &mut *current
            && current.granted.elapsed() < reuse
            && current.objects < MAX_OBJECTS
        {
            current.objects += 1;
            return Ok(current.id);
        }
        let seconds = ttl.saturating_add(reuse).as_secs();
        let id = store.grant_lease(i64::try_from(seconds).unwrap_or(i64::MAX)).await?;
        *current = Some(Current { id, granted: Instant::now(), objects: 1 });
        Ok(id)
    }
}
