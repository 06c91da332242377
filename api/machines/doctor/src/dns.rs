//! One query to the cluster's DNS server.

use std::net::SocketAddr;
use std::time::Duration;

use kelson_node::addresses::IpFamily;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::net::UdpSocket;

use crate::finding::Finding;

const ID: u16 = 0x4b4c;
const ATTEMPTS: usize = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks for the Service of the API server in `domain`. Only a node reaches the address of a Service.
pub async fn query(server: SocketAddr, domain: &str) -> Finding {
    let name = format!("kubernetes.default.svc.{domain}");
    // Both Services have the primary family.
    let family = IpFamily::of(server.ip());
    let kind = family.choose(TYPE::A, TYPE::AAAA);
    let mut query = Packet::new_query(ID);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(Name::new_unchecked(&name), kind.into(), CLASS::IN.into(), false));
    let ask = async || {
        let socket = UdpSocket::bind((family.unspecified(), 0)).await?;
        let mut response = [0; 512];
        socket.connect(server).await?;
        socket.send(&query.build_bytes_vec().map_err(std::io::Error::other)?).await?;
        let length = tokio::time::timeout(ATTEMPT_TIMEOUT, socket.recv(&mut response)).await??;
        std::io::Result::Ok(has_address(&response[..length]))
    };
    let mut answered = ask().await;
    for _ in 1..ATTEMPTS {
        if answered.is_err() {
            answered = ask().await;
        }
    }
    let address = server.ip();
    let failed = |detail: String, remedy: &str| Finding::failed("DNS query", detail, remedy);
    match answered {
        Ok(true) => Finding::ok("DNS query", format!("{address} answers")),
        Ok(false) => {
            failed(format!("{address} does not know {name}"), "see `kubectl -n kube-system logs deployment/coredns`")
        }
        Err(error) => {
            let remedy = "open UDP port 8472 between the nodes, and see kube-proxy.log in the node's folder";
            failed(format!("{address}: {error}"), remedy)
        }
    }
}

/// Whether this is a response to the query, without an error and with an answer.
fn has_address(response: &[u8]) -> bool {
    let Ok(packet) = Packet::parse(response) else { return false };
    let is_response = packet.id() == ID && packet.has_flags(PacketFlag::RESPONSE);
    is_response && packet.rcode() == RCODE::NoError && !packet.answers.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_without_an_error_counts() {
        let record = b"\0\0\x01\0\x01\0\0\0\x05\0\x04\x0a\x60\0\x01";
        let counts = |id_and_flags: &[u8]| has_address(&[id_and_flags, b"\0\0\0\x01\0\0\0\0", record].concat());
        assert!(counts(b"KL\x85\x80"));
        for other in [b"KL\x85\x83", b"XX\x85\x80", b"KL\x01\0"] {
            assert!(!counts(other), "{other:?}");
        }
        assert!(!has_address(b"KL\x85\x80\0\0\0\0\0\0\0\0") && !has_address(b""));
    }
}
