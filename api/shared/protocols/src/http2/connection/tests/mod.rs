//! Tests of both ends: with each other, with hyper, and with frames that are written by hand.

mod exchanges;
mod violations;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

use super::state::Shared;
use super::{Settings, combine_writes};
use crate::http2::DEFAULT_WINDOW;
use crate::http2::session::Role;

const SETTINGS: Settings = Settings {
    stream_window: DEFAULT_WINDOW,
    connection_window: 2 * DEFAULT_WINDOW,
    max_streams: 4,
    max_header_list: 64 << 10,
    ping_interval: Duration::from_secs(600),
    ping_timeout: Duration::from_secs(600),
    idle_timeout: None,
};

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn combined_output_wakes_the_driver_after_the_other_tasks_of_the_thread() {
    combine_writes();
    let shared = Shared::new(Role::Client, SETTINGS);
    let driver = Arc::new(WakeFlag::default());
    // The preface is in the output.
    shared.with(|state| state.driver = Some(driver.clone().into()));
    assert!(!driver.0.load(Ordering::Relaxed));
    tokio::task::yield_now().await;
    assert!(driver.0.load(Ordering::Relaxed));
}
