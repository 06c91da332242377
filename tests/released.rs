//! Compatibility with earlier releases: their data, command lines and public items work with this build.
//! `tests/released/make.sh` wrote the folder of each release with that release's binary. `tests/released/everything.sh`
//! prints all that clients can read from a store.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{Cluster, KELSON, START, free_port, peer, start_dev};
use crate::commands::uninstall::private_machine;
use crate::kubectl::Kubectl;
use crate::poll;
use crate::program::Program;

mod commands;
mod continuous_backup;
mod hosted;
mod items;
mod migration;
mod region;
mod server;
mod upgrade;

/// Releases (commits) that must stay compatible.
const RELEASES: [&str; 5] = ["70dc292", "f4f88b1", "c0788007", "46c9bc83", "3b11171f"];

/// Flags of a restore for the member that [`alone`] starts.
const ALONE: [&str; 3] = [
    "--name=alone",
    "--initial-cluster=alone=http://127.70.29.1:2380",
    "--initial-advertise-peer-urls=http://127.70.29.1:2380",
];

fn file(release: &str, name: &str) -> PathBuf {
    Path::new("tests/released").join(release).join(name)
}

fn text(release: &str, name: &str) -> String {
    std::fs::read_to_string(file(release, name)).expect("a file of the release")
}

#[track_caller]
fn succeeds(output: Output) -> String {
    let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
    assert!(output.status.success(), "{printed}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that `now` has each field of `before` with its value, except fields with the names in `changing`.
#[track_caller]
fn assert_kept(path: &str, before: &Value, now: &Value, changing: &[&str]) {
    match (before, now) {
        (Value::Object(fields), _) => {
            for (name, value) in fields.iter().filter(|(name, _)| !changing.contains(&name.as_str())) {
                assert_kept(&format!("{path}.{name}"), value, &now[name], changing);
            }
        }
        (Value::Array(before), Value::Array(now)) if before.len() == now.len() => {
            for (at, (before, now)) in before.iter().zip(now).enumerate() {
                assert_kept(&format!("{path}[{at}]"), before, now, changing);
            }
        }
        _ => assert_eq!(before, now, "{path}"),
    }
}

/// The same for a JSON file of a release.
#[track_caller]
fn assert_json_kept(release: &str, name: &str, now: &str, changing: &[&str]) {
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    assert_kept(&format!("{release}/{name}"), &parse(&text(release, name)), &parse(now), changing);
}

/// Runs a script in `folder` with a network, /etc, /run and /var/lib of its own. `$0` is the binary, and `retry`
/// repeats a command until it succeeds. Returns a reader of the files of `folder`, or `None` if the test is skipped.
fn run_on_private_machine<'a>(folder: &'a Path, script: &str) -> Option<impl Fn(&str) -> String + use<'a>> {
    const SETUP: &str = r#"
        cd "$HOME"
        ip link set lo up
        kubectl() { "$KUBECTL" "$@"; }
        etcdctl() { "$ETCDCTL" "$@"; }
        retry() {
            deadline=$(($(date +%s) + TIMEOUT))
            until "$@"; do [ "$(date +%s)" -lt $deadline ]; sleep 0.2; done
        }
    "#;
    let what = "released data at fixed paths";
    if !private_machine("ip link set lo up").output().is_ok_and(|done| done.status.success()) {
        kelson_skip::skip(what, "iproute2, and the permission for `unshare --mount`");
        return None;
    }
    let mut command = private_machine(&format!("{SETUP}{script}"));
    command.env("KUBECTL", peer("KELSON_TEST_KUBECTL", what)?).env("ETCDCTL", peer("KELSON_TEST_ETCDCTL", what)?);
    succeeds(command.env("HOME", folder).env("TIMEOUT", START.to_string()).output().expect("unshare starts"));
    Some(|name: &str| std::fs::read_to_string(folder.join(name)).expect("a file that the script writes"))
}

/// Unpacks an archive of a release.
pub fn unpack(release: &str, name: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let packed = file(release, &format!("{name}.tar.gz"));
    succeeds(
        Command::new("tar")
            .args(["--no-same-owner", "-xzf"])
            .arg(packed)
            .arg("-C")
            .arg(folder.path())
            .output()
            .expect("tar starts"),
    );
    folder
}

/// Everything that clients can read from the store at this address.
fn everything(etcdctl: &Path, endpoint: &str) -> String {
    succeeds(Command::new("tests/released/everything.sh").arg(etcdctl).arg(endpoint).output().expect("bash starts"))
}

