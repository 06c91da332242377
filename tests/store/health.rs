//! Health endpoints of a learner, of a member without a leader, and during an alarm.

use std::fmt::Write;
use std::path::Path;

use serde_json::json;

use super::member::get;
use super::several::{Several, compare, post};
use crate::poll;

/// Paths of the health endpoints.
const PATHS: &[&str] = &[
    "/health",
    "/health?serializable=true",
    "/health?exclude=NOSPACE",
    "/health?serializable=true&exclude=NOSPACE&exclude=CORRUPT",
    "/livez",
    "/livez?verbose",
    "/livez?verbose&exclude=serializable_read",
    "/livez/serializable_read",
    "/readyz",
    "/readyz?verbose",
    "/readyz?verbose&exclude=linearizable_read&exclude=non_learner",
    "/readyz/data_corruption",
    "/readyz/serializable_read",
    "/readyz/linearizable_read",
    "/readyz/non_learner",
];

/// Timeout in seconds for a state.
const PATIENCE: u64 = 60;

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn probes_are_answered_as_by_etcd() {
    compare("health.txt", |program| {
        let mut told = learner(program);
        told.push_str(&without_a_leader(program));
        told
    });
}

fn learner(program: &Path) -> String {
    let mut cluster = Several::start(program, &["a"], &[]);
    let mut told = answers("a voter that leads alone", &cluster.members[0].client);
    cluster.add_learner("b");
    let voter = cluster.members[0].client.clone();
    let learner = cluster.members[1].client.clone();
    until(&learner, "/health", "\"true\"");
    told.push_str(&answers("a learner", &learner));

    let id = post(&voter, "/v3/maintenance/status", &json!({}))["header"]["member_id"].clone();
    let mut alarm = json!({"action": "ACTIVATE", "memberID": id, "alarm": "NOSPACE"});
    post(&voter, "/v3/maintenance/alarm", &alarm);
    until(&learner, "/health", "NOSPACE");
    until(&learner, "/metrics", "etcd_debugging_server_alarms{alarm_type=\"NOSPACE\",server_id=");
    told.push_str(&answers("a voter with the alarm NOSPACE", &voter));
    told.push_str(&answers("a learner with the alarm NOSPACE", &learner));
    alarm["alarm"] = json!("CORRUPT");
    post(&voter, "/v3/maintenance/alarm", &alarm);
    until(&learner, "/readyz/data_corruption", "CORRUPT");
    // Of several alarms etcd names any one.
    let both = answers("a voter with the alarms NOSPACE and CORRUPT", &voter);
    told.push_str(&both.replace("ALARM NOSPACE", "ALARM CORRUPT"));
    for kind in ["NOSPACE", "CORRUPT"] {
        alarm = json!({"action": "DEACTIVATE", "memberID": id, "alarm": kind});
        post(&voter, "/v3/maintenance/alarm", &alarm);
    }
    until(&learner, "/health", "\"true\"");

    // A learner of etcd does not notice the loss of the leader: it times out, with different messages.
    cluster.kill(0);
    until(&learner, "/health", "\"false\"");
    let alone = answers("a learner without a leader", &learner);
    let heads: Vec<_> = alone.lines().filter(|line| !line.starts_with("  ")).collect();
    told + &heads.join("\n") + "\n"
}

fn without_a_leader(program: &Path) -> String {
    let mut cluster = Several::start(program, &["a", "b"], &[]);
    cluster.kill(1);
    let left = &cluster.members[0].client;
    until(left, "/health", "NO LEADER");
    answers("a voter without a leader", left)
}

fn until(address: &str, path: &str, text: &str) {
    poll::until(&format!("{path} says {text}"), PATIENCE, || {
        if std::net::TcpStream::connect(address).is_err() {
            return Err("it does not listen yet".to_owned());
        }
        let (_, body) = get(address, path);
        if body.contains(text) { Ok(()) } else { Err(body) }
    });
}

/// Responses of all [`PATHS`]. The requests run concurrently, because some take as long as etcd waits for a leader.
fn answers(who: &str, address: &str) -> String {
    let answers = std::thread::scope(|scope| {
        let asking: Vec<_> = PATHS.iter().map(|path| scope.spawn(move || (*path, get(address, path)))).collect();
        asking.into_iter().map(|asking| asking.join().expect("an answer")).collect::<Vec<_>>()
    });
    let mut told = format!("# {who}\n");
    for (path, (status, body)) in answers {
        // etcd runs its checks in random order.
        let mut lines: Vec<_> = body.lines().filter(|line| !line.is_empty()).collect();
        lines.sort_unstable();
        let _ = writeln!(told, "{path} {status}\n  {}", lines.join("\n  "));
    }
    told + "\n"
}
