//! Restores and resets keep the earlier data, and their messages name commands that work.

use std::fs;

use super::disk::Disk;
use super::*;

const REPLACE: [&str; 2] = ["restore", "--replace"];

#[test]
fn a_store_on_its_own_disk_outlasts_each_restore_and_reset_that_fails() {
    let mut machine = Machine::new("mounted");
    let Some(disk) = Disk::mount(&machine.data().join("store")) else { return };
    let foreign = machine.data().join("store/staging");
    fs::create_dir(&foreign).expect("a folder of the user");
    let backup = machine.data().join("backups").join(found(&mut machine));
    stop(&mut machine);
    let refuses = |arguments: &[&str], reason: &str| {
        let message = machine.admin(arguments).expect_err(reason);
        assert!(message.to_lowercase().contains(reason), "{message}");
        message
    };

    let wrong_token = format!("--token={}0", machine.admin(&["token"]).expect("a token"));
    refuses(&["restore", "--replace", &wrong_token], "token does not open");
    let damaged = machine.data().with_file_name("damaged.backup");
    fs::write(&damaged, &fs::read(backup).expect("a backup")[..1000]).expect("a file");
    refuses(&["restore", "--replace", text(&damaged)], "damaged");
    refuses(&["verify-backup", text(&damaged)], "damaged");
    disk.fill();
    refuses(&REPLACE, "no space");
    let no_room = refuses(&["reset"], "no space");
    disk.remount("ro,size=1g");
    refuses(&REPLACE, "read-only");
    disk.remount("rw");
    follow(&machine, &no_room, "kelson server reset");

    let restored = machine.admin(&REPLACE).expect("a restore");
    assert!(!serves_later_data(&mut machine));
    let reverted = follow(&machine, &restored, "kelson server revert");
    follow(&machine, &reverted, "rm");
    assert!(serves_later_data(&mut machine) && foreign.exists());
}

#[test]
fn a_linked_store_stays_on_its_disk_and_the_remedies_for_its_loss_work() {
    let mut machine = Machine::new("linked");
    let store = machine.data().join("store");
    let disk = machine.data().with_file_name("disk");
    let location = machine.data().with_file_name("other place");
    machine.start(&[IDLE[0], "--backup-location", text(&location)]);
    add_note(&machine, "saved");
    back_up(&machine);
    stop(&mut machine);

    fs::remove_dir_all(&store).expect("the store is lost");
    std::os::unix::fs::symlink(&disk, &store).expect("a link");
    let refused = machine.admin(&["restore", "--replace", text(&location)]).expect_err("no disk");
    assert!(refused.contains("mount its disk"), "{refused}");
    fs::create_dir(&disk).expect("a new disk");
    follow(&machine, &refused_start(&machine), "kelson server restore");
    assert!(store.is_symlink() && disk.join("state").exists());

    fs::remove_file(&store).expect("the store is lost");
    fs::remove_file(machine.data().join("member.json")).expect("the identity is lost");
    follow(&machine, &refused_start(&machine), "kelson server restore");
    serves_later_data(&mut machine);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_reset_is_refused_beside_a_quorum_and_recovers_from_the_loss_of_one_of_two_stores() {
    let [mut first, mut second] = ["first", "second"].map(Machine::new);
    found(&mut first);
    let token = first.admin(&["token"]).expect("a token");
    second.join(&first.url(), &token);
    stop(&mut first);
    let refused = first.admin(&["reset"]).expect_err("the other server runs");
    assert!(refused.contains("has a quorum with second"), "{refused}");

    stop(&mut second);
    fs::remove_dir_all(second.data().join("store")).expect("the store is lost");
    fs::create_dir(second.data().join("store")).expect("a new disk");
    let message = refused_start(&second);
    let reset: Vec<&str> = quoted(&message, "kelson server reset").split(' ').skip(2).collect();
    let printed = first.admin(&reset).expect("a reset");
    follow(&first, &printed, "kelson server revert");
    first.admin(&reset).expect("a reset");

    first.start(&IDLE);
    fs::remove_file(second.data().join("member.json")).expect("the identity is deleted");
    second.join(&first.url(), &token);
    assert!(has_note(&second, "later"));
}

#[test]
fn the_backups_of_a_new_cluster_or_of_a_restored_copy_replace_no_others() {
    let [mut original, mut copy, mut empty] = ["same"; 3].map(Machine::new);
    let wanted = found(&mut original);
    stop(&mut original);
    let token = format!("--token={}", original.admin(&["token"]).expect("a token"));
    let location = format!("--backup-location={}", original.data().join("backups").display());
    copy.configure("");
    copy.admin(&["restore", &location, &token]).expect("a rehearsal");
    for machine in [&mut copy, &mut empty] {
        machine.start(&[IDLE[0], IDLE[1], &location, "--backup-retention=1"]);
        back_up(machine);
        stop(machine);
    }

    assert!(original.admin(&["verify-backup"]).expect("its own history").contains(&wanted));
    for machine in [&original, &empty] {
        let message = machine.admin(&["restore", "--replace", &location]).expect_err("several histories");
        let mut arguments = vec!["restore", "--replace", &location, &token];
        arguments.extend(quoted(&message, "--history").split(' '));
        assert!(machine.admin(&arguments).expect("a restore").contains(&wanted));
    }
    empty.admin(&["verify-backup", &location, &token]).expect_err("the token opens two histories");

    let folder = original.data().join("backups");
    let (origin, _) = wanted.rsplit_once('_').expect("a time");
    fs::rename(folder.join(&wanted), folder.join(format!("{origin}_20200101T000000Z.backup"))).expect("a new name");
    empty.admin(&["verify-backup", &location, &token]).expect("the first history has ended long ago");

    let current = copy.admin(&["token"]).expect("a token");
    fs::write(copy.data().join("previous-server-token"), &current).expect("a file");
    fs::write(copy.data().join("server-token"), current + "0").expect("a file");
    copy.admin(&["verify-backup"]).expect("the token from before an unfinished rotation");
}

#[test]
fn a_reverted_history_is_not_taken_for_the_servers_own() {
    let mut machine = Machine::new("first");
    let original = found(&mut machine);
    stop(&mut machine);
    let restored = machine.admin(&["restore", &original, "--replace"]).expect("a restore by the backup's name");
    machine.start(&IDLE);
    back_up(&machine);
    stop(&mut machine);

    follow(&machine, &restored, "kelson server revert");
    let refusal = machine.admin(&REPLACE).expect_err("two histories");
    assert!(refusal.contains("--history"), "{refusal}");
}

#[test]
fn a_salvaged_snapshot_is_restored_unless_it_is_truncated() {
    let mut machine = Machine::new("salvaged");
    found(&mut machine);
    stop(&mut machine);
    let [file, truncated] = ["salvaged.db", "truncated.db"].map(|name| machine.data().with_file_name(name));
    let salvage = format!("kelson snapshot salvage {} --data-dir {}/store", text(&file), text(&machine.data()));
    shell(&machine, &salvage).expect("a snapshot");
    let content = fs::read(&file).expect("a file");
    fs::write(&truncated, &content[..content.len() - 4096]).expect("a file");

    machine.admin(&["restore", text(&truncated), "--replace"]).expect_err("a wrong checksum");
    machine.admin(&["restore", text(&file), "--replace"]).expect("a restore");
    assert!(serves_later_data(&mut machine));
}
