//! gRPC over HTTP: request and response bodies, deadlines, compression, and the memory of responses on their way.

pub(crate) mod backlog;
pub(crate) mod body;
pub(crate) mod compression;
pub(crate) mod deadline;
pub(crate) mod encoded_body;
pub(crate) mod http2_body;
pub(crate) mod send_budget;
pub(crate) mod send_queue;
