//! Certificates from request to authentication, the front proxy's CA, and files that are replaced under a running
//! server.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt;
use kelson_kube::pki::{Authority, Identity};
use kelson_wire::kube::{Https, Kubeconfig, Transport};
use rcgen::{CertificateParams, DnType, KeyPair, SanType};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::apiserver::Plane;
use crate::cluster::{Cluster, START, start_dev};
use crate::poll;

const TRUST: &str = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const PROXY: &str = "front-proxy-client";
/// Longest wait for a controller or for a replaced file, in seconds.
const CHANGE: u64 = 30;

/// A client that keeps its connection open.
struct Connection {
    https: Https,
    runtime: Runtime,
}

impl Connection {
    fn new(config: &Kubeconfig) -> Connection {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        Connection { https: Https::new(config).expect("a client"), runtime }
    }

    /// To the server of `config` with another certificate.
    fn with(config: &Kubeconfig, identity: &Identity) -> Connection {
        let client_certificate = identity.certificate.clone().into();
        let client_key = identity.key.clone().into();
        Connection::new(&Kubeconfig { client_certificate, client_key, ..config.clone() })
    }

    /// The body of the response, or the error as a string. Each request claims to come from a proxy.
    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let request = http::Request::builder().method(method).uri(path).header("content-type", "application/json");
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let request = request.header("x-remote-user", "named-by-proxy").body(body).expect("a request");
        let response = async { self.https.call(request).await?.into_body().collect().await };
        let response =
            self.runtime.block_on(async { tokio::time::timeout(Duration::from_secs(START), response).await });
        match response.expect("a response in time") {
            Ok(body) => serde_json::from_slice(&body.to_bytes()).unwrap_or_default(),
            Err(error) => format!("{error:?}").into(),
        }
    }

    fn create(&self, path: &str, object: &Value) {
        let created = self.call("POST", path, object);
        assert!(created["metadata"]["uid"].is_string(), "{created}");
    }

    fn user_info(&self) -> Value {
        let review = || self.call("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", &json!({}));
        // The server may close a connection after a refusal.
        let review = Some(review()).filter(Value::is_object).unwrap_or_else(review);
        review.pointer("/status/userInfo").unwrap_or(&review).clone()
    }

    /// The name of the user, or the reason of the refusal.
    fn user(&self) -> String {
        let info = self.user_info();
        info["username"].as_str().or(info["reason"].as_str()).map_or_else(|| info.to_string(), String::from)
    }

    #[track_caller]
    fn becomes(&self, user: &str) {
        poll::until(user, CHANGE, || Some(self.user()).filter(|found| found != user).map_or(Ok(()), Err));
    }

    /// Waits until a text in an object satisfies a condition, and returns it.
    #[track_caller]
    fn until(&self, path: &str, pointer: &str, is_wanted: impl Fn(&str) -> bool) -> String {
        poll::until(pointer, CHANGE, || {
            let object = self.call("GET", path, &Value::Null);
            let text = object.pointer(pointer).and_then(Value::as_str).filter(|text| is_wanted(text)).map(String::from);
            text.ok_or(object)
        })
    }
}

fn load(kubeconfig: &Path) -> Kubeconfig {
    Kubeconfig::load(kubeconfig).expect("a kubeconfig")
}

fn read(file: &Path) -> String {
    std::fs::read_to_string(file).expect("a file")
}

fn authority() -> Authority {
    Authority::ephemeral().expect("an authority")
}

fn client(authority: &Authority, name: &str) -> Identity {
    authority.client(name, name, &[]).expect("a certificate")
}

/// Parameters for the certificate of a node.
fn node_params(node: &str, hosts: &[&str]) -> CertificateParams {
    let mut params =
        CertificateParams::new(hosts.iter().map(|host| (*host).into()).collect::<Vec<String>>()).expect("names");
    params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    params.distinguished_name.push(DnType::CommonName, format!("system:node:{node}"));
    params
}

/// Creates a CertificateSigningRequest of a node and returns the key.
fn request(requester: &Connection, name: &str, params: &CertificateParams, is_serving: bool) -> String {
    let key = KeyPair::generate().expect("a key");
    let pem = params.serialize_request(&key).and_then(|request| request.pem()).expect("a request");
    let (signer, usage) = match is_serving {
        true => ("kubernetes.io/kubelet-serving", "server auth"),
        false => ("kubernetes.io/kube-apiserver-client-kubelet", "client auth"),
    };
    let usages = [usage, "digital signature"];
    let spec = json!({"signerName": signer, "usages": usages, "request": BASE64_STANDARD.encode(pem)});
    requester.create(REQUESTS, &json!({"metadata": {"name": name}, "spec": spec}));
    key.serialize_pem()
}

fn issued(admin: &Connection, name: &str) -> String {
    let encoded = admin.until(&format!("{REQUESTS}/{name}"), "/status/certificate", |text| !text.is_empty());
    String::from_utf8(BASE64_STANDARD.decode(encoded).expect("base64")).expect("PEM")
}

