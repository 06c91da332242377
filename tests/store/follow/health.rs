//! A copy that cannot take etcd's place shows it.

use super::super::member::get;
use super::members::{Members, assert_refused};
use crate::cluster::{START, free_port};
use crate::poll;

/// Starts a member, and returns its address for metrics.
fn begin(ours: &mut Members, at: usize) -> String {
    let address = format!("127.0.0.1:{}", free_port());
    ours.command.push(format!("--listen-metrics-urls=http://{address}"));
    ours.begin(at);
    ours.command.pop();
    ours.group.ready(at);
    address
}

#[track_caller]
fn wait_for_readiness(ours: &Members, addresses: &[String], is_ready: bool) {
    for (at, address) in addresses.iter().enumerate() {
        poll::until("the readiness", START, || {
            let signals = [
                get(address, "/readyz").0 == 200,
                get(address, "/health").0 == 200,
                !get(address, "/metrics").1.contains("\nkelson_migration_ready 0"),
                ours.migrate(at, &["status"]).is_ok(),
            ];
            if signals == [is_ready; 4] { Ok(()) } else { Err(signals) }
        });
        assert_eq!(get(address, "/livez").0, 200);
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_stuck_or_diverged_copy_is_not_ready_until_it_is_repaired() {
    let Some(mut etcd) = Members::etcd(1).map(Members::started) else { return };
    etcd.client(0).put("key", "one").unwrap();
    let mut ours = Members::following(2, &etcd);
    let mut addresses = [0, 1].map(|at| begin(&mut ours, at));
    wait_for_readiness(&ours, &addresses, true);
    etcd.group.kill(0);
    wait_for_readiness(&ours, &addresses[..1], false);
    poll::until("the status of the other member", START, || ours.migrate(1, &["status"]).err().ok_or(()));
    assert_eq!(get(&addresses[1], "/readyz/linearizable_read").0, get(&addresses[1], "/readyz").0);
    let etcd = etcd.started();
    wait_for_readiness(&ours, &addresses, true);

    ours.group.kill(0);
    let etcd = etcd.emptied();
    etcd.client(0).put("key", "other").unwrap();
    ours.begin(0);
    ours.wait_for_copy(2);
    assert_refused(ours.migrate(0, &["cut-over"]), "delete their data directories, and start them again");
    // Neither a restart nor later changes hide the difference.
    ours.group.kill(0);
    addresses[0] = begin(&mut ours, 0);
    let revision = etcd.client(0).put("later", "").unwrap();
    ours.wait_for(|status| status["revision"] == revision);
    wait_for_readiness(&ours, &addresses, false);

    ours.abandon();
    let ours = ours.started();
    ours.wait_for_copy(revision);
    ours.migrate(0, &["cut-over", "--max-pause=1m"]).unwrap();
}
