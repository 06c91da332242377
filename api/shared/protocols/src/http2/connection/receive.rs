//! Applies received frames to the state of a connection. No I/O.

use http::{Request, StatusCode};

use super::error::ConnectionError;
use super::fields::{Block, Fields};
use super::settings::Role;
use super::state::State;
use super::stream::{Phase, Receiving, Stream};
use crate::http2::frame::{self, HEAD, flag, kind, setting};
use crate::http2::{DEFAULT_FRAME, Decoder, Head, MAX_WINDOW, PREFACE, Reason};

/// Payload of the ping behind a server's first GOAWAY frame. Its answer shows that the client opens no more streams.
pub(super) const SHUTDOWN_PING: [u8; 8] = *b"shutdown";
/// A header block that is so many times larger than the limit ends the connection, and not only its stream.
const MAX_BLOCK_FACTOR: usize = 8;
/// The same in bytes, for a large limit.
const MAX_BLOCK: usize = 2 << 20;
/// Size from which a header list is large. Compression lets a few bytes stand for a list of any allowed size.
const LARGE_HEADERS: usize = 16 << 10;
/// Bytes of the large header lists of a connection's unanswered requests. Further ones are refused.
const MAX_LARGE_HEADERS: usize = 8 << 20;
/// Most [`State::strikes`] of a client. Each frame that causes a walk over all streams counts several times.
pub(super) const MAX_STRIKES: u32 = 2_048;
const STRIKES_OF_SETTINGS: u32 = 16;
/// Bytes that are kept of the explanation in a GOAWAY frame.
const MAX_EXPLANATION: usize = 256;
/// Bytes of the priority in HEADERS and PRIORITY frames.
const PRIORITY_SIZE: usize = 5;

/// A request whose stream is open and has a writer.
pub(super) struct Accepted {
    pub id: u32,
    pub request: Request<()>,
    /// Whether a body follows. The stream has a reader only then.
    pub has_body: bool,
    pub length: Option<u64>,
}

/// A header block that continues in the next frame.
struct PartialBlock {
    /// Head of its HEADERS frame.
    head: Head,
    bytes: Vec<u8>,
    /// Bytes of its frames with their heads, so that empty ones count.
    size: usize,
}

/// The input of a connection. An error is a violation of the protocol that ends the connection.
pub(super) struct Receiver {
    /// The part of the client's preface that has not arrived.
    preface: &'static [u8],
    pub has_settings: bool,
    /// The beginning of the next frame.
    partial: Vec<u8>,
    block: Option<PartialBlock>,
    decoder: Decoder,
    pub accepted: Vec<Accepted>,
}

impl Receiver {
    pub fn new(role: Role) -> Receiver {
        Receiver {
            preface: if role == Role::Server { PREFACE } else { &[] },
            has_settings: false,
            partial: Vec::new(),
            block: None,
            decoder: Decoder::default(),
            accepted: Vec::new(),
        }
    }

    /// Takes the next bytes, in pieces of any size.
    pub fn receive(&mut self, state: &mut State, bytes: &[u8]) -> Result<(), Reason> {
        let (begun, bytes) = bytes.split_at(self.preface.len().min(bytes.len()));
        self.preface = self.preface.strip_prefix(begun).ok_or(Reason::Protocol)?;
        if self.partial.is_empty() {
            self.partial = self.frames(state, bytes)?.to_vec();
            return Ok(());
        }
        let mut input = std::mem::take(&mut self.partial);
        input.extend_from_slice(bytes);
        let rest = self.frames(state, &input)?;
        self.partial = if rest.len() == input.len() { input } else { rest.to_vec() };
        Ok(())
    }

