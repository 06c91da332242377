//! Validates received frames and applies them (RFC 9113, sections 5 and 6). An error ends the connection.

use std::ops::Range;

use http::StatusCode;
use rustc_hash::FxHashMap;

use super::event::{Event, NewRequest};
use super::fields::{BlockSummary, FieldSink};
use super::flow;
use super::settings::Role;
use super::state::{PartialBlock, SHUTDOWN_PING, Session};
use super::stream::{Phase, StreamState, Wait};
use crate::http2::frame::{self, HEAD, flag, kind, setting};
use crate::http2::hpack::{self, Indexing};
use crate::http2::{DEFAULT_FRAME, Head, MAX_WINDOW, Reason};

/// A header block that is so many times larger than the limit ends the connection, and not only its stream.
const MAX_BLOCK_FACTOR: usize = 8;
/// The same in bytes, for a large limit.
const MAX_BLOCK: usize = 2 << 20;
/// Most [strikes](Session::strike) of a client. One more ends the connection.
pub(crate) const MAX_STRIKES: u32 = 2_048;
/// Strikes of a frame that causes a walk over all streams.
const STRIKES_OF_SETTINGS: u32 = 16;
/// Bytes of the priority in HEADERS and PRIORITY frames.
const PRIORITY_SIZE: usize = 5;
/// Bytes of a GOAWAY frame's payload before its explanation.
const GOAWAY_SIZE: usize = 8;

impl Session {
    /// Applies the frame at the beginning of `input`, and returns its size and its meaning; `None` until it is
    /// complete. The driver calls this until it gets `None`.
    ///
    /// # Errors
    /// The reason for [`Session::go_away`].
    pub fn receive<S: AsMut<StreamState>>(
        &mut self,
        input: &[u8],
        streams: &mut FxHashMap<u32, S>,
        fields: &mut impl FieldSink,
        out: &mut Vec<u8>,
    ) -> Result<Option<(usize, Event)>, Reason> {
        if self.strikes > MAX_STRIKES && self.role == Role::Server {
            return Err(Reason::EnhanceYourCalm);
        }
        if let size @ 1.. = self.preface.len().min(input.len()) {
            self.preface = self.preface.strip_prefix(&input[..size]).ok_or(Reason::Protocol)?;
            return Ok(Some((size, Event::Handled)));
        }

        let Some(head) = Head::read(input) else { return Ok(None) };
        if head.length > self.max_frame {
            return Err(Reason::FrameSize);
        }
        let size = HEAD + head.length;
        let Some(payload) = input.get(HEAD..size) else { return Ok(None) };
        let event = Reception { session: self, streams, fields, out }.frame(head, payload)?;
        Ok(Some((size, event)))
    }
}

/// All that a frame can change.
struct Reception<'a, S, F> {
    session: &'a mut Session,
    streams: &'a mut FxHashMap<u32, S>,
    fields: &'a mut F,
    out: &'a mut Vec<u8>,
}

