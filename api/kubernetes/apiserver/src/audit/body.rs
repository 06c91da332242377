//! The body of a long response: its end is an event.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use kelson_wire::kube::{Body, BoxError};

use super::AuditTrail;

/// Writes the last event of a request when the client has the response, or is gone.
pub struct AuditedBody {
    inner: Body,
    _trail: AuditTrail,
}

impl AuditedBody {
    pub fn new(inner: Body, trail: AuditTrail) -> AuditedBody {
        AuditedBody { inner, _trail: trail }
    }
}

impl http_body::Body for AuditedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Pin::new(&mut self.inner).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
