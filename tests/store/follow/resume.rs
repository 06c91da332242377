//! A cut-over that is interrupted after its commit.

use kelson_wire::pb::etcdserverpb::MemberAddRequest;
use kelson_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use serde_json::Value;

use super::client::Client;
use super::members::{Members, assert_refused};
use crate::cluster::START;
use crate::poll;
use crate::store::remedies::run_printed;

/// A fenced etcd, its crashed coordinator, and the ID of the fence.
fn interrupted(members: usize) -> Option<(Members, Members, u64)> {
    let etcd = Members::etcd(members)?.started();
    let mut ours = Members::following(1, &etcd).started();
    let fence = ours.crash_after_commit(etcd.client(0).put("key", "").unwrap(), false);
    etcd.client(0).set_alarm(fence, AlarmAction::Activate);
    Some((etcd, ours, fence))
}

/// Starts the coordinator, and returns its status after the first attempt.
fn resume(ours: &mut Members) -> Value {
    ours.begin(0);
    ours.wait_for(|status| {
        status["phase"] == "serving" || status["error"].is_string() || status["lagSeconds"].is_number()
    })
}

#[test]
fn a_member_that_hangs_hides_no_write() {
    let Some((etcd, mut ours, fence)) = interrupted(3) else { return };
    etcd.client(1).set_alarm(fence, AlarmAction::Deactivate);
    let revision = etcd.client(1).put("late", "").unwrap();
    etcd.group.signal(0, libc::SIGSTOP);
    assert_eq!(resume(&mut ours)["phase"], "following");
    etcd.group.signal(0, libc::SIGCONT);
    ours.wait_for_copy(revision);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_fence_of_a_stale_member_proves_nothing() {
    let Some((mut etcd, mut ours, fence)) = interrupted(3) else { return };
    etcd.group.terminate(0);
    let source = Client::with(&etcd.url(1), None, 2);
    poll::until("a leader", START, || source.keys(0));
    etcd.client(1).set_alarm(fence, AlarmAction::Deactivate);
    let revision = etcd.client(1).put("late", "").unwrap();
    (1..3).for_each(|at| etcd.group.kill(at));
    etcd.begin(0);
    assert_eq!(resume(&mut ours)["phase"], "following");
    assert_refused(ours.migrate(0, &["cut-over"]), "etcd may have taken writes");
    etcd.begin(1);
    ours.wait_for_copy(revision);
    assert_refused(ours.migrate(0, &["cut-over", "--etcd-is-gone"]), "leave out --etcd-is-gone");
}

#[test]
fn a_retired_etcd_needs_no_quorum_to_prove_it() {
    let Some((etcd, mut ours, _)) = interrupted(1) else { return };
    let absent = MemberAddRequest { peer_ur_ls: vec!["unix://moved-to-kelson:0".into()], is_learner: false };
    etcd.client(0).send("Cluster/MemberAdd", absent).unwrap();
    let status = resume(&mut ours);
    assert!(status["phase"] == "serving" && status["error"].is_null(), "{status}");
}

#[test]
fn only_the_operator_declares_etcd_gone() {
    let Some((mut etcd, mut ours, _)) = interrupted(1) else { return };
    etcd.group.kill(0);
    assert_eq!(resume(&mut ours)["phase"], "following");
    let refusal = ours.migrate(0, &["cut-over"]).unwrap_err();
    let report = run_printed(&refusal, "kelson migrate cut-over --etcd-is-gone", &[]).unwrap();
    assert!(report.contains("serves from revision 2:"), "{report}");
    assert_eq!(poll::until("a write", START, || ours.client(0).put("next", "")), 3);
}
