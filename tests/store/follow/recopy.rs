//! The members copy etcd again when it has compacted changes that they lack.

use super::super::member::get;
use super::client::Client;
use super::members::{Members, assert_refused};
use super::workload;
use crate::cluster::{START, free_port};
use crate::poll;

/// Starts a member with its log outside of its data directory. Returns its address for metrics.
fn begin(ours: &mut Members, at: usize) -> String {
    let address = format!("127.0.0.1:{}", free_port());
    let log = ours.group.path(&format!("log-{at}"));
    let flags = [format!("--listen-metrics-urls=http://{address}"), format!("--wal-dir={}", log.display())];
    let common = ours.command.len();
    ours.command.extend(flags);
    ours.begin(at);
    ours.command.truncate(common);
    address
}

fn write_and_compact(source: &Client) -> i64 {
    let revision = workload::run(source, &mut workload::seeded(), 30);
    source.compact(revision).unwrap();
    revision
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn all_members_get_a_new_copy_after_a_compaction_while_they_relay() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let source = etcd.client(0);
    let mut ours = Members::following(3, &etcd);
    let addresses = [0, 1, 2].map(|at| begin(&mut ours, at));
    ours.wait_for_copy(1);

    for copies in 1..=2 {
        ours.client(1).watch_through(|| {
            // In the second turn the last member misses the start of the new copy.
            let late = (copies == 2).then_some(2);
            late.into_iter().chain([0]).for_each(|at| ours.group.kill(at));
            let revision = write_and_compact(&source);
            begin(&mut ours, 0);
            ours.wait_for(|status| {
                status["copies"] == copies && status["isCopying"] == false && status["revision"] == revision
            });
            late.into_iter().for_each(|at| _ = begin(&mut ours, at));
            ours.wait_for_copy(revision);
            source.put("after", "").unwrap()
        });
    }
    poll::until("the metrics", START, || {
        let page = get(&addresses[1], "/metrics").1;
        let lines = ["kelson_migration_copies_total 2", "kelson_migration_copying 0", "kelson_migration_ready 1"];
        lines.iter().all(|wanted| page.lines().any(|line| line == *wanted)).then_some(()).ok_or(page)
    });

    ours.migrate(0, &["cut-over", "--keep-etcd", "--ignore-clients", "--max-pause=1m"]).unwrap();
    (0..3).for_each(|at| assert_eq!(ours.client(at).content().without_hash(), source.content().without_hash()));
}

#[test]
fn a_new_copy_that_fails_is_shown_and_repeated() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let mut ours = Members::following(1, &etcd).started();
    ours.wait_for_copy(1);
    ours.group.kill(0);
    let revision = write_and_compact(&etcd.client(0));
    let obstacle = ours.data(0).join("migration/copy");
    std::fs::write(&obstacle, "").unwrap();

    ours.begin(0);
    let status =
        ours.wait_for(|status| status["error"].as_str().is_some_and(|error| error.contains("a new copy has failed")));
    assert!(status["isCopying"] == true && status["copies"].as_u64() < Some(4), "{status}");
    assert_refused(ours.migrate(0, &["cut-over"]), "etcd has compacted changes that the copy lacks");
    assert_eq!(ours.client(0).put("relayed", "").unwrap(), revision + 1);
    std::fs::remove_file(obstacle).unwrap();
    ours.wait_for_copy(revision + 1);
}
