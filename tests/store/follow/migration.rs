//! `kelson migrate --follow` and its cut-over.

use std::process::Command;
use std::time::{Duration, Instant};

use kelson_wire::pb::etcdserverpb as pb;
use kelson_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use rand::RngExt;
use serde_json::Value;

use super::client::Client;
use super::members::{Members, assert_refused, kelson};
use super::workload;
use super::writer::Writer;
use crate::cluster::{KELSON, START};
use crate::poll;
use crate::program::Program;

const FENCED: &str = "corrupt cluster";
/// These tests keep connections to etcd, to see what becomes of it.
const DIRECT_CLIENTS: &str = "--ignore-clients";

#[test]
fn the_copy_has_etcds_history_leases_and_users_and_can_go_back() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let mut random = workload::seeded();
    let source = etcd.client(0);
    source.compact(workload::run(&source, &mut random, 100) - 5).unwrap();
    let mut ours = Members::following(1, &etcd);
    ours.begin(0);
    for _ in 0..3 {
        let copied = workload::run(&source, &mut random, 100);
        ours.group.kill(0);
        workload::run(&source, &mut random, 50);
        ours.begin(0);
        ours.wait_for_copy(copied);
        source.compact(copied).unwrap();
    }
    let root = pb::AuthUserAddRequest { name: "root".into(), password: "top".into(), ..Default::default() };
    source.send("Auth/UserAdd", root).unwrap();
    source
        .send("Auth/UserGrantRole", pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() })
        .unwrap();
    source.send("Auth/AuthEnable", ()).unwrap();
    let as_root = |members: &Members| Client::with(&members.endpoints(), Some(("root", "top")), START);
    let source = as_root(&etcd);
    let last = workload::run(&source, &mut random, 100);
    ours.wait_for_copy(last);

    let report = ours.migrate(0, &["cut-over", "--keep-etcd", "--max-pause=1m", DIRECT_CLIENTS]).unwrap();
    assert!(report["revision"] == last && report["warning"].is_string(), "{report}");
    assert_refused(source.put("late", ""), FENCED);
    assert_refused(
        source.send("KV/DeleteRange", pb::DeleteRangeRequest { key: "last".into(), ..Default::default() }),
        FENCED,
    );
    assert_refused(source.send("Lease/LeaseRevoke", pb::LeaseRevokeRequest { id: 1 }), FENCED);
    assert_refused(source.compact(last), FENCED);
    let copy = as_root(&ours);
    assert_eq!(copy.content(), source.content());
    assert_eq!(copy.put("next", "").unwrap(), last + 1);
    assert_eq!(copy.watched(last, 2), [last, last + 1]);
    assert_refused(ours.migrate(0, &["cut-over"]), "complete already");

    let snapshot = ours.group.path("back.db").display().to_string();
    kelson(&["snapshot", "save", &snapshot, "--endpoints", &ours.endpoints(), "--user=root:top"]).unwrap();
    let Some(back) = Members::etcd_from(&snapshot) else { return };
    assert_eq!(as_root(&back).content(), copy.content());
    assert_eq!(as_root(&back).put("back", "").unwrap(), last + 2);
}

#[test]
fn three_members_take_over_under_writes_and_etcd_answers_no_more() {
    let Some(etcd) = Members::etcd(3).map(Members::started) else { return };
    let mut ours = Members::following(3, &etcd);
    ours.begin(1);
    ours.begin(0);
    ours.wait_for(|status| status["voters"] == 2 && status["error"].is_null());
    assert_refused(ours.migrate(0, &["cut-over"]), "the member c has not caught up");
    assert_refused(ours.migrate(1, &["cut-over"]), "on the member a");
    ours.begin(2);
    ours.wait_for_copy(1);

    let impatient = |at: usize| Client::with(&etcd.group.members[at].client(), None, 3);
    let left_behind = [0, 1, 2].map(impatient);
    let writers = [Writer::start(impatient(1), "direct"), Writer::start(ours.client(2), "relayed")];
    assert_eq!(ours.status(2).unwrap()["relayedConnections"], 1);
    let report = ours.migrate(0, &["cut-over", "--max-pause=1m", DIRECT_CLIENTS]).unwrap();
    assert_eq!(report["warning"], Value::Null);
    std::thread::scope(|scope| {
        for client in &left_behind {
            scope.spawn(|| client.keys(0).unwrap_err());
            scope.spawn(|| client.send("Auth/RoleAdd", pb::AuthRoleAddRequest { name: "late".into() }).unwrap_err());
        }
        ours.wait_for(|status| status["revision"].as_i64() > report["revision"].as_i64());
        writers.into_iter().rev().for_each(|writer| writer.verify(&ours.client(1)));
    });

    let content = ours.client(0).content();
    ours.command = Members::kelson(0).command;
    for member in &mut ours.group.members {
        member.program.as_mut().unwrap().wait_for("the migration is complete", START);
    }
    (0..3).for_each(|at| ours.group.kill(at));
    let ours = ours.started();
    (0..3).for_each(|at| assert_eq!(ours.client(at).content(), content));
}

