//! The credentials of nodes end with their join token and their Node. Clients take the place of kubelets.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_body_util::BodyExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kelson_common::tls::{Verifier, client_config, load_certificate};
use kelson_node::credentials::{create_node_token, create_token, delete_node_tokens};
use kelson_node::discovery::SERVER_NAME;
use kelson_wire::kube::{Https, Kubeconfig, Transport, full};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use super::machine::{Machine, client};
use crate::cluster::{Cluster, START};
use crate::poll;

const NODES: &str = "/api/v1/nodes";
const PROXY_TOKEN: &str = "/api/v1/namespaces/kube-system/serviceaccounts/kube-proxy/token";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const HOUR: Duration = Duration::from_secs(3600);

struct Api {
    runtime: Runtime,
    admin: Kubeconfig,
}

impl Api {
    fn new(admin: Kubeconfig) -> Api {
        Api { runtime: Runtime::new().expect("a runtime"), admin }
    }

    fn of_server() -> (Machine, Api) {
        let mut server = Machine::new("server");
        server.start(&["--disable=dns,load-balancer,local-storage"]);
        let api = Api::new(server.kubeconfig());
        (server, api)
    }

    /// Repeats a request until it has this status code, and returns the body.
    #[track_caller]
    fn expect(&self, code: u16, user: &Kubeconfig, method: &str, path: &str, body: &Value) -> Value {
        let media = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let call = async || {
            let request = http::Request::builder().method(method).uri(path).header("content-type", media);
            let text = if body.is_null() { String::new() } else { body.to_string() };
            let (parts, body) = Https::new(user)?.call(request.body(text.into())?).await?.into_parts();
            let body: Value = serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap_or_default();
            if parts.status == code { Ok(body) } else { Err(format!("{}: {body}", parts.status).into()) }
        };
        poll::until::<_, kelson_wire::kube::BoxError>(&format!("{code} for {method} {path}"), START, || {
            self.runtime.block_on(call())
        })
    }

    #[track_caller]
    fn expect_all(&self, code: u16, users: &[&Kubeconfig]) {
        for user in users {
            self.expect(code, user, "GET", "/api", &Value::Null);
        }
    }

    #[track_caller]
    fn delete(&self, path: &str) {
        self.expect(200, &self.admin, "DELETE", path, &Value::Null);
    }

    fn bearer(&self, token: &str) -> Kubeconfig {
        Kubeconfig { token: token.into(), ..self.admin.anonymous() }
    }

    fn certified(&self, pem: String) -> Kubeconfig {
        Kubeconfig { client_certificate: pem.clone().into(), client_key: pem.into(), ..self.admin.anonymous() }
    }

    fn join_token(&self) -> Kubeconfig {
        let create = || self.runtime.block_on(create_token(&client(&self.admin), HOUR));
        self.bearer(&poll::until("a join token", START, create))
    }

    fn delete_token(&self, token: &Kubeconfig) {
        self.delete(&format!("/api/v1/namespaces/kube-system/secrets/bootstrap-token-{}", &token.token[..6]));
    }

    /// The first certificate of a node of `kelson server`.
    fn claim(&self, token: &Kubeconfig, name: &str, password: &str) -> Kubeconfig {
        let claim = json!({"password": password, "address": "192.0.2.9"});
        let grant = self.expect(200, token, "POST", &format!("/kelson/v1/nodes/{name}"), &claim);
        self.certified(grant["identity"].as_str().expect("a certificate").into())
    }

    fn register(&self, kubelet: &Kubeconfig, name: &str) {
        self.expect(201, kubelet, "POST", NODES, &json!({"metadata": {"name": name}}));
    }

    /// Requests a certificate as the kubelet does.
    fn certificate(&self, requester: &Kubeconfig, node: &str) -> Kubeconfig {
        let (request, key) = certificate_request(node, "kube-apiserver-client-kubelet", "client auth");
        let created = self.expect(201, requester, "POST", REQUESTS, &request);
        let path = format!("{REQUESTS}/{}", created["metadata"]["name"].as_str().expect("a name"));
        let issued = poll::until("a certificate", START, || {
            let request = self.expect(200, &self.admin, "GET", &path, &Value::Null);
            request["status"]["certificate"].as_str().map(String::from).ok_or(request)
        });
        self.certified(String::from_utf8(BASE64_STANDARD.decode(issued).expect("base64")).expect("PEM") + &key)
    }

    fn token(&self, requester: &Kubeconfig, path: &str, spec: &Value) -> Kubeconfig {
        let answer = self.expect(201, requester, "POST", path, &json!({"spec": spec}));
        self.bearer(answer["status"]["token"].as_str().expect("a token"))
    }

    fn proxy_token(&self, requester: &Kubeconfig) -> Kubeconfig {
        self.token(requester, PROXY_TOKEN, &json!({"expirationSeconds": 3_000_000_000_u64}))
    }

