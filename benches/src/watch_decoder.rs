//! Counts the events of a watch stream and reads their values, directly from the DATA frames. Assembling and decoding
//! whole messages would cost the client more CPU than sending the events costs a server.

use crate::error::Error;
use crate::frame::PREFIX;

/// Protobuf tags (field number and wire type) of `WatchResponse`, `Event` and `KeyValue`.
const CANCELED: u64 = 4 << 3;
const CANCEL_REASON: u64 = 6 << 3 | 2;
const EVENTS: u64 = 11 << 3 | 2;
const KV: u64 = 2 << 3 | 2;
const VALUE: u64 = 5 << 3 | 2;

/// Decodes the body of a stream of `WatchResponse` messages.
#[derive(Default)]
pub struct WatchDecoder {
    /// Unread bytes of the current message.
    left: usize,
    /// Whether the current message cancels a watch.
    canceled: bool,
    reason: String,
    /// Start of a prefix or field that is not complete.
    begun: Vec<u8>,
}

impl WatchDecoder {
    /// Decodes the next part of the body. Calls `visit` with the value of each event that ends in it (`None` for an
    /// event without a value) and returns the number of events.
    ///
    /// # Errors
    /// If the body is malformed, or a watch is cancelled.
    pub fn decode(&mut self, mut part: &[u8], mut visit: impl FnMut(Option<&[u8]>)) -> Result<u64, Error> {
        let mut count = 0;
        while !part.is_empty() {
            if self.begun.is_empty() {
                let Some(item) = self.item(part)?.filter(|item| item.end <= part.len()) else {
                    self.begun.extend_from_slice(part);
                    return Ok(count);
                };
                count += self.take(&item, part, &mut visit)?;
                part = &part[item.end..];
                continue;
            }
            let lacking = self.item(&self.begun)?.map_or(1, |item| item.end - self.begun.len());
            let (more, rest) = part.split_at(lacking.min(part.len()));
            part = rest;
            self.begun.extend_from_slice(more);
            if let Some(item) = self.item(&self.begun)?.filter(|item| item.end == self.begun.len()) {
                let mut whole = std::mem::take(&mut self.begun);
                count += self.take(&item, &whole, &mut visit)?;
                whole.clear();
                self.begun = whole;
            }
        }
        Ok(count)
    }

    /// Position of the prefix or field at the start of `bytes`; `None` if more bytes are needed.
    fn item(&self, bytes: &[u8]) -> Result<Option<Item>, Error> {
        if self.left == 0 {
            return Ok(Some(Item { key: 0, start: 1, end: PREFIX }));
        }
        match Item::read(bytes) {
            Some(item) if item.end > self.left => Err(unreadable()),
            // A tag and a length together are shorter.
            None if bytes.len() >= 20 => Err(unreadable()),
            item => Ok(item),
        }
    }

    /// Handles the complete prefix or field at the start of `bytes`. Returns the number of events in it.
    fn take(&mut self, item: &Item, bytes: &[u8], visit: &mut impl FnMut(Option<&[u8]>)) -> Result<u64, Error> {
        let content = &bytes[item.start..item.end];
        if self.left == 0 {
            let length = content.try_into().map(u32::from_be_bytes).map_err(|_| unreadable())?;
            self.left = length as usize;
            return if bytes[0] == 0 { Ok(0) } else { Err(unreadable()) };
        }
        let mut count = 0;
        match item.key {
            EVENTS => {
                visit(value(content).ok_or_else(unreadable)?);
                count = 1;
            }
            CANCELED => self.canceled = content != [0],
            CANCEL_REASON => self.reason = String::from_utf8_lossy(content).into_owned(),
            _ => {}
        }
        self.left -= item.end;
        if self.left == 0 && self.canceled {
            return Err(Error::Answer(format!("a watch was cancelled: {:?}", self.reason)));
        }
        Ok(count)
    }
}

fn unreadable() -> Error {
    Error::Answer("an answer of a watch that cannot be read".into())
}

/// Value of an encoded event, if it has one. `None` if the event is malformed.
fn value(event: &[u8]) -> Option<Option<&[u8]>> {
    match find(event, KV)? {
        Some(kv) => find(kv, VALUE),
        None => Some(None),
    }
}

/// Content of the field with this tag, if there is one. `None` if the message is malformed.
fn find(mut message: &[u8], key: u64) -> Option<Option<&[u8]>> {
    while !message.is_empty() {
        let item = Item::read(message)?;
        let content = message.get(item.start..item.end)?;
        if item.key == key {
            return Some(Some(content));
        }
        message = &message[item.end..];
    }
    Some(None)
}

