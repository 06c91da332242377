//! The server of a release: its directory, and the backup in it, which is from before the ConfigMap `later`. That of
//! 46c9bc83 has a rotated key of service accounts, and so format 2 of `keys.json`. That of 3b11171f has format 3.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::{KELSON, RELEASES, succeeds, text, unpack, words};
use crate::cluster::START;
use crate::kubectl::Kubectl;
use crate::program::Program;

/// The address and the ports are part of the data.
const PLACE: [&str; 8] =
    ["--name", "first", "--bind-address", "127.70.29.4", "--api-port", "16443", "--peer-port", "12380"];

fn server(data: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(KELSON);
    command.arg("server").args(arguments).arg("--data-dir").arg(data).env_remove("KELSON_TOKEN");
    command
}

fn start(data: &Path, flags: &[&str]) -> Program {
    let mut program = Program::start("kelson server", server(data, &PLACE).arg("--no-node").args(flags));
    program.wait_until_ready(START);
    program
}

/// Checks the objects, the key that encrypts Secrets, the key of service accounts and the token of servers.
fn assert_complete(release: &str, kubectl: &Kubectl, folder: &Path, data: &Path) {
    let columns = "custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid";
    let listed =
        kubectl.ok(&["get", "namespaces,deployments,secrets,serviceaccounts", "-A", "--no-headers", "-o", columns]);
    let now: BTreeSet<String> = listed.lines().map(words).collect();
    let lost: Vec<String> = text(release, "server.txt").lines().map(words).filter(|line| !now.contains(line)).collect();
    assert!(lost.is_empty(), "lost or made anew: {lost:#?}");

    assert_eq!(kubectl.ok(&["get", "secret", "key", "-o", "jsonpath={.data.word}"]), "aHVzaA==");

    let read = |name: &str| std::fs::read_to_string(folder.join(name)).expect("a file of the release");
    let review = format!(
        "{{apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: {{token: {}}}}}",
        read("robot.txt").trim()
    );
    let (_, user) = kubectl.piped(&["create", "-f", "-", "-o", "jsonpath={.status.user.username}"], &review);
    assert_eq!(user, "system:serviceaccount:default:robot");

    assert_eq!(succeeds(server(data, &["token"]).output().expect("kelson starts")), read("server-token.txt"));
}

#[test]
fn a_server_goes_on_and_its_backup_is_restored() {
    RELEASES[2..].iter().copied().for_each(go_on_and_restore);
}

fn go_on_and_restore(release: &str) {
    let folder = unpack(release, "server");
    let data = folder.path().join("server");
    // A start may make a backup, and remove the oldest one.
    let listed = succeeds(server(&data, &["backups", "-o", "json"]).output().expect("kelson starts"));
    let backups: Vec<Value> = serde_json::from_str(&listed).expect("JSON");
    let newest = backups.iter().filter_map(|backup| backup["name"].as_str()).max().expect("a backup");
    let backup = folder.path().join(newest);
    std::fs::copy(data.join("backups").join(newest), &backup).expect("a copy of the backup");

    let program = start(&data, &[]);
    let Some(kubectl) = Kubectl::new(&data.join("admin.kubeconfig")) else { return };
    assert_complete(release, &kubectl, folder.path(), &data);
    kubectl.ok(&["get", "configmap", "later"]);
    assert!(kubectl.ok(&["get", "--raw", "/version"]).contains("v1.36.3"));
    program.kill();

    // The second flag is that of a server whose settings lag behind the cluster.
    for version in ["v1.37.1", "1.36"] {
        let program = start(&data, &["--kubernetes-version", version]);
        assert!(kubectl.ok(&["get", "--raw", "/version"]).contains("v1.37.1"));
        kubectl.ok(&["get", "--raw", "/apis/certificates.k8s.io/v1/clustertrustbundles"]);
        program.kill();
    }

    let restored = folder.path().join("restored");
    let mut restore = server(&restored, &["restore"]);
    restore.arg(&backup).arg("--token-file").arg(folder.path().join("server-token.txt"));
    succeeds(restore.output().expect("kelson starts"));
    let _program = start(&restored, &[]);
    let Some(kubectl) = Kubectl::new(&restored.join("admin.kubeconfig")) else { return };
    assert_complete(release, &kubectl, folder.path(), &restored);
    kubectl.fails(&["get", "configmap", "later"], "NotFound");
}