    /// Applies all complete frames and returns the rest.
    fn frames<'a>(&mut self, state: &mut State, mut bytes: &'a [u8]) -> Result<&'a [u8], Reason> {
        while let Some(head) = Head::read(bytes) {
            if head.length > DEFAULT_FRAME {
                return Err(Reason::FrameSize);
            }
            let Some((frame, rest)) = bytes.split_at_checked(HEAD + head.length) else { break };
            self.frame(state, head, &frame[HEAD..])?;
            if state.strikes > MAX_STRIKES && state.role == Role::Server {
                return Err(Reason::EnhanceYourCalm);
            }
            bytes = rest;
        }
        Ok(bytes)
    }

    fn frame(&mut self, state: &mut State, head: Head, payload: &[u8]) -> Result<(), Reason> {
        if !std::mem::replace(&mut self.has_settings, true) {
            if head.kind != kind::SETTINGS || head.has(flag::ACK) {
                return Err(Reason::Protocol);
            }
            // There is no limit unless the frame names one.
            state.peer_max_streams = u32::MAX;
        }
        if let Some(block) = self.block.take() {
            return self.continuation(state, block, head, payload);
        }
        // Servers open no streams, so even numbers are never in use.
        let is_unopened = head.stream > state.newest || head.stream.is_multiple_of(2);
        match head.kind {
            kind::SETTINGS | kind::PING | kind::GOAWAY if head.stream != 0 => Err(Reason::Protocol),
            kind::SETTINGS => settings(state, head, payload),
            kind::PING => ping(state, head, payload),
            kind::GOAWAY => goaway(state, payload),
            kind::WINDOW_UPDATE if head.stream == 0 => window_update(state, 0, payload),
            kind::HEADERS if state.role == Role::Server && head.stream % 2 == 1 => self.headers(state, head, payload),
            kind::DATA | kind::HEADERS | kind::RST_STREAM | kind::WINDOW_UPDATE if is_unopened => Err(Reason::Protocol),
            kind::DATA => data(state, head, payload),
            kind::HEADERS => self.headers(state, head, payload),
            kind::RST_STREAM => self.reset(state, head.stream, payload),
            kind::WINDOW_UPDATE => window_update(state, head.stream, payload),
            kind::PRIORITY if head.stream == 0 => Err(Reason::Protocol),
            kind::PRIORITY if head.length != PRIORITY_SIZE => Err(Reason::FrameSize),
            kind::PUSH_PROMISE | kind::CONTINUATION => Err(Reason::Protocol),
            _ => Ok(()),
        }
    }

    fn headers(&mut self, state: &mut State, head: Head, payload: &[u8]) -> Result<(), Reason> {
        let skipped = if head.has(flag::PRIORITY) { PRIORITY_SIZE } else { 0 };
        let block = unpadded(head, payload)?.get(skipped..).ok_or(Reason::FrameSize)?;
        if head.has(flag::END_HEADERS) {
            return self.whole_block(state, head, block);
        }
        self.block = Some(PartialBlock { head, bytes: block.to_vec(), size: HEAD + head.length });
        Ok(())
    }

    fn continuation(
        &mut self,
        state: &mut State,
        mut block: PartialBlock,
        head: Head,
        payload: &[u8],
    ) -> Result<(), Reason> {
        if head.kind != kind::CONTINUATION || head.stream != block.head.stream {
            return Err(Reason::Protocol);
        }
        block.size += HEAD + head.length;
        let limit = state.settings.max_header_list as usize;
        if block.size > (MAX_BLOCK_FACTOR * limit).min(MAX_BLOCK.max(limit)) {
            return Err(Reason::EnhanceYourCalm);
        }
        block.bytes.extend_from_slice(payload);
        if head.has(flag::END_HEADERS) {
            return self.whole_block(state, block.head, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    fn whole_block(&mut self, state: &mut State, head: Head, block: &[u8]) -> Result<(), Reason> {
        let limit = state.settings.max_header_list as usize;
        // Blocks of closed streams change the table too.
        let fields = Fields::decode(&mut self.decoder, block, limit).map_err(|_| Reason::Compression)?;
        let id = head.stream;
        let ends = head.has(flag::END_STREAM);
        if id > state.newest {
            self.accepted.extend(accept(state, id, fields, ends));
        } else if let Some(stream) = state.open_stream(id) {
            let applied = apply_fields(&mut stream.receive, fields, ends);
            conclude(state, id, applied, ends);
        } else if fields.has_request_fields() {
            // Only trailers and responses can cross the reset of their stream.
            return Err(Reason::Protocol);
        }
        Ok(())
    }

    fn reset(&mut self, state: &mut State, id: u32, payload: &[u8]) -> Result<(), Reason> {
        let code = u32::from_be_bytes(payload.try_into().map_err(|_| Reason::FrameSize)?);
        // A request that is cancelled in the same read gets no task.
        if let Ok(position) = self.accepted.binary_search_by_key(&id, |accepted| accepted.id)
            && let Some(stream) = state.open_stream(id)
        {
            self.accepted.remove(position);
            (stream.send.has_writer, stream.receive.has_reader) = (false, false);
            let unread = std::mem::take(&mut stream.receive.data).len();
            state.release(unread);
            state.strike(1);
        }
        let error = ConnectionError::Reset(code);
        let is_refused = state.role == Role::Client && code == Reason::Refused as u32;
        state.fail_stream(id, if is_refused { error.not_processed() } else { error });
        Ok(())
    }
}

/// Opens the stream of a new request, or refuses it.
fn accept(state: &mut State, id: u32, fields: Fields, ends: bool) -> Option<Accepted> {
    state.newest = id;
    let most = state.settings.max_streams;
    let length = fields.length;
    // Streams that were reset count until their tasks have ended, so that resets cannot pile up work.
    if state.is_closing || state.open >= most || state.streams.len() >= 2 * most as usize {
        state.write_reset(id, Reason::Refused);
        return None;
    }
    if fields.is_too_large {
        state.strike(1);
        let mut block = Block::new();
        block.add(":status", StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.as_str());
        state.write_headers(id, &block.0, true);
        if !ends {
            state.write_reset(id, Reason::NoError);
        }
        return None;
    }
    let large_headers = if fields.size > LARGE_HEADERS { fields.size } else { 0 };
    let held = || state.streams.values().map(|stream| stream.large_headers).sum::<usize>();
    if large_headers > 0 && held() >= MAX_LARGE_HEADERS {
        state.write_reset(id, Reason::Refused);
        return None;
    }
    let Some(request) = fields.into_request().filter(|_| !ends || length.unwrap_or(0) == 0) else {
        state.write_reset(id, Reason::Protocol);
        return None;
    };
    let receive = Receiving { has_begun: true, missing: length, has_ended: ends, has_reader: !ends, ..<_>::default() };
    let mut stream = Stream { receive, large_headers, ..Stream::default() };
    stream.send.has_writer = true;
    state.streams.insert(id, stream);
    state.activate(id);
    Some(Accepted { id, request, has_body: !ends, length })
}

/// Stores the head of a response, or trailers. An error concerns only the stream.
fn apply_fields(receive: &mut Receiving, fields: Fields, ends: bool) -> Result<(), Reason> {
    if receive.has_ended {
        return Err(Reason::StreamClosed);
    }
    if receive.has_begun {
        receive.trailers = Some(Box::new(fields.into_trailers().filter(|_| ends).ok_or(Reason::Protocol)?));
        return Ok(());
    }
    let length = fields.length;
    let (status, headers) = fields.into_response().ok_or(Reason::Protocol)?;
    if status.is_informational() {
        return if ends { Err(Reason::Protocol) } else { Ok(()) };
    }
    let has_no_body = receive.ignores_length || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    receive.missing = length.filter(|_| !has_no_body);
    (receive.has_begun, receive.head) = (true, Some(Box::new((status, headers))));
    Ok(())
}

/// Wakes the reader of a stream after a frame, or resets the stream if the frame was not `applied`.
fn conclude(state: &mut State, id: u32, applied: Result<(), Reason>, ends: bool) {
    let Some(Stream { receive, .. }) = state.streams.get_mut(&id) else { return };
    match applied {
        Err(reason) => state.reset(id, reason),
        Ok(()) if ends && receive.missing.unwrap_or(0) > 0 => state.reset(id, Reason::Protocol),
        Ok(()) => {
            receive.has_ended = ends;
            state.wakers.extend(receive.reader.take());
            if ends {
                state.settle(id);
            }
        }
    }
}

fn data(state: &mut State, head: Head, payload: &[u8]) -> Result<(), Reason> {
    let content = unpadded(head, payload)?;
    state.receive_window = state.receive_window.checked_sub(head.length as u32).ok_or(Reason::FlowControl)?;
    if content.is_empty() && !head.has(flag::END_STREAM) {
        state.strike(1);
    }
    let mut kept = 0;
    if let Some(Stream { receive, .. }) = state.open_stream(head.stream) {
        let applied = count_data(receive, head.length, content.len());
        if applied.is_ok() && receive.has_reader {
            receive.data.extend_from_slice(content);
            kept = content.len();
        }
        conclude(state, head.stream, applied, head.has(flag::END_STREAM));
    }
    state.release(head.length - kept);
    Ok(())
}

/// Checks a DATA frame against the window and the announced length. An error concerns only the stream.
fn count_data(receive: &mut Receiving, frame_length: usize, content_length: usize) -> Result<(), Reason> {
    if receive.has_ended {
        return Err(Reason::StreamClosed);
    }
    if !receive.has_begun {
        return Err(Reason::Protocol);
    }
    receive.window = receive.window.checked_sub(frame_length as u32).ok_or(Reason::FlowControl)?;
    if let Some(missing) = &mut receive.missing {
        *missing = missing.checked_sub(content_length as u64).ok_or(Reason::Protocol)?;
    }
    Ok(())
}

fn unpadded(head: Head, payload: &[u8]) -> Result<&[u8], Reason> {
    if !head.has(flag::PADDED) {
        return Ok(payload);
    }
    let padding = frame::padding(payload)?;
    Ok(&payload[1..payload.len() - padding])
}

fn window_update(state: &mut State, id: u32, payload: &[u8]) -> Result<(), Reason> {
    let more = u32::from_be_bytes(payload.try_into().map_err(|_| Reason::FrameSize)?) & MAX_WINDOW;
    let grow = |window: &mut i64| {
        *window += i64::from(more);
        match more {
            0 => Err(Reason::Protocol),
            _ if *window > i64::from(MAX_WINDOW) => Err(Reason::FlowControl),
            _ => Ok(()),
        }
    };
    if id == 0 {
        return grow(&mut state.send_window);
    }
    match state.open_stream(id).map(|stream| grow(&mut stream.send.window)) {
        Some(Err(reason)) => state.reset(id, reason),
        _ => state.enqueue(id),
    }
    Ok(())
}

fn settings(state: &mut State, head: Head, payload: &[u8]) -> Result<(), Reason> {
    let (entries, rest) = payload.as_chunks::<6>();
    if !rest.is_empty() || head.has(flag::ACK) && !entries.is_empty() {
        return Err(Reason::FrameSize);
    }
    if head.has(flag::ACK) {
        return Ok(());
    }
    let before = state.peer_stream_window;
    for [high, low, value @ ..] in entries {
        let value = u32::from_be_bytes(*value);
        match u16::from_be_bytes([*high, *low]) {
            setting::HEADER_TABLE_SIZE => state.confirms_table_size = true,
            setting::ENABLE_PUSH if value > 1 => return Err(Reason::Protocol),
            setting::MAX_CONCURRENT_STREAMS => state.peer_max_streams = value,
            setting::INITIAL_WINDOW_SIZE if value > MAX_WINDOW => return Err(Reason::FlowControl),
            setting::INITIAL_WINDOW_SIZE => state.peer_stream_window = value,
            setting::MAX_FRAME_SIZE if !(DEFAULT_FRAME as u32..1 << 24).contains(&value) => {
                return Err(Reason::Protocol);
            }
            _ => {}
        }
    }
    frame::short(kind::SETTINGS, flag::ACK, 0, [], &mut state.output);
    let change = i64::from(state.peer_stream_window) - i64::from(before);
    if change != 0 {
        state.strike(STRIKES_OF_SETTINGS);
        let mut open = Vec::new();
        for (id, stream) in state.streams.iter_mut().filter(|(_, stream)| stream.phase == Phase::Open) {
            stream.send.window += change;
            if stream.send.window > i64::from(MAX_WINDOW) {
                return Err(Reason::FlowControl);
            }
            open.push(*id);
        }
        open.into_iter().for_each(|id| state.enqueue(id));
    }
    Ok(())
}

fn ping(state: &mut State, head: Head, payload: &[u8]) -> Result<(), Reason> {
    let payload: [u8; 8] = payload.try_into().map_err(|_| Reason::FrameSize)?;
    if !head.has(flag::ACK) {
        frame::short(kind::PING, flag::ACK, 0, payload, &mut state.output);
    } else if payload == SHUTDOWN_PING && state.role == Role::Server && !state.is_closing {
        state.is_closing = true;
        state.write_goaway(state.newest, Reason::NoError);
    }
    Ok(())
}

fn goaway(state: &mut State, payload: &[u8]) -> Result<(), Reason> {
    let (&[a, b, c, d, code @ ..], text) = payload.split_first_chunk::<8>().ok_or(Reason::FrameSize)?;
    if state.role == Role::Client {
        if let code @ 1.. = u32::from_be_bytes(code) {
            let text = String::from_utf8_lossy(&text[..text.len().min(MAX_EXPLANATION)]).into();
            state.goaway = Some(ConnectionError::GoAway { code, text });
        }
        let cause = state.goaway.clone().unwrap_or(ConnectionError::Closed);
        state.refuse_after(u32::from_be_bytes([a, b, c, d]) & MAX_WINDOW, &cause);
    }
    Ok(())
}
