//! Encoded responses of a watch stream.
//!
//! Events are encoded once for all watches that receive them, on all streams. Large groups of events are not copied: a
//! copy for each watch would need new memory, which costs more than all other work.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kelson_engine::{Encoded, Event, EventKind, Head, KeyValue};
use kelson_wire::pb::etcdserverpb::WatchResponse;
use kelson_wire::pb::mvccpb;
use prost::Message;
use prost::encoding::{WireType, bool, encode_key, encode_varint, encoded_len_varint, int32, int64, key_len};

use crate::grpc::body::{PREFIX_LEN, put_prefix};
use crate::kv::range_entry;

/// Approximate size of a piece, in bytes. A single message may be larger.
const PIECE: usize = 64 << 10;

/// Maximum message size of the gRPC libraries, in bytes.
const MOST: usize = i32::MAX as usize;

/// Field numbers of [`WatchResponse`] and of events.
const WATCH_ID: u32 = 2;
const FRAGMENT: u32 = 7;
const EVENTS: u32 = 11;
const KIND: u32 = 1;
const KV: u32 = 2;
const PREV_KV: u32 = 3;

/// Bytes that the encoding usually adds to the key and the value of an event, at most.
const USUAL_OVERHEAD: usize = 48;

/// Minimum size of events that are not copied, in bytes.
const APART: usize = 16 << 10;

/// Responses that were not sent yet.
#[derive(Default)]
pub(super) struct ResponseBuffer {
    /// Data in front of `tail`.
    pieces: VecDeque<Bytes>,
    tail: BytesMut,
    /// Total size, in bytes.
    length: usize,
    /// Previous size of `tail`, which is allocated at once.
    usual: usize,
}

/// Size of a message that exceeds the limit, in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooLarge(pub(super) usize);

impl ResponseBuffer {
    /// Adds a response without events.
    pub(super) fn push(&mut self, answer: &WatchResponse) -> Result<(), TooLarge> {
        let length = answer.encoded_len();
        self.begin(length, 0)?;
        // The buffer has enough space, and encoding cannot fail otherwise.
        let _ = answer.encode(&mut self.tail);
        Ok(())
    }

    /// Adds encoded events for a watch. `header`: an encoded response with a header, shared by all watches. `more`: the
    /// next response continues the same revision.
    pub(super) fn push_events(
        &mut self,
        header: &[u8],
        watch_id: i64,
        more: bool,
        events: &Bytes,
    ) -> Result<(), TooLarge> {
        let id_length = if watch_id == 0 { 0 } else { int64::encoded_len(WATCH_ID, &watch_id) };
        let more_length = if more { bool::encoded_len(FRAGMENT, &more) } else { 0 };
        let apart = events.len() >= APART;
        let length = header.len() + id_length + more_length + events.len();
        self.begin(length, if apart { events.len() } else { 0 })?;
        self.tail.put_slice(header);
        if watch_id != 0 {
            int64::encode(WATCH_ID, &watch_id, &mut self.tail);
        }
        if more {
            bool::encode(FRAGMENT, &more, &mut self.tail);
        }
        if apart {
            self.pieces.extend([self.tail.split().freeze(), events.clone()]);
        } else {
            self.tail.put_slice(events);
        }
        Ok(())
    }

