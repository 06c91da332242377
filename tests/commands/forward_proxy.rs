//! Commands whose kubeconfig has a `proxy-url`.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc;

use crate::cluster::{Cluster, KELSON};

/// Starts a proxy for `CONNECT` that serves one connection to the cluster. Returns its URL, and its request line.
fn start_proxy(server: String) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let (sender, request) = mpsc::channel();
    std::thread::spawn(move || -> std::io::Result<u64> {
        let mut client = listener.accept()?.0;
        let mut from_client = BufReader::new(client.try_clone()?);
        let lines = (&mut from_client).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        sender.send(head[0].clone()).expect("the test waits");

        let mut from_server = TcpStream::connect(server)?;
        let mut to_server = from_server.try_clone()?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        std::thread::spawn(move || std::io::copy(&mut from_client, &mut to_server));
        std::io::copy(&mut from_server, &mut client)
    });
    (url, request)
}

#[test]
fn a_command_reaches_its_cluster_through_the_proxy_of_the_kubeconfig() {
    let cluster = Cluster::dev(0, &[]);
    let config = kelson_wire::kube::Kubeconfig::load(&cluster.kubeconfig).expect("a kubeconfig");
    let server = config.server.trim_start_matches("https://");
    let (proxy, request) = start_proxy(server.into());

    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = std::fs::read_to_string(&cluster.kubeconfig).expect("a kubeconfig");
    std::fs::write(&file, text.replace("    server: ", &format!("    proxy-url: {proxy}\n    server: ")))
        .expect("a file");
    let ran = Command::new(KELSON).args(["explain", "pod", "absent", "--kubeconfig"]).arg(file.path()).output();

    let printed = String::from_utf8_lossy(&ran.expect("the program").stderr).into_owned();
    assert!(printed.contains("not found"), "{printed}");
    assert_eq!(request.try_recv(), Ok(format!("CONNECT {server} HTTP/1.1")));
}
