//! The data of a server: backups, restores, resets and manifests, on disks that are mounted, absent or full.

mod backups;
mod disk;
pub mod etcd_snapshots;
mod manifests;
mod restore;

use std::path::Path;
use std::process::Command;

use super::machine::Machine;
use crate::cluster::{KELSON, START};
use crate::poll;

/// A server with as little background work as possible.
pub const IDLE: [&str; 2] = ["--disable=dns,load-balancer,local-storage,ingress", "--backup-schedule=never"];

/// Runs a line as an administrator on the machine would, and returns its output, with the errors if it fails.
pub fn shell(machine: &Machine, line: &str) -> Result<String, String> {
    let functions = r#"kelson() { "$0" "$@"; }; kubectl() { command "${KELSON_TEST_KUBECTL:-kubectl}" "$@"; }"#;
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{functions}; {line}"), KELSON]).env_remove("KELSON_TOKEN");
    command.env("KUBECONFIG", machine.data().join("admin.kubeconfig"));
    let output = command.env("HOME", machine.data().with_file_name("home")).output().expect("a shell");

    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(text) } else { Err(text + &String::from_utf8_lossy(&output.stderr)) }
}

/// The first text in backquotes that has this beginning.
#[track_caller]
pub fn quoted<'a>(message: &'a str, beginning: &str) -> &'a str {
    let found = message.split('`').skip(1).step_by(2).find(|text| text.starts_with(beginning));
    found.unwrap_or_else(|| panic!("no `{beginning}` in: {message}"))
}

/// Runs the command that a message names.
#[track_caller]
pub fn follow(machine: &Machine, message: &str, beginning: &str) -> String {
    shell(machine, quoted(message, beginning)).expect("the remedy works")
}

/// Ends the server, also one that has crashed.
pub fn stop(machine: &mut Machine) {
    if let Some(mut program) = machine.program.take()
        && program.exited().is_none()
    {
        program.signal(libc::SIGTERM);
        program.ended(START);
    }
}

pub fn add_note(machine: &Machine, name: &str) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let note = serde_json::json!({"metadata": {"name": name}});
    super::create(&runtime, machine, &kelson_wire::kube::Gvr::CONFIG_MAPS, "default", note);
}

/// Whether the cluster has a ConfigMap.
pub fn has_note(machine: &Machine, name: &str) -> bool {
    let line = format!("kubectl get --raw /api/v1/namespaces/default/configmaps/{name}");
    poll::until("an answer", START, || match shell(machine, &line) {
        Err(error) if !error.contains("NotFound") => Err(error),
        answer => Ok(answer.is_ok()),
    })
}

pub fn back_up(machine: &Machine) -> String {
    poll::until("a backup", START, || machine.admin(&["backup"]))
}

/// Starts a cluster with the ConfigMap `saved`, which is in a backup, and `later`. Returns the name of the backup.
pub fn found(machine: &mut Machine) -> String {
    machine.start(&IDLE);
    add_note(machine, "saved");
    let name = back_up(machine);
    add_note(machine, "later");
    name
}

/// Starts a stopped server, which must have `saved`. Returns whether it has `later`, too.
pub fn serves_later_data(machine: &mut Machine) -> bool {
    machine.start(&IDLE);
    assert!(has_note(machine, "saved"));
    let has_later = has_note(machine, "later");
    stop(machine);
    has_later
}

/// The output of a start that must fail.
fn refused_start(machine: &Machine) -> String {
    let mut program = machine.begin(&IDLE);
    assert!(!program.ended(START).success());
    program.output()
}

/// Waits until command and metric show the failure of a task, while the API server is ready. Returns the message.
fn expect_failing(machine: &Machine, task: &str, reason: &str) -> String {
    let message = poll::until(reason, START, || match machine.admin(&["health"]) {
        Err(message) if message.contains(reason) => Ok(message),
        other => Err(other),
    });
    let metrics = shell(machine, "kubectl get --raw /kelson/v1/metrics").expect("metrics");
    assert!(metrics.contains(&format!("kelson_server_task_failing{{task=\"{task}\"}} 1")), "{message}");
    poll::until("the server is ready", START, || shell(machine, "kubectl get --raw /readyz"));
    message
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}