    /// The token of a new pod on a node. A finalizer keeps the pod after the deletion of the Node.
    fn pod_token(&self, kubelet: &Kubeconfig, node: &str) -> Kubeconfig {
        let spec = json!({"nodeName": node, "containers": [{"name": "web", "image": "web"}]});
        let pod = json!({"metadata": {"name": "web", "finalizers": ["test/kept"]}, "spec": spec});
        let pod = self.expect(201, &self.admin, "POST", "/api/v1/namespaces/default/pods", &pod);
        let reference = json!({"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": pod["metadata"]["uid"]});
        let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
        self.token(kubelet, path, &json!({"boundObjectRef": reference}))
    }

    /// A task that ends with a watch of Services.
    fn watch(&self, user: &Kubeconfig) -> JoinHandle<()> {
        let https = Https::new(user).expect("credentials");
        let request = http::Request::get("/api/v1/services?watch=1").body(bytes::Bytes::new()).expect("a request");
        let response = self.runtime.block_on(https.call(request)).expect("a response");
        assert_eq!(response.status(), 200);
        self.runtime.spawn(async move {
            let _ = response.into_body().collect().await;
            drop(https);
        })
    }

    /// A task that ends with a tunnel.
    fn tunnel(&self, kubelet: &Kubeconfig) -> JoinHandle<()> {
        let request = http::Request::get("/kelson/v1/tunnel").header("connection", "upgrade");
        let request = request.header("upgrade", "kelson-tunnel").body(full("")).expect("a request");
        let opened = self.runtime.block_on(async {
            let identity = load_certificate("certificate", &kubelet.client_certificate, "key", &kubelet.client_key)?;
            let mut tls = client_config(Verifier::new("CA", &kubelet.certificate_authority)?, Some(identity))?;
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
            let stream = TcpStream::connect(kubelet.server.trim_start_matches("https://")).await?;
            let stream = TlsConnector::from(Arc::new(tls)).connect(SERVER_NAME.try_into()?, stream).await?;
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(connection.with_upgrades());
            anyhow::Ok(hyper::upgrade::on(sender.send_request(request).await?).await?)
        });
        let tunnel = opened.expect("a tunnel");
        let service = hyper::service::service_fn(|_| async { Ok::<_, Infallible>(http::Response::new(full(""))) });
        self.runtime.spawn(async move {
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(tunnel, service).await;
        })
    }
}

/// A CertificateSigningRequest of a node, and its key.
fn certificate_request(node: &str, signer: &str, usage: &str) -> (Value, String) {
    let key = KeyPair::generate().expect("a key");
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    parameters.distinguished_name.push(DnType::CommonName, format!("system:node:{node}"));
    let pem = parameters.serialize_request(&key).and_then(|request| request.pem()).expect("a request");
    let spec = json!({
        "request": BASE64_STANDARD.encode(pem),
        "signerName": format!("kubernetes.io/{signer}"),
        "usages": [usage, "digital signature"],
    });
    (json!({"metadata": {"generateName": "csr-"}, "spec": spec}), key.serialize_pem())
}

fn expect_end(what: &str, task: &JoinHandle<()>) {
    poll::until(what, START, || if task.is_finished() { Ok(()) } else { Err("it is open") });
}

#[test]
fn a_deleted_join_token_ends_all_that_came_from_it_except_registered_nodes() {
    let (_server, api) = Api::of_server();
    let token = api.join_token();
    let derived = api.proxy_token(&token);
    let renewed = api.proxy_token(&derived);
    let unregistered = api.certificate(&api.claim(&token, "a", "first"), "a");
    let of_unregistered = api.proxy_token(&unregistered);
    let registered = api.certificate(&api.claim(&token, "b", "second"), "b");
    let of_registered = api.proxy_token(&registered);
    api.register(&registered, "b");
    let watch = api.watch(&renewed);
    api.expect_all(200, &[&derived, &unregistered, &of_unregistered]);

    api.delete_token(&token);
    api.expect_all(401, &[&token, &derived, &renewed, &unregistered, &of_unregistered]);
    expect_end("the end of the watch", &watch);
    api.expect_all(200, &[&registered, &of_registered, &api.certificate(&registered, "b")]);

    api.claim(&api.join_token(), "a", "another");
    api.expect_all(401, &[&unregistered]);
}

