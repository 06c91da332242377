//! Frames that a well-behaved peer does not send, and those that decide whether a request can be repeated.

use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use proptest::prelude::*;

use super::SETTINGS;
use crate::http2::connection::client::{Outgoing, open_stream};
use crate::http2::connection::fields::Block;
use crate::http2::connection::receive::Receiver;
use crate::http2::connection::state::{Shared, State};
use crate::http2::connection::{ConnectionError, Incoming, Settings, fuzz};
use crate::http2::frame::{HEAD, flag, kind};
use crate::http2::session::{MAX_STRIKES, Role};
use crate::http2::{Head, PREFACE, Reason};

const GET: [(&str, &str); 3] = [(":method", "GET"), (":scheme", "https"), (":path", "/")];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&Head { length: payload.len(), kind, flags, stream }.bytes()[..], payload].concat()
}

fn headers(stream: u32, flags: u8, fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Block::new();
    fields.iter().for_each(|(name, value)| block.add(name, value));
    frame(kind::HEADERS, flags | flag::END_HEADERS, stream, &block.0)
}

fn get_with(stream: u32, more: &[(&str, &str)]) -> Vec<u8> {
    headers(stream, 0, &[&GET[..], more].concat())
}

fn cancel(stream: u32) -> Vec<u8> {
    frame(kind::RST_STREAM, 0, stream, &(Reason::Cancel as u32).to_be_bytes())
}

/// One end after the exchange of settings.
struct End {
    shared: Arc<Shared>,
    receiver: Receiver,
}

impl End {
    fn new(role: Role) -> End {
        End::with_settings(role, SETTINGS)
    }

    fn with_settings(role: Role, settings: Settings) -> End {
        let mut end = End { shared: Arc::new(Shared::new(role, settings)), receiver: Receiver::default() };
        end.receive(if role == Role::Server { PREFACE } else { &[] }).unwrap();
        end.receive(&frame(kind::SETTINGS, 0, 0, &[])).unwrap();
        end.shared.with(State::take_output);
        end
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), Reason> {
        self.shared.with(|state| self.receiver.receive(state, bytes))
    }

    /// Takes the output, and returns the codes of its RST_STREAM frames.
    fn resets(&self) -> Vec<u8> {
        let output = self.shared.with(State::take_output);
        let mut rest = &output[..];
        let mut codes = Vec::new();
        while let Some(head) = Head::read(rest) {
            codes.extend((head.kind == kind::RST_STREAM).then(|| rest[HEAD + 3]));
            rest = &rest[HEAD + head.length..];
        }
        codes
    }

    fn request(&self) -> Incoming {
        let request =
            Outgoing { head: Bytes::new(), body: Bytes::new(), stays_open: false, is_head: false, held_until: None };
        Incoming::new(self.shared.clone(), open_stream(&self.shared, &request, true).ok().unwrap(), None)
    }
}

#[test]
fn violations_end_the_connection() {
    let open = get_with(1, &[]);
    let unfinished = frame(kind::HEADERS, 0, 1, &[]);
    let full = frame(kind::DATA, 0, 1, &[0; 16_000]).repeat(4);
    let fill = |stream: u32| [get_with(stream, &[]), frame(kind::DATA, 0, stream, &[0; 16_000]).repeat(4)].concat();
    let cases = [
        (frame(kind::DATA, 0, 0, b"a"), Reason::Protocol),
        (frame(kind::DATA, 0, 1, b"a"), Reason::Protocol),
        (frame(kind::RST_STREAM, 0, 1, &[0; 4]), Reason::Protocol),
        (get_with(2, &[]), Reason::Protocol),
        ([get_with(3, &[]), get_with(1, &[])].concat(), Reason::Protocol),
        (frame(kind::PUSH_PROMISE, 0, 1, &[]), Reason::Protocol),
        (frame(kind::CONTINUATION, 0, 1, &[]), Reason::Protocol),
        ([unfinished.clone(), frame(kind::PING, 0, 0, &[0; 8])].concat(), Reason::Protocol),
        ([unfinished, frame(kind::CONTINUATION, 0, 1, &[]).repeat(60_000)].concat(), Reason::EnhanceYourCalm),
        (frame(kind::HEADERS, flag::END_HEADERS, 1, &[0x80]), Reason::Compression),
        (frame(kind::HEADERS, flag::PADDED, 1, &[1]), Reason::Protocol),
        (frame(kind::PING, 0, 0, &[0; 7]), Reason::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0; 5]), Reason::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0, 4, 0x80, 0, 0, 0]), Reason::FlowControl),
        (frame(kind::WINDOW_UPDATE, 0, 0, &[0; 4]), Reason::Protocol),
        (frame(kind::WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]), Reason::FlowControl),
        (frame(kind::DATA, 0, 1, &[0; 16_385]), Reason::FrameSize),
        ([open, full, fill(3), fill(5)].concat(), Reason::FlowControl),
    ];
    for (number, (input, reason)) in cases.into_iter().enumerate() {
        assert_eq!(End::new(Role::Server).receive(&input), Err(reason), "case {number}");
    }
}

