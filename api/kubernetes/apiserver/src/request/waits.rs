//! The time that a request spends in queues and admission webhooks. The service level indicator leaves it out.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::time::{Duration, Instant};

tokio::task_local! {
    /// The sum of the waits, and the end of the last one.
    static WAITS: Cell<(Duration, Option<Instant>)>;
}

/// Runs a request, and also returns how long it has waited.
pub async fn measure<F: Future>(request: Pin<&mut F>) -> (F::Output, Duration) {
    WAITS.scope(Cell::default(), async { (request.await, WAITS.with(|waits| waits.get().0)) }).await
}

/// Counts as waiting until it is dropped. Waits at the same time count once.
pub struct Wait(Instant);

impl Wait {
    pub fn begin() -> Wait {
        Wait(Instant::now())
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        // A request whose client has left is no longer measured.
        let _ = WAITS.try_with(|waits| {
            let (sum, last) = waits.get();
            let now = Instant::now();
            waits.set((sum + (now - last.map_or(self.0, |end| end.max(self.0))), Some(now)));
        });
    }
}
