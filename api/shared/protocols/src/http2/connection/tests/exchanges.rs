//! Requests and responses over connections in memory.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{self, join_all};
use futures_util::{FutureExt as _, StreamExt, stream};
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Method, Request, Response, header};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::SETTINGS;
use crate::http2::connection::client::{ClientPool, Outgoing};
use crate::http2::connection::fields::Block;
use crate::http2::connection::{ConnectionError, ServerConnection, Settings, Socket, combine_writes};
use crate::kube::{Body, BoxError, full};

/// Around the sizes of a frame, a window and the output.
const SIZES: [usize; 8] = [0, 1, 16_384, 16_385, 65_535, 65_536, 140_000, 300_000];
/// Bytes that a connection in memory holds; writes of one frame are partial.
const CAPACITY: usize = 5_000;

async fn within_deadline<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work).await.expect("the exchange ends")
}

fn content(size: usize) -> Bytes {
    let pattern: Vec<u8> = (0..251).collect();
    Bytes::from(pattern.repeat(size / pattern.len() + 1)).slice(..size)
}

/// A value that needs CONTINUATION frames.
fn long_value() -> HeaderValue {
    HeaderValue::try_from("v".repeat(40_000)).unwrap()
}

struct Server {
    /// Permits for the end of the responses of `/wait`.
    proceed: Semaphore,
    /// A permit for each request to `/hang`, and one for each of those and of `/endless` that was dropped.
    begun: Semaphore,
    dropped: Semaphore,
    connections: AtomicUsize,
    /// Shuts down the first connection.
    shutdown: CancellationToken,
}

struct CountDrop(Arc<Server>);

impl Drop for CountDrop {
    fn drop(&mut self) {
        self.0.dropped.add_permits(1);
    }
}

impl Server {
    fn new() -> Arc<Server> {
        let [proceed, begun, dropped] = [0; 3].map(Semaphore::new);
        Arc::new(Server { proceed, begun, dropped, connections: 0.into(), shutdown: CancellationToken::new() })
    }

    async fn answer(self: Arc<Server>, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let frames = match parts.uri.path() {
            "/echo" => {
                let data = body.collect().await.unwrap().to_bytes();
                let mut response = Response::new(full(data));
                response.headers_mut().extend(parts.headers.get("long").map(|long| (header::ETAG, long.clone())));
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                return response;
            }
            "/unread" => return Response::new(full("refused")),
            "/hang" => {
                let _count = CountDrop(self.clone());
                self.begun.add_permits(1);
                return future::pending().await;
            }
            "/panic" => panic!("a planted fault"),
            "/trailers" => {
                let trailers = HeaderMap::from_iter([(header::ETAG, HeaderValue::from_static("end"))]);
                stream::iter([Ok(Frame::data(content(100_000))), Ok(Frame::trailers(trailers))]).boxed()
            }
            "/broken" => stream::iter([Ok(Frame::data(content(10))), Err("broken".into())]).boxed(),
            "/endless" => {
                let next = |count| future::ready(Some((Ok(Frame::data(content(10_000))), count)));
                stream::unfold(CountDrop(self), next).boxed()
            }
            _ => stream::once(async move {
                self.proceed.acquire().await?.forget();
                Ok::<_, BoxError>(Frame::data(content(3)))
            })
            .boxed(),
        };
        Response::new(StreamBody::new(frames).boxed_unsync())
    }

    fn connect(self: &Arc<Server>) -> DuplexStream {
        let (near, far) = tokio::io::duplex(CAPACITY);
        let is_first = self.connections.fetch_add(1, Ordering::Relaxed) == 0;
        let server = self.clone();
        let shutdown = if is_first { self.shutdown.clone() } else { <_>::default() };
        let mut connection = ServerConnection::new(Socket::plain(far), SETTINGS, move |request| {
            Box::pin(server.clone().answer(request))
        });
        tokio::spawn(async move {
            if shutdown.run_until_cancelled(&mut connection).await.is_none() {
                connection.shut_down();
                connection.await.unwrap();
            }
        });
        near
    }