impl<S: AsMut<StreamState>, F: FieldSink> Reception<'_, S, F> {
    fn frame(&mut self, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        if !std::mem::replace(&mut self.session.has_settings, true) {
            if head.kind != kind::SETTINGS || head.has(flag::ACK) {
                return Err(Reason::Protocol);
            }
            // There is no limit unless the frame names one.
            self.session.peer_max_streams = u32::MAX;
        }
        if let Some(block) = self.session.block.take() {
            return self.continuation(block, head, payload);
        }

        let id = head.stream;
        // Servers open no streams, so even numbers are never in use.
        let is_unopened = id > self.session.newest || id.is_multiple_of(2);
        match head.kind {
            kind::SETTINGS | kind::PING | kind::GOAWAY if id != 0 => Err(Reason::Protocol),
            kind::SETTINGS => self.settings(head, payload),
            kind::PING => self.ping(head, payload),
            kind::GOAWAY => goaway(payload),
            kind::WINDOW_UPDATE if id == 0 => self.window_update(0, payload),
            kind::HEADERS if self.session.role == Role::Server && id % 2 == 1 => self.headers(head, payload),
            kind::DATA | kind::HEADERS | kind::RST_STREAM | kind::WINDOW_UPDATE if is_unopened => Err(Reason::Protocol),
            kind::DATA => self.data(head, payload),
            kind::HEADERS => self.headers(head, payload),
            kind::RST_STREAM => Ok(Event::Reset { id, code: u32::from_be_bytes(exactly(payload)?) }),
            kind::WINDOW_UPDATE => self.window_update(id, payload),
            kind::PRIORITY if id == 0 => Err(Reason::Protocol),
            kind::PRIORITY if self.depends_on_itself(id, exactly(payload)?) => Ok(self.reset(id, Reason::Protocol)),
            kind::PUSH_PROMISE | kind::CONTINUATION => Err(Reason::Protocol),
            _ => Ok(Event::Handled),
        }
    }

    fn reset(&mut self, id: u32, reason: Reason) -> Event {
        self.session.write_reset(id, reason, self.out);
        Event::StreamError { id, reason }
    }

    /// Handles data, trailers or a response for a closed stream. They are ignored if they may have crossed a reset.
    fn after_close(&mut self, id: u32) -> Event {
        if id <= self.session.newest_reset || self.session.role == Role::Client {
            return Event::Handled;
        }
        self.reset(id, Reason::StreamClosed)
    }

    /// Priorities are ignored, except that a server refuses this one (RFC 7540, section 5.3.1).
    fn depends_on_itself(&self, id: u32, [parent @ .., _weight]: [u8; PRIORITY_SIZE]) -> bool {
        self.session.role == Role::Server && u32::from_be_bytes(parent) & MAX_WINDOW == id
    }

    fn data(&mut self, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        let id = head.stream;
        let ends = head.has(flag::END_STREAM);
        let content = unpadded(head, payload)?;
        self.session.receive_window.take(head.length)?;
        if content.is_empty() && !ends {
            self.session.strike(1);
        }

        let Some(stream) = open_stream(self.streams, id) else {
            self.session.release(head.length, self.out);
            return Ok(self.after_close(id));
        };
        if let Err(reason) = stream.receive_data(head.length, content.len(), ends) {
            self.session.release(head.length, self.out);
            return Ok(self.reset(id, reason));
        }

        // The smaller window can make an update due also without padding.
        let padding = head.length - content.len();
        self.session.release(padding, self.out);
        if padding > 0 {
            stream.release(id, padding, self.out);
        }
        Ok(Event::Data { id, content: HEAD + content.start..HEAD + content.end })
    }

    fn headers(&mut self, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        let mut block = &payload[unpadded(head, payload)?];
        let mut depends_on_itself = false;
        if head.has(flag::PRIORITY) {
            let (priority, rest) = block.split_first_chunk().ok_or(Reason::FrameSize)?;
            depends_on_itself = self.depends_on_itself(head.stream, *priority);
            block = rest;
        }

        if head.has(flag::END_HEADERS) {
            return self.whole_block(head, depends_on_itself, block);
        }
        let size = HEAD + head.length;
        self.session.block = Some(PartialBlock { head, depends_on_itself, bytes: block.to_vec(), size });
        Ok(Event::Handled)
    }

    fn continuation(&mut self, mut block: PartialBlock, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        if head.kind != kind::CONTINUATION || head.stream != block.head.stream {
            return Err(Reason::Protocol);
        }
        block.size += HEAD + head.length;
        let limit = self.session.settings.max_header_list as usize;
        if block.size > (MAX_BLOCK_FACTOR * limit).min(MAX_BLOCK.max(limit)) {
            return Err(Reason::EnhanceYourCalm);
        }

        block.bytes.extend_from_slice(payload);
        if head.has(flag::END_HEADERS) {
            return self.whole_block(block.head, block.depends_on_itself, &block.bytes);
        }
        self.session.block = Some(block);
        Ok(Event::Handled)
    }

    fn whole_block(&mut self, head: Head, depends_on_itself: bool, block: &[u8]) -> Result<Event, Reason> {
        let id = head.stream;
        let ends = head.has(flag::END_STREAM);
        let limit = self.session.settings.max_header_list as usize;
        // Blocks of closed streams change the table too.
        let mut summary = BlockSummary::decode(&mut self.session.decoder, block, limit, self.fields)?;
        summary.is_malformed |= depends_on_itself;

        if id > self.session.newest {
            return Ok(self.request(id, &summary, ends));
        }
        match open_stream(self.streams, id) {
            Some(stream) => {
                Ok(stream.receive_block(id, &summary, ends).unwrap_or_else(|reason| self.reset(id, reason)))
            }
            // Numbers of streams only grow.
            None if summary.has_request_fields() => Err(Reason::Protocol),
            None => Ok(self.after_close(id)),
        }
    }

    fn request(&mut self, id: u32, block: &BlockSummary, ends: bool) -> Event {
        self.session.newest = id;
        let most = self.session.settings.max_streams;
        // Closed streams count while their driver keeps them, so that resets cannot pile up work.
        if self.session.is_closing || self.session.open >= most || self.streams.len() >= 2 * most as usize {
            return self.reset(id, Reason::Refused);
        }

        if block.is_too_large {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            let mut response = Vec::new();
            hpack::literal(Indexing::None, b":status", status.as_str().as_bytes(), &mut response);
            self.session.write_headers(id, &response, true, self.out);
            self.session.strike(1);
            return if ends { Event::Handled } else { self.reset(id, Reason::NoError) };
        }
        if !block.is_request() || (ends && block.length.unwrap_or(0) > 0) {
            return self.reset(id, Reason::Protocol);
        }
        Event::Request(NewRequest { id, has_body: !ends, length: block.length, size: block.size })
    }

    fn window_update(&mut self, id: u32, payload: &[u8]) -> Result<Event, Reason> {
        let more = u32::from_be_bytes(exactly(payload)?) & MAX_WINDOW;
        let grow = |window: &mut i64| if more == 0 { Err(Reason::Protocol) } else { flow::adjust(window, more.into()) };

        if id == 0 {
            grow(&mut self.session.send_window)?;
        } else if let Some(stream) = open_stream(self.streams, id) {
            if let Err(reason) = grow(&mut stream.send_window) {
                return Ok(self.reset(id, reason));
            }
            if stream.wait == Wait::StreamWindow {
                self.session.enqueue(id, stream);
            }
        }
        Ok(Event::Handled)
    }

    fn settings(&mut self, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        if head.has(flag::ACK) {
            return if payload.is_empty() { Ok(Event::Handled) } else { Err(Reason::FrameSize) };
        }
        let (entries, []) = payload.as_chunks::<6>() else { return Err(Reason::FrameSize) };

        let before = self.session.peer_stream_window;
        for [high, low, value @ ..] in entries {
            apply_setting(self.session, u16::from_be_bytes([*high, *low]), u32::from_be_bytes(*value))?;
        }
        frame::short(kind::SETTINGS, flag::ACK, 0, [], self.out);

        let change = i64::from(self.session.peer_stream_window) - i64::from(before);
        if change != 0 {
            self.session.strike(STRIKES_OF_SETTINGS);
            let streams = self.streams.iter_mut().map(|(id, stream)| (*id, stream.as_mut()));
            for (id, stream) in streams.filter(|(_, stream)| stream.phase == Phase::Open) {
                flow::adjust(&mut stream.send_window, change)?;
                if stream.wait == Wait::StreamWindow {
                    self.session.enqueue(id, stream);
                }
            }
        }
        Ok(Event::Settings)
    }

    fn ping(&mut self, head: Head, payload: &[u8]) -> Result<Event, Reason> {
        let payload = exactly(payload)?;
        if !head.has(flag::ACK) {
            frame::short(kind::PING, flag::ACK, 0, payload, self.out);
        } else if payload == SHUTDOWN_PING && self.session.role == Role::Server && !self.session.is_closing {
            self.session.go_away(Reason::NoError, self.out);
        }
        Ok(Event::Handled)
    }
}

