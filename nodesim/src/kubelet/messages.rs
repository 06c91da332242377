//! Parts of requests and responses that all routes use.

use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use kelson_wire::kube::Body;

/// Status and text of a refused request.
pub(super) type Refusal = (StatusCode, String);
/// The result of a route.
pub(super) type Answer = Result<Response<Body>, Refusal>;

/// A request, and the container that its path names. That is empty in a request about a whole pod.
#[derive(Clone, Copy)]
pub(super) struct PodRequest<'a> {
    pub http: &'a Request<()>,
    pub namespace: &'a str,
    pub pod: &'a str,
    pub container: &'a str,
}

pub(super) fn text(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(body.into()).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, http::HeaderValue::from_static(content_type));
    response
}

pub(super) fn plain(status: StatusCode, body: impl Into<Bytes>) -> Response<Body> {
    text(status, "text/plain; charset=utf-8", body)
}

/// Segments of a path, for authorization and routing alike.
pub(super) fn segments(uri: &Uri) -> Vec<&str> {
    uri.path().split('/').skip(1).collect()
}

pub(super) fn query(uri: &Uri) -> &str {
    uri.query().unwrap_or_default()
}

/// Returns the node that a request for figures selects: that of the query, or that of an API server's proxy.
pub(super) fn selected_node<B>(request: &Request<B>) -> Option<&str> {
    node_parameter(request.uri()).or_else(|| {
        let path = request.headers().get("x-forwarded-uri")?.to_str().ok()?;
        let (id, _) = path.strip_prefix("/api/v1/nodes/")?.split_once("/proxy/")?;
        // The forms are `NAME`, `NAME:PORT` and `SCHEME:NAME:PORT`.
        id.rsplit(':').take(2).last()
    })
}

/// Returns the node parameter of a query.
pub(super) fn node_parameter(uri: &Uri) -> Option<&str> {
    query(uri).split('&').find_map(|pair| pair.strip_prefix("node="))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_proxy_selects_its_node_unless_the_query_names_one() {
        let selected = |query: &str, id: &str| {
            let request = Request::get(format!("/pods{query}"));
            let request = request.header("x-forwarded-uri", format!("/api/v1/nodes/{id}/proxy/pods"));
            selected_node(&request.body(()).unwrap()).map(String::from)
        };
        for id in ["a", "a:10250", "https:a:10250", "https:a:"] {
            assert_eq!(selected("", id).as_deref(), Some("a"), "{id}");
        }
        assert_eq!(selected("?node=b", "a").as_deref(), Some("b"));
        assert_eq!(selected_node(&Request::new(())), None);
    }
}