    fn connect_with_hyper(self: &Arc<Server>) -> DuplexStream {
        let server = self.clone();
        let (near, far) = tokio::io::duplex(CAPACITY);
        let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
            let answer = server.clone().answer(request.map(|body| body.map_err(BoxError::from).boxed_unsync()));
            async move { Ok::<_, Infallible>(answer.await) }
        });
        let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder.max_concurrent_streams(SETTINGS.max_streams).max_header_list_size(SETTINGS.max_header_list);
        builder.initial_stream_window_size(SETTINGS.stream_window).header_table_size(0);
        tokio::spawn(builder.serve_connection(TokioIo::new(far), service));
        near
    }
}

fn client(settings: Settings, connect: impl Fn() -> DuplexStream + Send + Sync + 'static) -> ClientPool {
    ClientPool::new(settings, 1, move || Box::pin(future::ready(Ok(Socket::plain(connect())))))
}

fn client_of(server: &Arc<Server>) -> ClientPool {
    let server = server.clone();
    client(SETTINGS, move || server.connect())
}

fn post(path: &str, body: Bytes) -> Outgoing {
    let mut head = Block::request(&Method::POST, &Scheme::HTTPS, "server", path);
    if body.len() == 1 {
        head.add("long", long_value());
    }
    head.add_all(&HeaderMap::new(), Some(body.len() as u64));
    Outgoing { head: head.0.into(), body, stays_open: false, is_head: false, held_until: None }
}

async fn fetch(client: &ClientPool, path: &str, body: Bytes) -> Result<Bytes, BoxError> {
    Ok(client.send(&post(path, body)).await?.into_body().collect().await?.to_bytes())
}

#[tokio::test]
async fn held_requests_leave_with_other_output_at_their_time_or_when_one_is_cancelled() {
    let server = Server::new();
    let client = client_of(&server);
    let held = |path, wait| Outgoing { held_until: Some(Instant::now() + wait), ..post(path, content(10)) };
    let long = Duration::from_secs(3_600);
    let short = Duration::from_millis(1);
    // Lets the tasks of this thread run until they have nothing to do.
    let settle = async || {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    };
    within_deadline(async {
        fetch(&client, "/echo", content(2)).await.unwrap();
        settle().await;
        let request = held("/echo", long);
        let mut both = Box::pin(join_all([client.send(&request), client.send(&request)]));
        assert!((&mut both).now_or_never().is_none());
        settle().await;
        assert!((&mut both).now_or_never().is_none(), "the requests were not held");
        fetch(&client, "/echo", content(2)).await.unwrap();
        assert!(both.await.iter().all(Result::is_ok));

        let request = held("/echo", short);
        assert!(join_all([client.send(&request), client.send(&request)]).await.iter().all(Result::is_ok));

        settle().await;
        let request = held("/echo", long);
        let [mut first, mut second] = [0; 2].map(|_| Box::pin(client.send(&request)));
        assert!(future::join(&mut first, &mut second).now_or_never().is_none());
        drop(first);
        second.await.unwrap();
    })
    .await;
}

