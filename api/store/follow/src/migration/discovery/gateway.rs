//! Replaces the list of members of the JSON gateway in a connection of HTTP/1.

use std::io;
use std::pin::pin;

use bytes::Bytes;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, client, server, upgrade};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, copy_bidirectional};

use super::{ClientUrls, FAILED_PRECONDITION, REFUSAL, distribute};

const PATHS: [&str; 2] = ["/v3/cluster/member/list", "/v3beta/cluster/member/list"];
/// A larger list ends the connection.
const MAX_LIST_BYTES: usize = 1 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Body = Either<Incoming, Full<Bytes>>;

pub(super) async fn filter(
    client: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    etcd: DuplexStream,
    urls: ClientUrls<'_>,
) -> Result<(), BoxError> {
    let (sender, upstream) =
        client::conn::http1::Builder::new().preserve_header_case(true).handshake(TokioIo::new(etcd)).await?;
    let sender = &tokio::sync::Mutex::new(sender);
    let upgrades = &Mutex::new(None);
    let forward = service_fn(move |mut request: Request<Incoming>| async move {
        let is_list = PATHS.contains(&request.uri().path());
        if !is_list && request.uri().path().contains("/cluster/member/") {
            return refusal();
        }
        let client_upgrade = upgrade::on(&mut request);
        let mut sender = sender.lock().await;
        sender.ready().await.map_err(io::Error::other)?;
        let mut response = sender.send_request(request).await.map_err(io::Error::other)?;
        match response.status() {
            StatusCode::OK if is_list => return rewrite(response, urls()).await,
            StatusCode::SWITCHING_PROTOCOLS => *upgrades.lock() = Some((client_upgrade, upgrade::on(&mut response))),
            _ => {}
        }
        Ok(response.map(Either::Left))
    });

    let downstream =
        server::conn::http1::Builder::new().preserve_header_case(true).serve_connection(TokioIo::new(client), forward);
    let mut downstream = pin!(downstream.with_upgrades());
    tokio::select! {
        served = &mut downstream => served?,
        _ = upstream.with_upgrades() => {
            // The last response goes first: a shutdown would replace the header `Connection` of an upgrade.
            if futures_util::poll!(&mut downstream).is_pending() {
                downstream.as_mut().graceful_shutdown();
                downstream.await?;
            }
        }
    }

    // The gateway also has WebSockets.
    let Some((client, etcd)) = upgrades.lock().take() else { return Ok(()) };
    let (client, etcd) = tokio::try_join!(client, etcd)?;
    copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(etcd)).await?;
    Ok(())
}

fn refusal() -> io::Result<Response<Body>> {
    let body = json!({"code": FAILED_PRECONDITION, "message": REFUSAL}).to_string();
    let response = Response::builder().status(StatusCode::BAD_REQUEST).header(CONTENT_TYPE, "application/json");
    response.body(Either::Right(body.into())).map_err(io::Error::other)
}

async fn rewrite(response: Response<Incoming>, urls: Vec<String>) -> io::Result<Response<Body>> {
    let (mut head, body) = response.into_parts();
    let body = Limited::new(body, MAX_LIST_BYTES).collect().await.map_err(io::Error::other)?.to_bytes();
    // The answer to a preflight request of a browser is empty.
    let Ok(mut list) = serde_json::from_slice::<Value>(&body) else {
        return Ok(Response::from_parts(head, Either::Right(body.into())));
    };
    let members = list.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten();
    let listed: Vec<_> = members.filter_map(|member| member.get_mut("clientURLs")).collect();
    for (urls, listed) in distribute(&urls, listed.len()).into_iter().zip(listed) {
        *listed = urls.into();
    }
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(TRANSFER_ENCODING);
    Ok(Response::from_parts(head, Either::Right(list.to_string().into())))
}