#[test]
fn an_interrupted_command_begins_no_pause() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let mut ours = Members::following(3, &etcd).started();
    ours.wait_for_copy(1);
    let mut coordinator = ours.group.members[0].program.take().unwrap();
    // The comparison waits for this member.
    ours.group.signal(2, libc::SIGSTOP);
    let command = Program::start("cut-over", Command::new(KELSON).args(["migrate", "cut-over", &ours.identity(0)[0]]));
    coordinator.wait_for("comparing the copy", START);
    command.kill();
    coordinator.wait_for("the command has ended", START);
    ours.group.signal(2, libc::SIGCONT);
    coordinator.wait_for("the cut-over was cancelled", START);
    etcd.client(0).put("on", "").unwrap();
}

#[test]
fn the_relay_skips_a_member_that_hangs() {
    let Some(etcd) = Members::etcd(3).map(Members::started) else { return };
    let ours = Members::following(1, &etcd).started();
    ours.wait_for_copy(1);
    etcd.group.signal(0, libc::SIGSTOP);
    let relayed = Client::with(&ours.url(0), None, 2);
    poll::until("a write", START, || relayed.put("key", ""));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn following_leaves_the_log_of_an_idle_etcd_alone() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let ours = Members::following(1, &etcd).started();
    ours.wait_for_copy(1);
    let source = etcd.client(0);
    let index = || source.call::<pb::StatusResponse>("Maintenance/Status", ()).unwrap().raft_index;
    poll::until("three rounds with no entries but their writes", START, || {
        let before = index();
        (0..3).for_each(|_| ours.wait_for_copy(source.put("key", "").unwrap()));
        let entries = index() - before;
        if entries == 3 { Ok(()) } else { Err(entries) }
    });
}

#[test]
fn a_coordinator_that_is_stopped_in_the_pause_lets_etcd_go_on() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let source = etcd.client(0);
    let mut ours = Members::following(2, &etcd);
    // The search for etcd's leader, between the comparison and the pause, waits for this silent endpoint.
    let address = format!("127.0.0.1:{}", crate::cluster::free_port());
    ours.command[4] = format!("http://{address},{}", etcd.endpoints());
    let mut ours = ours.started();
    ours.wait_for_copy(1);
    let silent = std::net::TcpListener::bind(address).unwrap();
    silent.set_nonblocking(true).unwrap();
    let arguments = ["migrate", "cut-over", "--max-pause=1m", DIRECT_CLIENTS, &ours.identity(0)[0]];
    let _command = Program::start("cut-over", Command::new(KELSON).args(arguments));
    let search = poll::until("the search for the leader", START, || silent.accept());
    // Without a quorum the pause reaches no commit.
    ours.group.kill(1);
    drop((silent, search));
    poll::until("the fence", START, || source.alarms().pop().ok_or(()));
    ours.group.terminate(0);
    assert_eq!(source.alarms(), []);
}

/// Kills the coordinator ever later in the pause, until a cut-over is committed.
fn kill_during_cut_overs(members: usize, flags: &[&str]) {
    let Some(etcd) = Members::etcd(members).map(Members::started) else { return };
    let mut random = workload::seeded();
    let mut ours = Members::following(members, &etcd).started();
    ours.wait_for_copy(1);
    let source = Client::with(&etcd.group.members[0].client(), None, 2);
    let direct = Client::with(&etcd.group.members[members - 1].client(), None, 2);
    let writers = [Writer::start(direct, "direct"), Writer::start(ours.client(members - 1), "relayed")];
    let mut delay = Duration::from_micros(500);
    loop {
        let mut command = Command::new(KELSON);
        command.args(["migrate", "cut-over", "--max-pause=1m", DIRECT_CLIENTS, &ours.identity(0)[0]]).args(flags);
        let mut cut_over = Program::start("cut-over", &mut command);
        let coordinator = ours.group.members[0].program.as_ref().unwrap();
        while !coordinator.output().contains("stopping etcd's writes") && cut_over.exited().is_none() {
            poll::strike_after(Duration::from_micros(300));
        }
        poll::strike_after(delay);
        println!("killed after {delay:?}, behind {}", coordinator.output().lines().last().unwrap());
        ours.group.kill(0);
        delay = delay.mul_f64(random.random_range(1.5..2.5));

        ours.begin(0);
        if ours.wait_for(|status| status["phase"] == "serving" || status["lagSeconds"].is_number())["phase"]
            == "serving"
        {
            break;
        }
        ours.wait_for_copy(poll::until("etcd goes on", START, || source.put("on", "")));
    }
    ours.client(0).put("after", "").unwrap();
    source.put("after", "").unwrap_err();
    writers.into_iter().for_each(|writer| writer.verify(&ours.client(0)));
}

