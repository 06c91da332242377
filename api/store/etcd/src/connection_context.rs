//! State that all requests of one connection share.

use std::sync::Arc;

use crate::grpc::backlog::ReadGate;
use crate::grpc::send_queue::SendQueue;
use crate::idle::Activity;
use crate::listener::Serves;
use crate::router::Router;
use crate::tls::PeerCertificates;

pub(crate) struct ConnectionContext {
    pub(crate) router: Arc<Router>,
    pub(crate) serves: Serves,
    /// Whether the connection uses TLS.
    pub(crate) is_encrypted: bool,
    pub(crate) peer: Option<PeerCertificates>,
    pub(crate) queue: SendQueue,
    pub(crate) activity: Arc<Activity>,
    pub(crate) read_gate: ReadGate,
}
