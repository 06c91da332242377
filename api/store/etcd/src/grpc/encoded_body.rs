//! Response bodies that a service encodes itself, without tonic's encoder.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tonic::Response;
use tonic::body::Body;

/// An encoded body. It travels as an extension of an empty response and replaces its body in the router.
#[derive(Clone)]
pub(crate) struct EncodedBody(Arc<Mutex<Option<Body>>>);

impl EncodedBody {
    /// Sends `answer` with this body, which must end with gRPC trailers.
    pub(crate) fn attach<T>(answer: &mut Response<T>, body: Body) {
        answer.extensions_mut().insert(Self(Arc::new(Mutex::new(Some(body)))));
    }

    /// Removes the encoded body, if any.
    pub(crate) fn detach<T>(answer: &mut http::Response<T>) -> Option<Body> {
        answer.extensions_mut().remove::<Self>()?.0.lock().take()
    }
}

/// Trailers of a successful call.
pub(crate) fn ok_trailers() -> HeaderMap {
    HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"))])
}
