//! Faults of the API server, as kubectl meets them.

use std::path::Path;

use super::{User, dev, succeeds};
use crate::apiserver_flags::{link, start_etcd};
use crate::cluster::START;
use crate::program::Program;

/// `fails TEXT COMMAND` checks that a command fails with this text.
const FUNCTIONS: &str = r#"
    fails() { if "${@:2}" >output 2>&1; then return 1; fi; grep -F -- "$1" output || { cat output >&2; return 1; }; }
"#;

fn user_with_kubectl() -> Option<User> {
    let kubectl = kelson_skip::peer("KELSON_TEST_KUBECTL", "faults with kubectl")?;
    let user = User::new();
    user.install("kubectl", Path::new(&kubectl));
    Some(user)
}

#[track_caller]
fn run(user: &User, kubeconfig: &str, script: &str) {
    let mut command = user.command("timeout");
    succeeds(
        command.args(["120", "bash", "-exc", &[FUNCTIONS, script].concat()]).env("KUBECONFIG", user.path(kubeconfig)),
    );
}

#[test]
fn kubectl_meets_the_faults_over_both_versions_of_http() {
    let Some(user) = user_with_kubectl() else { return };
    let _cluster = dev::start(&user, "--nodes 1 --ephemeral --kubeconfig config");
    let script = r#"
        for name in two one; do
            kelson chaos lost-response agent=kubectl verb=create name=$name
            fails '(injected fault: lost-response)' kubectl create configmap $name --from-literal=key=old
            kubectl get configmap $name -o yaml | sed s/old/new/ >changed.yaml
            kelson chaos conflict agent=kubectl
            fails 'the object has been modified' kubectl replace --validate=false -f changed.yaml
            kelson chaos expire-watch agent=kubectl by=0s
            kubectl get --raw '/api/v1/configmaps?watch=true' | grep '"code":410'
            test "$(kelson chaos clear -o json | grep -c '"injected": 1')" = 3
            export DISABLE_HTTP2=1
        done

        kelson chaos throttle agent=kubectl count=1 --seed 7
        kubectl get configmap one
        kelson chaos list | grep -E '7 +1 +7 +throttle agent=kubectl count=1'

        kelson chaos error 'user=*'
        fails InternalError kubectl get nodes
        fails Forbidden kubectl get nodes --as stranger
        kelson chaos slow node-00000 --for 1ms
        fails 'there is no rule 9' kelson chaos clear 8 9
        kelson chaos clear 7 8 >cleared
        grep -x 'removed these rules:' cleared
        grep -E '7 +1 +7 +throttle' cleared
        test "$(kelson chaos clear)" = 'no faults are set'
        kelson chaos error agent=kubectl resource=pods/status,jobs.batch,deployment --for 1ms 2>warnings
        test "$(grep -o 'no resource.*;' warnings)" = 'no resource deployment;'
        grep 'has hit no request' warnings
        kelson chaos list | grep 'no faults'

        fails 'choose clients' kelson chaos error
        fails 'required arguments' kelson chaos lost
        fails 'neither --seed' kelson chaos lost node-00000 --seed 1
    "#;
    run(&user, "config", script);
}

#[test]
fn the_command_has_each_fault_but_the_crash() {
    let help = succeeds(&mut User::new().kelson("chaos --help"));
    for name in kelson_bugfinder::faults::Fault::all().map(|fault| fault.name()) {
        assert_eq!(help.contains(&format!("- {name}:")), name != "crash", "{name}");
    }
}

#[test]
fn the_variable_reports_its_seed_its_faults_and_its_mistakes() {
    let Some(user) = user_with_kubectl() else { return };
    let (store, _etcd) = start_etcd(user.folder.path());
    let program = link(user.folder.path(), "kube-apiserver");

    let injected = "
        fails 'KELSON_FAULTS seed=7: lost-response at create configmaps default/a' kubectl create configmap a
        grep 'seed=7; lost-response' home/kelson-faults.log
        grep 'lost-response at create' home/kelson-faults.log
        fails 'takes no faults' kelson chaos list
    ";
    let mistaken = "
        fails 'did you mean conflict?' kubectl create configmap b
        grep '1 in total: lost-response' home/kelson-faults.log
        ln -sf other home/kelson-faults.log
    ";
    for (value, script) in [
        ("seed=7; lost-response", injected),
        ("conflikt", mistaken),
        ("on", "fails log=FILE kubectl create configmap b; test ! -e home/other"),
    ] {
        let flags = "--api-listen=127.0.0.1:0 --cert-dir=pki --manage-pki --log=info --authorization-mode=RBAC \
                     --service-account-issuer=https://issuer.test";
        let mut command = user.command(&program);
        command.args(flags.split(' ')).args(["--etcd-servers", &store]).env("KELSON_FAULTS", value);
        let mut server = Program::start("kube-apiserver", &mut command);
        server.wait_for("Serving securely on", START);
        run(&user, "pki/admin.kubeconfig", script);
        server.signal(libc::SIGTERM);
        assert!(server.ended(START).success());
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn all_three_members_of_a_cluster_have_the_rules() {
    let Some(user) = user_with_kubectl() else { return };
    let script = r#"
        kelson cluster create test --tier standard --nodes 1
        kelson chaos error agent=kubectl resource=configmaps -o json | grep -F '"laggingMembers": []'
        for _ in 1 2 3 4 5 6; do fails InternalError kubectl get configmaps; done
        kelson chaos clear -o json | grep '"injected": 6'
        for _ in 1 2 3; do kubectl get configmaps; done
    "#;
    run(&user, "config", script);
}
