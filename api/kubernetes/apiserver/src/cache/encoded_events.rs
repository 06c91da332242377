//! Recent events of a ring as the watches of one view send them. A view is a selector with an encoding.
//!
//! Each event is filtered and encoded once for the view, and watches at the same cursor send the same bytes.

use std::ops::Range;

use bytes::Bytes;

use super::ring::{Event, MAX_EVENTS};
use crate::status::ApiResult;

/// Watches of one view from which they share their encoded events.
pub const MIN_WATCHES: usize = 16;
/// Most bytes that are kept. A watch that is further behind encodes its events itself.
const MAX_TEXT: usize = 4 << 20;
/// Bytes of events from which a frame of a watch takes no further one.
pub const FRAME: usize = 256 << 10;

#[derive(Default)]
pub struct EncodedEvents {
    /// Cursor of the first event.
    first: u64,
    text: Vec<u8>,
    /// End of each event in `text`. An event that the view does not show has no bytes.
    ends: Vec<usize>,
    /// The cursors and bytes of the last frame.
    last: (Range<u64>, Bytes),
}

impl EncodedEvents {
    pub fn starting_at(first: u64) -> EncodedEvents {
        EncodedEvents { first, ..EncodedEvents::default() }
    }

    pub fn cursors(&self) -> Range<u64> {
        self.first..self.first + self.ends.len() as u64
    }

    /// Adds the event at the end of [`EncodedEvents::cursors`].
    ///
    /// # Errors
    /// That of `encode`; nothing is added then.
    pub fn push(&mut self, event: &Event, encode: impl FnOnce(&Event, &mut Vec<u8>) -> ApiResult<()>) -> ApiResult<()> {
        // A failure may have left a part of an event.
        self.text.truncate(self.offset(self.ends.len()));
        encode(event, &mut self.text)?;
        self.ends.push(self.text.len());
        Ok(())
    }

    /// Whether the events from `cursor` on fill a [`FRAME`].
    pub fn fills_frame(&self, cursor: u64) -> bool {
        let from = (cursor.saturating_sub(self.first) as usize).min(self.ends.len());
        self.offset(self.ends.len()) - self.offset(from) >= FRAME
    }

    /// The bytes of a [`FRAME`] of at most `limit` events from `cursor` on, and their number; `None` if that event is
    /// not here.
    pub fn frame(&mut self, cursor: u64, limit: usize) -> Option<(Bytes, usize)> {
        let from = usize::try_from(cursor.checked_sub(self.first)?).ok()?;
        let count = Some(self.ends.len().checked_sub(from)?.min(limit)).filter(|count| *count > 0)?;
        let full = self.offset(from) + FRAME;
        let count = count.min(self.ends[from..].partition_point(|end| *end < full) + 1);
        let cursors = cursor..cursor + count as u64;
        if self.last.0 != cursors {
            self.last = (cursors, Bytes::copy_from_slice(&self.text[self.offset(from)..self.offset(from + count)]));
        }
        let frame = self.last.1.clone();
        self.trim();
        Some((frame, count))
    }

    /// Start in `text` of the event at this position.
    fn offset(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// Beyond a bound, forgets the oldest events down to half of both bounds.
    fn trim(&mut self) {
        let length = self.offset(self.ends.len());
        if length <= MAX_TEXT && self.ends.len() <= MAX_EVENTS {
            return;
        }
        let for_bytes =
            self.ends.partition_point(|end| length - end > MAX_TEXT / 2) + usize::from(length > MAX_TEXT / 2);
        let dropped = for_bytes.max(self.ends.len().saturating_sub(MAX_EVENTS / 2));
        let offset = self.offset(dropped);
        *self = EncodedEvents {
            first: self.first + dropped as u64,
            text: self.text[offset..length].to_vec(),
            ends: self.ends[dropped..].iter().map(|end| end - offset).collect(),
            last: Default::default(),
        };
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use kelson_wire::store::Object;

    use super::*;
    use crate::cache::Entry;
    use crate::registry::find;
    use crate::status::StatusError;

    pub(crate) fn event() -> Event {
        let key = "/registry/pods/a/b".into();
        let value = r#"{"metadata":{}}"#.into();
        let object = Object { key, value, mod_revision: 1, create_revision: 1, lease: 0 };
        let entry = Arc::new(Entry::new(&find("", "pods"), &object).unwrap());
        Event { revision: 1, deleted: false, entry, previous: None, arrived: Instant::now() }
    }

    #[test]
    fn frames_have_their_events_while_failures_and_old_events_are_dropped() {
        for (size, total) in [(0, MAX_EVENTS as u64 + 9), (MAX_TEXT / 20, 60), (MAX_TEXT, 5)] {
            let mut encoded = EncodedEvents::starting_at(7);
            let event = event();
            let text = |cursor: u64| vec![cursor as u8; size * (cursor % 3) as usize];
            for cursor in 7..7 + total {
                let failed = encoded.push(&event, |_, to| {
                    to.push(0);
                    Err(StatusError::timeout())
                });
                let pushed = encoded.push(&event, |_, to| {
                    to.extend_from_slice(&text(cursor));
                    Ok(())
                });
                assert!(failed.is_err() && pushed.is_ok());
                let fits_both = text(cursor - 1).len() < FRAME;
                let from = (cursor - u64::from(fits_both)).max(encoded.cursors().start);
                let (frame, count) = encoded.frame(from, 9).unwrap();
                assert!(frame == (from..=cursor).map(text).collect::<Vec<_>>().concat());
                assert_eq!((from + count as u64, encoded.cursors().end), (cursor + 1, cursor + 1));
                assert!(encoded.text.len() <= MAX_TEXT && encoded.ends.len() <= MAX_EVENTS);
            }
            assert!(encoded.frame(7, 1).is_none() && encoded.frame(7 + total, 1).is_none());
        }
    }
}
