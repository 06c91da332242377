//! Backups that cannot succeed say so.

use std::fs;
use std::time::SystemTime;

use kelson_backup::BackupName;
use kelson_wire::kube::timestamp;

use super::disk::Disk;
use super::*;

#[test]
fn no_backup_goes_to_the_mount_point_of_an_absent_disk() {
    let mut machine = Machine::new("unmounted");
    let Some(disk) = Disk::mount(&machine.data().join("backups")) else { return };
    found(&mut machine);
    drop(disk);
    machine.admin(&["backup"]).expect_err("no disk");

    let message = expect_failing(&machine, "backups", "no longer mounted");
    let findings = shell(&machine, r#"kelson doctor --kubeconfig "$KUBECONFIG""#).expect_err("a failure");
    follow(&machine, &message, "rm");
    for remedy in ["kelson server backup", "kelson server health"] {
        let arguments: Vec<&str> = quoted(&findings, remedy).split(' ').skip(2).collect();
        poll::until(remedy, START, || machine.admin(&arguments));
    }
}

#[test]
fn a_rotation_of_the_cas_is_followed_by_a_backup() {
    let mut machine = Machine::new("rotated");
    let earlier = found(&mut machine);
    machine.admin(&["rotate", "ca"]).expect("a rotation");
    poll::until("a new backup", START, || {
        let verified = machine.admin(&["verify-backup"])?;
        if verified.contains(&earlier) { Err(verified) } else { Ok(()) }
    });
}

#[test]
fn a_second_writer_stops_the_retention() {
    let mut machine = Machine::new("cloned");
    machine.start(&[IDLE[0], IDLE[1], "--backup-retention=1"]);
    let own = BackupName::parse(&back_up(&machine)).expect("a name");
    let foreign = BackupName { time: own.time + 1, ..own.clone() };
    let files = [&own, &foreign].map(|name| machine.data().join("backups").join(name.to_string()));
    fs::copy(&files[0], &files[1]).expect("a copy");
    let is_past = || timestamp::to_unix(SystemTime::now()).0 > foreign.time;
    poll::until("its time has passed", START, || is_past().then_some(()).ok_or("not yet"));

    back_up(&machine);
    assert!(files.iter().all(|file| file.exists()));
    expect_failing(&machine, "backup-retention", "a copy of this server");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn backups_are_saved_locally_while_s3_is_down() {
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name, Path::new("test")));
    let mut machine = Machine::new("offline").with_environment(keys);
    // Nothing listens on this port of the test's own address.
    let location = format!("--backup-location=s3://bucket?region=test&endpoint=http://{}:19000", machine.address);
    machine.start(&[IDLE[0], &location]);
    let message = expect_failing(&machine, "backups", "S3 at");
    let local = machine.data().join("backups");
    assert!(message.contains(text(&local)), "{message}");
    machine.admin(&["verify-backup", text(&local)]).expect("a usable backup");
}

#[test]
fn a_restore_does_not_pass_over_a_newer_local_backup() {
    let mut machine = Machine::new("interrupted");
    let [location, away] = ["remote", "away"].map(|name| machine.data().with_file_name(name));
    machine.start(&[IDLE[0], IDLE[1], "--backup-retention=1", "--backup-location", text(&location)]);
    add_note(&machine, "saved");
    back_up(&machine);
    fs::rename(&location, &away).and_then(|()| fs::write(&location, "")).expect("a broken location");
    machine.admin(&["backup"]).expect_err("the location fails");
    add_note(&machine, "later");
    machine.admin(&["backup"]).expect_err("the location fails");
    stop(&mut machine);
    assert_eq!(fs::read_dir(machine.data().join("backups")).expect("local backups").count(), 1);

    fs::remove_file(&location).and_then(|()| fs::rename(&away, &location)).expect("a repaired location");
    let message = machine.admin(&["restore", "--replace"]).expect_err("two candidates");
    machine.admin(&["restore", "--replace", quoted(&message, "/")]).expect("a restore");
    assert!(serves_later_data(&mut machine));
}

#[test]
fn the_last_backup_of_the_previous_release_outlasts_the_retention() {
    let mut machine = Machine::new("upgraded");
    let before = found(&mut machine);
    stop(&mut machine);
    let file = machine.data().join("backups.json");
    let mut record: serde_json::Value = serde_json::from_slice(&fs::read(&file).expect("a record")).expect("JSON");
    record.as_object_mut().expect("an object").retain(|name, _| name != "release" && name != "beforeUpgrade");
    fs::write(&file, record.to_string()).expect("the record of an earlier release");

    machine.start(&[IDLE[0], IDLE[1], "--backup-retention=1"]);
    let names = [before, back_up(&machine), back_up(&machine)];
    assert_eq!(names.map(|name| machine.data().join("backups").join(name).exists()), [true, false, true]);
}
