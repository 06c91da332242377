//! Passes received bytes to the session, and its events to the streams. No I/O.

use http::Request;

use super::error::ConnectionError;
use super::state::State;
use super::stream::Stream;
use crate::http2::Reason;
use crate::http2::session::{Event, HttpFields, NewRequest, Role};

/// Size from which a header list is large. Compression lets a few bytes stand for a list of any allowed size.
const LARGE_HEADERS: usize = 16 << 10;
/// Bytes of the large header lists of a connection's unanswered requests. Further ones are refused.
const MAX_LARGE_HEADERS: usize = 8 << 20;
/// Bytes that are kept of the explanation in a GOAWAY frame.
const MAX_EXPLANATION: usize = 256;

/// A request whose stream is open and has a writer.
pub(super) struct Accepted {
    pub id: u32,
    pub request: Request<()>,
    /// Whether a body follows. The stream has a reader only then.
    pub has_body: bool,
    pub length: Option<u64>,
}

/// The input of a connection. An error is a violation of the protocol that ends the connection.
#[derive(Default)]
pub(super) struct Receiver {
    /// The beginning of the next frame.
    partial: Vec<u8>,
    pub accepted: Vec<Accepted>,
}

impl Receiver {
    /// Takes the next bytes, in pieces of any size.
    pub fn receive(&mut self, state: &mut State, bytes: &[u8]) -> Result<(), Reason> {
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
        let fields = &mut HttpFields::default();
        while let Some((size, event)) = state.session.receive(bytes, &mut state.streams, fields, &mut state.output)? {
            match event {
                Event::Request(request) => self.accepted.extend(accept(state, request, std::mem::take(fields))),
                Event::Response { id } => deliver(state, id, |stream| {
                    stream.receive.head = Some(Box::new((fields.status, std::mem::take(&mut fields.headers))));
                }),
                Event::Data { id, content } => data(state, id, &bytes[content]),
                Event::Trailers { id } => deliver(state, id, |stream| {
                    stream.receive.trailers = Some(Box::new(std::mem::take(&mut fields.headers)));
                }),
                Event::Reset { id, code } => self.reset(state, id, code),
                Event::StreamError { id, reason } => state.fail_stream(id, ConnectionError::Protocol(reason)),
                Event::GoAway { last, code, text } if state.session.role == Role::Client => {
                    goaway(state, last, code, &bytes[text]);
                }
                Event::Handled | Event::Settings | Event::GoAway { .. } => {}
            }
            bytes = &bytes[size..];
        }
        Ok(bytes)
    }

    fn reset(&mut self, state: &mut State, id: u32, code: u32) {
        // A request that is cancelled in the same read gets no task.
        if let Ok(position) = self.accepted.binary_search_by_key(&id, |accepted| accepted.id)
            && let Some(stream) = state.open_stream(id)
        {
            self.accepted.remove(position);
            stream.send.has_writer = false;
            stream.receive.has_reader = false;
            let unread = std::mem::take(&mut stream.receive.data).len();
            state.session.release(unread, &mut state.output);
            state.session.strike(1);
        }

        let error = ConnectionError::Reset(code);
        let is_refused = state.session.role == Role::Client && code == Reason::Refused as u32;
        state.fail_stream(id, if is_refused { error.not_processed() } else { error });
    }
}

/// Opens the stream of a new request, or refuses it.
fn accept(state: &mut State, new: NewRequest, fields: HttpFields) -> Option<Accepted> {
    let NewRequest { id, has_body, length, size } = new;
    let large_headers = if size > LARGE_HEADERS { size } else { 0 };
    let held = || state.streams.values().map(|stream| stream.large_headers).sum::<usize>();
    if large_headers > 0 && held() >= MAX_LARGE_HEADERS {
        state.session.write_reset(id, Reason::Refused, &mut state.output);
        return None;
    }
    let Some(request) = fields.into_request() else {
        state.session.write_reset(id, Reason::Protocol, &mut state.output);
        return None;
    };

    let mut stream = Stream { protocol: state.session.accept(new), large_headers, ..Stream::default() };
    stream.send.has_writer = true;
    stream.receive.has_reader = has_body;
    state.streams.insert(id, stream);
    Some(Accepted { id, request, has_body, length })
}

/// Stores a part of the peer's message in its stream, and wakes the reader.
fn deliver(state: &mut State, id: u32, store: impl FnOnce(&mut Stream)) {
    let Some(stream) = state.streams.get_mut(&id) else { return };
    store(stream);
    state.wakers.extend(stream.receive.reader.take());
    if stream.protocol.has_received_all() {
        state.settle(id);
    }
}

fn data(state: &mut State, id: u32, content: &[u8]) {
    let mut is_kept = false;
    deliver(state, id, |stream| {
        is_kept = stream.receive.has_reader;
        if is_kept {
            stream.receive.data.extend_from_slice(content);
        }
    });
    if !is_kept {
        state.session.release(content.len(), &mut state.output);
    }
}

fn goaway(state: &mut State, last: u32, code: u32, text: &[u8]) {
    if code != Reason::NoError as u32 {
        let text = String::from_utf8_lossy(&text[..text.len().min(MAX_EXPLANATION)]).into();
        state.goaway = Some(ConnectionError::GoAway { code, text });
    }
    let cause = state.goaway.clone().unwrap_or(ConnectionError::Closed);
    state.refuse_after(last, &cause);
}
