//! Crashes after each file operation of a migration: from the format of a release, and from a running etcd.

use std::process::Command;

use super::crash_points::{Writes, check_points, has_writes};
use super::image::Image;
use super::member::{Member, unless_ended};
use super::trace::Traced;
use crate::cluster::{KELSON, START, peer};
use crate::program::Program;
use crate::{poll, released};

#[test]
fn a_crash_while_a_released_store_gets_its_first_segment_loses_nothing() {
    // The last revision and its hash in `tests/released/c0788007/one.txt`.
    const REVISION: i64 = 36;
    const HASH: u32 = 2_985_306_174;

    let member = Member::alone().of_store("alone", REVISION).with_segments();
    Image::of(&released::unpack("c0788007", "one").path().join("alone")).write_to(&member.data());
    let writes = Writes::default();
    let traced = writes.trace(&member, &["--snapshot-count=4"]);
    writes.put(&member, 10);
    let points = traced.stop();
    assert!(!member.segments().is_empty());

    check_points(&member, &points, &["write log/", "write state/MANIFEST"], |acknowledged| {
        has_writes(&member, &[], acknowledged)?;
        let _running = member.start(&[])?;
        match member.hash(REVISION) {
            Ok(HASH) => Ok(()),
            other => Err(format!("the history of the release has changed: {other:?}")),
        }
    });
}

/// Runs a subcommand of `kelson migrate`. Returns its output, or its error.
fn migrate(member: &Member, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(KELSON);
    let output = command.arg("migrate").args(arguments).arg("--data-dir").arg(member.data()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Makes one attempt at a cut-over, unless the member serves already.
fn cut_over(member: &Member) -> Result<(), String> {
    if migrate(member, &["status", "--output=json"])?.contains("\"serving\"") {
        return Ok(());
    }
    migrate(member, &["cut-over", "--keep-etcd", "--ignore-clients", "--max-pause=1m"]).map(drop)
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_crash_during_the_import_following_or_cut_over_from_etcd_loses_nothing() {
    const IN_ETCD: usize = 8;
    let Some(etcd) = peer("KELSON_TEST_ETCD", "following a real etcd") else { return };
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "following a real etcd") else { return };

    let source = Member::alone();
    let endpoint = format!("http://{}", source.client_address());
    let _etcd = Program::start("etcd", Command::new(etcd).args(source.store(&[]).get_args().skip(1)));
    let member = Member::alone().with_segments();
    let follow = || member.serve(&["migrate", "--follow", "--from", &endpoint, "--"], &[]);

    let writes = Writes::default();
    writes.put(&source, IN_ETCD / 2);
    let traced = Traced::start(follow(), &member.data(), writes.0.clone());
    // The member relays these writes to etcd.
    writes.put(&member, IN_ETCD / 2);
    poll::until("the cut-over", START, || cut_over(&member));
    writes.put(&member, 2);
    let journal = member.data().join("migration/journal.json");
    poll::until("the end of the migration", START, || if journal.exists() { Err("it has a journal") } else { Ok(()) });
    let mut points = traced.stop();

    let completes = |acknowledged: usize| {
        let mut running = Program::start("follower", &mut follow());
        unless_ended(&mut running, |_| cut_over(&member).ok())?;
        let count = member.count()?;
        member.put(count);
        if count >= acknowledged.max(IN_ETCD) { Ok(()) } else { Err(format!("only {count} writes are there")) }
    };
    // Each check ends with a fenced etcd. Only crashes after etcd's last write can leave it so.
    points.sort_by_key(|point| point.acknowledged);
    let (unfenced, fenced) = points.split_at(points.partition_point(|point| point.acknowledged < IN_ETCD));
    check_points(&member, fenced, &["rename migration/", "unlink migration/journal.json"], completes);
    check_points(&member, unfenced, &["create unfinished", "rename migration/", "unlink unfinished"], |acknowledged| {
        let disarmed = Command::new(&etcdctl).args(["--endpoints", &endpoint, "alarm", "disarm"]).output().unwrap();
        assert!(disarmed.status.success(), "{disarmed:?}");
        completes(acknowledged)
    });
}
