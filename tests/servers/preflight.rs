//! A start that is refused leaves the cluster's members, version and settings as they were.

use super::fixture::{Fixture, outcome};
use super::*;

/// Kubernetes 1.35 locks this gate.
const GATE: &str = "--kube-apiserver-arg=feature-gates=PreferSameTrafficDistribution=false";

/// A flag of the API server with a file that it cannot use.
fn malformed(machine: &Machine, flag: &str) -> String {
    let file = machine.data().with_file_name("malformed.yaml");
    std::fs::write(&file, "kind: Unknown\napiVersion: v1\n").expect("a file");
    format!("--kube-apiserver-arg={flag}={}", file.display())
}

#[track_caller]
fn assert_minor(cluster: &Fixture, minor: u32) {
    let version = cluster.get("/kelson/v1/kubernetes")["gitVersion"].to_string();
    assert!(version.contains(&format!("v1.{minor}.")), "{version}");
}

#[track_caller]
fn assert_refused(start: Result<(), String>, reason: &str) {
    let output = start.expect_err(reason);
    assert!(output.contains(reason), "{reason}: {output}");
}

#[test]
fn a_join_with_a_mistake_adds_no_member() {
    let mut cluster = Fixture::start(Machine::new("first"), &["--kubernetes-version=1.35"]);
    // A server that came as far as to ask for a membership would fail for another reason.
    let failpoints = tempfile::tempdir().expect("a folder");
    std::fs::create_dir(failpoints.path().join("join")).expect("a folder");
    std::fs::write(failpoints.path().join("join/add-learner"), "error").expect("a file");
    let other = Machine::new("other").with_environment([(kelson_common::failpoint::VARIABLE, failpoints.path())]);
    let long_path = format!("--data-dir={}", other.data().join("long".repeat(30)).display());

    let mistakes: [(&[&str], &str); 10] = [
        (&["--kubernetes-version=1.36"], "a join does not move it"),
        (&[GATE, "--kubernetes-version=1.33"], "PreferSameTrafficDistribution"),
        (&["--kube-apiserver-arg=emulated-version=1.36"], "above the cluster's 1.35"),
        (&[&malformed(&other, "audit-policy-file"), "--kube-apiserver-arg=audit-log-path=-"], "audit"),
        (&[&malformed(&other, "admission-control-config-file")], "AdmissionConfiguration"),
        (&[&malformed(&other, "authentication-config")], "AuthenticationConfiguration"),
        (&[&malformed(&other, "authorization-config")], "AuthorizationConfiguration"),
        (&[&malformed(&other, "egress-selector-config-file")], "egress"),
        (&["--kube-controller-manager-arg=node-cidr-mask-size=8"], "controllers"),
        (&[&long_path], "change --data-dir"),
    ];
    for (flags, reason) in mistakes {
        assert_refused(outcome(&mut cluster.begin_join(&other, flags)), reason);
        assert!(files(&other.data()).is_empty(), "{flags:?}");
    }
    cluster.assert_servers(&["first"]);
    cluster.assert_serves();
    assert_minor(&cluster, 35);
}

#[test]
fn a_refused_start_founds_no_cluster_and_disables_no_part() {
    let machine = Machine::new("only");
    let mistake = malformed(&machine, "authorization-config");
    machine.expect_refusal(&[&mistake], "AuthorizationConfiguration");

    let mut cluster = Fixture::start(machine, &[]);
    assert_refused(cluster.restart(&["--disable=ingress", &mistake]), "AuthorizationConfiguration");
    cluster.restart(&[]).expect("a start");
    assert_eq!(cluster.server.keys()["generation"], 1);
}

#[test]
fn the_flag_moves_a_single_server_only_after_its_checks_and_a_backup() {
    const NEXT: &str = "--kubernetes-version=1.36";
    let mut cluster = Fixture::start(Machine::new("only"), &["--kubernetes-version=1.35"]);
    let mistake = malformed(&cluster.server, "authorization-config");
    assert_refused(cluster.restart(&[NEXT, &mistake]), "AuthorizationConfiguration");
    let below_a_file = format!("--backup-location={}", cluster.server.data().join("keys.json/backups").display());
    assert_refused(cluster.restart(&[NEXT, &below_a_file]), "no backup was made");

    cluster.restart(&[]).expect("a start without the flag");
    assert_minor(&cluster, 35);
    let metadata = json!({"name": "old", "labels": {"kelson.dev/containers": "real"}});
    cluster.create(&Gvr::NODES, json!({"metadata": metadata, "status": {"nodeInfo": {"kubeletVersion": "v1.33.1"}}}));
    cluster.restart(&[NEXT]).expect("a move");
    assert_minor(&cluster, 36);
    assert_refused(cluster.restart(&["--kubernetes-version=1.37"]), "the kubelet v1.33.1 of old is too old");

    let mut restored = cluster.restore_with("server-token").expect("a restore");
    restored.assert_serves();
    assert_minor(&restored, 35);
    restored.get("/api/v1/nodes/old");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_flag_of_one_server_does_not_move_the_cluster_beyond_another() {
    let mut cluster = Fixture::start(Machine::new("first"), &["--kubernetes-version=1.33"]);
    let mut second = Machine::new("second");
    cluster.join(&mut second);
    cluster.restart(&["--kubernetes-version=1.34"]).expect("a move");
    assert_minor(&cluster, 34);

    for (reason, next_flags) in
        [("it still serves 1.33", &[GATE, "--kubernetes-version=1.33"][..]), ("PreferSameTrafficDistribution", &[])]
    {
        cluster.restart(&["--kubernetes-version=1.35"]).expect("the other server needs this one");
        assert_minor(&cluster, 34);
        assert_refused(cluster.server.admin(&["health"]).map(drop), reason);
        let refusal = cluster.try_get("/kelson/v1/kubernetes-check/1.35").expect_err(reason).to_string();
        assert!(refusal.contains(reason), "{refusal}");

        second.program = None;
        second.start(next_flags);
    }
    cluster.restart(&["--kubernetes-version=1.35"]).expect("a move");
    assert_minor(&cluster, 35);
}
