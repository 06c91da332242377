//! Recognises the requests of web pages. A browser runs as its user, so a port that trusts the user must refuse them.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{Request, Response, StatusCode};
use tonic::body::Body;

use crate::endpoints::response::{TEXT, answer};

/// Refuses requests of web pages.
#[derive(Clone, Debug)]
pub(crate) struct BrowserFilter {
    /// Host name of this machine.
    machine: String,
    /// Whether clients may use any DNS name: other machines have their own names for this one.
    allows_names: bool,
}

impl BrowserFilter {
    /// The filter of a port that listens on `address`.
    pub(crate) fn new(address: IpAddr) -> Self {
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        Self { machine: machine.trim().to_ascii_lowercase(), allows_names: !address.to_canonical().is_loopback() }
    }

    /// The response to a request of a web page; `None` for other requests.
    ///
    /// Browsers send `Origin` with every POST and WebSocket, also to a page's own host. A GET has none, and its
    /// response is readable only if the page's host name leads here (DNS rebinding). `is_grpc`: such requests are never
    /// a GET, and their clients may use any name.
    pub(crate) fn refuse<B>(&self, request: &Request<B>, is_grpc: bool) -> Option<Response<Body>> {
        let headers = request.headers();
        let authority = request.uri().authority().map(|authority| authority.as_str().as_bytes());
        let authority = authority.or_else(|| Some(headers.get(HOST)?.as_bytes()));
        let own = authority.filter(|authority| self.is_own(authority));
        // WebSocket libraries send the server's own origin, from which no page is served.
        let is_own_origin = |origin: &[u8]| own.is_some() && origin.strip_prefix(b"http://") == own;
        if headers.get_all(ORIGIN).iter().any(|origin| !is_own_origin(origin.as_bytes()))
            || headers.get("sec-fetch-site").is_some_and(|site| site != "none")
        {
            let text = "this port does not serve web pages; `kelson store --cors` does\n";
            return Some(answer(StatusCode::FORBIDDEN, TEXT, text));
        }
        if authority.is_some() && own.is_none() && !self.allows_names && !is_grpc {
            let text = "this port does not accept HTTP requests for that host: use its IP address or localhost\n";
            return Some(answer(StatusCode::MISDIRECTED_REQUEST, TEXT, text));
        }
        None
    }

    /// Whether the host is an address, or a name that no foreign DNS server resolves.
    fn is_own(&self, authority: &[u8]) -> bool {
        let Ok(authority) = Authority::try_from(authority) else { return false };
        let host = authority.host().trim_matches(['[', ']']).to_ascii_lowercase();
        host.parse::<IpAddr>().is_ok() || host == "localhost" || host.ends_with(".localhost") || host == self.machine
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(listen: &str, headers: &[(&str, &str)]) -> u16 {
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        let refused = BrowserFilter::new(listen.parse().unwrap()).refuse(&request.body(()).unwrap(), false);
        refused.map_or(200, |response| response.status().as_u16())
    }

    #[test]
    fn only_a_port_for_other_machines_has_any_name_and_no_port_serves_pages() {
        for host in ["127.0.0.1:2379", "[::1]:2379", "LOCALHOST", "etcd.localhost:1"] {
            assert_eq!(status("::1", &[("host", host)]), 200, "{host}");
            assert_eq!(status("::1", &[("host", host), ("origin", &format!("http://{host}"))]), 200, "{host}");
        }
        assert_eq!(status("127.0.0.1", &[("host", "localhost.site.example:2379")]), 421);
        assert_eq!(status("0.0.0.0", &[("host", "store.example:2379")]), 200);
        for listen in ["127.0.0.1", "0.0.0.0"] {
            assert_eq!(status(listen, &[("host", "site.example:1"), ("origin", "http://site.example:1")]), 403);
            assert_eq!(status(listen, &[("host", "localhost:1"), ("origin", "http://localhost:2")]), 403);
            assert_eq!(status(listen, &[("host", "localhost:1"), ("sec-fetch-site", "same-site")]), 403);
            assert_eq!(status(listen, &[("origin", "null")]), 403);
        }
    }
}
