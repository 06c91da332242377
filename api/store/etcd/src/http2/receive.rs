//! Handles frames from the client (RFC 9113, sections 5 and 6).

use std::ops::ControlFlow;

use bytes::{Buf, BytesMut};
use kelson_wire::http2::frame::{self, HEAD, Head, flag, kind, setting};
use kelson_wire::http2::{MAX_WINDOW, Reason};
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::{ACK, Connection, SHUTDOWN_PING, reset};
use super::limits::{LOCAL_RESETS, MAX_FRAME, PENDING_RESETS, STREAM_WINDOW};
use super::request_headers::FieldBlock;
use super::stream::Stage;
use crate::listener::Serves;

/// Maximum size of an encoded field block, in bytes. Encoded headers are rarely longer than decoded ones.
const MAX_BLOCK: usize = 64 << 10;
/// Maximum number of CONTINUATION frames in a field block.
const MAX_CONTINUATIONS: usize = 128;
/// Maximum number of consecutive empty DATA frames.
const MAX_EMPTY: usize = 1000;
/// Length of the priority fields in a HEADERS frame, in bytes.
const PRIORITY: usize = 5;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Handles all complete frames.
    ///
    /// # Errors
    /// The connection has to be closed for this reason.
    pub(super) fn read_frames(&mut self) -> Result<(), Reason> {
        while let Some(head) = Head::read(self.input()) {
            if head.length > MAX_FRAME {
                return Err(Reason::FrameSize);
            }
            let Some(mut payload) = self.take_input(HEAD + head.length) else { break };
            payload.advance(HEAD);
            self.handle_frame(head, payload)?;
        }
        Ok(())
    }

    fn handle_frame(&mut self, head: Head, payload: BytesMut) -> Result<(), Reason> {
        // No other frame may interrupt a field block, and SETTINGS must come first.
        let goes_on = self.block.as_ref().map(|block| block.stream);
        if goes_on.is_some_and(|stream| (head.kind, head.stream) != (kind::CONTINUATION, stream)) {
            return Err(Reason::Protocol);
        }
        if !self.peer_settings.is_received && head.kind != kind::SETTINGS {
            return Err(Reason::Protocol);
        }
        let of_connection = matches!(head.kind, kind::SETTINGS | kind::PING | kind::GOAWAY);
        let of_either = head.kind == kind::WINDOW_UPDATE || head.kind > kind::CONTINUATION;
        if !of_either && of_connection != (head.stream == 0) {
            return Err(Reason::Protocol);
        }
        match head.kind {
            kind::DATA => self.on_data(head, payload),
            kind::HEADERS => self.on_headers(head, payload),
            kind::PRIORITY => self.on_priority(head, &payload),
            kind::RST_STREAM => self.on_rst_stream(head, &payload),
            kind::SETTINGS => self.on_settings(head, &payload),
            kind::PING => self.on_ping(head, &payload),
            kind::GOAWAY => {
                if payload.len() < 8 {
                    Err(Reason::FrameSize)
                } else {
                    Ok(())
                }
            }
            kind::WINDOW_UPDATE => self.on_window_update(head, &payload),
            kind::CONTINUATION => self.on_continuation(head, &payload),
            kind::PUSH_PROMISE => Err(Reason::Protocol),
            // Unknown frame types are ignored.
            _ => Ok(()),
        }
    }

    /// Resets a stream after a protocol error of the client.
    pub(super) fn reset_stream(&mut self, stream: u32, reason: Reason) -> Result<(), Reason> {
        self.floods.stream_errors += 1;
        if self.floods.stream_errors > LOCAL_RESETS {
            return Err(Reason::EnhanceYourCalm);
        }
        reset(stream, reason, self.output.frames());
        match self.streams.contains_key(&stream) {
            true => self.remove_stream(stream, true),
            false => self.closed_streams.push(stream, true),
        }
        Ok(())
    }

    fn on_data(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Reason> {
        self.recv_window -= head.length as i64;
        if self.recv_window < 0 {
            return Err(Reason::FlowControl);
        }
        if head.has(flag::PADDED) {
            let padding = frame::padding(&payload)?;
            payload.advance(1);
            payload.truncate(payload.len() - padding);
        }
        // Padding is consumed immediately.
        self.recv_unacked += head.length - payload.len();
        let ends = head.has(flag::END_STREAM);
        if payload.is_empty() && !ends {
            self.floods.empty_data_frames += 1;
            if self.floods.empty_data_frames > MAX_EMPTY {
                return Err(Reason::EnhanceYourCalm);
            }
        } else {
            self.floods.empty_data_frames = 0;
        }
        let id = head.stream;
        let Some(stream) = self.streams.get_mut(&id) else {
            self.recv_unacked += payload.len();
            return match self.closed_streams.find(id) {
                _ if id > self.newest => Err(Reason::Protocol),
                // The frame was sent before the client received the reset.
                Some(true) => Ok(()),
                _ => self.reset_stream(id, Reason::StreamClosed),
            };
        };
        stream.recv_window -= head.length as i64;
        let wrong = if !stream.recv_open {
            Some(Reason::StreamClosed)
        } else if stream.recv_window < 0 {
            Some(Reason::FlowControl)
        } else {
            stream.remaining_length = stream.remaining_length.map(|left| left.wrapping_sub(payload.len() as u64));
            let mismatch = stream.remaining_length.is_some_and(|left| left > i64::MAX as u64 || (ends && left > 0));
            mismatch.then_some(Reason::Protocol)
        };
        if let Some(reason) = wrong {
            self.recv_unacked += payload.len();
            return self.reset_stream(id, reason);
        }
        stream.recv_open = !ends;
        let length = payload.len();
        match &mut stream.stage {
            Stage::Receiving(_) => self.on_request_data(id, payload.freeze(), head.length, ends),
            Stage::Streaming { request_body: Some(request_body), .. } => {
                if length > 0 {
                    request_body.push(payload.freeze());
                }
                if ends {
                    request_body.end(None, Ok(()));
                }
            }
            // The call already has its response.
            _ => self.recv_unacked += length,
        }
        Ok(())
    }

    /// Sends a WINDOW_UPDATE frame for a stream after enough of its data was read.
    pub(super) fn replenish_window(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if let Stage::Streaming { request_body: Some(request_body), .. } = &stream.stage {
            stream.recv_unacked += request_body.take_consumed();
        }
        if stream.recv_open && stream.recv_unacked >= STREAM_WINDOW as usize / 2 {
            let taken = std::mem::take(&mut stream.recv_unacked);
            stream.recv_window += taken as i64;
            frame::short(kind::WINDOW_UPDATE, 0, id, (taken as u32).to_be_bytes(), self.output.frames());
        }
    }

    fn on_headers(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Reason> {
        if head.has(flag::PADDED) {
            let padding = frame::padding(&payload)?;
            payload.advance(1);
            payload.truncate(payload.len() - padding);
        }
        let mut itself = false;
        if head.has(flag::PRIORITY) {
            itself = depends_on(&payload).ok_or(Reason::FrameSize)? == head.stream;
            payload.advance(PRIORITY);
        }
        let ends_stream = head.has(flag::END_STREAM);
        if head.has(flag::END_HEADERS) {
            return self.on_field_block(head.stream, ends_stream, itself, &payload);
        }
        self.block = Some(FieldBlock { stream: head.stream, ends_stream, itself, frames: 0, bytes: payload.to_vec() });
        Ok(())
    }

    fn on_continuation(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        let mut block = self.block.take().ok_or(Reason::Protocol)?;
        block.frames += 1;
        block.bytes.extend_from_slice(payload);
        if block.frames > MAX_CONTINUATIONS || block.bytes.len() > MAX_BLOCK {
            return Err(Reason::EnhanceYourCalm);
        }
        if head.has(flag::END_HEADERS) {
            return self.on_field_block(block.stream, block.ends_stream, block.itself, &block.bytes);
        }
        self.block = Some(block);
        Ok(())
    }

    /// Handles a complete field block.
    fn on_field_block(&mut self, id: u32, ends: bool, itself: bool, block: &[u8]) -> Result<(), Reason> {
        self.fields.clear();
        let fields = &mut self.fields;
        self.decoder.decode(block, |name, value| fields.push(name, value)).map_err(|_| Reason::Compression)?;
        if self.streams.contains_key(&id) {
            return self.on_trailers(id, ends);
        }
        if id.is_multiple_of(2) {
            return Err(Reason::Protocol);
        }
        if id <= self.newest {
            return match self.closed_streams.find(id) {
                Some(true) => Ok(()),
                Some(false) => Err(Reason::StreamClosed),
                None => Err(Reason::Protocol),
            };
        }
        self.newest = id;
        let most = self.shared.router.context().options.max_streams_per_connection as usize;
        if self.last || self.streams.len() >= most {
            return self.reset_stream(id, Reason::Refused);
        }
        if itself {
            return self.reset_stream(id, Reason::Protocol);
        }
        match self.open_stream(id, ends) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(reason) => self.reset_stream(id, reason),
        }
    }

    fn on_trailers(&mut self, id: u32, ends: bool) -> Result<(), Reason> {
        let trailers = self.fields.trailers();
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if !stream.recv_open {
            return self.reset_stream(id, Reason::StreamClosed);
        }
        let Some(trailers) = trailers.ok().filter(|_| ends && stream.remaining_length.is_none_or(|left| left == 0))
        else {
            return self.reset_stream(id, Reason::Protocol);
        };
        stream.recv_open = false;
        match &mut stream.stage {
            Stage::Receiving(_) => self.on_request_data(id, bytes::Bytes::new(), 0, true),
            Stage::Streaming { request_body: Some(request_body), .. } => request_body.end(Some(trailers), Ok(())),
            _ => {}
        }
        Ok(())
    }

    /// Priorities are validated and ignored (RFC 9113, section 5.3).
    fn on_priority(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        match depends_on(payload) {
            _ if payload.len() != PRIORITY => self.reset_stream(head.stream, Reason::FrameSize),
            Some(on) if on == head.stream => self.reset_stream(head.stream, Reason::Protocol),
            _ => Ok(()),
        }
    }

    fn on_rst_stream(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        if payload.len() != 4 {
            return Err(Reason::FrameSize);
        }
        if head.stream > self.newest {
            return Err(Reason::Protocol);
        }
        if self.streams.contains_key(&head.stream) {
            self.remove_stream(head.stream, true);
            // A stream of the current turn was reset before it was processed.
            self.floods.pending_resets += usize::from(head.stream > self.newest_before_turn);
            if self.floods.pending_resets > PENDING_RESETS {
                return Err(Reason::EnhanceYourCalm);
            }
        }
        Ok(())
    }

    fn on_settings(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        if head.has(ACK) {
            return if payload.is_empty() { Ok(()) } else { Err(Reason::FrameSize) };
        }
        let (settings, []) = payload.as_chunks::<6>() else { return Err(Reason::FrameSize) };
        self.peer_settings.is_received = true;
        // etcd's clients connect before they have a request.
        if matches!(self.shared.serves, Serves::Everything | Serves::Grpc) {
            self.shared.activity.mark_used();
        }
        for [a, b, value @ ..] in settings {
            let value = u32::from_be_bytes(*value);
            match u16::from_be_bytes([*a, *b]) {
                setting::HEADER_TABLE_SIZE => self.response_headers.resize(value),
                setting::ENABLE_PUSH if value > 1 => return Err(Reason::Protocol),
                setting::INITIAL_WINDOW_SIZE => self.apply_initial_window(value)?,
                setting::MAX_FRAME_SIZE if !(16 << 10..1 << 24).contains(&value) => return Err(Reason::Protocol),
                setting::MAX_FRAME_SIZE => self.peer_settings.max_frame_size = (value as usize).min(MAX_FRAME),
                _ => {}
            }
        }
        frame::short(kind::SETTINGS, ACK, 0, [], self.output.frames());
        Ok(())
    }

    fn apply_initial_window(&mut self, window: u32) -> Result<(), Reason> {
        if window > MAX_WINDOW {
            return Err(Reason::FlowControl);
        }
        let difference = i64::from(window) - i64::from(self.peer_settings.initial_window);
        self.peer_settings.initial_window = window;
        for stream in self.streams.values_mut() {
            stream.send_window += difference;
            if stream.send_window > i64::from(MAX_WINDOW) {
                return Err(Reason::FlowControl);
            }
        }
        if difference > 0 {
            let waiting: Vec<u32> =
                self.streams.iter().filter(|(_, stream)| !stream.pending_data.is_empty()).map(|(id, _)| *id).collect();
            waiting.into_iter().for_each(|id| self.flush_stream(id));
        }
        Ok(())
    }

    fn on_ping(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        let payload: [u8; 8] = payload.try_into().map_err(|_| Reason::FrameSize)?;
        if !head.has(ACK) {
            frame::short(kind::PING, ACK, 0, payload, self.output.frames());
        } else if payload == SHUTDOWN_PING {
            // The client received the GOAWAY, so further streams are refused.
            self.last = true;
            self.write_goaway(self.newest, Reason::NoError);
        }
        Ok(())
    }

    fn on_window_update(&mut self, head: Head, payload: &[u8]) -> Result<(), Reason> {
        let more: [u8; 4] = payload.try_into().map_err(|_| Reason::FrameSize)?;
        let more = u32::from_be_bytes(more) & MAX_WINDOW;
        if head.stream == 0 {
            self.send_window += i64::from(more);
            if more == 0 {
                return Err(Reason::Protocol);
            }
            if self.send_window > i64::from(MAX_WINDOW) {
                return Err(Reason::FlowControl);
            }
            while self.send_window > 0
                && let Some(next) = self.blocked_on_window.pop_front()
            {
                if let Some(stream) = self.streams.get_mut(&next) {
                    stream.is_blocked_on_window = false;
                    self.flush_stream(next);
                }
            }
            return Ok(());
        }
        let Some(stream) = self.streams.get_mut(&head.stream) else {
            return if head.stream > self.newest { Err(Reason::Protocol) } else { Ok(()) };
        };
        stream.send_window += i64::from(more);
        if more == 0 {
            return self.reset_stream(head.stream, Reason::Protocol);
        }
        if stream.send_window > i64::from(MAX_WINDOW) {
            return self.reset_stream(head.stream, Reason::FlowControl);
        }
        self.flush_stream(head.stream);
        Ok(())
    }
}

/// The stream that a priority depends on.
fn depends_on(payload: &[u8]) -> Option<u32> {
    let (on, _) = payload.get(..PRIORITY)?.split_first_chunk::<4>()?;
    Some(u32::from_be_bytes(*on) & MAX_WINDOW)
}
