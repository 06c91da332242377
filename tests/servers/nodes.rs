//! The names, addresses and pod ranges of nodes, with clients in place of kubelets.

use http_body_util::BodyExt;
use kelson_node::password::{NODES_PATH, NameGrant};
use kelson_wire::kube::{ApiError, Gvr, Https, Kubeconfig, Transport};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::machine::{Machine, client};
use crate::cluster::START;
use crate::poll;

/// Waits until the claim of a name has this status code, and returns the body.
fn claim(runtime: &Runtime, config: &Kubeconfig, name: &str, password: &str, expected: u16) -> Vec<u8> {
    poll::until(&format!("{expected} for the node {name}"), START, || {
        let body = json!({"password": password, "address": "192.0.2.9"}).to_string();
        let request = http::Request::post(format!("{NODES_PATH}/{name}")).body(body.into()).expect("a request");
        runtime.block_on(async {
            let response = Https::new(config).expect("credentials").call(request).await.map_err(|e| e.to_string())?;
            let code = response.status();
            let body = response.into_body().collect().await.map_err(|error| error.to_string())?.to_bytes();
            if code == expected { Ok(body.to_vec()) } else { Err(code.to_string()) }
        })
    })
}

/// Joins with the token, and returns the credentials of the kubelet.
fn join(runtime: &Runtime, token: &Kubeconfig, name: &str, password: &str) -> Kubeconfig {
    let grant: NameGrant = serde_json::from_slice(&claim(runtime, token, name, password, 200)).expect("JSON");
    let pem = grant.identity.into_bytes();
    Kubeconfig { client_certificate: pem.clone(), client_key: pem, token: String::new(), ..token.clone() }
}

fn node(name: &str, address: &str, spec: &Value) -> Value {
    let status = json!({"addresses": [{"type": "InternalIP", "address": address}]});
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec, "status": status})
}

/// Waits until the creation of an object is forbidden for this reason. No attempt stores it.
fn expect_forbidden(runtime: &Runtime, config: &Kubeconfig, collection: &str, object: &Value, reason: &str) {
    poll::until(reason, START, || {
        let request =
            http::Request::post(format!("{collection}?dryRun=All")).header("content-type", "application/json");
        let request = request.body(object.to_string().into()).expect("a request");
        runtime.block_on(async {
            let response = Https::new(config).expect("credentials").call(request).await.map_err(|e| e.to_string())?;
            let body = response.into_body().collect().await.map_err(|error| error.to_string())?.to_bytes();
            let text = String::from_utf8_lossy(&body).into_owned();
            if text.contains(reason) { Ok(()) } else { Err(text) }
        })
    });
}

/// Repeats a write until it has taken place, in this attempt or in an earlier one.
fn until_written(write: impl Fn() -> Result<(), ApiError>) {
    poll::until("a write", START, || match write() {
        Err(error) if !error.is_already_exists() && !error.is_not_found() => Err(error),
        _ => Ok(()),
    });
}

pub fn no_machine_takes_the_place_of_a_node(runtime: &Runtime, server: &Machine, token: &Kubeconfig) {
    let kubelet = join(runtime, token, "a", "first");
    let other = join(runtime, token, "b", "second");
    claim(runtime, token, "a", "second", 409);
    claim(runtime, &other, "a", "first", 403);
    let own = node("a", "192.0.2.1", &json!({}));
    until_written(|| runtime.block_on(client(&kubelet).create::<Value>(&Gvr::NODES, "", &own)).map(drop));
    claim(runtime, &kubelet, "a", "first", 200);

    let nodes = "/api/v1/nodes";
    expect_forbidden(runtime, &other, nodes, &node("b", "192.0.2.1", &json!({})), "the node a has the address");
    let range = json!({"podCIDRs": ["10.112.0.0/24"]});
    expect_forbidden(runtime, &other, nodes, &node("b", "192.0.2.2", &range), "choose its podCIDRs");
    let key = rcgen::KeyPair::generate().expect("a key");
    let pem = rcgen::CertificateParams::default().serialize_request(&key).and_then(|request| request.pem());
    let request = json!({"metadata": {"name": "a"}, "spec": {
        "request": base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pem.expect("a request")),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
        "usages": ["client auth", "digital signature"],
    }});
    let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    expect_forbidden(runtime, token, requests, &request, "only with the node's password");

    claim(runtime, token, "a", "second", 409);
    until_written(|| runtime.block_on(client(&server.kubeconfig()).delete(&Gvr::NODES, "", "a", &json!({}))));
    join(runtime, token, "a", "second");
}
