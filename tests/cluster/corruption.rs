//! Data comparison between members. A member with different data refuses to start or gets the CORRUPT alarm; equal
//! members never do.

use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use kelson_engine::RocksBackend;
use kelson_engine::backend::{Backend, Batch, Space};

use super::peer;
use crate::group::Group;
use crate::poll;

/// Timeout of every wait in seconds.
const PATIENCE: u64 = 60;
const THREE: [&str; 3] = ["a", "b", "c"];

/// Output of etcdctl, or its error message.
fn etcdctl(program: &Path, endpoints: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(program);
    let output = command.args(["--command-timeout=20s", "--endpoints", endpoints]).args(arguments).output();
    let output = output.expect("etcdctl runs");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(out.trim().to_owned()) } else { Err(format!("{out}{err}")) }
}

/// Changes one value in the state of a stopped member, like a fault of its disk or memory.
fn spoil(state: &Path, from: &str, to: &str) {
    let backend = RocksBackend::open(state).expect("the state");
    let mut batch = Batch::default();
    let look = &mut |key: &[u8], record: &[u8]| {
        if let Some(head) = record.strip_suffix(from.as_bytes()) {
            batch.put(Space::Revisions, key, Bytes::from([head, to.as_bytes()].concat()));
        }
        Ok(true)
    };
    backend.scan(Space::Revisions, &[], None, look).expect("all records");
    assert_eq!(batch.changes.len(), 1, "records with the value");
    backend.write(batch).expect("a write");
    backend.flush().expect("a flush");
}

#[test]
fn a_member_that_differs_refuses_to_start_or_is_found_by_the_leader() {
    let Some(program) = peer("KELSON_TEST_ETCDCTL", "etcdctl against members that differ") else { return };
    let mut group = Group::new(&THREE, None);
    group.start_all();
    let run = |endpoints: &str, arguments: &[&str]| etcdctl(&program, endpoints, arguments);
    run(&group.endpoints(0..3), &["put", "key", "truth"]).expect("a put");
    for at in 0..3 {
        let found = run(&group.endpoints([at]), &["get", "key", "--print-value-only"]);
        assert_eq!(found.as_deref(), Ok("truth"));
    }
    group.terminate(2);
    spoil(&group.path("c").join("state"), "truth", "wrong");

    group.flags = vec!["--feature-gates=InitialCorruptCheck=true"];
    group.begin(2, "new");
    let member = group.members[2].program.as_mut().expect("it was begun");
    let status = member.ended(PATIENCE);
    let output = member.output();
    assert!(!status.success() && output.contains("found data inconsistency with peers"), "{status}\n{output}");

    // Without the check at start the member starts, and the leader detects the difference.
    group.flags = vec!["--corrupt-check-time=1s"];
    for at in [0, 1] {
        group.terminate(at);
        group.begin(at, "new");
        group.ready(at);
    }
    group.begin(2, "new");
    group.ready(2);
    let all = group.endpoints(0..3);
    let raised = poll::until("the alarm", PATIENCE, || {
        run(&all, &["alarm", "list"]).and_then(|list| if list.is_empty() { Err(list) } else { Ok(list) })
    });
    assert!(raised.lines().all(|line| line.ends_with("alarm:CORRUPT")), "{raised}");
    let refused = run(&all, &["put", "key", "more"]).expect_err("a corrupt cluster takes no writes");
    assert!(refused.contains("etcdserver: corrupt cluster"), "{refused}");
}

/// Both comparisons run continuously while clients write, delete and compact, and while members restart.
#[test]
fn equal_members_never_raise_the_alarm() {
    let Some(program) = peer("KELSON_TEST_ETCDCTL", "etcdctl against members that compare themselves") else { return };
    let mut group = Group::new(&THREE, None);
    group.flags = vec![
        "--corrupt-check-time=50ms",
        "--compact-hash-check-time=50ms",
        "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
        "--auto-compaction-mode=revision",
        "--snapshot-count=20",
    ];
    group.start_all();
    let all = group.endpoints(0..3);
    let run = |arguments: &[&str]| etcdctl(&program, &all, arguments);
    let mut revision = 1;
    for round in 0..60 {
        let key = format!("key{}", round % 7);
        run(&["put", &key, &round.to_string()]).expect("a put");
        if round % 3 == 2 {
            run(&["del", &format!("key{}", round % 5)]).expect("a deletion");
        }
        if round % 5 == 4 {
            let status = run(&["get", "key", "-w", "json"]).expect("a read");
            let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
            let now = status["header"]["revision"].as_i64().expect("a revision");
            run(&["compact", &(now - round % 2).to_string()]).expect("a compaction");
            assert!(now > revision);
            revision = now;
        }
        if round % 20 == 10 {
            let at = (round / 20) as usize;
            group.terminate(at);
            group.begin(at, "new");
            group.ready(at);
        }
    }
    let compared = |text: &str| {
        let lines = |member: &crate::group::Member| {
            member.program.as_ref().map_or(0, |program| program.output().matches(text).count())
        };
        group.members.iter().map(lines).sum::<usize>()
    };
    poll::until("states are compared", PATIENCE, || {
        let counts =
            [compared("finished peer corruption check"), compared("successfully checked hash on whole cluster")];
        if counts[0] >= 10 && counts[1] >= 1 { Ok(()) } else { Err(counts) }
    });
    assert_eq!(run(&["alarm", "list"]).as_deref(), Ok(""));
    assert_eq!(compared("members hold different data"), 0);
}
