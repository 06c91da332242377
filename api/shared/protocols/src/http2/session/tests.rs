//! A server's session with frames that are written by hand. The tests of the drivers cover the rest.

use std::time::Duration;

use rustc_hash::FxHashMap;

use super::*;
use crate::http2::connection::fields::Block;
use crate::http2::frame::{self, HEAD, flag, kind, setting};
use crate::http2::{DEFAULT_FRAME, DEFAULT_WINDOW, Head, PREFACE, Reason};

const SETTINGS: Settings = Settings {
    stream_window: DEFAULT_WINDOW,
    connection_window: 1 << 20,
    max_streams: 4,
    max_header_list: 16 << 10,
    ping_interval: Duration::MAX,
    ping_timeout: Duration::MAX,
    idle_timeout: None,
};
const POST: [(&str, &str); 4] = [(":method", "POST"), (":scheme", "http"), (":path", "/a?b"), (":authority", "h:1")];

impl AsMut<StreamState> for StreamState {
    fn as_mut(&mut self) -> &mut StreamState {
        self
    }
}

/// Accepts any value, and counts the bytes that it would keep.
#[derive(Default)]
struct KeptBytes(usize);

impl FieldSink for KeptBytes {
    fn clear(&mut self) {
        self.0 = 0;
    }

    fn push(&mut self, name: &[u8], value: &[u8]) -> bool {
        self.0 += name.len() + value.len();
        true
    }
}

/// A driver that accepts all requests.
struct Server {
    session: Session,
    streams: FxHashMap<u32, StreamState>,
    fields: KeptBytes,
    out: Vec<u8>,
}

impl Server {
    fn new() -> Server {
        let session = Session::server(SETTINGS, DEFAULT_FRAME, &mut Vec::new());
        let mut server = Server { session, streams: <_>::default(), fields: <_>::default(), out: Vec::new() };
        server.receive(PREFACE);
        server.settings(&[]);
        server
    }

    fn receive(&mut self, input: &[u8]) -> Event {
        let received = self.session.receive(input, &mut self.streams, &mut self.fields, &mut self.out);
        let (size, event) = received.unwrap().unwrap();
        assert_eq!(size, input.len());
        match event {
            Event::Request(request) => _ = self.streams.insert(request.id, self.session.accept(request)),
            Event::Reset { id, .. } | Event::StreamError { id, .. } => self.close(id),
            _ => {}
        }
        event
    }

