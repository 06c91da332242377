//! The state of a connection, and the frames that its driver sends. Frames are appended to `out`.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::event::NewRequest;
use super::flow::ReceiveWindow;
use super::settings::{Role, Settings};
use super::stream::{Phase, StreamState, Wait};
use crate::http2::frame::{self, flag, kind, setting};
use crate::http2::{DEFAULT_FRAME, DEFAULT_WINDOW, Decoder, Head, MAX_WINDOW, PREFACE, Reason, hpack};

/// Payload of the ping behind a server's first GOAWAY frame. Its answer shows that the client opens no more streams.
pub(super) const SHUTDOWN_PING: [u8; 8] = *b"shutdown";

/// A header block that continues in the next frame.
pub(super) struct PartialBlock {
    /// Head of its HEADERS frame.
    pub head: Head,
    pub depends_on_itself: bool,
    pub bytes: Vec<u8>,
    /// Bytes of its frames with their heads, so that empty ones count.
    pub size: usize,
}

/// One end of an HTTP/2 connection.
#[non_exhaustive]
pub struct Session {
    pub(crate) role: Role,
    pub(crate) settings: Settings,
    /// Largest payload that is accepted, in bytes.
    pub(super) max_frame: usize,
    /// The part of the client's preface that has not arrived.
    pub(super) preface: &'static [u8],
    pub(super) block: Option<PartialBlock>,
    pub(super) decoder: Decoder,

    /// Whether the peer's first SETTINGS frame has arrived.
    pub(crate) has_settings: bool,
    pub(crate) peer_max_streams: u32,
    pub(super) peer_stream_window: u32,
    /// Largest payload that is sent, in bytes.
    pub(super) peer_max_frame: usize,
    /// Whether the peer's HPACK table has at least the default size. A smaller one is not worth the effort.
    pub(super) peer_has_table: bool,
    /// Whether the next header block must confirm the end of that table (RFC 7541, section 4.2).
    pub(super) confirms_no_table: bool,

    /// Number of streams in [`Phase::Open`].
    pub(crate) open: u32,
    /// Highest stream that the client has opened.
    pub(crate) newest: u32,
    /// Highest stream that this end has reset.
    pub(super) newest_reset: u32,
    /// Whether no further streams are opened.
    pub(crate) is_closing: bool,
    /// Highest stream that a server has named in a GOAWAY frame.
    last_processed: u32,
    pub(super) strikes: u32,

    pub(crate) receive_window: ReceiveWindow,
    /// Bytes that the peer accepts.
    pub(crate) send_window: i64,
    /// Open streams with data and a window of their own, in the order of their turns.
    senders: VecDeque<u32>,
}

impl Session {
    /// The server's end. Its input begins with the client's preface. `max_frame`: largest payload in both directions,
    /// at least [`DEFAULT_FRAME`] bytes.
    pub fn server(settings: Settings, max_frame: usize, out: &mut Vec<u8>) -> Session {
        Session::new(Role::Server, settings, max_frame, out)
    }

    /// The client's end. `max_frame` is as for [`Session::server`].
    pub fn client(settings: Settings, max_frame: usize, out: &mut Vec<u8>) -> Session {
        Session::new(Role::Client, settings, max_frame, out)
    }

    pub(crate) fn new(role: Role, settings: Settings, max_frame: usize, out: &mut Vec<u8>) -> Session {
        write_preface(role, &settings, max_frame, out);
        Session {
            role,
            settings,
            max_frame,
            preface: if role == Role::Server { PREFACE } else { &[] },
            block: None,
            decoder: Decoder::default(),
            has_settings: false,
            peer_max_streams: settings.max_streams,
            peer_stream_window: DEFAULT_WINDOW,
            peer_max_frame: DEFAULT_FRAME,
            peer_has_table: true,
            confirms_no_table: false,
            open: 0,
            newest: 0,
            newest_reset: 0,
            is_closing: false,
            last_processed: MAX_WINDOW,
            strikes: 0,
            receive_window: ReceiveWindow::new(settings.connection_window),
            send_window: DEFAULT_WINDOW.into(),
            senders: VecDeque::new(),
        }
    }

