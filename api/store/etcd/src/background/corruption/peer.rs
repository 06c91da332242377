//! Exchange of hashes between members: `GET /members/hashkv` on the peer port, as in etcd.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::TokioIo;
use kelson_engine::HashKv;
use kelson_raft::Dial;
use serde_json::{Value as Json, json};
use tonic::body::Body;

use crate::context::Context;
use crate::endpoints::response::{self, JSON, TEXT};
use crate::grpc::body::RequestBody;

pub(crate) const PATH: &str = "/members/hashkv";
const CLUSTER: &str = "x-etcd-cluster-id";
/// Maximum size of a request or response, in bytes.
const MOST: usize = 64 << 10;

/// Returns the hash of the requested revision; 0 requests the newest.
pub(crate) async fn answer(context: &Context, request: Request<RequestBody>) -> Response<Body> {
    if request.method() != Method::GET {
        return response::only("GET");
    }
    let cluster = format!("{:x}", context.node.status().cluster_id);
    let named = request.headers().get(CLUSTER);
    if named.is_some_and(|named| named.as_bytes() != cluster.as_bytes()) {
        return response::answer(StatusCode::PRECONDITION_FAILED, TEXT, "cluster ID mismatch\n");
    }
    let refused = |why: String| response::answer(StatusCode::BAD_REQUEST, TEXT, format!("{why}\n"));
    let Ok(body) = Limited::new(request.into_body(), MOST).collect().await else {
        return refused("error reading body".to_owned());
    };
    let body = body.to_bytes();
    let revision = match serde_json::from_slice::<Json>(&body) {
        Ok(question) => question["revision"].as_i64().unwrap_or(0),
        Err(_) => return refused("error unmarshalling request".to_owned()),
    };
    match context.reads.run_large(move |reader| Ok(reader.hash_kv(revision)?)).await {
        Ok(hash) => {
            let mut response = response::answer(StatusCode::OK, JSON, encode(&hash).to_string());
            if let Ok(cluster) = cluster.parse() {
                response.headers_mut().insert(CLUSTER, cluster);
            }
            response
        }
        Err(error) => refused(error.to_string()),
    }
}

/// Requests the hash from the member at `url`.
pub async fn ask(dial: &dyn Dial, url: &str, cluster: u64, revision: i64) -> Result<HashKv, String> {
    let stream = dial.dial(url).await.map_err(|error| error.to_string())?;
    let made = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = made.map_err(|error| error.to_string())?;
    // The task ends with the response, or when the caller drops the request.
    tokio::spawn(connection);
    let host = url.split_once("://").map_or(url, |(_, host)| host);
    let request = Request::get(PATH)
        .header(header::HOST, host)
        .header(header::CONTENT_TYPE, JSON)
        .header(CLUSTER, format!("{cluster:x}"))
        .body(Full::new(Bytes::from(json!({ "revision": revision }).to_string())));
    let response = sender.send_request(request.map_err(|error| error.to_string())?).await;
    let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
    let body = Limited::new(body, MOST).collect().await.map_err(|error| error.to_string())?.to_bytes();
    match head.status {
        StatusCode::OK => decode(&body).ok_or_else(|| "its answer cannot be read".to_owned()),
        // Response of the previous release, which has no such endpoint.
        StatusCode::NOT_FOUND => Err("it does not compare hashes".to_owned()),
        _ => Err(String::from_utf8_lossy(&body).trim().to_owned()),
    }
}

fn encode(hash: &HashKv) -> Json {
    json!({
        "header": { "revision": hash.revision },
        "hash": hash.hash,
        "compact_revision": hash.compact_revision,
        "hash_revision": hash.hash_revision,
    })
}

/// Go omits fields that are 0.
fn decode(body: &[u8]) -> Option<HashKv> {
    let answer: Json = serde_json::from_slice(body).ok()?;
    let number = |value: &Json| if value.is_null() { Some(0) } else { value.as_i64() };
    Some(HashKv {
        hash: u32::try_from(number(&answer["hash"])?).ok()?,
        hash_revision: number(&answer["hash_revision"])?,
        compact_revision: number(&answer["compact_revision"])?,
        revision: number(&answer["header"]["revision"])?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_etcds() {
        let etcds = br#"{"header":{"revision":7},"hash":4294967295,"compact_revision":-1,"hash_revision":6}"#;
        let hash = HashKv { hash: u32::MAX, hash_revision: 6, compact_revision: -1, revision: 7 };
        assert_eq!(decode(etcds), Some(hash));
        assert_eq!(decode(encode(&hash).to_string().as_bytes()), Some(hash));
        assert_eq!(decode(b"404 page not found"), None);
        assert_eq!(decode(br#"{"hash":-1}"#), None);
    }
}