    fn close(&mut self, id: u32) {
        if let Some(mut stream) = self.streams.remove(&id) {
            self.session.close(id, &mut stream);
        }
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Event {
        self.receive(&[&Head { length: payload.len(), kind, flags, stream }.bytes()[..], payload].concat())
    }

    fn settings(&mut self, settings: &[(u16, u32)]) {
        let mut input = Vec::new();
        frame::settings(settings, &mut input);
        assert_eq!(self.receive(&input), Event::Settings);
        self.out.clear();
    }

    fn headers(&mut self, stream: u32, flags: u8, fields: &[(&str, &str)]) -> Event {
        self.frame(kind::HEADERS, flags | flag::END_HEADERS, stream, &block(fields))
    }

    /// Takes the frames of the output.
    fn sent(&mut self) -> Vec<(Head, Vec<u8>)> {
        let mut frames = Vec::new();
        while let Some(head) = Head::read(&self.out) {
            frames.push((head, self.out.drain(..HEAD + head.length).skip(HEAD).collect()));
        }
        frames
    }
}

fn block(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Block::new();
    fields.iter().for_each(|(name, value)| block.add(name, value));
    block.0
}

fn stream_error(reason: Reason) -> Event {
    Event::StreamError { id: 1, reason }
}

#[test]
fn a_request_has_its_announced_length() {
    let fields = [&POST[..], &[("content-length", "12"), ("te", "trailers")]].concat();
    let Event::Request(request) = Server::new().headers(1, 0, &fields) else { panic!("no request") };
    assert_eq!((request.id, request.has_body, request.length), (1, true, Some(12)));
}

#[test]
fn malformed_headers_are_refused() {
    let mut cases = vec![[&[("x", "y")], &POST[..]].concat(), [&[(":method", "CONNECT")], &POST[1..]].concat()];
    cases.extend((0..3).map(|missing| [&POST[..missing], &POST[missing + 1..]].concat()));
    for more in [
        (":method", "GET"),
        (":status", "200"),
        (":other", "x"),
        ("Upper", "x"),
        ("", "x"),
        ("sp ace", "x"),
        ("connection", "close"),
        ("upgrade", "h2c"),
        ("te", "gzip"),
        ("content-length", "many"),
        ("content-length", "+1"),
    ] {
        cases.push([&POST[..], &[more]].concat());
    }

    for fields in cases {
        assert_eq!(Server::new().headers(1, 0, &fields), stream_error(Reason::Protocol), "{fields:?}");
    }
}

#[test]
fn trailers_have_no_pseudo_header_fields() {
    for (field, expected) in [(("x", "y"), Event::Trailers { id: 1 }), ((":path", "/"), stream_error(Reason::Protocol))]
    {
        let mut server = Server::new();
        server.headers(1, 0, &POST);
        assert_eq!(server.headers(1, flag::END_STREAM, &[field]), expected);
    }
}

#[test]
fn no_more_headers_are_kept_than_allowed() {
    let mut server = Server::new();
    // A field goes into the table, and each further byte repeats it.
    let bomb = [&block(&POST)[..], &[0x40, 1, b'a', 100], &[b'v'; 100], &[0xbe; 1_000]].concat();
    assert_eq!(server.frame(kind::HEADERS, flag::END_HEADERS, 1, &bomb), stream_error(Reason::NoError));
    assert!(server.fields.0 <= SETTINGS.max_header_list as usize);
    assert!(matches!(server.headers(3, 0, &POST), Event::Request(_)));
}

#[test]
fn headers_go_on_where_a_frame_ends() {
    let block = vec![7; 2 * DEFAULT_FRAME + 1];
    for (ends, first_flags) in [(false, 0), (true, flag::END_STREAM)] {
        let mut server = Server::new();
        server.session.write_headers(3, &block, ends, &mut server.out);

        let (heads, payloads): (Vec<_>, Vec<_>) = server.sent().into_iter().unzip();
        let heads: Vec<_> = heads.iter().map(|head| (head.kind, head.flags)).collect();
        assert_eq!(
            heads,
            [(kind::HEADERS, first_flags), (kind::CONTINUATION, 0), (kind::CONTINUATION, flag::END_HEADERS)]
        );
        assert_eq!(payloads.concat(), block);
    }
}

#[test]
fn a_small_table_of_the_peer_is_given_up_in_the_next_block() {
    let mut server = Server::new();
    server.settings(&[(setting::HEADER_TABLE_SIZE, 8_192)]);
    assert!(server.session.peer_has_table());

    server.settings(&[(setting::HEADER_TABLE_SIZE, 100), (setting::HEADER_TABLE_SIZE, 4_096)]);
    assert!(!server.session.peer_has_table());
    for expected in [&[0x20, 0x88][..], &[0x88]] {
        server.session.write_headers(1, &[0x88], true, &mut server.out);
        assert_eq!(server.sent()[0].1, expected);
    }
}

#[test]
fn a_stream_that_depends_on_itself_is_reset() {
    let priority = [0, 0, 0, 1, 255];
    let headers = [&priority[..], &block(&POST)].concat();
    let flags = flag::PRIORITY | flag::END_HEADERS;

    assert_eq!(Server::new().frame(kind::HEADERS, flags, 1, &headers), stream_error(Reason::Protocol));
    assert_eq!(Server::new().frame(kind::PRIORITY, 0, 1, &priority), stream_error(Reason::Protocol));
    assert!(matches!(Server::new().frame(kind::HEADERS, flags, 3, &headers), Event::Request(_)));
}

#[test]
fn data_on_a_closed_stream_is_an_error_unless_the_server_has_reset_it() {
    let mut completed = Server::new();
    completed.headers(1, flag::END_STREAM, &POST);
    completed.close(1);
    let mut cancelled = Server::new();
    cancelled.headers(1, 0, &POST);
    cancelled.frame(kind::RST_STREAM, 0, 1, &[0, 0, 0, Reason::Cancel as u8]);

    for mut server in [completed, cancelled] {
        assert_eq!(server.frame(kind::DATA, 0, 1, b"a"), stream_error(Reason::StreamClosed));
        assert_eq!(server.frame(kind::DATA, 0, 1, b"b"), Event::Handled);
        assert_eq!(server.headers(1, flag::END_STREAM, &[("x", "y")]), Event::Handled);
        assert_eq!(server.sent().len(), 1);
    }
}

#[test]
fn headers_after_the_clients_own_reset_are_an_error() {
    let cancelled = || {
        let mut server = Server::new();
        server.headers(1, 0, &POST);
        server.frame(kind::RST_STREAM, 0, 1, &[0, 0, 0, Reason::Cancel as u8]);
        server
    };

    // Trailers concern only their stream. Their field enters the table, where the next request finds it.
    let mut server = cancelled();
    let flags = flag::END_HEADERS | flag::END_STREAM;
    assert_eq!(server.frame(kind::HEADERS, flags, 1, &[0x40, 1, b'x', 1, b'y']), stream_error(Reason::StreamClosed));
    let reset = Head { length: 4, kind: kind::RST_STREAM, flags: 0, stream: 1 };
    assert_eq!(server.sent(), [(reset, vec![0, 0, 0, Reason::StreamClosed as u8])]);
    let next_request = [&block(&POST)[..], &[0xbe]].concat();
    assert!(matches!(server.frame(kind::HEADERS, flags, 3, &next_request), Event::Request(_)));

    // A request uses the number of the stream again, which ends the connection.
    let Server { mut session, mut streams, mut fields, mut out } = cancelled();
    let request = block(&POST);
    let input = [&Head { length: request.len(), kind: kind::HEADERS, flags, stream: 1 }.bytes()[..], &request].concat();
    assert_eq!(session.receive(&input, &mut streams, &mut fields, &mut out), Err(Reason::Protocol));
}

#[test]
fn data_that_crosses_any_number_of_resets_only_returns_to_the_window() {
    let mut server = Server::new();
    let ids = (0..2 * MAX_STRIKES).map(|number| 2 * number + 1);
    for id in ids.clone() {
        server.headers(id, 0, &POST);
        server.session.write_reset(id, Reason::NoError, &mut Vec::new());
        server.close(id);
    }

    // Together the frames exceed the window of the connection.
    for id in ids {
        assert_eq!(server.frame(kind::DATA, 0, id, &[0; 1_000]), Event::Handled);
    }
    assert!(server.sent().iter().all(|(head, _)| (head.kind, head.stream) == (kind::WINDOW_UPDATE, 0)));
}

#[test]
fn padding_returns_to_the_window_of_its_stream() {
    let mut server = Server::new();
    server.headers(1, 0, &POST);
    let padded = [&[255, b'a'][..], &[0; 255]].concat();

    for _ in 0..2 * DEFAULT_WINDOW as usize / padded.len() {
        assert_eq!(server.frame(kind::DATA, flag::PADDED, 1, &padded), Event::Data { id: 1, content: 10..11 });
    }
}

#[test]
fn a_sender_gets_its_turn_when_both_windows_are_open() {
    let mut server = Server::new();
    for id in [1, 3] {
        server.headers(id, flag::END_STREAM, &POST);
    }
    server.session.begin_data(1, server.streams.get_mut(&1).unwrap(), DEFAULT_WINDOW as usize, false);
    for (id, stream) in &mut server.streams {
        server.session.enqueue(*id, stream);
    }
    let next = |server: &mut Server| server.session.next_sender(&mut server.streams).map(|(id, _)| id);
    assert_eq!(next(&mut server), None);

    server.frame(kind::WINDOW_UPDATE, 0, 0, &[0, 0, 0, 9]);
    assert_eq!([next(&mut server), next(&mut server)], [Some(3), None]);

    server.settings(&[(setting::INITIAL_WINDOW_SIZE, DEFAULT_WINDOW + 5)]);
    assert_eq!([next(&mut server), next(&mut server)], [Some(1), None]);
    assert_eq!(server.session.max_data(&server.streams[&1]), 5);
}
