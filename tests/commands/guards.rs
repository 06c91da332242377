//! Commands delete and overwrite only what is theirs, and report no success without an effect.

use super::{User, dev, succeeds};

/// `fails TEXT COMMAND` checks that a command fails with this text.
const PRELUDE: &str = r#"
    export KUBECONFIG=$PWD/config KELSON_KIND_NODES=simulated
    fails() { if "${@:2}" >output 2>&1; then return 1; fi; grep -F -- "$1" output || { cat output >&2; return 1; }; }
"#;

#[track_caller]
fn run(user: &User, script: &str) {
    let Some(kubectl) = kelson_skip::peer("KELSON_TEST_KUBECTL", "the guards of commands") else { return };
    user.install("kubectl", &kubectl);
    succeeds(user.command("timeout").args(["120", "bash", "-exc", &[PRELUDE, script].concat()]));
}

#[test]
fn chaos_refuses_a_real_node_but_not_its_simulated_copy() {
    let script = r#"
        kelson kind create cluster
        kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "real"}}'
        fails 'node real is not simulated' kelson chaos lost kind-control-plane real
        test -z "$(kubectl get nodes -o yaml | grep sim.kelson.dev/chaos)"
        kelson chaos slow kind-control-plane --for 1ms
        kelson cluster fork kind -g kind
        kelson chaos lost real
    "#;
    run(&User::new(), script);
}

#[test]
fn dev_keeps_its_nodes_when_it_restarts_without_a_number() {
    let user = User::new();
    dev::start(&user, "--nodes 102").kill();
    let program = dev::start(&user, "--kubeconfig config");
    assert!(program.output().contains("102 Ready"), "{}", program.output());
    run(&user, "kubectl get node node-00101");
}

#[test]
fn a_stopped_test_cluster_keeps_pods_without_a_controller() {
    let script = "
        kelson cluster create test --nodes 1
        kubectl run web --image nginx
        kelson cluster stop test
        kelson cluster start test
        kubectl wait pod/web --for condition=Ready
    ";
    run(&User::new(), script);
}

#[test]
fn kind_keeps_a_context_that_another_cluster_has_taken_over() {
    let script = "
        kelson kind create cluster --kubeconfig other
        kubectl config set-cluster kind-kind --server https://theirs.invalid
        kubectl config set-context kind-kind --cluster kind-kind
        kelson kind delete cluster
        grep theirs.invalid config
    ";
    run(&User::new(), script);
}

#[test]
fn a_new_context_does_not_overwrite_the_credentials_of_a_remote_cluster() {
    let script = "
        kubectl config set-cluster production --server https://theirs.invalid
        kubectl config set-credentials clusterUser_default_shop --token precious
        kubectl config set-context production --cluster production --user clusterUser_default_shop
        fails 'has a user' kelson cluster create shop --nodes 1
        grep precious config
    ";
    run(&User::new(), script);
}

#[test]
fn tools_do_not_replace_the_link_to_docker() {
    let script = "
        mkdir bin && ln -s /bin/true bin/docker
        fails 'choose another directory' kelson tools bin
        test $(ls bin) = docker
        rm bin/docker
        kelson tools bin
        kelson tools bin
    ";
    run(&User::new(), script);
}

#[test]
fn an_empty_archive_does_not_replace_the_programs_of_envtest() {
    let script = "
        assets=$(kelson setup-envtest use 1.35.0 -p path)
        tar -czf empty.tar.gz -T /dev/null
        fails 'no files' kelson setup-envtest sideload 1.35.0 <empty.tar.gz
        test -x $assets/etcd
    ";
    run(&User::new(), script);
}

#[test]
fn delete_all_includes_the_clusters_of_kind_and_names_those_that_stay() {
    let script = r#"
        kelson kind create cluster
        kelson cluster create shop -g team --nodes 1
        test "$(kelson cluster delete --all -g default)" = 'no cluster to delete'
        test "$(kelson cluster delete --all 2>notes)" = 'kind is deleted'
        grep 'keeping shop' notes
        test "$(kubectl config get-contexts -o name)" = shop
    "#;
    run(&User::new(), script);
}

/// The variable is what a command has when it runs through sudo.
#[test]
fn delete_all_through_sudo_keeps_the_clusters_of_other_users() {
    let script = r#"
        kelson cluster create theirs --nodes 1
        export KELSON_KIND_OWNER=$(id -u):$(id -g)
        kelson cluster create mine --nodes 1
        kelson cluster tier mine free
        test "$(kelson cluster delete --all 2>notes)" = 'mine is deleted'
        grep 'keeping theirs' notes
    "#;
    run(&User::new(), script);
}

#[test]
fn files_of_the_user_in_the_data_dir_outlast_the_last_cluster() {
    let script = r#"
        kelson cluster create test --nodes 1 --data-dir e2e
        touch e2e/report.xml
        kelson cluster delete test --data-dir e2e
        test "$(ls -A e2e)" = report.xml
    "#;
    run(&User::new(), script);
}

#[test]
fn upgrade_and_rollback_report_what_they_did_not_change() {
    let script = r#"
        kelson cluster create test --nodes 1 --kubernetes-version 1.35
        kelson cluster rollback test | grep 'test is unchanged'
        kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "real", "labels": {"kelson.dev/containers": "real"}},
            "status": {"nodeInfo": {"kubeletVersion": "v1.35.0"}}}'
        kelson cluster upgrade test --kubernetes-version 1.36 --control-plane-only | grep 'still run kubelet v1.35.0'
    "#;
    run(&User::new(), script);
}