/// Position of a field, relative to its first byte.
struct Item {
    /// Field number and wire type.
    key: u64,
    /// Range of the content.
    start: usize,
    end: usize,
}

impl Item {
    /// `None` if the bytes are malformed, or the tag and length are incomplete.
    #[inline]
    fn read(bytes: &[u8]) -> Option<Item> {
        let (key, start) = varint(bytes, 0)?;
        let (start, length) = match key & 7 {
            0 => (start, varint_length(&bytes[start..])?),
            1 => (start, 8),
            2 => {
                let (length, start) = varint(bytes, start)?;
                (start, usize::try_from(length).ok()?)
            }
            5 => (start, 4),
            _ => return None,
        };
        Some(Item { key, start, end: start.checked_add(length)? })
    }
}

/// Length of the varint at the start of `bytes`. Most fields of an event are varints whose value is not needed, so this
/// tests eight bytes at once: the last byte of a varint has no continuation bit.
#[inline]
fn varint_length(bytes: &[u8]) -> Option<usize> {
    if let Some(eight) = bytes.first_chunk() {
        let last = !u64::from_le_bytes(*eight) & 0x8080_8080_8080_8080;
        if last != 0 {
            return Some(last.trailing_zeros() as usize / 8 + 1);
        }
    }
    Some(varint(bytes, 0)?.1)
}

/// Decodes the varint at `at`. Returns its value and its end.
#[inline]
fn varint(bytes: &[u8], mut at: usize) -> Option<(u64, usize)> {
    // Most varints here have one byte.
    let first = *bytes.get(at)?;
    if first < 0x80 {
        return Some((first.into(), at + 1));
    }
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.get(at)?;
        at += 1;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((value, at));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use kelson_wire::pb::etcdserverpb::{ResponseHeader, WatchResponse};
    use kelson_wire::pb::mvccpb::{Event, KeyValue};

    use super::*;
    use crate::frame::frame;

    fn answer(events: &[(i32, usize)]) -> WatchResponse {
        let event = |&(r#type, length): &(i32, usize)| {
            let kv = KeyValue {
                key: "key".into(),
                mod_revision: 1 << 40,
                value: vec![7; length].into(),
                ..Default::default()
            };
            Event { r#type, prev_kv: Some(KeyValue { value: "before".into(), ..kv.clone() }), kv: Some(kv) }
        };
        WatchResponse {
            header: Some(ResponseHeader { revision: 300, ..Default::default() }),
            watch_id: 7,
            events: events.iter().map(event).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_value_of_every_event_is_found_wherever_the_parts_end() {
        let created = WatchResponse { created: true, ..answer(&[]) };
        let answers = [created, answer(&[(0, 8), (0, 300), (1, 0)]), WatchResponse::default(), answer(&[(0, 70_000)])];
        let body = answers.iter().flat_map(|answer| frame(answer).to_vec()).collect::<Vec<u8>>();
        let expected: Vec<Option<Vec<u8>>> =
            [Some(8), Some(300), None, Some(70_000)].map(|length| length.map(|length| vec![7; length])).into();
        for step in (1..700).chain([16_384, body.len()]) {
            let mut decoder = WatchDecoder::default();
            let mut values = Vec::new();
            let mut count = 0;
            for part in body.chunks(step) {
                count += decoder.decode(part, |value| values.push(value.map(<[u8]>::to_vec))).unwrap();
            }
            assert_eq!((count, &values), (4, &expected), "parts of {step}");
        }
    }

    #[test]
    fn the_end_of_a_watch_is_an_error_with_its_reason() {
        let ended = frame(&WatchResponse { canceled: true, cancel_reason: "no more".into(), ..answer(&[]) });
        for step in 1..=ended.len() {
            let mut decoder = WatchDecoder::default();
            let heard: Result<Vec<u64>, Error> = ended.chunks(step).map(|part| decoder.decode(part, |_| {})).collect();
            assert!(heard.unwrap_err().to_string().contains("no more"), "parts of {step}");
        }
    }

    #[test]
    fn what_is_no_such_stream_is_refused() {
        let whole = frame(&answer(&[(0, 8)]));
        for (at, wrong) in [(0, 1), (4, 3), (5, 0x0f), (6, 0xff)] {
            let mut broken = whole.to_vec();
            broken[at] = wrong;
            assert!(WatchDecoder::default().decode(&broken, |_| {}).is_err(), "{wrong} at {at}");
        }
        assert!(WatchDecoder::default().decode(&[&[0, 0, 1, 0, 0][..], &[0xff; 30]].concat(), |_| {}).is_err());
    }
}
