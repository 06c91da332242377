//! Passes the client's frames to the session, and its events to the calls.

use bytes::{Buf, Bytes};
use kelson_wire::http2::Reason;
use kelson_wire::http2::session::Event;
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::Connection;
use super::stream::{Stage, Stream};
use crate::listener::Serves;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Handles all complete frames.
    ///
    /// # Errors
    /// The connection has to be closed for this reason.
    pub(super) fn read_frames(&mut self) -> Result<(), Reason> {
        while let Some((size, event)) =
            self.session.receive(&self.input, &mut self.streams, &mut self.fields, self.output.frames())?
        {
            if let Event::Data { id, content } = event {
                let mut data = self.input.split_to(size);
                data.truncate(content.end);
                data.advance(content.start);
                self.on_data(id, data.freeze());
            } else {
                self.input.advance(size);
                self.on_event(event);
            }
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Request(request) => self.open_stream(request),
            Event::Trailers { id } => self.on_trailers(id),
            Event::Reset { id, .. } => {
                // A stream of the current turn was reset before it was processed (HTTP/2 rapid reset).
                if id > self.newest_before_turn && self.streams.contains_key(&id) {
                    self.session.strike(1);
                }
                self.remove_stream(id);
            }
            Event::StreamError { id, .. } => self.remove_stream(id),
            Event::Settings => {
                // etcd's clients connect before they have a request.
                if matches!(self.shared.serves, Serves::Everything | Serves::Grpc) {
                    self.shared.activity.mark_used();
                }
                self.flush_waiting_streams();
            }
            _ => self.flush_waiting_streams(),
        }
    }

    fn on_data(&mut self, id: u32, data: Bytes) {
        let Some(stream) = self.streams.get(&id) else { return };
        let ends = stream.protocol.has_received_all();
        match &stream.stage {
            Stage::Receiving(_) => self.on_request_data(id, data, ends),
            Stage::Streaming { request_body: Some(request_body), .. } => {
                if !data.is_empty() {
                    request_body.push(data);
                }
                if ends {
                    request_body.end(None, Ok(()));
                }
            }
            // The call already has its response.
            _ => self.session.release(data.len(), self.output.frames()),
        }
    }

    fn on_trailers(&mut self, id: u32) {
        let Some(stream) = self.streams.get(&id) else { return };
        let trailers = self.fields.convert().map(|fields| fields.headers);
        let is_valid = trailers.is_some();
        if let Stage::Streaming { request_body: Some(request_body), .. } = &stream.stage {
            request_body.end(trailers, if is_valid { Ok(()) } else { Err(()) });
        }

        if !is_valid {
            self.reset_stream(id, Reason::Protocol);
        } else if matches!(stream.stage, Stage::Receiving(_)) {
            self.on_request_data(id, Bytes::new(), true);
        }
    }

    /// Sends WINDOW_UPDATE frames for data that services have read from request bodies.
    pub(super) fn update_windows(&mut self) {
        self.session.release(self.credit.take_bytes(), self.output.frames());
        for id in self.credit.take_streams() {
            if let Some(Stream { protocol, stage, .. }) = self.streams.get_mut(&id)
                && let Stage::Streaming { request_body: Some(request_body), .. } = stage
            {
                protocol.release(id, request_body.take_consumed(), self.output.frames());
            }
        }
    }
}