#[test]
fn a_malformed_request_ends_only_its_stream() {
    let with_length = |frames: Vec<u8>| [get_with(1, &[("content-length", "2")]), frames].concat();
    let cases = [
        (headers(1, 0, &GET[1..]), Reason::Protocol),
        (headers(1, 0, &GET[..2]), Reason::Protocol),
        (get_with(1, &[(":path", "/again")]), Reason::Protocol),
        (get_with(1, &[(":status", "200")]), Reason::Protocol),
        (get_with(1, &[(":protocol", "websocket")]), Reason::Protocol),
        (get_with(1, &[("a", "b"), (":authority", "late")]), Reason::Protocol),
        (get_with(1, &[("Upper", "b")]), Reason::Protocol),
        (get_with(1, &[("a", "b\r\nc: d")]), Reason::Protocol),
        (get_with(1, &[("transfer-encoding", "chunked")]), Reason::Protocol),
        (get_with(1, &[("content-length", "1"), ("content-length", "2")]), Reason::Protocol),
        (with_length(frame(kind::DATA, 0, 1, b"abc")), Reason::Protocol),
        (with_length(frame(kind::DATA, flag::END_STREAM, 1, b"a")), Reason::Protocol),
        (with_length(headers(1, 0, &[("trailer", "without the end")])), Reason::Protocol),
        (with_length(frame(kind::DATA, flag::END_STREAM, 1, b"ab").repeat(2)), Reason::StreamClosed),
        ([get_with(1, &[]), frame(kind::DATA, 0, 1, &[0; 16_000]).repeat(5)].concat(), Reason::FlowControl),
    ];
    for (number, (input, reason)) in cases.into_iter().enumerate() {
        let mut server = End::new(Role::Server);
        server.receive(&[input, get_with(3, &[])].concat()).unwrap();
        assert_eq!(server.resets(), [reason as u8], "case {number}");
        assert_eq!(server.receiver.accepted.last().map(|accepted| accepted.id), Some(3), "case {number}");
    }
}

#[test]
fn resets_do_not_lift_the_limit_of_requests() {
    let mut server = End::new(Role::Server);
    let mut tasks = 0;
    for id in (1..100).step_by(2) {
        server.receive(&get_with(id, &[])).unwrap();
        tasks += server.receiver.accepted.drain(..).count();
        server.receive(&cancel(id)).unwrap();
    }
    assert_eq!(tasks, 2 * SETTINGS.max_streams as usize);
    assert_eq!(server.resets(), vec![Reason::Refused as u8; 50 - tasks]);
}

#[test]
fn floods_of_useless_frames_end_the_connection() {
    let floods: [fn(u32) -> Vec<u8>; 4] = [
        |id| [get_with(id, &[]), cancel(id)].concat(),
        |id| [get_with(id, &[]), frame(kind::WINDOW_UPDATE, 0, id, &[0; 4])].concat(),
        |_| frame(kind::DATA, 0, 1, &[]),
        |id| frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, id as u8]),
    ];
    for (number, flood) in floods.into_iter().enumerate() {
        let mut server = End::new(Role::Server);
        server.receive(&get_with(1, &[])).unwrap();
        let error = (1..=MAX_STRIKES + 1).find_map(|round| server.receive(&flood(2 * round + 1)).err());
        assert_eq!(error, Some(Reason::EnhanceYourCalm), "case {number}");
        assert!(number == 1 || server.receiver.accepted.len() == 1, "case {number}");
    }
}

#[test]
fn a_client_with_responses_between_its_cancellations_keeps_its_connection() {
    let mut server = End::new(Role::Server);
    for id in (0..=MAX_STRIKES).map(|round| 4 * round + 1) {
        server.receive(&[get_with(id, &[]), cancel(id), headers(id + 2, flag::END_STREAM, &GET)].concat()).unwrap();
        assert_eq!(server.receiver.accepted.drain(..).count(), 1);
        server.shared.with(|state| {
            state.open_stream(id + 2).unwrap().send.has_writer = false;
            state.send_headers(id + 2, &[], true);
        });
    }
}