#[test]
fn a_joining_node_gets_the_approved_name_and_nothing_else() {
    let cluster = Cluster::dev(1, &[]);
    let config = load(&cluster.kubeconfig);
    let admin = Connection::new(&config);
    let data = json!({
        "token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true",
        "auth-extra-groups": "system:bootstrappers:kelson:nodes",
    });
    let metadata = json!({"name": "bootstrap-token-abcdef"});
    let secret = json!({"metadata": metadata, "type": "bootstrap.kubernetes.io/token", "stringData": data});
    admin.create("/api/v1/namespaces/kube-system/secrets", &secret);
    let token = "abcdef.0123456789abcdef".into();
    let joining = Connection::new(&Kubeconfig { client_certificate: Vec::new(), token, ..config.clone() });
    joining.becomes("system:bootstrap:abcdef");

    let mut params = node_params("new", &[]);
    params.distinguished_name.push(DnType::CommonName, PROXY);
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "system:node:new");
    params.distinguished_name.push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]), "chosen-uid");
    params.subject_alt_names.push(SanType::OtherName((vec![1, 2, 3], "chosen-name".into())));
    let key = request(&joining, "join", &params, false);
    let certificate = issued(&admin, "join");
    let body: String = certificate.lines().filter(|line| !line.starts_with('-')).collect();
    let der = String::from_utf8_lossy(&BASE64_STANDARD.decode(body).expect("base64")).into_owned();
    assert_eq!([PROXY, "chosen-uid", "chosen-name"].map(|text| der.contains(text)), [false; 3]);
    let info = Connection::with(&config, &Identity { certificate, key }).user_info();
    assert_eq!(info["username"], "system:node:new");
    assert_eq!(info["groups"], json!(["system:nodes", "system:authenticated"]));
}

#[test]
fn a_node_gets_no_serving_certificate_of_the_api_server_or_for_a_former_address() {
    const FORMER: &str = "192.0.2.7";
    let cluster = Cluster::dev(1, &[]);
    let config = load(&cluster.kubeconfig);
    let authority = Authority::open(&cluster.folder.path().join("data/pki")).expect("an authority");
    let identity = authority.client("own", "system:node:own", &["system:nodes"]).expect("a certificate");
    let admin = Connection::new(&config);
    let node = Connection::with(&config, &identity);
    let hosts = ["kubernetes.default.svc", "10.96.0.1", "web.default", "127.0.0.1", "own"];
    let kinds = ["InternalDNS", "ExternalIP", "ExternalDNS", "InternalIP", "Hostname"];
    let addresses: Vec<_> =
        kinds.iter().zip(hosts).map(|(kind, host)| json!({"type": kind, "address": host})).collect();
    node.create("/api/v1/nodes", &json!({"metadata": {"name": "own"}, "status": {"addresses": addresses}}));
    for host in hosts.into_iter().chain([FORMER]) {
        request(&node, host, &node_params("own", &[host]), true);
    }
    issued(&admin, "own");
    // A kubelet asks again only after an answer. The controller has taken up the earlier requests by then.
    admin.until(&format!("{REQUESTS}/{FORMER}"), "/status/conditions/0/type", |kind| kind == "Denied");
    for host in &hosts[..4] {
        let object = admin.call("GET", &format!("{REQUESTS}/{host}"), &Value::Null);
        assert!(object["spec"].is_object() && object["status"]["conditions"][0].is_null(), "{object}");
    }
}

#[test]
fn a_directory_with_one_ca_gets_a_second_one_for_the_front_proxy() {
    let mut cluster = Cluster::dev(1, &[]);
    let pki = cluster.folder.path().join("data/pki");
    // Released builds left this state: the proxy's certificate is of the cluster's CA, which the ConfigMap names.
    let admin = Connection::new(&load(&cluster.kubeconfig));
    admin.until(TRUST, "/data/requestheader-client-ca-file", |_| true);
    for file in ["front-proxy-ca.crt", "front-proxy-ca.key"] {
        let _ = std::fs::remove_file(pki.join(file));
    }
    let authority = Authority::open(&pki).expect("an authority");
    let shared = client(&authority, PROXY);
    let mut trust = admin.call("GET", TRUST, &Value::Null);
    let own = trust["data"]["requestheader-client-ca-file"].as_str().expect("a bundle");
    trust["data"]["requestheader-client-ca-file"] = format!("{}{own}", authority.certificate()).into();
    assert_eq!(admin.call("PUT", TRUST, &trust)["data"], trust["data"]);
    cluster.programs.remove(0).kill();

    cluster.programs.push(start_dev(cluster.folder.path(), 1, &[]));
    cluster.ready();
    let config = load(&cluster.kubeconfig);
    assert_eq!(Connection::with(&config, &shared).user(), PROXY);
    let file = |name: &str| read(&pki.join(name));
    let own = Identity { certificate: file("front-proxy-client.crt"), key: file("front-proxy-client.key") };
    assert_eq!(Connection::with(&config, &own).user(), "named-by-proxy");
    let admin = Connection::new(&config);
    let proxies = file("front-proxy-ca.crt");
    let bundle = admin.until(TRUST, "/data/requestheader-client-ca-file", |bundle| bundle.contains(&proxies));
    assert!(!bundle.contains(authority.certificate()));
    admin.until(TRUST, "/data/client-ca-file", |bundle| bundle == authority.certificate());
}

