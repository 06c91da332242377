//! The flags that `kelson apiserver` and the program under the name `kube-apiserver` share.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig};
use serde_json::Value;

use crate::cluster::{KELSON, START, free_port};
use crate::program::Program;

#[test]
fn kelson_apiserver_refuses_mistakes_and_flags_without_effect() {
    for (line, error) in [
        ("apiserver", "--etcd-servers must be specified"),
        ("apiserver --nonsense", "unknown flag: --nonsense"),
        ("apiserver --etcd-servers none --api-listen 6443", "expected IP:PORT"),
        ("apiserver --etcd-servers none --contention-profiling", "--contention-profiling has no effect"),
        ("--log info apiserver --etcd-servers none --coordinated-leadership-retry-period=1h", "must be greater"),
    ] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let output = Command::new(KELSON).args(line.split(' ')).current_dir(folder.path()).output().expect("it starts");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && errors.contains(error), "{line}: {errors}");
        assert!(!folder.path().join("pki").exists(), "{line}");
    }
}

#[test]
fn without_a_store_kelson_apiserver_names_the_address_and_fails_also_when_its_log_is_closed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let store = format!("http://127.0.0.1:{}", free_port());
    let mut command = Command::new(KELSON);
    command.args(["apiserver", "--etcd-servers", &store, "--api-listen", "127.0.0.1:0"]).current_dir(folder.path());

    let output = command.output().expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains(&format!("the store at {store} does not answer")), "{errors}");

    let (reader, log) = std::io::pipe().expect("a pipe");
    drop(reader);
    assert_eq!(command.stderr(log).status().expect("it starts").code(), Some(1));
}

#[tokio::test]
async fn both_names_take_the_flags_of_the_other() {
    let flags = "--api-listen 127.0.0.1:0 --cert-dir pki --kubeconfig config --log info --manage-pki \
                 --service-account-issuer=https://issuer.test --service-cluster-ip-range=10.7.0.0/24";
    for name in ["kelson", "kube-apiserver"] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let (store, mut etcd) = start_etcd(folder.path());
        etcd.wait_for("ready to serve client requests", START);
        let mut command = Command::new(link(folder.path(), name));
        command.args((name == "kelson").then_some("apiserver")).args(["--etcd-servers", &store]);
        let mut api = Program::start(name, command.args(flags.split(' ')).current_dir(folder.path()));
        api.wait_for("Serving securely on", START);
        let config = Kubeconfig::load(&folder.path().join("config")).expect("the kubeconfig");
        let client = Client::new(Arc::new(Https::new(&config).expect("a transport")), "test");
        let service: Value = client.get(&Gvr::SERVICES, "default", "kubernetes").await.expect("the Service");
        assert_eq!(service["spec"]["clusterIP"], "10.7.0.1", "{name}");
        assert!(folder.path().join("pki/scheduler.kubeconfig").exists(), "{name}");
    }
}

/// Starts the program as `etcd` with envtest's flags, and returns its client URL.
pub fn start_etcd(folder: &Path) -> (String, Program) {
    let store = format!("http://127.0.0.1:{}", free_port());
    let mut etcd = Command::new(link(folder, "etcd"));
    etcd.args([
        format!("--advertise-client-urls={store}"),
        format!("--data-dir={}", folder.join("data").display()),
        format!("--listen-client-urls={store}"),
        format!("--listen-peer-urls=http://127.0.0.1:{}", free_port()),
        "--unsafe-no-fsync=true".into(),
    ]);
    (store, Program::start("etcd", &mut etcd))
}

/// Creates a link to the program with this name.
pub fn link(folder: &Path, name: &str) -> PathBuf {
    let link = folder.join(name);
    symlink(KELSON, &link).expect("a link");
    link
}
