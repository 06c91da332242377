//! The parts of a bundle that come from the API server. No Secret, ConfigMap or pod is read.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use kelson_wire::kube::{Body, Https, RestConfig, Transport};
use kelson_wire::url::format_url;
use serde_json::{Value, json};

use super::{Content, Part, objects, settings};

/// Time for each request. A server without a quorum takes 6 s to list the servers.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_BODY_BYTES: usize = 32 << 20;
/// Characters of a refusal that are quoted.
const MAX_REFUSAL: usize = 200;
const PAGE_SIZE: usize = 500;
const MAX_PAGES: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Page {
    Text,
    Json,
    /// Text that is also kept with the status 500.
    Health,
    Flags,
    Profile,
}

const PAGES: [(&str, &str, Page); 10] = [
    ("cluster/version.json", "/version", Page::Json),
    ("cluster/livez.txt", "/livez?verbose", Page::Health),
    ("cluster/readyz.txt", "/readyz?verbose", Page::Health),
    ("cluster/flags.txt", "/flagz", Page::Flags),
    ("cluster/metrics.txt", "/metrics", Page::Text),
    ("server/members.json", "/kelson/v1/servers", Page::Json),
    ("server/health.txt", "/kelson/v1/health", Page::Health),
    ("server/backups.json", "/kelson/v1/backups", Page::Json),
    ("server/log-filter.json", "/kelson/v1/log", Page::Json),
    ("server/metrics.txt", "/kelson/v1/metrics", Page::Text),
];

pub(super) async fn collect(context: &RestConfig) -> Vec<Part> {
    let https = match context.transport() {
        Ok(https) => https,
        Err(error) => return vec![Part::new("cluster/", Err(error.to_string()))],
    };

    // The profile comes first, so that it does not show the other requests.
    let profile = page(&https, "cpu.pprof", "/debug/pprof/profile?seconds=5", Page::Profile).await;
    let pages = join_all(PAGES.map(|(name, path, kind)| page(&https, name, path, kind)));
    let nodes = list(&https, "cluster/nodes.json", "/api/v1/nodes", objects::node);
    let events = list(&https, "cluster/events.json", "/api/v1/events", objects::event);
    let (mut parts, (nodes, events)) = join(pages, join(nodes, events)).await;

    parts.extend([profile, nodes, events]);
    parts
}

async fn page(https: &Https, name: &str, path: &str, kind: Page) -> Part {
    let content = get(https, path, kind).await.and_then(|body| {
        let text = || String::from_utf8_lossy(&body).into_owned();
        Ok(match kind {
            Page::Text | Page::Health => Content::Text(text()),
            Page::Json => Content::Json(parse(&body)?),
            Page::Flags => Content::Text(settings::render_flagz(&text())),
            Page::Profile => Content::Profile(body.to_vec()),
        })
    });
    Part::new(name, content)
}

/// The selected fields of the first objects of a collection.
async fn list(https: &Https, name: &str, path: &str, select: fn(&Value) -> Value) -> Part {
    let read = async {
        let mut items = Vec::new();
        let mut next = String::new();
        for _ in 0..MAX_PAGES {
            let page =
                parse(&get(https, &format_url!(path, "?limit={}&continue={}", PAGE_SIZE, next), Page::Json).await?)?;
            items.extend(page.get("items").and_then(Value::as_array).into_iter().flatten().map(select));
            let token = page.pointer("/metadata/continue").and_then(Value::as_str).unwrap_or_default();
            next = token.to_owned();
            if next.is_empty() {
                break;
            }
        }
        Ok::<_, String>(Content::Json(json!({"complete": next.is_empty(), "items": items})))
    };
    Part::new(name, read.await)
}

/// The error is a line for the list of missing parts.
async fn get(https: &Https, path: &str, kind: Page) -> Result<Bytes, String> {
    let exchange = async {
        let (head, body) = https.call(Request::get(path).body(Bytes::new())?).await?.into_parts();
        let body: Body = Limited::new(body, MAX_BODY_BYTES).boxed_unsync();
        Ok::<_, kelson_wire::kube::BoxError>((head.status, body.collect().await?.to_bytes()))
    };
    let answered = tokio::time::timeout(TIMEOUT, exchange).await;
    let answered = answered.map_err(|_| format!("no response within {} s", TIMEOUT.as_secs()))?;
    let (status, body) = answered.map_err(|error| error.to_string())?;

    match status {
        StatusCode::OK => Ok(body),
        StatusCode::INTERNAL_SERVER_ERROR if kind == Page::Health => Ok(body),
        StatusCode::NOT_FOUND if kind == Page::Profile => Err("profiling is turned off".into()),
        StatusCode::NOT_FOUND => Err(format!("this server does not have {path}")),
        _ => {
            let refusal: String = String::from_utf8_lossy(&body).chars().take(MAX_REFUSAL).collect();
            Err(format!("{status}: {}", refusal.replace('\n', " ")))
        }
    }
}

fn parse(body: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(body).map_err(|error| format!("the response is malformed: {error}"))
}
