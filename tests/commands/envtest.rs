//! `KELSON_ENVTEST` with the flags of envtest. `make envtest-controllers` runs controller-runtime itself.

use std::path::Path;
use std::process::Command;

use kelson_wire::kube::{Gvr, ListParams};
use serde_json::{Value, json};

use super::{User, succeeds};
use crate::apiserver_flags::{link, start_etcd};
use crate::cluster::START;
use crate::poll;
use crate::program::Program;
use crate::scheduler::world::client;

fn start_api_server(program: &Path, store: &str, components: &str) -> Program {
    let flags = "--api-listen=127.0.0.1:0 --cert-dir=pki --manage-pki --log=info --authorization-mode=RBAC \
                 --disable-admission-plugins=ServiceAccount --service-account-issuer=https://issuer.test";
    let mut command = Command::new(program);
    command.args(flags.split(' ')).args(["--etcd-servers", store]).env("KELSON_ENVTEST", components);
    Program::start("kube-apiserver", command.current_dir(program.parent().expect("a folder")))
}

#[test]
fn the_variable_adds_controllers_scheduler_and_nodes() {
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let (store, etcd) = start_etcd(folder.path());
    let program = link(folder.path(), "kube-apiserver");
    let mut refused = start_api_server(&program, &store, "namespaces");
    assert!(!refused.ended(START).success() && refused.output().contains("did you mean namespace?"));
    let mut api = start_api_server(&program, &store, "all,nodes=1");
    api.wait_for("Serving securely on", START);
    let client = client(&folder.path().join("pki/admin.kubeconfig"));

    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    runtime.block_on(client.create::<Value>(&Gvr::NAMESPACES, "", &namespace)).expect("a namespace");
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template},
    });
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "shop", &deployment)).expect("a Deployment");
    poll::until("the Deployment is available", START, || {
        let found: Value = runtime.block_on(client.get(&Gvr::DEPLOYMENTS, "shop", "web")).expect("the Deployment");
        if found["status"]["availableReplicas"] == 2 { Ok(()) } else { Err(found) }
    });
    runtime.block_on(client.delete(&Gvr::NAMESPACES, "", "shop", &json!({}))).expect("a deletion");
    poll::until("the namespace is gone", START, || match runtime.block_on(client.get(&Gvr::NAMESPACES, "", "shop")) {
        Err(error) if error.is_not_found() => Ok(()),
        found => Err::<(), Result<Value, _>>(found),
    });
    assert!(
        runtime.block_on(client.list::<Value>(&Gvr::PODS, "", &ListParams::default())).expect("pods").items.is_empty()
    );

    etcd.kill();
    api.signal(libc::SIGTERM);
    assert!(api.ended(START).success());
}

#[test]
fn the_command_checks_the_value_and_prints_what_a_shell_takes() {
    let user = User::new();
    assert!(user.refusal("envtest assets --with sheduler").contains("did you mean scheduler?"));
    let script =
        r#"eval "$(kelson envtest "it's here" --with all,-job)"; echo "$KELSON_ENVTEST"; ls "$KUBEBUILDER_ASSETS""#;
    assert!(succeeds(user.command("bash").args(["-ec", script])).starts_with("all,-job\netcd\nkube-apiserver\n"));
}