#[test]
fn a_deleted_node_loses_its_certificates_tokens_watches_and_tunnels_for_good() {
    let (_server, api) = Api::of_server();
    let token = api.join_token();
    let first = api.claim(&token, "a", "first");
    let kubelet = api.certificate(&first, "a");
    let early = api.proxy_token(&kubelet);
    api.register(&kubelet, "a");
    api.expect(409, &kubelet, "POST", NODES, &json!({"metadata": {"name": "a"}}));
    let proxy = api.proxy_token(&early);
    let pod = api.pod_token(&kubelet, "a");
    let all = [&first, &kubelet, &early, &proxy, &pod];
    api.expect_all(200, &all);
    let streams = [api.tunnel(&kubelet), api.watch(&kubelet), api.watch(&proxy)];
    let pending = certificate_request("a", "kube-apiserver-client", "client auth").0;
    let pending = api.expect(201, &kubelet, "POST", REQUESTS, &pending);
    let lasting = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "node-password-a"}});
    for spec in [lasting, json!({"audiences": ["vault"]})] {
        api.expect(403, &proxy, "POST", PROXY_TOKEN, &json!({"spec": spec}));
    }
    assert!(!streams.iter().any(JoinHandle::is_finished));

    api.delete(&format!("{NODES}/a"));
    api.expect_all(401, &all);
    streams.iter().for_each(|stream| expect_end("the end of a tunnel or a watch", stream));
    let approval = format!("{REQUESTS}/{}/approval", pending["metadata"]["name"].as_str().expect("a name"));
    let approved = json!({"status": {"conditions": [{"type": "Approved", "status": "True"}]}});
    api.expect(403, &api.admin, "PATCH", &approval, &approved);

    let successor = api.claim(&token, "a", "first");
    api.register(&successor, "a");
    api.expect_all(401, &all);
}

#[test]
fn a_rotation_of_the_ca_ends_join_tokens_and_the_tunnels_of_old_certificates() {
    let (server, api) = Api::of_server();
    let token = api.join_token();
    let kubelet = api.claim(&token, "a", "first");
    api.register(&kubelet, "a");
    let tunnel = api.tunnel(&kubelet);

    super::rotate(&server, "ca");
    expect_end("the end of the tunnel", &tunnel);
    api.expect_all(401, &[&token]);
}

#[test]
fn a_kubelet_claims_nothing_that_leads_to_another_node_a_pod_or_a_service() {
    let (_server, api) = Api::of_server();
    let status = |address: &str| json!({"addresses": [{"type": "InternalIP", "address": address}]});
    let spec = json!({"podCIDRs": ["10.112.9.0/24"]});
    let other = json!({"metadata": {"name": "a"}, "spec": spec, "status": status("192.0.2.1")});
    api.expect(201, &api.admin, "POST", NODES, &other);
    let kubelet = api.claim(&api.join_token(), "b", "second");
    api.register(&kubelet, "b");

    let path = format!("{NODES}/b/status?dryRun=All");
    for patch in [
        json!({"status": status("10.112.9.7")}),
        json!({"status": status("10.96.0.1")}),
        json!({"metadata": {"annotations": {"kelson.dev/external-address": "192.0.2.1"}}}),
        json!({"metadata": {"annotations": {"kelson.dev/nat-address": "10.112.9.7"}}}),
        json!({"metadata": {"labels": {"kubernetes.io/hostname": "a"}}}),
    ] {
        api.expect(403, &kubelet, "PATCH", &path, &patch);
    }
    let own = json!({"metadata": {"labels": {"kubernetes.io/hostname": "b"}}, "status": status("192.0.2.2")});
    api.expect(200, &kubelet, "PATCH", &path, &own);
}

#[test]
fn in_other_clusters_certificates_end_with_their_token_their_node_or_their_machine() {
    let cluster = Cluster::dev(0, &[]);
    let api = Api::new(Kubeconfig::load(&cluster.kubeconfig).expect("a kubeconfig"));
    let request_for = |node: &str| certificate_request(node, "kube-apiserver-client-kubelet", "client auth").0;
    let token = api.join_token();
    let derived = api.proxy_token(&token);
    let unregistered = api.certificate(&token, "a");
    let kubelet = api.certificate(&api.certificate(&token, "b"), "b");
    api.register(&kubelet, "b");
    api.expect_all(200, &[&derived, &unregistered]);

    api.delete_token(&token);
    api.expect_all(401, &[&derived, &unregistered]);
    let proxy = api.proxy_token(&kubelet);
    api.expect(403, &api.join_token(), "POST", REQUESTS, &request_for("b"));
    api.expect_all(200, &[&kubelet, &proxy]);

    // A VM boots again, without its files.
    let admin = client(&api.admin);
    let own = api.bearer(&api.runtime.block_on(create_node_token(&admin, HOUR, "b")).expect("a token"));
    api.expect(403, &own, "POST", REQUESTS, &request_for("c"));
    let rebooted = api.certificate(&own, "b");
    api.runtime.block_on(delete_node_tokens(&admin, "b")).expect("the token is deleted");
    api.expect_all(401, &[&kubelet, &proxy, &own]);
    let proxy = api.proxy_token(&rebooted);

    api.delete(&format!("{NODES}/b"));
    api.expect_all(401, &[&rebooted, &proxy]);
}
