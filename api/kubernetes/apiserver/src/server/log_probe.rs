//! The health check `log`: whether a write to standard error is stuck, as behind a full pipe.

use std::io::Write;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Shortest time between two flushes.
const INTERVAL: Duration = Duration::from_secs(60);
/// Longest time of a flush, as in kube-apiserver.
const PATIENCE: Duration = Duration::from_secs(120);

/// Whether the log of this process takes lines.
pub fn is_flowing() -> bool {
    static PROBE: Mutex<Probe> = Mutex::new(Probe(None));

    // A flush waits for the lock that a stuck write holds.
    PROBE.lock().check(Instant::now(), || drop(std::io::stderr().flush()))
}

/// The start and the thread of the last flush. There is at most one such thread.
struct Probe(Option<(Instant, JoinHandle<()>)>);

impl Probe {
    fn check(&mut self, now: Instant, flush: impl FnOnce() + Send + 'static) -> bool {
        if let Some((began, thread)) = &self.0 {
            let age = now.saturating_duration_since(*began);
            if age < INTERVAL || !thread.is_finished() {
                return age < PATIENCE;
            }
        }

        self.0 = std::thread::Builder::new().spawn(flush).ok().map(|thread| (now, thread));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_that_is_stuck_for_two_minutes_fails_the_check_until_it_ends() {
        let (release, released) = std::sync::mpsc::channel::<()>();
        let start = Instant::now();
        let mut probe = Probe(None);

        assert!(probe.check(start, move || released.recv().unwrap()));
        assert!(probe.check(start + INTERVAL, || ()));
        assert!(!probe.check(start + PATIENCE, || ()));

        release.send(()).unwrap();
        while !probe.check(start + PATIENCE, || ()) {
            assert!(start.elapsed() < INTERVAL);
            std::thread::yield_now();
        }
    }
}