#[test]
fn replaced_cas_count_on_open_connections_and_damaged_files_do_not() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let [clients, proxies] = ["clients.crt", "proxies.crt"].map(|name| folder.path().join(name));
    let [users, fronts] = [(); 2].map(|()| [authority(), authority()]);
    let write = |file: &Path, text: &str| std::fs::write(file, text).expect("a file");
    write(&clients, users[0].certificate());
    write(&proxies, fronts[0].certificate());
    let mut plane = Plane::with(&[
        format!("--client-ca-file={}", clients.display()),
        format!("--requestheader-client-ca-file={}", proxies.display()),
        "--requestheader-username-headers=X-Remote-User".into(),
    ]);
    let config = load(&plane.kubeconfig);
    let connect = |authority: &Authority| Connection::with(&config, &authority.admin().expect("a certificate"));
    let [old_user, new_user, old_proxy, new_proxy] = [&users[0], &users[1], &fronts[0], &fronts[1]].map(connect);
    let found = || [&old_user, &new_user, &old_proxy, &new_proxy].map(Connection::user);
    let before = ["kubernetes-admin", "Unauthorized", "named-by-proxy", "Unauthorized"];
    assert_eq!(found(), before);

    write(&clients, "damaged");
    write(&proxies, users[0].certificate());
    plane.api.wait_for("it holds no certificate", CHANGE);
    plane.api.wait_for("the CAs of clients and of proxies overlap", CHANGE);
    assert_eq!(found(), before);

    write(&proxies, fronts[1].certificate());
    new_proxy.becomes("named-by-proxy");
    write(&clients, users[1].certificate());
    new_user.becomes("kubernetes-admin");
    assert_eq!(found(), ["Unauthorized", "kubernetes-admin", "Unauthorized", "named-by-proxy"]);
    new_user.until(TRUST, "/data/client-ca-file", |bundle| bundle.contains(users[1].certificate()));
    new_user.until(TRUST, "/data/requestheader-client-ca-file", |bundle| bundle.contains(fronts[1].certificate()));
}

/// Writes `NAME.crt` and `NAME.key`, and returns their paths.
fn write_pair(folder: &Path, name: &str, identity: &Identity) -> [String; 2] {
    [("crt", &identity.certificate), ("key", &identity.key)].map(|(ending, text)| {
        let file = folder.join(format!("{name}.{ending}"));
        std::fs::write(&file, text).expect("a file");
        file.display().to_string()
    })
}

#[test]
fn a_replaced_serving_certificate_is_presented_to_new_connections() {
    let plane = Plane::with(&[]);
    let config = load(&plane.kubeconfig);
    let authority = authority();
    let open = Connection::new(&config);
    assert_eq!(open.user(), "admin");
    let renewed = authority.server(&[], Ipv4Addr::LOCALHOST.into()).expect("a certificate");
    write_pair(&plane.folder.path().join("certificates"), "apiserver", &renewed);
    Connection::new(&Kubeconfig { certificate_authority: authority.certificate().into(), ..config }).becomes("admin");
    assert_eq!(open.user(), "admin");
}

#[test]
fn a_replaced_client_certificate_reaches_kubelets() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let authority = authority();
    let [certificate, key] = write_pair(folder.path(), "kubelet", &client(&authority, "first"));
    let clients = folder.path().join("clients.crt");
    std::fs::write(&clients, authority.certificate()).expect("a file");
    let plane = Plane::with(&[
        format!("--client-ca-file={}", clients.display()),
        format!("--kubelet-client-certificate={certificate}"),
        format!("--kubelet-client-key={key}"),
    ]);
    let admin = Connection::with(&load(&plane.kubeconfig), &authority.admin().expect("a certificate"));
    // The API server stands in for the kubelet. Its refusal names the user of the certificate.
    let status = json!({
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": plane.port}},
    });
    admin.create("/api/v1/nodes", &json!({"metadata": {"name": "a"}, "status": status}));
    let spec = json!({"nodeName": "a", "containers": [{"name": "c", "image": "i"}]});
    admin.create("/api/v1/namespaces/default/pods", &json!({"metadata": {"name": "p"}, "spec": spec}));
    let log = "/api/v1/namespaces/default/pods/p/log";
    admin.until(log, "/message", |message| message.contains("first"));
    write_pair(folder.path(), "kubelet", &client(&authority, "second"));
    admin.until(log, "/message", |message| message.contains("second"));
}