    /// Highest stream that the client has opened.
    #[inline]
    pub fn newest_stream(&self) -> u32 {
        self.newest
    }

    /// Whether no further streams are opened.
    #[inline]
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Whether header blocks may use the peer's HPACK table.
    #[inline]
    pub fn peer_has_table(&self) -> bool {
        self.peer_has_table
    }

    /// Opens the stream of a request. The driver adds it to its table before the next frame.
    #[inline]
    pub fn accept(&mut self, request: NewRequest) -> StreamState {
        let mut stream =
            StreamState { has_begun: true, has_ended: !request.has_body, missing: request.length, ..<_>::default() };
        self.activate(request.id, &mut stream);
        stream
    }

    /// Opens a client's next stream, whose headers the driver writes at once. `None` while the server accepts no more.
    #[inline]
    pub fn open_stream(&mut self) -> Option<(u32, StreamState)> {
        if self.open >= self.peer_max_streams {
            return None;
        }
        // The next odd number.
        let id = (self.newest + 1) | 1;
        let mut stream = StreamState::default();
        self.activate(id, &mut stream);
        Some((id, stream))
    }

    /// Makes a stream count against the limit, with the current windows.
    #[inline]
    pub(crate) fn activate(&mut self, id: u32, stream: &mut StreamState) {
        stream.phase = Phase::Open;
        stream.send_window = self.peer_stream_window.into();
        stream.receive_window = ReceiveWindow::new(self.settings.stream_window);
        self.open += 1;
        self.newest = id;
    }

    /// Closes a stream without a frame. Each stream is closed before it leaves the driver's table.
    #[inline]
    pub fn close(&mut self, id: u32, stream: &mut StreamState) {
        if std::mem::replace(&mut stream.phase, Phase::Closed) == Phase::Open {
            self.open -= 1;
        }
        if std::mem::take(&mut stream.wait) == Wait::Turn {
            self.senders.retain(|queued| *queued != id);
        }
    }

    /// Counts bytes that were read or discarded for the window of the connection.
    #[inline]
    pub fn release(&mut self, bytes: usize, out: &mut Vec<u8>) {
        self.receive_window.release(0, bytes, out);
    }

    /// Bytes that the windows allow a stream to send.
    #[inline]
    pub(crate) fn sendable(&self, stream: &StreamState) -> usize {
        stream.send_window.min(self.send_window).max(0) as usize
    }

    /// Most bytes of a stream's next DATA frame.
    #[inline]
    pub fn max_data(&self, stream: &StreamState) -> usize {
        self.sendable(stream).min(self.peer_max_frame)
    }

    /// Takes `length` bytes from the windows, and returns the head of their DATA frame.
    #[inline]
    pub fn begin_data(&mut self, id: u32, stream: &mut StreamState, length: usize, ends: bool) -> Head {
        stream.send_window -= length as i64;
        self.send_window -= length as i64;
        Head { length, kind: kind::DATA, flags: if ends { flag::END_STREAM } else { 0 }, stream: id }
    }

    /// Notes that an open stream has unsent data. [`Session::next_sender`] returns it when the windows allow.
    #[inline]
    pub fn enqueue(&mut self, id: u32, stream: &mut StreamState) {
        match stream.wait {
            Wait::Turn => {}
            _ if stream.send_window <= 0 => stream.wait = Wait::StreamWindow,
            _ => {
                stream.wait = Wait::Turn;
                self.senders.push_back(id);
            }
        }
    }

