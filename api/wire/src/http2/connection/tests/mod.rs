//! Tests of both ends: with each other, with hyper, and with frames that are written by hand.

mod exchanges;
mod violations;

use std::time::Duration;

use super::Settings;
use crate::http2::DEFAULT_WINDOW;

const SETTINGS: Settings = Settings {
    stream_window: DEFAULT_WINDOW,
    connection_window: 2 * DEFAULT_WINDOW,
    max_streams: 4,
    max_header_list: 64 << 10,
    ping_interval: Duration::from_secs(600),
    ping_timeout: Duration::from_secs(600),
    idle_timeout: None,
};
