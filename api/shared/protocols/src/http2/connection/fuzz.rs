//! Any bytes as the input of either end of a connection.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;

use super::body::Incoming;
use super::client::{Outgoing, open_stream};
use super::error::ConnectionError;
use super::receive::Receiver;
use super::state::Shared;
use crate::http2::session::{Phase, Role, Settings};
use crate::http2::{DEFAULT_WINDOW, PREFACE, frame};

const SETTINGS: Settings = Settings {
    stream_window: DEFAULT_WINDOW,
    connection_window: DEFAULT_WINDOW,
    max_streams: 3,
    max_header_list: 512,
    ping_interval: Duration::MAX,
    ping_timeout: Duration::MAX,
    idle_timeout: None,
};

/// The first byte chooses the end and the size of the pieces; the others follow the peer's first SETTINGS frame.
///
/// # Panics
/// If the state exceeds its limits or keeps a stream after the end.
pub fn connection(data: &[u8]) {
    let Some((choice, data)) = data.split_first() else { return };
    let role = if choice & 1 == 0 { Role::Server } else { Role::Client };
    let shared = Arc::new(Shared::new(role, SETTINGS));
    let mut receiver = Receiver::default();
    let mut input = Vec::new();
    let mut bodies = Vec::new();
    if role == Role::Server {
        input.extend_from_slice(PREFACE);
    } else {
        let request = Outgoing {
            head: Bytes::new(),
            body: vec![0; 30_000].into(),
            stays_open: false,
            is_head: false,
            held_until: None,
        };
        let ids = (0..5).filter_map(|_| open_stream(&shared, &request, true).ok());
        bodies.extend(ids.map(|id| Incoming::new(shared.clone(), id, None)));
    }
    frame::settings(&[], &mut input);
    input.extend_from_slice(data);
    for piece in input.chunks(usize::from(choice >> 1) + 1) {
        let received = shared.with(|state| receiver.receive(state, piece));
        for accepted in receiver.accepted.drain(..) {
            let id = accepted.id;
            bodies.extend(accepted.has_body.then(|| Incoming::new(shared.clone(), id, accepted.length)));
            shared.with(|state| {
                state.send_headers(id, &[], false);
                state.send_data(id, vec![0; 30_000].into(), true);
                state.streams.entry(id).and_modify(|stream| stream.send.has_writer = false);
                state.settle(id);
            });
        }
        bodies.retain_mut(|body| !matches!(body.poll_next(Waker::noop()), std::task::Poll::Ready(None)));
        shared.with(|state| {
            state.take_output();
            let open = state.streams.values().filter(|stream| stream.protocol.phase == Phase::Open).count();
            assert_eq!(open, state.session.open as usize);
            assert!(role == Role::Client || state.session.open <= SETTINGS.max_streams);
            assert!(state.session.receive_window.available <= SETTINGS.connection_window);
            assert!(state.session.send_window >= 0);
        });
        if received.is_err() {
            break;
        }
    }
    drop(bodies);
    shared.with(|state| state.fail(&ConnectionError::Closed));
    assert!(shared.with(|state| state.streams.is_empty() && state.is_idle()));
}
