//! Number of events that a watch reads at once.

use kelson_engine::Events;

/// Target size of a batch, in bytes of keys and values.
const BYTES: usize = 2 << 20;
/// Maximum number of events in a batch. Events of one revision are never split.
const MOST: usize = 2048;
/// Size of the first batch, before the size of the events is known.
const FIRST: usize = 128;

/// Adapts the number of events per batch to their size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSize {
    events: usize,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self { events: FIRST }
    }
}

impl BatchSize {
    /// Maximum number of events in the next batch.
    pub(crate) fn max_events(self) -> usize {
        self.events
    }

    pub(crate) fn update(&mut self, events: &Events) {
        let each = events.bytes() / events.len().max(1);
        self.events = (BYTES / each.max(1)).clamp(1, MOST);
    }
}