/// Starts a member called `name` on `data` that advertises `address`.
fn member(name: &str, data: &Path, (client, peer): (&str, &str), advertised: &str, cluster: &str) -> Program {
    let mut command = Command::new(KELSON);
    command.args(["store", "--name", name, "--initial-cluster", cluster, "--initial-advertise-peer-urls", advertised]);
    command.args(["--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer]);
    Program::start(name, command.arg("--data-dir").arg(data))
}

/// Starts a single-member store on `data` and returns everything in it.
fn alone(etcdctl: &Path, data: &Path) -> String {
    let [client, peer] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
    let advertised = "http://127.70.29.1:2380";
    let mut store = member("alone", data, (&client, &peer), advertised, &format!("alone={advertised}"));
    store.wait_for("ready to serve client requests", START);
    everything(etcdctl, &client)
}

#[test]
fn the_data_of_one_member_opens_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "the data of released stores") else { return };
    for release in RELEASES {
        let folder = unpack(release, "one");
        assert_eq!(alone(&etcdctl, &folder.path().join("alone")), text(release, "one.txt"), "{release}");
        // A second start reads the data that this build has written.
        assert_eq!(alone(&etcdctl, &folder.path().join("alone")), text(release, "one.txt"), "{release}");
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_store_with_segments_opens_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "the segments of a released store") else { return };
    for release in &RELEASES[3..] {
        let folder = unpack(release, "segments");
        let data = folder.path().join("alone");
        let files = crate::servers::machine::files(&data.join("state"));
        for kind in ["vlog", "val"] {
            assert!(
                files.iter().any(|file| file.extension().is_some_and(|ending| ending == kind)),
                "{kind}: {files:?}"
            );
        }

        for start in ["first", "second"] {
            assert_eq!(alone(&etcdctl, &data), text(release, "segments.txt"), "{release}, {start} start");
        }
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_data_of_three_members_opens_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "the data of released clusters") else { return };
    for release in RELEASES {
        let folder = unpack(release, "three");
        // The data contains the addresses of the members.
        let url = |member: usize, port: u16| format!("http://127.70.29.{member}:{port}");
        let cluster = (1..=3).map(|at| format!("m{at}={}", url(at, 2380))).collect::<Vec<_>>().join(",");
        let start = |at: usize| {
            let name = format!("m{at}");
            let client = url(at, 2379);
            let peer = url(at, 2380);
            member(&name, &folder.path().join(&name), (&client, &peer), &peer, &cluster)
        };
        let mut members: Vec<Program> = (1..=3).map(start).collect();
        members.iter_mut().for_each(|member| member.wait_for("ready to serve client requests", START));
        for at in 1..=3 {
            assert_eq!(everything(&etcdctl, &url(at, 2379)), text(release, "three.txt"), "{release}, member {at}");
        }
    }
}

#[test]
fn a_snapshot_is_restored_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "the snapshots of released stores") else { return };
    for release in RELEASES {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let snapshot = snapshot(release, folder.path());
        let data = folder.path().join("restored");
        let mut restore = Command::new(KELSON);
        restore.args(["snapshot", "restore"]).args(ALONE).arg("--data-dir").arg(&data);
        succeeds(restore.arg(snapshot).output().expect("kelson starts"));
        assert_eq!(alone(&etcdctl, &data), text(release, "one.txt"), "{release}");
    }
}

/// Unpacks the release's snapshot into `folder`.
fn snapshot(release: &str, folder: &Path) -> PathBuf {
    let unpacked = Command::new("gzip").arg("-dc").arg(file(release, "snapshot.db.gz")).output().expect("gzip starts");
    assert!(unpacked.status.success());
    let path = folder.join("snapshot.db");
    std::fs::write(&path, unpacked.stdout).expect("a snapshot");
    path
}

/// The objects of a cluster, one per line, in the format of `dev.txt`.
fn objects(kubectl: &Kubectl) -> BTreeSet<String> {
    let kinds = "namespaces,nodes,deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts";
    let columns = "custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid";
    let printed = kubectl.ok(&["get", kinds, "-A", "--no-headers", "-o", columns]);
    printed.lines().map(words).collect()
}

