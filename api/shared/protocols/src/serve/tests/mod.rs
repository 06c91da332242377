//! The invariants of [`super`], with short limits.

mod budget;
mod http1;
mod http2;
mod proxy;

use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::Instant;

use super::{ConnectionLimits, ResponseBudget, ResponseFuture};
use crate::kube::{Body, full};

const SHORT: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(3600);
/// Bytes of a response that no buffer between the two ends holds.
const LARGE: usize = 4 << 20;
/// Limits that no test reaches.
const PATIENT: ConnectionLimits =
    ConnectionLimits { header_timeout: LONG, idle_timeout: LONG, send_timeout: LONG, max_streams: 100 };

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), work).await.expect("the end in time")
}

/// Lets a time pass after which a limit of [`SHORT`] would have ended `work`.
async fn outlives_the_limits(work: impl Future) -> bool {
    tokio::time::timeout(4 * SHORT, work).await.is_err()
}

/// The client's and the server's end of a connection with small buffers.
async fn socket_pair() -> (TcpStream, TcpStream) {
    let [listening, connecting] = [(); 2].map(|()| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_send_buffer_size(64 << 10).unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket
    });
    listening.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let listener = listening.listen(1).unwrap();

    let client = connecting.connect(listener.local_addr().unwrap()).await.unwrap();
    (client, listener.accept().await.unwrap().0)
}

fn endless(frame_size: usize) -> Body {
    let frames = stream::repeat(Bytes::from(vec![0; frame_size])).map(|data| Ok(Frame::data(data)));
    StreamBody::new(frames).boxed_unsync()
}

fn silent() -> Body {
    StreamBody::new(stream::pending()).boxed_unsync()
}

/// `/list` is large and has a deadline, `/busy` and `/quiet` are streams, and `/upgrade` switches to a flood.
fn service(budget: &ResponseBudget) -> impl Fn(Request<Body>) -> ResponseFuture + Send + use<> {
    let account = budget.account("ada");

    move |mut request| {
        let upgrade = hyper::upgrade::on(&mut request);
        let response = match request.uri().path() {
            "/list" => {
                let body = full(vec![0; LARGE]);
                account.charge(&body).hold(Response::new(body), (), Instant::now() + SHORT)
            }
            "/busy" => Response::new(account.pace(endless(100_000))),
            "/quiet" => Response::new(account.pace(silent())),
            "/upgrade" => {
                tokio::spawn(async move {
                    let mut client = hyper_util::rt::TokioIo::new(upgrade.await.unwrap());
                    let _ = tokio::io::copy(&mut tokio::io::repeat(0), &mut client).await;
                });
                Response::builder().status(101).body(Body::default()).unwrap()
            }
            _ => Response::new(full("ok")),
        };
        Box::pin(async { response })
    }
}