#[test]
fn a_crash_in_the_cut_over_of_one_member_loses_nothing() {
    kill_during_cut_overs(1, &["--keep-etcd"]);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_crash_in_the_cut_over_of_three_members_loses_nothing() {
    kill_during_cut_overs(3, &[]);
}

#[test]
fn a_committed_cut_over_is_completed_unless_etcd_was_disarmed() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let source = etcd.client(0);
    let mut ours = Members::following(1, &etcd).started();
    for is_fenced in [false, true] {
        let fence = ours.crash_after_commit(source.put("key", "").unwrap(), true);
        if is_fenced {
            source.set_alarm(fence, AlarmAction::Activate);
        }

        ours.begin(0);
        let status = ours.wait_for(|status| status["phase"] == "serving" || status["lagSeconds"].is_number());
        assert_eq!(status["phase"] == "serving", is_fenced, "{status}");
        assert_eq!(source.put("late", "").is_err(), is_fenced);
    }
}

#[test]
fn after_a_failed_cut_over_etcd_goes_on_unchanged() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let source = etcd.client(0);
    let ours = Members::following(1, &etcd).started();
    ours.wait_for_copy(source.put("key", "").unwrap());
    let before = source.content();

    source.set_alarm(7, AlarmAction::Activate);
    assert_refused(ours.migrate(0, &["cut-over"]), "etcd has the alarm CORRUPT for 7");
    assert_eq!(source.alarms().len(), 1);
    source.set_alarm(7, AlarmAction::Deactivate);

    // The commit cannot be written, as on a full disk.
    let process = ours.group.members[0].program.as_ref().unwrap().id();
    for number in 0..10 {
        std::fs::create_dir(ours.data(0).join(format!("migration/journal.json.{process}-{number}.unfinished")))
            .unwrap();
    }
    assert_refused(ours.migrate(0, &["cut-over", "--max-pause=1m", DIRECT_CLIENTS]), "etcd goes on: cannot write");
    assert_eq!(source.alarms(), []);
    assert_refused(ours.migrate(0, &["cut-over", "--max-pause=1ns", DIRECT_CLIENTS]), "etcd goes on");

    assert_eq!(source.content(), before);
    let relayed = ours.client(0);
    let revision = poll::until("etcd goes on", START, || relayed.put("on", ""));
    assert_eq!(source.revision(), revision);
}

#[test]
fn a_copy_that_differs_never_serves() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    // The difference is on the second page of the comparison.
    let fill = |client: Client, value| {
        (0..300).for_each(|number| _ = client.put(&format!("k{number:03}"), "").unwrap());
        client.put("k280", value).unwrap()
    };
    let revision = fill(etcd.client(0), "one");
    let mut ours = Members::following(1, &etcd).started();
    ours.group.kill(0);
    let following = std::mem::replace(&mut ours.command, Members::kelson(0).command);
    let refused = ours.begin(0);
    assert!(!refused.ended(START).success() && refused.output().contains("part of a migration"));

    let etcd = etcd.emptied();
    fill(etcd.client(0), "other");
    ours.command = following;
    ours.begin(0);
    ours.wait_for_copy(revision);
    assert_refused(ours.migrate(0, &["cut-over"]), "the key \"k280\" differs");
    assert_refused(ours.migrate(0, &["cut-over"]), ": point the clients to etcd, then");
    assert_eq!(ours.client(0).put("relayed", "").unwrap(), etcd.client(0).revision());
}

#[test]
fn a_lease_ends_only_in_etcd_before_the_cut_over_and_only_in_the_copy_after() {
    const TTL: i64 = 4;
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let Some(etcdctl) = crate::cluster::peer("KELSON_TEST_ETCDCTL", "renewing a lease") else { return };
    let ours = Members::following(1, &etcd).started();
    let source = etcd.client(0);
    for (id, ttl) in [(2, TTL + 1), (1, TTL)] {
        source.send("Lease/LeaseGrant", pb::LeaseGrantRequest { id, ttl }).unwrap();
        source.send("KV/Put", pb::PutRequest { key: id.to_string().into(), lease: id, ..Default::default() }).unwrap();
    }
    let renewing = Program::start(
        "etcdctl",
        Command::new(etcdctl).args(["--endpoints", &ours.endpoints(), "lease", "keep-alive", "1"]),
    );
    poll::until("the other lease ends", START, || if source.revision() == 4 { Ok(()) } else { Err(()) });
    let begun = Instant::now();
    ours.migrate(0, &["cut-over", "--keep-etcd", "--max-pause=1m", DIRECT_CLIENTS]).unwrap();

    renewing.kill();
    ours.wait_for(|status| status["revision"] == 5);
    assert!(begun.elapsed().as_secs() >= TTL as u64);
    assert_eq!((ours.client(0).keys(0).unwrap().0.len(), source.keys(0).unwrap().0.len()), (0, 1));
}
