//! Boots and maintenance while the user's admission refuses every write.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::fixture::Fixture;
use super::*;
use crate::cluster::KELSON;

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";

#[derive(Clone, Copy)]
enum Obstacle {
    /// A fail-closed webhook whose Service is missing.
    Webhook,
    /// A policy that denies everything.
    Policy,
}

/// Installs a quota without room and the obstacle, and waits until that refuses an administrator.
fn obstruct(cluster: &Fixture, obstacle: Obstacle) {
    let admin = cluster.server.kubeconfig();
    let post = |path: &str, field: &str, content: Value| {
        let (code, body) = cluster.send(&admin, "POST", path, &json!({"metadata": {"name": "all"}, field: content}));
        assert_eq!(code, 201, "{body}");
    };
    post("/api/v1/namespaces/kube-system/resourcequotas", "spec", json!({"hard": {"secrets": "0"}}));

    let rules = json!([{"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"], "operations": ["*"]}]);
    match obstacle {
        Obstacle::Webhook => {
            let webhook = json!({
                "name": "all.example.com", "rules": rules, "sideEffects": "None", "admissionReviewVersions": ["v1"],
                "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
            });
            post(&format!("{GROUP}/mutatingwebhookconfigurations"), "webhooks", json!([webhook]));
        }
        Obstacle::Policy => {
            let spec = json!({"matchConstraints": {"resourceRules": rules}, "validations": [{"expression": "false"}]});
            post(&format!("{GROUP}/validatingadmissionpolicies"), "spec", spec);
            let binding = json!({"policyName": "all", "validationActions": ["Deny"]});
            post(&format!("{GROUP}/validatingadmissionpolicybindings"), "spec", binding);
        }
    }
    let secret = json!({"metadata": {"name": "refused"}});
    poll::until("admission refuses", START, || {
        let (code, body) = cluster.send(&admin, "POST", "/api/v1/namespaces/default/secrets?dryRun=All", &secret);
        if code >= 400 { Ok(()) } else { Err(body) }
    });
}