    /// Starts a message of `length` bytes. `apart`: number of these bytes that are not copied into the buffer.
    fn begin(&mut self, length: usize, apart: usize) -> Result<(), TooLarge> {
        if length > MOST {
            return Err(TooLarge(length));
        }
        self.length += PREFIX_LEN + length;
        let room = PREFIX_LEN + length - apart;
        self.tail.reserve(if self.tail.is_empty() { room.max(self.usual) } else { room });
        put_prefix(&mut self.tail, length);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Whether there is enough data for a piece.
    pub(super) fn is_full(&self) -> bool {
        self.length >= PIECE
    }

    /// Returns the next piece.
    pub(super) fn take(&mut self) -> Option<Bytes> {
        let piece = match self.pieces.pop_front() {
            Some(piece) => piece,
            None if self.tail.is_empty() => return None,
            None => {
                self.usual = self.tail.len();
                self.tail.split().freeze()
            }
        };
        self.length -= piece.len();
        Some(piece)
    }
}

/// Encodes events, each with its tag and length. Events after the revision `previous_after` include the previous value.
/// The engine provides previous values to all watches if one watch requested them.
pub(super) fn encode(events: &[Arc<Event>], previous_after: Option<i64>) -> Encoded {
    let room = events.iter().map(|event| USUAL_OVERHEAD + event.kv.key.len() + event.kv.value.len()).sum();
    let mut bytes = Vec::with_capacity(room);
    let mut ends = Vec::with_capacity(events.len());
    for event in events {
        let has_previous = previous_after.is_some_and(|revision| event.revision() > revision);
        put_event(event, event.prev_kv().filter(|_| has_previous), &mut bytes);
        ends.push(bytes.len());
    }
    Encoded { bytes: bytes.into(), ends, previous_after }
}

/// Splits encoded events into parts below `most` bytes, or of one event.
pub(super) fn parts(encoded: &Encoded, most: usize) -> impl Iterator<Item = Bytes> {
    let mut ends = encoded.ends.iter().copied().peekable();
    let mut from = 0;
    std::iter::from_fn(move || {
        let mut to = ends.next()?;
        while let Some(end) = ends.next_if(|end| end - from < most) {
            to = end;
        }
        Some(encoded.bytes.slice(std::mem::replace(&mut from, to)..to))
    })
}

/// Encodes an event as a field of [`WatchResponse`] without an intermediate message, which would change the reference
/// count of each key and value.
fn put_event(event: &Event, previous: Option<&KeyValue>, out: &mut Vec<u8>) {
    let kind = match event.kind {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    } as i32;
    let kv_length = |kv: &KeyValue| range_entry::length(&head(kv), kv.value.len());
    let kind_length = if kind == 0 { 0 } else { int32::encoded_len(KIND, &kind) };
    let length = kind_length + kv_length(&event.kv) + previous.map_or(0, kv_length);
    out.reserve(key_len(EVENTS) + encoded_len_varint(length as u64) + length);
    encode_key(EVENTS, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
    if kind != 0 {
        int32::encode(KIND, &kind, out);
    }
    range_entry::encode(KV, &head(&event.kv), &event.kv.value, out);
    if let Some(kv) = previous {
        range_entry::encode(PREV_KV, &head(kv), &kv.value, out);
    }
}

fn head(kv: &KeyValue) -> Head<'_> {
    let KeyValue { create_revision, mod_revision, version, lease, .. } = *kv;
    Head { key: &kv.key, create_revision, mod_revision, version, lease }
}

#[cfg(test)]
mod tests {
    use kelson_wire::pb::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn whole_messages_come_out_in_the_order_they_went_in() {
        let mut answers = ResponseBuffer::default();
        assert!(answers.take().is_none());
        let event = mvccpb::Event { r#type: 1, ..Default::default() };
        let mut events = Vec::new();
        prost::encoding::message::encode(EVENTS, &event, &mut events);
        prost::encoding::message::encode(EVENTS, &event, &mut events);
        let header = Some(ResponseHeader { revision: 300, ..Default::default() });
        let delivered = |watch_id| WatchResponse { header, watch_id, ..Default::default() };
        let large = mvccpb::Event {
            kv: Some(mvccpb::KeyValue { value: vec![7; APART].into(), ..Default::default() }),
            ..event.clone()
        };
        let mut apart = Vec::new();
        prost::encoding::message::encode(EVENTS, &large, &mut apart);
        let apart = Bytes::from(apart);
        let header = delivered(0).encode_to_vec();
        answers.push_events(&header, 0, true, &events.into()).unwrap();
        answers.push(&delivered(8)).unwrap();
        assert!(!answers.is_full());
        for id in [9, 10, 11, 12] {
            answers.push_events(&header, id, false, &apart).unwrap();
        }
        answers.push(&delivered(13)).unwrap();
        assert!(answers.is_full());
        let pieces: Vec<Bytes> = std::iter::from_fn(|| answers.take()).collect();
        assert!(answers.is_empty());
        assert_eq!(pieces.iter().filter(|piece| piece.as_ptr() == apart.as_ptr()).count(), 4, "they were copied");
        let mut sent = Bytes::from(pieces.concat());
        let with_large = |id| WatchResponse { events: vec![large.clone()], ..delivered(id) };
        let first = WatchResponse { events: vec![event.clone(), event], fragment: true, ..delivered(0) };
        for expected in
            [first, delivered(8), with_large(9), with_large(10), with_large(11), with_large(12), delivered(13)]
        {
            let prefix = sent.split_to(PREFIX_LEN);
            let length = u32::from_be_bytes(prefix[1..].try_into().unwrap());
            assert_eq!(sent.split_to(length as usize), expected.encode_to_vec());
        }
        assert!(sent.is_empty());
    }

    #[test]
    fn parts_are_less_than_most_and_leave_nothing_out() {
        let ends = vec![3, 5, 9, 30, 31];
        let encoded = Encoded { bytes: (0..31).collect::<Vec<u8>>().into(), ends, previous_after: None };
        for most in 0..40 {
            let parts: Vec<_> = parts(&encoded, most).collect();
            assert_eq!(parts.concat(), encoded.bytes[..]);
            let mut end = 0;
            for part in &parts {
                end += part.len();
                assert!(encoded.ends.contains(&end), "an event was cut");
                let single = encoded.ends.windows(2).any(|pair| pair[1] - pair[0] == part.len()) || part.len() == 3;
                assert!(part.len() < most || single, "{} of {most}", part.len());
            }
        }
    }

    /// Events from an engine, so that all fields are set. Every second event has a previous value.
    fn events() -> Vec<Arc<Event>> {
        use kelson_engine::command::{Command, DeleteRange, KeyRange, Put};
        use kelson_engine::{Applied, Engine, MemoryBackend, WatchPoll, WatchSpec};
        let mut engine = Engine::open(Arc::new(MemoryBackend::default())).unwrap();
        let all = KeyRange { start: "\0".into(), end: "\0".into() };
        let put = |key: &'static str, length: usize, lease| {
            Command::Put(Put { key: key.into(), value: vec![7; length].into(), lease, ..Put::default() })
        };
        let commands = [
            Command::LeaseGrant { id: i64::MAX, ttl: 60 },
            put("a", 0, 0),
            put("b", 127, i64::MAX),
            put("b", 128, 0),
            put("a", 70_000, 0),
            Command::DeleteRange(DeleteRange { range: all.clone(), prev_kv: false }),
            put("a", 1, 0),
        ];
        engine.apply(Applied { term: 1, node: 1, index: 1 }, &commands, &[]).unwrap();
        let spec = WatchSpec { range: all, start_revision: 1, no_put: false, no_delete: false, prev_kv: true };
        let mut watcher = engine.reader().watch(spec);
        match watcher.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()), 100) {
            WatchPoll::Events { events, .. } => events.to_vec(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn events_are_encoded_as_the_definitions_say() {
        let events = events();
        assert_eq!(events.len(), 7);
        let kv = |kv: &KeyValue| crate::kv::convert::key_value(kv.clone());
        for previous_after in [None, Some(0), Some(3), Some(5)] {
            let encoded = encode(&events, previous_after);
            let delivered = WatchResponse::decode(&encoded.bytes[..]).unwrap();
            let expected = events.iter().map(|event| mvccpb::Event {
                r#type: i32::from(event.kind == EventKind::Delete),
                kv: Some(kv(&event.kv)),
                prev_kv: event.prev_kv().filter(|_| previous_after < Some(event.revision())).map(kv),
            });
            let mut expected: Vec<mvccpb::Event> = expected.collect();
            if previous_after.is_none() {
                expected.iter_mut().for_each(|event| event.prev_kv = None);
            }
            assert_eq!(delivered.events, expected);
            assert_eq!(encoded.bytes, WatchResponse { events: expected, ..Default::default() }.encode_to_vec());
            assert_eq!((encoded.ends.len(), encoded.ends.last()), (7, Some(&encoded.bytes.len())));
        }
    }
}