    /// The stream whose turn it is. The driver enqueues it again if it keeps unsent data.
    pub fn next_sender<'a, S: AsMut<StreamState>>(
        &mut self,
        streams: &'a mut FxHashMap<u32, S>,
    ) -> Option<(u32, &'a mut S)> {
        if self.send_window <= 0 {
            return None;
        }
        let id = self.senders.pop_front()?;
        let stream = streams.get_mut(&id)?;
        stream.as_mut().wait = Wait::Nothing;
        Some((id, stream))
    }

    /// Writes an encoded header block in as many frames as it needs.
    #[inline]
    pub fn write_headers(&mut self, id: u32, block: &[u8], ends: bool, out: &mut Vec<u8>) {
        let mut confirmed = Vec::new();
        let mut rest = block;
        if std::mem::take(&mut self.confirms_no_table) {
            hpack::no_table(&mut confirmed);
            confirmed.extend_from_slice(block);
            rest = &confirmed;
        }

        let mut head = Head { length: 0, kind: kind::HEADERS, flags: 0, stream: id };
        if ends {
            head.flags = flag::END_STREAM;
        }
        while rest.len() > self.peer_max_frame {
            let (piece, behind) = rest.split_at(self.peer_max_frame);
            frame::write(Head { length: piece.len(), ..head }, piece, out);
            head = Head { kind: kind::CONTINUATION, flags: 0, ..head };
            rest = behind;
        }
        frame::write(Head { length: rest.len(), flags: head.flags | flag::END_HEADERS, ..head }, rest, out);
    }

    /// Writes a RST_STREAM frame. The driver closes the stream, if it is open.
    pub fn write_reset(&mut self, id: u32, reason: Reason, out: &mut Vec<u8>) {
        if !matches!(reason, Reason::NoError | Reason::Cancel | Reason::Internal) {
            self.strike(1);
        }
        self.newest_reset = self.newest_reset.max(id);
        frame::short(kind::RST_STREAM, 0, id, (reason as u32).to_be_bytes(), out);
    }

    /// Asks the client to open no more streams. Those that it opens before it has read this are still accepted.
    pub fn shut_down(&mut self, out: &mut Vec<u8>) {
        if !self.is_closing {
            write_goaway(MAX_WINDOW, Reason::NoError, out);
            frame::short(kind::PING, 0, 0, SHUTDOWN_PING, out);
        }
    }

    /// Writes the final GOAWAY frame. No further stream is opened.
    pub fn go_away(&mut self, reason: Reason, out: &mut Vec<u8>) {
        self.is_closing = true;
        self.last_processed = if self.role == Role::Server { self.newest.min(self.last_processed) } else { 0 };
        write_goaway(self.last_processed, reason, out);
    }

    /// Counts frames of the peer that cost work without leading to a response. Too many end a server's connection.
    #[inline]
    pub fn strike(&mut self, count: u32) {
        self.strikes = self.strikes.saturating_add(count);
    }

    /// Takes strikes back. A driver takes at least one for each response.
    #[inline]
    pub fn forgive(&mut self, count: u32) {
        self.strikes = self.strikes.saturating_sub(count);
    }
}

fn write_preface(role: Role, settings: &Settings, max_frame: usize, out: &mut Vec<u8>) {
    let mut entries = Vec::new();
    match role {
        Role::Client => {
            out.extend_from_slice(PREFACE);
            entries.push((setting::ENABLE_PUSH, 0));
        }
        Role::Server => entries.push((setting::MAX_CONCURRENT_STREAMS, settings.max_streams)),
    }
    entries.push((setting::INITIAL_WINDOW_SIZE, settings.stream_window));
    if max_frame != DEFAULT_FRAME {
        entries.push((setting::MAX_FRAME_SIZE, max_frame as u32));
    }
    entries.push((setting::MAX_HEADER_LIST_SIZE, settings.max_header_list));
    frame::settings(&entries, out);

    if let more @ 1.. = settings.connection_window.saturating_sub(DEFAULT_WINDOW) {
        frame::short(kind::WINDOW_UPDATE, 0, 0, more.to_be_bytes(), out);
    }
}

/// `last`: highest stream of the peer that is processed.
fn write_goaway(last: u32, reason: Reason, out: &mut Vec<u8>) {
    let payload = (u64::from(last) << 32 | reason as u64).to_be_bytes();
    frame::short(kind::GOAWAY, 0, 0, payload, out);
}