#[test]
fn headers_that_expand_beyond_the_limit_get_431() {
    // A field goes into the table, and each further byte repeats it.
    let block = [&[0x40, 1, b'a', 100][..], &[b'b'; 100], &[0xbe; 1_000]].concat();
    let mut server = End::new(Role::Server);
    server.receive(&frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, 1, &block)).unwrap();
    assert!(server.receiver.accepted.is_empty());
    assert_eq!(server.shared.with(State::take_output), headers(1, flag::END_STREAM, &[(":status", "431")]));
}

#[test]
fn only_a_request_that_the_server_has_not_processed_can_be_repeated() {
    let may_have_effect = |mut body: Incoming| match body.poll_head(Waker::noop()) {
        Poll::Ready(Err(error)) => error.may_have_effect(),
        _ => panic!("the request has not failed"),
    };
    let mut client = End::new(Role::Client);
    let sent = [(); 4].map(|()| client.request());
    client.shared.with(State::take_output);
    client.receive(&frame(kind::RST_STREAM, 0, 1, &[0, 0, 0, Reason::Refused as u8])).unwrap();
    client.receive(&frame(kind::RST_STREAM, 0, 3, &[0, 0, 0, Reason::Internal as u8])).unwrap();
    client.receive(&frame(kind::GOAWAY, 0, 0, &[0, 0, 0, 5, 0, 0, 0, 0])).unwrap();
    client.shared.with(|state| state.fail(&ConnectionError::Closed));
    assert_eq!(sent.map(may_have_effect), [false, true, true, false]);

    let client = End::new(Role::Client);
    let sent = client.request();
    client.shared.with(State::take_output);
    let unsent = client.request();
    client.shared.with(|state| state.fail(&ConnectionError::Closed));
    assert_eq!([sent, unsent].map(may_have_effect), [true, false]);
}

fn any_frame() -> impl Strategy<Value = Vec<u8>> {
    let stream = || (0..6_u32).prop_map(|number| 2 * number + 1);
    prop_oneof![
        6 => (stream(), 0..2_u8).prop_map(|(id, flags)| headers(id, flags, &GET)),
        3 => (stream(), 0..2_u8).prop_map(|(id, flags)| headers(id, flags, &[(":status", "200")])),
        3 => (stream(), 0..2_u8).prop_map(|(id, flags)| frame(kind::DATA, flags, id, b"data")),
        2 => stream().prop_map(|id| frame(kind::RST_STREAM, 0, id, &[0, 0, 0, 7])),
        2 => (0..2_u32).prop_map(|id| frame(kind::WINDOW_UPDATE, 0, id, &[0, 1, 0, 0])),
        1 => (3..5_u8, 0..3_u8).prop_map(|(name, value)| frame(kind::SETTINGS, 0, 0, &[0, name, 0, 0, 0, value])),
        1 => (0..10_u8, any::<u8>(), 0..4_u32, proptest::collection::vec(0..9_u8, 0..10))
            .prop_map(|(kind, flags, id, payload)| frame(kind, flags, id, &payload)),
    ]
}

proptest! {
    #[test]
    fn any_frames_keep_the_limits_and_leave_no_stream(
        choice in any::<u8>(),
        frames in proptest::collection::vec(any_frame(), 0..20),
    ) {
        let first = if choice & 1 == 0 { get_with(1, &[]) } else { Vec::new() };
        fuzz::connection(&[vec![choice], first, frames.concat()].concat());
    }
}

#[test]
fn large_header_lists_from_few_bytes_are_bounded_for_each_connection() {
    let mut server = End::with_settings(Role::Server, Settings { max_streams: 1_000, ..SETTINGS });

    // The first field enters the table with 32 + 1 + 100 bytes, and each further byte repeats it.
    let mut block = Block::new();
    GET.iter().for_each(|(name, value)| block.add(name, value));
    let block = [&block.0[..], &[0x40, 1, b'a', 100], &[b'v'; 100], &[0xbe; 450]].concat();
    for stream in (1..400).step_by(2) {
        server.receive(&frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, stream, &block)).unwrap();
    }

    assert_eq!(server.receiver.accepted.len(), 140);
    assert_eq!(server.resets(), [Reason::Refused as u8; 60]);
}
