//! A server behind the API server cannot send clients elsewhere with their credentials.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use kelson_kube::pki::Authority;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::create;
use crate::apiserver::Plane;
use crate::kubectl::Kubectl;

/// Starts a kubelet that redirects every request. Returns its port and the request lines that it has answered.
fn redirecting_kubelet() -> (u16, Receiver<String>) {
    let identity = Authority::ephemeral().unwrap().server(&[], Ipv4Addr::LOCALHOST.into()).unwrap();
    let tls = kelson_etcd::server_tls(identity.certificate.as_bytes(), identity.key.as_bytes(), None).unwrap();
    let mut tls = ServerConfig::clone(&tls);
    tls.alpn_protocols.clear();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for socket in listener.incoming().map_while(Result::ok) {
            let mut stream = StreamOwned::new(ServerConnection::new(tls.clone().into()).unwrap(), socket);
            let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let response = "HTTP/1.1 302 Found\r\nlocation: /version\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
            let _ = stream.write_all(response.as_bytes()).and_then(|()| stream.flush());
            let _ = sender.send(head.into_iter().next().unwrap_or_default());
        }
    });
    (port, requests)
}

#[test]
fn the_redirect_of_a_kubelet_reaches_no_client() {
    let plane = Plane::with(&[]);
    let Some(kubectl) = Kubectl::new(&plane.kubeconfig) else { return };
    let (port, requests) = redirecting_kubelet();
    let objects = "
apiVersion: v1
kind: Node
metadata: {name: mock}
status: {addresses: [{type: InternalIP, address: 127.0.0.1}], daemonEndpoints: {kubeletEndpoint: {Port: PORT}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: mock, containers: [{name: main, image: nginx}]}}";
    create(&kubectl, &objects.replace("PORT", &port.to_string()));
    kubectl.ok(&["patch", "pod/web", "--subresource=status", "-p", r#"{"status":{"phase":"Running"}}"#]);

    for (command, uses_websockets, path, error) in [
        ("exec web -- true", "false", "/exec/", "invalid upgrade response: status code 302"),
        ("attach web", "false", "/attach/", "invalid upgrade response: status code 302"),
        ("port-forward web :80", "false", "/portForward/", "invalid upgrade response: status code 302"),
        ("exec web -- true", "true", "/exec/", "unable to upgrade connection"),
        ("logs web", "false", "/containerLogs/", "answered 302"),
    ] {
        let mut client = kubectl.command(&Vec::from_iter(command.split(' ')));
        client.env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", uses_websockets);
        let output = client.env("KUBECTL_PORT_FORWARD_WEBSOCKETS", uses_websockets).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(error), "{command}: {errors}");
        while !requests.recv_timeout(Duration::from_secs(30)).expect("the kubelet is called").contains(path) {}
    }
}
