use kelson_wire::grpc::frame;
use prost::Message;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;

use super::konnectivity::{DialResponse, Packet};
use super::*;
use crate::testing::grpc_server;

fn selector(name: &str, protocol: &str, transport: Value) -> Result<EgressSelector, String> {
    let selections = json!([{"name": name, "connection": {"proxyProtocol": protocol, "transport": transport}}]);
    let file =
        json!({"apiVersion": VERSIONS[0], "kind": "EgressSelectorConfiguration", "egressSelections": selections});
    EgressSelector::parse(&file.to_string())
}

#[tokio::test]
async fn a_connect_proxy_opens_or_refuses_a_tunnel() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("s");
    let listener = UnixListener::bind(&socket).unwrap();
    let selector = selector("Cluster", "HTTPConnect", json!({"uds": {"udsName": socket}})).unwrap();
    assert!(selector.proxy(Network::ControlPlane).is_none());
    let proxy = selector.proxy(Network::Cluster).unwrap();
    let serve = async |answer: &str| {
        let expected = b"CONNECT node:10250 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
        let mut stream = listener.accept().await.unwrap().0;
        let mut request = vec![0; expected.len()];
        stream.read_exact(&mut request).await.unwrap();
        assert_eq!(request, expected);
        stream.write_all(answer.as_bytes()).await.unwrap();
    };
    let (tunnel, ()) = tokio::join!(proxy.dial("node:10250"), serve("HTTP/1.1 200 OK\r\nA: b\r\n\r\nhello"));
    let mut received = String::new();
    tunnel.unwrap().read_to_string(&mut received).await.unwrap();
    assert_eq!(received, "hello");
    let (refused, ()) = tokio::join!(proxy.dial("node:10250"), serve("HTTP/1.1 502 Bad Gateway\r\n\r\n"));
    assert!(refused.err().unwrap().ends_with("while dialing node:10250, code 502: 502 Bad Gateway"));
    assert!(proxy.dial("a\r\nb:1").await.err().unwrap().starts_with("invalid address"));
}

#[tokio::test]
async fn konnectivity_carries_bytes_in_packets() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("s");
    let _server = grpc_server(&socket, |_, message| {
        let packet = Packet::decode(message).unwrap();
        let Some(request) = &packet.dial_request else {
            assert_eq!(packet.data.as_ref().or(packet.close_request.as_ref()).unwrap().connection, 7);
            return frame(&packet);
        };
        let error = if request.address == "echo:1" { "" } else { "No agent available" }.into();
        frame(&Packet { kind: 1, dial_response: Some(DialResponse { error, connection: 7 }), ..Packet::default() })
    });
    let selector = selector("cluster", "GRPC", json!({"uds": {"udsName": socket}})).unwrap();
    let proxy = selector.proxy(Network::Cluster).unwrap();
    let mut tunnel = proxy.dial("echo:1").await.unwrap();
    let mut echo = [0; 1];
    tunnel.write_all(b"x").await.unwrap();
    tunnel.read_exact(&mut echo).await.unwrap();
    assert_eq!(&echo, b"x");
    assert_eq!(proxy.dial("other:1").await.err().unwrap(), "No agent available");
}

#[test]
fn a_selection_that_cannot_be_honoured_is_refused() {
    let socket = json!({"uds": {"udsName": "/s"}});
    let tcp = json!({"tcp": {"url": "https://proxy"}});
    assert!(selector("etcd", "Direct", Value::Null).is_ok());
    for (name, protocol, transport, why) in [
        ("etcd", "GRPC", &socket, "a proxy for etcd is not supported"),
        ("master", "GRPC", &socket, "Unsupported value: \"master\""),
        ("cluster", "Direct", &socket, "config must be absent"),
        ("cluster", "GRPC", &tcp, "UDS must be set with GRPC"),
        ("cluster", "HTTPConnect", &tcp, "TLSConfig must be present"),
    ] {
        assert!(selector(name, protocol, transport.clone()).err().unwrap().contains(why), "{why}");
    }
}
