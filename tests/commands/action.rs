//! The scripts of the GitHub Action, with the variables and files that a runner provides.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::Command;

use super::kind::mirror::{self, script, write_program};
use super::{User, package, succeeds};

/// The pairs in one of the runner's files.
fn recorded(user: &User, file: &str) -> HashMap<String, String> {
    let text = std::fs::read_to_string(user.path(file)).unwrap_or_default();
    text.lines().filter_map(|line| line.split_once('=')).map(|(name, value)| (name.into(), value.into())).collect()
}

/// A step that sees what the earlier ones have recorded.
fn step(user: &User) -> Command {
    let added = std::fs::read_to_string(user.path("GITHUB_PATH")).unwrap_or_default();
    let usual = [user.path("installed/bin"), "/usr/bin".into(), "/bin".into()];
    let path = std::env::join_paths(added.lines().rev().map(PathBuf::from).chain(usual)).expect("folders");

    let mut command = user.command("bash");
    command.env("PATH", path).env("RUNNER_TEMP", user.folder.path()).envs(recorded(user, "GITHUB_ENV"));
    command.envs(["GITHUB_PATH", "GITHUB_ENV", "GITHUB_OUTPUT", "GITHUB_STATE"].map(|name| (name, user.path(name))));
    command.env("KELSON_PROGRAM_MIRROR", user.path("mirror"));
    command
}

fn action(user: &User, script: &str, inputs: &[(&str, &str)]) -> Command {
    let mut command = step(user);
    command.arg(std::path::absolute(".ci/action").expect("a path").join(script));
    command.envs(inputs.iter().map(|(name, value)| (format!("INPUT_{}", name.to_uppercase()), value)));
    command.envs(recorded(user, "GITHUB_STATE").into_iter().map(|(name, value)| (format!("STATE_{name}"), value)));
    command
}

fn run(user: &User, script: &str) -> String {
    succeeds(step(user).args(["-ec", script]))
}

/// A job whose clusters of kind need no root.
fn simulated_job() -> User {
    let user = User::new();
    std::fs::write(user.path("GITHUB_ENV"), "KELSON_KIND_NODES=simulated\n").expect("a file");
    write_program(&user.path("installed/bin/kubectl"), &script("the runner's"));
    user
}

#[test]
fn the_action_installs_a_package_and_creates_a_cluster() {
    let user = User::new();
    let archive = package(".tar.gz").unwrap_or_else(|| {
        succeeds(user.command("tar").args(["-czf", "kelson.tar.gz", "installed"]));
        user.path("kelson.tar.gz")
    });
    let package = ("package", archive.to_str().expect("UTF-8"));
    let refused = action(&user, "run.sh", &[package, ("sha256", &"0".repeat(64))]).output().expect("bash starts");
    assert!(!refused.status.success() && !user.path("GITHUB_PATH").exists(), "{refused:?}");

    let inputs = [package, ("cluster", "ci"), ("nodes", "1"), ("envtest", "namespace"), ("tools", "simulated")];
    succeeds(&mut action(&user, "run.sh", &inputs));
    let variables = recorded(&user, "GITHUB_ENV");
    assert_eq!(recorded(&user, "GITHUB_OUTPUT")["kubeconfig"], variables["KUBECONFIG"]);
    assert_eq!(variables["KELSON_ENVTEST"], "namespace");
    assert!(!run(&user, "command -v kelson").contains("installed/bin"));
    run(&user, r#"kind delete clusters --all; "$ENVTEST-$ENVTEST_VERSION" list; kelson stack ls --context ci"#);
    run(&user, r#""$KUBEBUILDER_ASSETS/etcd" --version"#);

    // The job's end leaves this cluster, and notices another kind.
    write_program(&user.path("kind"), &script("kind itself"));
    let path = format!("{}:/usr/bin:/bin", user.folder.path().display());
    assert!(succeeds(action(&user, "post.sh", &inputs).env("PATH", path)).starts_with("::warning::"));
    run(&user, "kelson cluster delete ci");
}

#[test]
fn without_inputs_the_action_does_what_that_of_helm_does() {
    let user = simulated_job();
    succeeds(&mut action(&user, "run.sh", &[]));

    assert_eq!(run(&user, "kind get nodes --name chart-testing"), "chart-testing-control-plane\n");
    let cluster = user.json("cluster show chart-testing -g kind");
    assert_eq!(cluster["properties"]["currentKubernetesVersion"], "1.35.0");
    assert!(run(&user, "cat ~/.kube/config").contains("current-context: kind-chart-testing"));
    assert_eq!(run(&user, "command -v setup-envtest || echo $ENVTEST"), "\n");

    assert_eq!(succeeds(&mut action(&user, "post.sh", &[])), "");
    assert_eq!(user.traces(), ["home/.kube/config"]);
}

#[test]
fn the_inputs_of_kind_reach_it_and_an_earlier_cluster_is_not_deleted() {
    let user = simulated_job();
    mirror::fill(&user, "--kubectl v1.28.8");
    let file = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nnodes: [role: control-plane, role: worker]";
    std::fs::write(user.path("my kind.yaml"), file).expect("a file");
    let inputs = [
        ("version", "v0.30.0"),
        ("node_image", "kindest/node:v1.33.7@sha256:0123"),
        ("config", "my kind.yaml"),
        ("cluster_name", "e2e"),
        ("kubeconfig", "own"),
        ("kubectl_version", "v1.28.8"),
        ("wait", "300s"),
    ];
    succeeds(&mut action(&user, "run.sh", &inputs));

    assert_eq!(run(&user, "kind get nodes --name e2e"), "e2e-control-plane\ne2e-worker\n");
    assert_eq!(user.json("cluster show e2e -g kind")["properties"]["currentKubernetesVersion"], "1.33.7");
    assert_eq!(run(&user, "kubectl; echo $KELSON_KIND_IMAGE"), "Kubernetes v1.28.8\nkindest/node:v1.34.0\n");
    assert!(user.path("own").exists() && !user.path("home/.kube").exists());

    // A second use, with the inputs of engineerd/setup-kind.
    std::fs::remove_file(user.path("GITHUB_STATE")).expect("a file");
    assert!(!action(&user, "run.sh", &[("name", "e2e")]).output().expect("bash starts").status.success());
    succeeds(&mut action(&user, "post.sh", &[("name", "e2e")]));
    assert_eq!(run(&user, "kind get clusters; kind delete clusters --all"), "e2e\n");
}

#[test]
fn inputs_that_cannot_work_are_refused_before_anything_is_installed() {
    let user = simulated_job();
    for (inputs, expected) in [
        (&[("nodes", "3"), ("node_image", "kindest/node:v1.36.1")][..], "use the action once for each"),
        (&[("install_only", "yes")], "must be true or false"),
        (&[("install_only", "true"), ("cloud_provider", "true")], "need a cluster"),
        (&[("registry", "true"), ("registry_name", "a b")], "must be a host name"),
        (&[("cluster_name", "a\nkind=/bin/false")], "must be one line"),
        (&[("config", "absent.yaml")], "is not a file"),
    ] {
        let output = action(&user, "run.sh", inputs).output().expect("bash starts");
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
        assert!(!user.path("GITHUB_PATH").exists());
    }
}
