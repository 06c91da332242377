//! Work that an advance waits for although no task of the runtime can run, such as a request to another process.
//!
//! Nothing is counted until the clock is enabled.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::state::CLOCK;

static ACTIVITY: Mutex<Activity> = Mutex::new(Activity { count: 0, pending: BTreeMap::new(), last: String::new() });

struct Activity {
    count: u64,
    /// Descriptions of the living guards, the oldest first.
    pending: BTreeMap<u64, String>,
    /// Description of the guard that was dropped last.
    last: String,
}

/// Keeps an advance from moving the clock. Its owner must not wait for the cluster's time.
#[must_use]
pub struct Busy(Option<u64>);

impl Busy {
    /// `describe` is called only during an advance.
    pub fn new(describe: impl FnOnce() -> String) -> Busy {
        if !CLOCK.is_enabled() {
            return Busy(None);
        }
        let description = if CLOCK.is_held() { describe() } else { String::new() };
        let activity = &mut *ACTIVITY.lock();
        activity.count += 1;
        activity.pending.insert(activity.count, description);
        Busy(Some(activity.count))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        if let Some(serial) = self.0 {
            let mut activity = ACTIVITY.lock();
            activity.last = activity.pending.remove(&serial).unwrap_or_default();
        }
    }
}

/// Counts the arrival of data of a watch.
pub(crate) fn note_input() {
    if CLOCK.is_enabled() {
        ACTIVITY.lock().count += 1;
    }
}

/// The number of guards and inputs so far.
pub fn count() -> u64 {
    ACTIVITY.lock().count
}

/// Whether a guard lives.
pub fn is_busy() -> bool {
    !ACTIVITY.lock().pending.is_empty()
}

/// Describes the oldest guard, or else the one that was dropped last. Empty if it precedes the advance.
pub fn describe() -> String {
    let activity = ACTIVITY.lock();
    activity.pending.values().next().unwrap_or(&activity.last).clone()
}
