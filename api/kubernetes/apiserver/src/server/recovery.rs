//! Limits a panic to its request, response or background task. Each is counted in `kelson_panics_total`.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::StatusCode;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use kelson_wire::kube::{Body, BoxError, full};
use kelson_wire::panics;
use tokio::task::JoinHandle;

use crate::status::StatusError;

/// The label of the metric.
pub const COMPONENT: &str = "apiserver";

/// The answer to a request whose handling has panicked.
pub fn failure() -> StatusError {
    let message = "This request caused apiserver to panic. Look in the logs for details.";
    StatusError::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message)
}

/// Spawns a background task that is started again after a panic.
pub fn spawn<F>(start: impl FnMut() -> F + Send + 'static) -> JoinHandle<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    // Boxed, so that tokio's code for a task is compiled once.
    let task: BoxFuture<'static, ()> = Box::pin(panics::supervise(COMPONENT, start));
    tokio::spawn(task)
}

/// Makes a panic in a streamed body an error of that body. In process it would reach the task of the client.
pub fn guard(body: Body) -> Body {
    if body.size_hint().exact().is_some() { body } else { GuardedBody(body).boxed_unsync() }
}

struct GuardedBody(Body);

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let polled = panics::catch(COMPONENT, || Pin::new(&mut self.0).poll_frame(context));
        polled.unwrap_or_else(|_| {
            // Dropping the body closes its watch.
            self.0 = full("");
            Poll::Ready(Some(Err(failure().message().into())))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};
    use http_body_util::StreamBody;

    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_stream_ends_it_with_an_error() {
        let frames = stream::iter([true, false, true]).map(|is_sound| {
            assert!(is_sound, "a planted fault");
            Ok::<_, BoxError>(Frame::data(Bytes::from_static(b"event")))
        });
        let mut body = guard(StreamBody::new(frames).boxed_unsync());
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
        assert!(body.frame().await.is_none());
        assert!(panics::count(COMPONENT) > 0);
    }
}
