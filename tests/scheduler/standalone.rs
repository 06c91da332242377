//! The program under the names `kube-controller-manager` and `kube-scheduler`, with Kubernetes' default roles.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use kelson_wire::kube::{Client, ConnectionOptions, Gvr, Https, Kubeconfig, ListParams, Transport};
use serde_json::{Value, json};

use crate::apiserver_flags::{link, start_etcd};
use crate::cluster::{START, free_port};
use crate::poll;
use crate::program::Program;

/// Starts a component that has its own kubeconfig for all purposes. Returns it with the URL of its health and metrics.
fn component(folder: &Path, name: &str, kubeconfig: &str, flags: &str) -> (Program, String) {
    let port = free_port();
    let mut command = Command::new(link(folder, name));
    command.args(["", "authentication-", "authorization-"].map(|use_| format!("--{use_}kubeconfig={kubeconfig}")));
    command.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}"), "--cert-dir=serving"]);
    let mut program = Program::start(name, command.args(flags.split(' ')).current_dir(folder));
    program.wait_until_ready(START);
    (program, format!("https://127.0.0.1:{port}"))
}

#[test]
fn both_programs_work_with_kubernetes_flags_and_guard_their_metrics() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let folder = temporary.path();
    let (store, mut etcd) = start_etcd(folder);
    etcd.wait_for("ready to serve client requests", START);
    let flags = "--api-listen 127.0.0.1:0 --cert-dir pki --kubeconfig config --manage-pki --authorization-mode=RBAC \
                 --service-account-issuer=https://issuer.test --etcd-servers";
    let mut command = Command::new(link(folder, "kube-apiserver"));
    let mut api = Program::start("kube-apiserver", command.args(flags.split(' ')).arg(store).current_dir(folder));
    api.wait_for("Serving securely on", START);
    let flags = "--use-service-account-credentials --controllers=deployment,replicaset,serviceaccount";
    let (_manager, manager) = component(folder, "kube-controller-manager", "pki/controllers.kubeconfig", flags);
    let flags = "--client-ca-file=pki/ca.crt --leader-elect=false --workers=3";
    let (_scheduler, scheduler) = component(folder, "kube-scheduler", "pki/scheduler.kubeconfig", flags);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let admin = Kubeconfig::load(&folder.join("config")).expect("the kubeconfig");
    let client = Client::new(Arc::new(Https::new(&admin).expect("a transport")), "test");
    let labels = json!({"app": "web"});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
    }});
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &deployment)).expect("a Deployment");
    poll::until("a pod that the scheduler has tried", START, || {
        let pods =
            runtime.block_on(client.list::<Value>(&Gvr::PODS, "default", &ListParams::default())).expect("pods").items;
        pods.iter().any(|pod| pod["status"]["conditions"][0]["reason"] == "Unschedulable").then_some(()).ok_or(pods)
    });
    runtime.block_on(client.get::<Value>(&Gvr::LEASES, "kube-system", "kube-controller-manager")).expect("the lease");

    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
    let issued =
        client.create_sub::<Value>(&Gvr::SERVICE_ACCOUNTS, "kube-system", "deployment-controller", "token", &request);
    let issued = runtime.block_on(issued).expect("a token of the controller's account");
    std::fs::write(folder.join("token"), issued["status"]["token"].as_str().unwrap_or_default()).expect("a file");
    let options = ConnectionOptions { token_file: Some(folder.join("token")), ..ConnectionOptions::default() };
    let account = Kubeconfig { options, ..admin.anonymous() };
    let forged = Kubeconfig { token: "forged".into(), ..admin.anonymous() };
    for (name, server) in [("kube-controller-manager", manager), ("kube-scheduler", scheduler)] {
        let certificate_authority = std::fs::read(folder.join(format!("serving/{name}.crt"))).expect("a certificate");
        let status = |user: &Kubeconfig, path: &str| {
            let config = Kubeconfig {
                server: server.clone(),
                certificate_authority: certificate_authority.clone(),
                ..user.clone()
            };
            let request = http::Request::get(path).body(Bytes::new()).expect("a request");
            let https = Https::new(&config).expect("a transport");
            runtime.block_on(https.call(request)).expect("a response").status().as_u16()
        };
        assert_eq!(status(&admin.anonymous(), "/healthz"), 200, "{name}");
        let metrics = [&admin.anonymous(), &forged, &account, &admin].map(|user| status(user, "/metrics"));
        assert_eq!(metrics, [403, 401, 403, 200], "{name}");
        for page in ["/flagz", "/statusz", "/configz"] {
            assert_eq!([&account, &admin].map(|user| status(user, page)), [403, 200], "{name} {page}");
        }
    }
}
