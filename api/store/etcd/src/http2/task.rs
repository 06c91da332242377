//! Asynchronous work of a connection, polled by the connection itself.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::{AbortHandle, Abortable};
use http::Response;
use http_body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use super::response::EncodedResponse;
use crate::panics;

/// Work for one stream. Returns the stream with the output, or `None` if it was aborted.
pub(super) struct Task {
    stream: u32,
    work: Abortable<Work>,
}

pub(super) type ResponseFuture = Pin<Box<dyn Future<Output = Result<EncodedResponse, Status>> + Send>>;
pub(super) type HttpFuture = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

/// Kind of work.
pub(super) enum Work {
    /// Execute a KV call.
    Respond(ResponseFuture),
    /// Execute a call of another service up to its response headers.
    Route(HttpFuture),
    /// Read the next frame of a response body.
    ReadBody(Option<Body>),
}

/// Output of a task.
pub(super) enum TaskOutput {
    Response(Result<EncodedResponse, Status>),
    Http(Response<Body>),
    /// The body, and the frame that was read.
    BodyFrame(Body, Option<Result<Frame<Bytes>, Status>>),
}

impl Task {
    /// Returns the task and a handle to abort it.
    pub(super) fn new(stream: u32, work: Work) -> (Self, AbortHandle) {
        let (work, abort) = futures_util::future::abortable(work);
        (Self { stream, work }, abort)
    }
}

/// A panic fails the stream of the work. The other streams of the connection continue.
impl Future for Work {
    type Output = TaskOutput;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<TaskOutput> {
        let this = self.get_mut();
        panics::catch(|| this.advance(task)).unwrap_or_else(|status| {
            Poll::Ready(match this {
                Work::Respond(_) => TaskOutput::Response(Err(status)),
                Work::Route(_) => TaskOutput::Http(status.into_http()),
                Work::ReadBody(_) => TaskOutput::BodyFrame(Body::empty(), Some(Err(status))),
            })
        })
    }
}

impl Work {
    fn advance(&mut self, task: &mut Context<'_>) -> Poll<TaskOutput> {
        match self {
            Work::Respond(answer) => answer.as_mut().poll(task).map(TaskOutput::Response),
            Work::Route(response) => response.as_mut().poll(task).map(TaskOutput::Http),
            Work::ReadBody(body) => {
                // A completed task has no body.
                let Some(reading) = body else { return Poll::Pending };
                let frame = ready!(Pin::new(reading).poll_frame(task));
                body.take().map_or(Poll::Pending, |body| Poll::Ready(TaskOutput::BodyFrame(body, frame)))
            }
        }
    }
}

impl Future for Task {
    type Output = (u32, Option<TaskOutput>);

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<(u32, Option<TaskOutput>)> {
        let this = self.get_mut();
        let done = ready!(Pin::new(&mut this.work).poll(task));
        Poll::Ready((this.stream, done.ok()))
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn a_panic_fails_only_its_call() {
        let (call, _) = Task::new(1, Work::Respond(Box::pin(async { panic!("as it should") })));
        assert!(matches!(call.await, (1, Some(TaskOutput::Response(Err(status)))) if status.code() == Code::Internal));
        let (routed, _) = Task::new(3, Work::Route(Box::pin(async { panic!("as it should") })));
        let (3, Some(TaskOutput::Http(response))) = routed.await else { panic!("no response") };
        assert_eq!(Status::from_header_map(response.headers()).map(|status| status.code()), Some(Code::Internal));
    }
}