fn maintain(obstacle: Obstacle) {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let worker = cluster.worker();
    cluster.create_server_node("second");
    account_keys::token_in_secret(&cluster.runtime, &cluster.server, "robot");
    obstruct(&cluster, obstacle);

    assert_eq!(cluster.claim(&worker, "worker", "password").0, 200);
    for (method, is_cordoned) in [("PUT", json!(true)), ("DELETE", Value::Null)] {
        let cordon = |user: &Kubeconfig| cluster.send(user, method, "/kelson/v1/cordons/second", &Value::Null).0;
        assert_eq!([cordon(&worker), cordon(&cluster.server.kubeconfig())], [403, 200]);
        assert_eq!(cluster.get("/api/v1/nodes/second")["spec"]["unschedulable"], is_cordoned);
    }

    let mut second = Machine::new("second");
    cluster.join(&mut second);
    for kind in ["encryption-key", "ca", "token", "service-account-key"] {
        rotate(&cluster.server, kind);
    }
    cluster.succeed(&["retire-keys", "--force"]);
    assert_eq!(cluster.get("/api/v1/namespaces/default/secrets/robot")["data"]["token"], Value::Null);
    expect_code(&cluster.runtime, &worker, "/api", 401);
    let published = cluster.get("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
    assert_eq!(published["data"]["client-ca-file"], cluster.server.keys()["signers"]["cluster"]["certificate"]);

    cluster.succeed(&["remove", "second"]);
    assert!(cluster.try_get("/api/v1/nodes/second").is_err_and(|error| error.is_not_found()));

    cluster.server.program = None;
    cluster.server.admin(&["repair-certificates"]).expect("a repair");
    cluster.restart(&["--name=renamed"]).expect("a start");
    assert_eq!(leader(std::slice::from_ref(&cluster.server)), "renamed");
    poll::until("the Lease is renewed", START, || {
        let lease = cluster.get(&Gvr::LEASES.path("kube-system", "kube-scheduler", ""));
        if lease["spec"]["holderIdentity"] == "renamed" { Ok(()) } else { Err(lease) }
    });
    cluster.assert_has_secret();
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn maintenance_goes_on_while_a_webhook_is_down() {
    maintain(Obstacle::Webhook);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn maintenance_goes_on_under_a_policy_that_denies_everything() {
    maintain(Obstacle::Policy);
}

#[test]
fn the_cas_are_not_rotated_while_kubelets_would_get_no_certificate() {
    let mut cluster = Fixture::start(Machine::new("only"), &[]);
    cluster.create(&Gvr::NODES, json!({"metadata": {"name": "a", "labels": {"kelson.dev/containers": "real"}}}));
    obstruct(&cluster, Obstacle::Webhook);
    for flags in [&[][..], &["--generate"]] {
        let error = cluster.server.admin(&[&["rotate", "ca", "--timeout=1s"], flags].concat()).expect_err("a refusal");
        assert!(error.contains("nothing is rotated") && error.contains("all.example.com"), "{error}");
    }
    assert_eq!(cluster.get("/kelson/v1/rotation"), Value::Null);

    let webhook = format!("{GROUP}/mutatingwebhookconfigurations/all");
    cluster.send(&cluster.server.kubeconfig(), "DELETE", &webhook, &Value::Null);
    cluster.until("the rotation begins", |cluster| {
        let error = cluster.server.admin(&["rotate", "ca", "--timeout=1s"]).expect_err("no kubelet runs");
        if error.contains("waits for node a") { Ok(()) } else { Err(error) }
    });
}

/// Gives this thread and its children a network and the folders of a node of their own.
fn isolate(address: &str) -> bool {
    // SAFETY: unshare(2) does not access memory.
    if unsafe { libc::unshare(libc::CLONE_NEWNET | libc::CLONE_NEWNS) } != 0 {
        return false;
    }
    let script = format!(
        "mount --make-rprivate /; for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
         ip link set lo up; ip address add {address}/32 dev lo; ip route add default dev lo"
    );
    assert!(Command::new("sh").args(["-ec", &script]).status().expect("a shell").success());
    true
}

/// Writes programs that do nothing. The daemons leave a file `NAME.started`, and end with their parent.
fn write_stand_ins(folder: &Path) {
    let daemon = r#"[ "$1" = --version ] || { : >"$0.started"; exec tail --pid=$PPID -f /dev/null; }"#;
    let daemons = ["kubelet", "kube-proxy", "containerd"].map(|name| (name, daemon));
    let tools = ["ctr", "runc", "iptables", "containerd-shim-runc-v2", "bridge", "host-local", "portmap"]
        .map(|name| (name, ""));
    for (name, script) in daemons.into_iter().chain(tools) {
        std::fs::write(folder.join(name), format!("#!/bin/sh\n{script}\n")).expect("a file");
        std::fs::set_permissions(folder.join(name), std::fs::Permissions::from_mode(0o755)).expect("a mode");
    }
}

fn boot_until_the_kubelet_runs(server: &mut Machine, programs: &Path) {
    if server.program.is_some() {
        restarts::stop(server);
    }
    let started = programs.join("kubelet.started");
    let _ = std::fs::remove_file(&started);

    let mut command = Command::new(KELSON);
    command.args(["server", "--config=/dev/null", QUIET, "--disable=network,network-policy", "--name", server.name]);
    command.args(["--bind-address", &server.address, "--data-dir"]).arg(server.data());
    let program = server.program.insert(Program::start(server.name, command.arg("--program-dir").arg(programs)));
    program.wait_until_ready(START);
    poll::until("the kubelet starts", START, || std::fs::metadata(&started));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_kubelet_of_a_server_starts_while_a_webhook_is_down_also_with_new_cas() {
    // The namespaces end with the thread.
    let isolated = std::thread::spawn(|| {
        let mut server = Machine::new("only");
        server.address = "192.0.2.1".into();
        if !isolate(&server.address) {
            return kelson_skip::skip("the boot of a node", "the permission for network and mount namespaces");
        }
        let programs = tempfile::tempdir().expect("a folder");
        write_stand_ins(programs.path());
        server.configure("");
        boot_until_the_kubelet_runs(&mut server, programs.path());

        let mut cluster = Fixture { runtime: Runtime::new().expect("a runtime"), server };
        obstruct(&cluster, Obstacle::Webhook);
        boot_until_the_kubelet_runs(&mut cluster.server, programs.path());
        rotate(&cluster.server, "ca");
        boot_until_the_kubelet_runs(&mut cluster.server, programs.path());
        restarts::stop(&mut cluster.server);
    });
    isolated.join().expect("the test passes");
}
