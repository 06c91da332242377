//! One query to the cluster's DNS server (RFC 1035, section 4).

use std::net::SocketAddr;
use std::time::Duration;

use kelson_node::addresses::IpFamily;
use tokio::net::UdpSocket;

use crate::finding::Finding;

/// ID 0x4b4c, recursion desired, and the name of one question: the API server's Service.
const QUERY: &[u8] = b"KL\x01\0\0\x01\0\0\0\0\0\0\x0akubernetes\x07default\x03svc\x07cluster\x05local\0";
/// Type and class of a question for an address.
const A: &[u8] = b"\0\x01\0\x01";
const AAAA: &[u8] = b"\0\x1c\0\x01";
const ATTEMPTS: usize = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Only a node reaches the address of a Service.
pub async fn query(server: SocketAddr) -> Finding {
    // Both Services have the primary family.
    let family = IpFamily::of(server.ip());
    let ask = async || {
        let socket = UdpSocket::bind((family.unspecified(), 0)).await?;
        let mut response = [0; 512];
        socket.connect(server).await?;
        socket.send(&[QUERY, family.choose(A, AAAA)].concat()).await?;
        let length = tokio::time::timeout(ATTEMPT_TIMEOUT, socket.recv(&mut response)).await??;
        std::io::Result::Ok(has_address(&response[..length]))
    };
    let mut answered = ask().await;
    for _ in 1..ATTEMPTS {
        if answered.is_err() {
            answered = ask().await;
        }
    }
    match answered {
        Ok(true) => Finding::ok("DNS query", format!("{} answers", server.ip())),
        Ok(false) => Finding::failed(
            "DNS query",
            format!("{} does not know kubernetes.default.svc.cluster.local", server.ip()),
            "see `kubectl -n kube-system logs deployment/coredns`",
        ),
        Err(error) => Finding::failed(
            "DNS query",
            format!("{}: {error}", server.ip()),
            "open UDP port 8472 between the nodes, and see kube-proxy.log in the node's folder",
        ),
    }
}

/// Whether the header is of a response to [`QUERY`] without an error and with an answer.
fn has_address(response: &[u8]) -> bool {
    matches!(response, [b'K', b'L', 0x80..=0xff, code, _, _, _, 1..=0xff, ..] if code & 0x0f == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_without_an_error_counts() {
        assert!(has_address(b"KL\x85\x80\0\x01\0\x01\0\0\0\0"));
        for other in [&b"KL\x85\x83\0\x01\0\x01"[..], b"KL\x85\x80\0\x01\0\0", b"XX\x85\x80\0\x01\0\x01", QUERY, b""] {
            assert!(!has_address(other), "{other:?}");
        }
    }
}
