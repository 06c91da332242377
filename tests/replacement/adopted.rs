//! `kube-apiserver` with the variables and flags that it has in an adopted kubeadm cluster.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig};
use serde_json::{Value, json};

use crate::apiserver_flags::{link, start_etcd};
use crate::cluster::{START, free_port};
use crate::program::Program;

const TOKEN_REVIEWS: Gvr = Gvr {
    group: "authentication.k8s.io",
    version: "v1",
    resource: "tokenreviews",
    kind: "TokenReview",
    namespaced: false,
};

/// Returns the store and the API server, which runs in `folder` and writes its CA to `pki/ca.crt`.
fn start(folder: &Path, port: u16, flags: &str, variables: &[(&str, &str)]) -> (Program, Program) {
    let (store, etcd) = start_etcd(folder);
    let flags = format!(
        "--etcd-servers={store} --api-listen=127.0.0.1:{port} --manage-pki --cert-dir=pki --kubeconfig=config \
         --service-account-issuer=test --authorization-mode=RBAC {flags}"
    );
    let mut command = Command::new(link(folder, "kube-apiserver"));
    command.args(flags.split_whitespace()).envs(variables.iter().copied()).current_dir(folder);
    let mut api = Program::start("kube-apiserver", &mut command);
    api.wait_for("Serving securely on", START);
    (etcd, api)
}

fn client(folder: &Path, user_agent: &str) -> Client {
    let config = Kubeconfig::load(&folder.join("config")).expect("the kubeconfig");
    Client::new(Arc::new(Https::new(&config).expect("a transport")), user_agent)
}

/// Starts a proxy whose tunnels all lead to one local port. Returns its URL, and the heads of its requests.
fn start_proxy(port: u16) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://user:secret@{}", listener.local_addr().expect("an address"));
    let (sender, heads) = mpsc::channel();
    std::thread::spawn(move || -> std::io::Result<()> {
        loop {
            let mut client = listener.accept()?.0;
            let mut from_client = BufReader::new(client.try_clone()?);
            let lines = (&mut from_client).lines().map_while(Result::ok);
            let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
            if head.starts_with("CONNECT") {
                let mut from_server = TcpStream::connect(("127.0.0.1", port))?;
                let mut to_server = from_server.try_clone()?;
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
                std::thread::spawn(move || std::io::copy(&mut from_client, &mut to_server));
                std::thread::spawn(move || std::io::copy(&mut from_server, &mut client));
            }
            sender.send(head).map_err(std::io::Error::other)?;
        }
    });
    (url, heads)
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn webhooks_are_called_through_the_proxies_and_with_the_cas_of_the_environment() {
    // The API server is its own token webhook, and refuses the anonymous call once TLS has succeeded.
    for (scheme, authorities, request) in [
        ("https", ("SSL_CERT_FILE", "pki/ca.crt"), "CONNECT webhook.test:443 "),
        ("https", ("SSL_CERT_DIR", "absent:pki"), "CONNECT webhook.test:443 "),
        ("http", ("SSL_CERT_FILE", ""), "POST http://webhook.test/review "),
    ] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let port = free_port();
        let (proxy, heads) = start_proxy(port);
        let cluster = json!({"server": format!("{scheme}://webhook.test/review"), "tls-server-name": "localhost"});
        let webhook = json!({
            "clusters": [{"name": "a", "cluster": cluster}], "users": [{"name": "a", "user": {}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}], "current-context": "a",
        });
        std::fs::write(folder.path().join("webhook"), webhook.to_string()).expect("a file");
        let variable = format!("{}_PROXY", scheme.to_uppercase());
        let variables = [(variable.as_str(), proxy.as_str()), ("NO_PROXY", ".svc"), authorities];
        let _programs = start(folder.path(), port, "--authentication-token-webhook-config-file=webhook", &variables);

        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = runtime.block_on(async { client(folder.path(), "test") });
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": "a"}});
        let response = runtime.spawn(async move { client.create::<Value>(&TOKEN_REVIEWS, "", &review).await });
        let head = heads.recv_timeout(Duration::from_secs(START)).expect("a request to the proxy");
        assert!(head.starts_with(request) && head.contains("Basic dXNlcjpzZWNyZXQ="), "{head}");
        if scheme == "https" {
            let review = runtime.block_on(response).expect("no panic").expect("a review");
            assert!(review["status"].to_string().contains("system:anonymous"), "{review}");
        }
    }
}

#[tokio::test]
#[ignore = "needs the programs that `make test-long` installs"]
async fn an_adopted_cluster_keeps_its_version_and_stops_kubeadm_upgrade_but_not_kubeadm_reset() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let _programs = start(folder.path(), free_port(), "--emulated-version=1.34 --adopted-version=1.34.2", &[]);
    let [kubeadm, kubectl] = ["kubeadm/v1.35.0", "kubectl/v1.35.0"].map(|agent| client(folder.path(), agent));
    let version: Value = kubectl.get_path("/version", &[]).await.expect("the version");
    assert_eq!([&version["gitVersion"], &version["minor"]], ["v1.34.2+kelson", "34"]);

    for (resource, name) in [(Gvr::PODS, "kube-apiserver-one"), (Gvr::SECRETS, "kubeadm-certs")] {
        let refusal = kubeadm.get::<Value>(&resource, "kube-system", name).await.expect_err("a refusal");
        assert!(refusal.to_string().contains("kelson adopt --revert"), "{refusal}");
        assert!(kubectl.get::<Value>(&resource, "kube-system", name).await.is_err_and(|error| error.is_not_found()));
    }
    let members = [("labelSelector", "component=etcd,tier=control-plane")];
    kubeadm.get_path::<Value>("/api/v1/namespaces/kube-system/pods", &members).await.expect("the pods of etcd");
}
