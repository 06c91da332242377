//! A server on a Unix socket for calls with one message in each direction.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, TryFutureExt};
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixStream;
use tonic::Status;

use super::message::take_message;

/// Longest request, in bytes.
const MAX_REQUEST: usize = 1 << 20;

/// Gets the path of a method and its request, and returns a result of [`frame`](super::frame), or `None` for an unknown
/// method. An error has the status `FailedPrecondition`, which means to the caller that the call had no effect.
pub type Handler = dyn Fn(&str, &[u8]) -> Result<Option<Bytes>, String> + Send + Sync;

type ResponseBody = StreamBody<BoxStream<'static, Result<Frame<Bytes>, Infallible>>>;

/// Serves the calls of one connection until it ends.
#[inline(never)]
pub fn serve_connection(stream: UnixStream, handler: Arc<Handler>) -> BoxFuture<'static, std::io::Result<()>> {
    let service = hyper::service::service_fn(move |request| respond(request, handler.clone()));
    let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service);
    Box::pin(connection.map_err(std::io::Error::other))
}

async fn respond(request: Request<Incoming>, handler: Arc<Handler>) -> Result<Response<ResponseBody>, http::Error> {
    let (head, body) = request.into_parts();
    let result = read_request(body).await.and_then(|message| handler(head.uri.path(), &message));
    let (message, status) = match result {
        Ok(Some(message)) => (Some(message), Status::ok("")),
        Ok(None) => (None, Status::unimplemented("")),
        Err(why) => (None, Status::failed_precondition(why)),
    };

    let mut trailers = HeaderMap::new();
    // The message is escaped, so it always fits into a header.
    let _ = status.add_header(&mut trailers);
    let frames = [message.map(Frame::data), Some(Frame::trailers(trailers))];
    let body = StreamBody::new(stream::iter(frames.into_iter().flatten().map(Ok)).boxed());
    Response::builder().header("content-type", "application/grpc").body(body)
}

async fn read_request(body: Incoming) -> Result<Bytes, String> {
    let body = Limited::new(body, MAX_REQUEST).collect().await.map_err(|error| error.to_string())?;
    let message = take_message(&mut body.to_bytes().into(), MAX_REQUEST);
    message.map_err(|status| status.message().to_owned())?.ok_or_else(|| "a message is truncated".into())
}
