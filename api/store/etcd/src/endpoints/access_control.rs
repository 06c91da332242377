//! Checks the host and the origin of plain HTTP requests (etcd's `host-whitelist` and `cors`). gRPC is not affected.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, HeaderMap,
    HeaderValue, ORIGIN,
};
use http::{Request, Response, StatusCode};
use tonic::body::Body;

use super::response::{TEXT, answer};

/// Whether a list allows all names. That is the default.
fn allows_all(list: &[String]) -> bool {
    list.is_empty() || list.iter().any(|name| name == "*")
}

/// Refuses a request without TLS for a host that is not in `allowed`. Otherwise a web page could reach the server
/// through a DNS name that it controls (DNS rebinding, CVE-2018-5702).
pub(crate) fn refuse_host<B>(allowed: &[String], request: &Request<B>) -> Option<Response<Body>> {
    if allows_all(allowed) {
        return None;
    }
    let authority = request.uri().authority().map(|authority| authority.as_str());
    let header = || request.headers().get(HOST).and_then(|host| host.to_str().ok());
    let host = without_port(authority.or_else(header).unwrap_or_default());
    if allowed.iter().any(|name| name == host) {
        return None;
    }
    tracing::warn!(host, "rejecting HTTP request to prevent DNS rebinding attacks");
    let text = format!(
        "this server does not accept HTTP requests for the host {host:?}: use https, or add the host to \
         --host-whitelist\n"
    );
    Some(answer(StatusCode::MISDIRECTED_REQUEST, TEXT, text))
}

/// Removes the port, and the brackets of an IPv6 address with a port, like Go's `net.SplitHostPort`.
fn without_port(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, _)) if host.starts_with('[') && host.ends_with(']') => &host[1..host.len() - 1],
        Some((host, _)) if !host.contains(':') => host,
        _ => authority,
    }
}

/// Value of `Access-Control-Allow-Origin` for a request; `None` if web pages of its origin may not read the response.
pub(crate) fn allowed_origin(allowed: &[String], headers: &HeaderMap) -> Option<HeaderValue> {
    if allows_all(allowed) {
        return Some(HeaderValue::from_static("*"));
    }
    headers.get(ORIGIN).filter(|origin| allowed.iter().any(|name| name.as_bytes() == origin.as_bytes())).cloned()
}

/// Allows web pages of `origin` to read the response.
pub(crate) fn allow_origin(response: &mut Response<Body>, origin: HeaderValue) {
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("accept, content-type, authorization"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_brackets_are_removed() {
        for (authority, host) in
            [("a:2379", "a"), ("a", "a"), ("[::1]:2379", "::1"), ("[::1]", "[::1]"), ("127.0.0.1:1", "127.0.0.1")]
        {
            assert_eq!(without_port(authority), host, "{authority}");
        }
    }
}
