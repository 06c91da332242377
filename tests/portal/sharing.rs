//! A portal for several users: TLS, and new links.

use std::process::Command;

use bytes::Bytes;
use kelson_wire::kube::{Https, Kubeconfig, Transport};

use super::{link, page};
use crate::cluster::{Cluster, KELSON};

#[tokio::test(flavor = "multi_thread")]
async fn a_command_prints_new_links_to_a_portal_with_tls() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()]).expect("a certificate");
    let file = |name: &str, content: String| {
        let path = folder.path().join(name);
        std::fs::write(&path, content).expect("a file");
        path.display().to_string()
    };
    let certificate = file("tls.crt", identity.cert.pem());
    let key = file("tls.key", identity.signing_key.serialize_pem());
    let flags = [
        "--portal-listen",
        "127.0.0.1:0",
        "--portal-tls-cert-file",
        &certificate,
        "--portal-tls-private-key-file",
        &key,
    ];
    let cluster = Cluster::dev(0, &flags);
    let ask = |folder: &std::path::Path| {
        Command::new(KELSON).args(["portal", "link", "--data-dir"]).arg(folder).output().expect("kelson")
    };
    let new = link(&String::from_utf8_lossy(&ask(&cluster.folder.path().join("data")).stdout));
    assert!(new.starts_with("https://") && new != link(&cluster.programs[0].output()), "{new}");
    assert!(!ask(folder.path()).status.success(), "no portal has this directory");

    let server = page(&new, "");
    let path = new[server.len()..].to_string();
    let client =
        Https::new(&Kubeconfig { server, certificate_authority: identity.cert.pem().into(), ..Kubeconfig::default() })
            .expect("a client");
    let open = async || {
        client.call(http::Request::get(&path).body(Bytes::new()).expect("a request")).await.expect("an answer")
    };
    let first = open().await;
    let cookie = first.headers()["set-cookie"].to_str().expect("a cookie");
    assert!(cookie.starts_with("__Host-") && cookie.contains("; Secure"), "{cookie}");
    assert_eq!(open().await.status(), 401, "a link works once");
}
