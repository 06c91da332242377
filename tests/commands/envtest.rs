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
    // It refuses the pods of a controller that counts as an administrator.
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]});
    let check = json!({"expression": "!('system:masters' in request.userInfo.groups)"});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [check]});
    let binding = json!({"policyName": "accounts", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        let gvr = Gvr { group: "admissionregistration.k8s.io", resource: plural, ..Gvr::NAMESPACES };
        let object = json!({"metadata": {"name": "accounts"}, "spec": spec});
        runtime.block_on(client.create::<Value>(&gvr, "", &object)).expect("a policy or its binding");
    }
    poll::until("the policy applies", START, || {
        let pod = json!({"metadata": {"generateName": "a"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
        match runtime.block_on(client.create::<Value>(&Gvr::PODS, "shop", &pod)) {
            Err(error) if error.to_string().contains("system:masters") => Ok(()),
            other => Err(other),
        }
    });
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

/// Runs a script with the programs of `kelson tools`.
#[track_caller]
fn with_tools(user: &User, script: &str) -> String {
    succeeds(user.command("bash").args(["-ec", &format!("eval \"$(kelson tools \"it's here\")\"\n{script}")]))
}

#[test]
fn setup_envtest_installs_an_api_server_of_the_version() {
    let Some(kubectl) = kelson_skip::peer("KELSON_TEST_KUBECTL", "setup-envtest") else { return };
    let user = User::new();
    let assets = user.path(&with_tools(&user, r#""$ENVTEST" use 1.34.7 --bin-dir bin -p path"#));
    let (store, _etcd) = start_etcd(user.folder.path());
    let mut api = start_api_server(&assets.join("kube-apiserver"), &store, "");
    api.wait_for("Serving securely on", START);
    let mut command = user.command(kubectl);
    let version =
        succeeds(command.args(["get", "--raw=/version"]).env("KUBECONFIG", assets.join("pki/admin.kubeconfig")));
    let version: Value = serde_json::from_str(&version).expect("JSON");
    assert_eq!([&version["gitVersion"], &version["emulationMinor"]], ["v1.34.7+kelson", "34"]);
}

#[test]
fn setup_envtest_serves_an_old_version_as_the_oldest_one_with_a_warning() {
    let user = User::new();
    let script = r#"
        for request in 1.31.0 '1.31.x -i' '1.29 --use-deprecated-gcs=false' '<1.28'; do
            assets=$("$ENVTEST" use $request --bin-dir bin -p path 2>warning)
            grep -q 'runs 1.33.* instead of' warning
            test -x "$assets/kube-apiserver"
            echo "${assets%-linux*} $(cut -d. -f2 "$assets/kelson-version")"
        done
    "#;
    let expected = "bin/k8s/1.31.0 33\nbin/k8s/1.31.0 33\nbin/k8s/1.29.0 33\nbin/k8s/1.27.0 33\n";
    assert_eq!(with_tools(&user, script), expected);
}

#[test]
fn setup_envtest_keeps_other_programs_and_mends_its_own_links() {
    let user = User::new();
    let script = r#"
        mkdir -p up/stream && echo other >up/stream/etcd
        tar -cz up | setup-envtest sideload 1.35.10 >/dev/null
        echo damaged | setup-envtest sideload 1.35.10 || echo "status $?"
        cat "$(setup-envtest use -ip path 1.35.x 2>warning)/etcd"
        grep -c 'other programs than Kelson' warning
        for _ in 1 2 3 4; do setup-envtest use 1.34 >/dev/null || echo failed & done; wait
        source <(setup-envtest use '<1.35' -p env)
        ln -sf /moved "$KUBEBUILDER_ASSETS/etcd"
        "$(setup-envtest use 1.34 -p path)/etcd" --version >/dev/null
        ENVTEST_USE_ENV=1 setup-envtest use 1.20 | grep Version
        setup-envtest list -i | cut -d/ -f1
        test -L "$(setup-envtest use --force 1.35.10 -p path)/etcd"
        setup-envtest cleanup | cut -d/ -f1
    "#;
    let expected = "status 2\nother\n1\nVersion: 1.34.0\n(installed)  v1.35.10  linux\n(installed)  v1.34.0   linux\n\
                    removed 1.34.0 (linux\nremoved 1.35.10 (linux\n";
    assert_eq!(with_tools(&user, script), expected);
    for (flags, expected) in [
        ("1.99", "ENVTEST_K8S_VERSION"),
        ("--os darwin", "remove --os"),
        ("--index other", "--index"),
        ("-i", "list -i"),
    ] {
        assert!(user.refusal(&format!("setup-envtest use {flags}")).contains(expected), "{flags}");
    }
    assert_eq!(user.traces(), Vec::<String>::new());
}