async fn check_client(client: ClientPool) {
    // More requests than the server takes at a time.
    join_all(SIZES.map(async |size| {
        let response = client.send(&post("/echo", content(size))).await.unwrap();
        assert_eq!(response.headers().get(header::ETAG), (size == 1).then(long_value).as_ref());
        assert_eq!(response.body().size_hint().exact().unwrap_or(0), size as u64);
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), content(size));
    }))
    .await;
    let response = client.send(&post("/trailers", Bytes::new())).await.unwrap().into_body().collect().await.unwrap();
    assert_eq!(response.trailers().unwrap()[header::ETAG], "end");
    assert_eq!(response.to_bytes(), content(100_000));
    // Unread bodies return their part of the connection's window.
    for _ in 0..4 {
        assert_eq!(fetch(&client, "/unread", content(200_000)).await.unwrap(), "refused");
        assert!(fetch(&client, "/broken", Bytes::new()).await.is_err());
    }
    assert_eq!(fetch(&client, "/echo", content(200_000)).await.unwrap(), content(200_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_exchanges_bodies_of_any_size_with_the_server() {
    let server = Server::new();
    within_deadline(check_client(client_of(&server))).await;
    assert_eq!(server.connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn the_client_exchanges_bodies_of_any_size_with_hyper() {
    let server = Server::new();
    within_deadline(check_client(client(SETTINGS, move || server.connect_with_hyper()))).await;
}

#[tokio::test]
async fn the_server_exchanges_bodies_of_any_size_with_hyper() {
    let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(20_000).max_header_list_size(SETTINGS.max_header_list).header_table_size(0);
    let handshake = builder.initial_max_send_streams(1).handshake(TokioIo::new(Server::new().connect()));
    let (sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let exchanges = SIZES.map(async |size| {
        let mut request = Request::post("https://server/echo").body(Full::new(content(size))).unwrap();
        if size == 1 {
            request.headers_mut().insert("long", long_value());
        }
        let response = sender.clone().send_request(request).await.unwrap();
        assert_eq!(response.headers().get(header::ETAG), (size == 1).then(long_value).as_ref());
        assert_eq!(response.headers()[header::DATE].len(), "Sun, 06 Nov 1994 08:49:37 GMT".len());
        assert_eq!(response.body().size_hint().exact().unwrap_or(0), size as u64);
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), content(size));
    });
    within_deadline(join_all(exchanges)).await;
}

#[tokio::test]
async fn a_cancelled_request_ends_its_handler_or_body_and_frees_its_stream() {
    let server = Server::new();
    let client = client_of(&server);
    within_deadline(async {
        for _ in 0..=2 * SETTINGS.max_streams {
            tokio::select! {
                _ = fetch(&client, "/hang", Bytes::new()) => panic!("the request has no response"),
                begun = server.begun.acquire() => begun.unwrap().forget(),
            }
            let mut endless = client.send(&post("/endless", Bytes::new())).await.unwrap().into_body();
            endless.frame().await.unwrap().unwrap();
            // A response that is not read holds up no other.
            assert_eq!(fetch(&client, "/echo", content(70_000)).await.unwrap(), content(70_000));
            drop(endless);
            server.dropped.acquire_many(2).await.unwrap().forget();
        }
        assert!(fetch(&client, "/panic", Bytes::new()).await.is_err());
        assert_eq!(fetch(&client, "/echo", content(2)).await.unwrap(), content(2));
    })
    .await;
    assert_eq!(server.connections.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_shutdown_completes_open_requests_and_moves_new_ones_to_another_connection() {
    let server = Server::new();
    let client = client_of(&server);
    within_deadline(async {
        let open = client.send(&post("/wait", Bytes::new())).await.unwrap();
        server.shutdown.cancel();
        while server.connections.load(Ordering::Relaxed) == 1 {
            assert_eq!(fetch(&client, "/echo", content(2)).await.unwrap(), content(2));
        }
        // The response also outlives its client.
        drop(client);
        server.proceed.add_permits(1);
        assert_eq!(open.into_body().collect().await.unwrap().to_bytes(), content(3));
    })
    .await;
}

#[tokio::test]
async fn long_responses_that_fill_a_connection_lead_to_another() {
    let server = Server::new();
    let dialled = server.clone();
    let client = ClientPool::new(SETTINGS, 3, move || Box::pin(future::ready(Ok(Socket::plain(dialled.connect())))));
    within_deadline(async {
        let request = post("/wait", Bytes::new());
        let open = join_all((0..2 * SETTINGS.max_streams).map(|_| client.send(&request))).await;
        assert!(open.iter().all(Result::is_ok));
        let echoes = join_all((0..20).map(|_| fetch(&client, "/echo", content(2)))).await;
        assert!(echoes.iter().all(Result::is_ok));
    })
    .await;
    assert_eq!(server.connections.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn both_ends_give_up_a_silent_peer() {
    let short = Duration::from_millis(10);
    let settings = Settings { ping_interval: short, ping_timeout: short, ..SETTINGS };
    let peers = parking_lot::Mutex::new(Vec::new());
    let client = client(settings, move || {
        let (near, far) = tokio::io::duplex(CAPACITY);
        peers.lock().push(far);
        near
    });
    let error = within_deadline(client.send(&post("/echo", content(2)))).await.err().unwrap();
    assert!(error.to_string().ends_with("the peer does not answer pings"), "{error}");

    let (_near, far) = tokio::io::duplex(CAPACITY);
    let connection = ServerConnection::new(Socket::plain(far), settings, |_| Box::pin(future::pending()));
    assert!(matches!(within_deadline(connection).await, Err(ConnectionError::PingTimeout)));
}

#[tokio::test]
async fn combined_writes_carry_bodies_of_any_size() {
    combine_writes();
    within_deadline(check_client(client_of(&Server::new()))).await;
}
