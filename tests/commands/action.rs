//! The script of the GitHub Action, with the variables and files that a runner provides.

use std::collections::HashMap;

use super::{User, package, succeeds};

#[test]
fn the_action_installs_a_package_and_creates_a_cluster() {
    let user = User::new();
    let archive = package(".tar.gz").unwrap_or_else(|| {
        succeeds(user.command("tar").args(["-czf", "kelson.tar.gz", "installed"]));
        user.path("kelson.tar.gz")
    });
    let action = |inputs: &[(&str, &str)]| {
        let mut command = user.command("bash");
        command.arg(std::path::absolute(".ci/action/run.sh").expect("a path")).env("PATH", "/usr/bin:/bin");
        command.env("RUNNER_TEMP", user.folder.path()).env("INPUT_PACKAGE", &archive).envs(inputs.iter().copied());
        command.envs(["GITHUB_PATH", "GITHUB_ENV", "GITHUB_OUTPUT"].map(|name| (name, user.path(name))));
        command
    };
    let refused = action(&[("INPUT_SHA256", &"0".repeat(64))]).output().expect("bash starts");
    assert!(!refused.status.success() && !user.path("GITHUB_PATH").exists(), "{refused:?}");

    succeeds(&mut action(&[
        ("INPUT_CLUSTER", "ci"),
        ("INPUT_NODES", "1"),
        ("INPUT_ENVTEST", "namespace"),
        ("INPUT_TOOLS", "simulated"),
    ]));
    let read = |name: &str| std::fs::read_to_string(user.path(name)).expect("the action wrote it");
    let variables = read("GITHUB_ENV");
    let path = read("GITHUB_PATH").trim().replace('\n', ":");
    let variables: HashMap<&str, &str> = variables.lines().filter_map(|line| line.split_once('=')).collect();
    assert_eq!(read("GITHUB_OUTPUT"), format!("kubeconfig={}\n", variables["KUBECONFIG"]));
    assert_eq!(variables["KELSON_ENVTEST"], "namespace");
    let step = r#"kind delete clusters --all && "$ENVTEST-$ENVTEST_VERSION" list &&
        kelson stack ls --context ci && "$KUBEBUILDER_ASSETS/etcd" --version && kelson cluster delete ci"#;
    let mut next = user.command("bash");
    succeeds(next.args(["-c", step]).envs(variables).env("PATH", format!("{path}:/usr/bin:/bin")));
}