fn open_stream<S: AsMut<StreamState>>(streams: &mut FxHashMap<u32, S>, id: u32) -> Option<&mut StreamState> {
    streams.get_mut(&id).map(S::as_mut).filter(|stream| stream.phase == Phase::Open)
}

/// The payload of a frame that has a fixed size.
fn exactly<const N: usize>(payload: &[u8]) -> Result<[u8; N], Reason> {
    payload.try_into().map_err(|_| Reason::FrameSize)
}

/// The position of the content in a payload.
#[inline]
fn unpadded(head: Head, payload: &[u8]) -> Result<Range<usize>, Reason> {
    if !head.has(flag::PADDED) {
        return Ok(0..payload.len());
    }
    Ok(1..payload.len() - frame::padding(payload)?)
}

fn apply_setting(session: &mut Session, name: u16, value: u32) -> Result<(), Reason> {
    match name {
        setting::HEADER_TABLE_SIZE if (value as usize) < hpack::DEFAULT_TABLE && session.peer_has_table => {
            session.peer_has_table = false;
            session.confirms_no_table = true;
        }
        setting::ENABLE_PUSH if value > 1 => return Err(Reason::Protocol),
        setting::MAX_CONCURRENT_STREAMS => session.peer_max_streams = value,
        setting::INITIAL_WINDOW_SIZE if value > MAX_WINDOW => return Err(Reason::FlowControl),
        setting::INITIAL_WINDOW_SIZE => session.peer_stream_window = value,
        setting::MAX_FRAME_SIZE if !(DEFAULT_FRAME as u32..1 << 24).contains(&value) => return Err(Reason::Protocol),
        setting::MAX_FRAME_SIZE => session.peer_max_frame = session.max_frame.min(value as usize),
        _ => {}
    }
    Ok(())
}

fn goaway(payload: &[u8]) -> Result<Event, Reason> {
    let [a, b, c, d, code @ ..] = *payload.first_chunk::<GOAWAY_SIZE>().ok_or(Reason::FrameSize)?;
    let last = u32::from_be_bytes([a, b, c, d]) & MAX_WINDOW;
    let text = HEAD + GOAWAY_SIZE..HEAD + payload.len();
    Ok(Event::GoAway { last, code: u32::from_be_bytes(code), text })
}