fn words(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// One cluster for several checks: its objects keep their UIDs, and all API resources and metrics still exist.
#[test]
fn a_cluster_of_kelson_dev_goes_on() {
    for release in RELEASES {
        let folder = unpack(release, "dev");
        std::fs::rename(folder.path().join("dev"), folder.path().join("data")).expect("its data");
        let program = start_dev(folder.path(), 2, &[]);
        let kubeconfig = folder.path().join("data/kubeconfig");
        let mut cluster = Cluster { kubeconfig, etcd: String::new(), folder, programs: vec![program] };
        cluster.ready();
        let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
        kubectl.until(&["get", "deployment", "web"], "3/3");
        kubectl.until(&["get", "serviceaccounts", "--namespace=kube-system"], "generic-garbage-collector");
        let before: BTreeSet<String> = text(release, "dev.txt").lines().map(words).collect();
        let lost: Vec<String> = before.difference(&objects(&kubectl)).cloned().collect();
        assert!(lost.is_empty(), "{release}: lost or made anew: {lost:#?}");
        assert_eq!(kubectl.ok(&["get", "configmap", "settings", "-o", "jsonpath={.data.colour}"]), "blue");
        let version = if RELEASES[..3].contains(&release) { "v1.36.3" } else { "v1.37.3" };
        assert!(kubectl.ok(&["get", "--raw", "/version"]).contains(version), "{release}");
        serves_all_resources(&kubectl, release);
        has_all_metrics(&kubectl, &cluster.etcd, release);
        // The first release had neither custom resources nor server-side apply.
        if release != RELEASES[0] {
            applied_objects_go_on(&kubectl, release);
        }
    }
}

/// Custom resources keep their rules and dependents, and applied fields their manager.
fn applied_objects_go_on(kubectl: &Kubectl, release: &str) {
    let files = ["-f", "tests/released/definition.yaml", "-f", "tests/released/applied.yaml"];
    let now = kubectl.ok(&[&["get", "--show-managed-fields", "-o", "json"], &files[..]].concat());
    assert_json_kept(release, "applied.json", &now, &[]);

    let apply = |manager: &str, data: &str| {
        let manifest = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: applied}}, data: {data}}}");
        kubectl.piped(&["apply", "--server-side", "--field-manager", manager, "-f", "-"], &manifest)
    };
    let (is_applied, printed) = apply("other", "{kept: '3'}");
    assert!(!is_applied && printed.contains(r#"conflict with "release""#), "{printed}");
    assert!(apply("release", "{kept: '1'}").0);
    assert_eq!(kubectl.ok(&["get", "configmap", "applied", "-o", "jsonpath={.data}"]), r#"{"kept":"1"}"#);

    kubectl.fails(&["patch", "widget", "first", "--type=merge", "-p", r#"{"spec":{"size":0}}"#], "self.size > 0");
    kubectl.ok(&["get", "configmap", "part"]);
    kubectl.ok(&["delete", "widget", "first"]);
    kubectl.until(&["get", "configmap", "part"], "NotFound");
}

fn serves_all_resources(kubectl: &Kubectl, release: &str) {
    let row = |line: &str| {
        let mut words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let verbs = words.iter().position(|word| word == "true" || word == "false").map_or(0, |at| at + 2);
        let rest = words.split_off(verbs.min(words.len()));
        let verbs: BTreeSet<String> = rest.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
        (words.join(" "), verbs)
    };
    let now: Vec<_> = kubectl.ok(&["api-resources", "--no-headers", "-o", "wide"]).lines().map(row).collect();
    for (resource, mut verbs) in text(release, "resources.txt").lines().map(row) {
        // Kubernetes cannot delete all namespaces with one request. Early releases could.
        if resource.starts_with("namespaces ") {
            verbs.remove("deletecollection");
        }
        let served = now.iter().find(|(name, _)| *name == resource);
        let served = served.unwrap_or_else(|| panic!("{release} served {resource}"));
        assert!(verbs.is_subset(&served.1), "{release} served {resource} with {verbs:?}, now {:?}", served.1);
    }
}

/// Each metric keeps its name and its type.
fn has_all_metrics(kubectl: &Kubectl, etcd: &str, release: &str) {
    // Some series exist only after a write, as in Kubernetes.
    kubectl.ok(&["scale", "deployment", "web", "--replicas=4"]);
    let before = text(release, "metrics.txt");
    poll::until(&format!("the metrics of {release} are there"), START, || {
        let store = Command::new("curl").args(["-sS", &format!("{etcd}/metrics")]).output().expect("curl starts");
        let pages = succeeds(store) + &kubectl.ok(&["get", "--raw", "/metrics"]);
        let now: BTreeSet<&str> = pages.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        let lost: Vec<&str> = before.lines().filter(|series| !now.contains(series)).collect();
        if lost.is_empty() { Ok(()) } else { Err(lost) }
    });
}
