//! Lost and damaged files of a region, operations that keep failing, and the remedies that its messages name.

use std::fs;
use std::path::PathBuf;

use http::{Method, Request};
use http_body_util::BodyExt;
use kelson_wire::kube::Transport;
use serde_json::{Value, json};

use super::shop::{CLUSTER, GROUP, Shop};
use super::{CHANGE, Region};
use crate::poll;

/// The commands between backticks.
fn commands(message: &str) -> Vec<&str> {
    message.split('`').skip(1).step_by(2).collect()
}

fn first_entry(folder: PathBuf) -> PathBuf {
    let mut entries = fs::read_dir(folder).expect("a folder").flatten();
    entries.find(|entry| !entry.file_name().to_string_lossy().starts_with('.')).expect("an entry").path()
}

#[test]
fn a_cluster_without_its_store_does_not_start_empty_and_both_remedies_work() {
    let shop = Shop::region(&[]);
    shop.create();
    let data = shop.folder(CLUSTER).join("data");
    let moved = data.with_file_name("moved");
    for (remedy, is_back) in [(0, true), (1, false)] {
        shop.ok("stop shop");
        fs::rename(&data, &moved).expect("a rename");
        let refusal = shop.run("start shop").expect_err("no start");
        assert!(shop.run("health shop").expect_err("a failure").contains("has no store"));
        if is_back {
            fs::rename(&moved, &data).expect("a rename");
        }
        shop.shell(commands(&refusal)[remedy]).expect(&refusal);
        assert!(shop.has(CLUSTER, "kept"));
        shop.ok("health shop");
    }
}

#[test]
fn a_member_that_restarts_without_its_store_founds_no_empty_one() {
    let region = Region::start(&[]);
    region.run(&["create", "c", "--nodes", "1"]);
    let data = first_entry(region.path("clusters")).join("data");
    fs::rename(&data, data.with_file_name("moved")).expect("a rename");
    region.kill_child("cloud-control-plane");
    poll::until("the member refuses", CHANGE, || {
        assert!(!data.exists());
        region.program.output().contains("has no store").then_some(()).ok_or("not yet")
    });
}

#[test]
fn a_region_on_demand_without_its_store_deletes_no_cluster() {
    let mut shop = Shop::region(&[]);
    shop.stop_region();
    fs::remove_dir_all(shop.data_dir()).expect("a deletion");
    let refusal = shop.run("stop shop").expect_err("no cluster");
    shop.shell(&commands(&refusal)[0].replace("NAME", "shop --nodes 1")).expect(&refusal);
    shop.add("kept");
    shop.kelson("cloud --stop").expect("an end");

    let records = shop.data_dir().join("region");
    let moved = records.with_file_name("moved");
    fs::rename(&records, &moved).expect("a rename");
    assert!(shop.kelson("cluster list").expect_err("no start").contains("has no store"));
    fs::rename(&moved, &records).expect("a rename");
    shop.ok("list");
    assert!(shop.has(CLUSTER, "kept"));
}

#[test]
fn remedies_reach_a_region_and_a_group_that_are_not_the_default_ones() {
    let shop = Shop::region(&[]);
    let created = shop.create();
    let credentials = created.lines().find_map(|line| line.split_once("reach it with: ")).expect("a command").1;
    shop.shell(credentials).expect(credentials);

    shop.ok("stop shop");
    for words in ["cloud --background", "cluster list", "cluster upgrade shop -g team --dry-run"] {
        let refusal = shop.kelson(words).expect_err(words);
        shop.shell(commands(&refusal)[0]).expect(&refusal);
    }
    assert!(shop.has(CLUSTER, "kept"));

    let banner = shop.program.output();
    shop.shell(banner.lines().find(|line| line.contains("kelson cluster")).expect("a command")).expect(&banner);
    shop.kelson("cluster show c1").expect("the cluster of the banner");
}

#[test]
fn a_restore_to_a_time_before_another_restore_undoes_it() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("backup shop early");
    shop.add("late");
    let policy: Value = serde_json::from_str(&shop.ok("backup-policy shop")).expect("JSON");

    shop.ok("restore shop --backup early");
    assert!(!shop.has(CLUSTER, "late"));
    shop.ok(&format!("restore shop --time {}", policy["latestRestoreTime"]));
    assert!(shop.has(CLUSTER, "late"));
    shop.ok("verify-backups shop");
}

#[test]
fn a_cut_journal_fails_its_verification_and_its_restore() {
    let shop = Shop::region(&[]);
    shop.create();
    let policy: Value = serde_json::from_str(&shop.ok("backup-policy shop --enabled false")).expect("JSON");
    fs::write(first_entry(shop.folder(CLUSTER).join("backups")).join("changes"), "").expect("a file");

    for words in [&format!("restore shop --time {}", policy["latestRestoreTime"]), "verify-backups shop"] {
        let refusal = shop.run(words).expect_err(words);
        assert!(refusal.contains("it ends at byte 0"), "{refusal}");
    }
    assert!(shop.has(CLUSTER, "kept"));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn backups_that_cannot_be_written_show_in_exit_status_health_and_metrics() {
    let region = Region::start(&[]);
    region.run(&["create", "c", "--nodes", "1"]);
    region.run(&["backups", "c"]);
    let backups = first_entry(region.path("clusters")).join("backups");
    // A file takes the place of the next checkpoint.
    fs::write(backups.join(".scheduled"), "").expect("a file");
    fs::remove_dir_all(first_entry(backups.clone())).expect("a deletion");

    for command in ["backups", "health"] {
        let output = region.cluster(&[command, "c"]);
        assert!(!output.status.success() && format!("{output:?}").contains("scheduled"), "{output:?}");
    }
    let api = region.api();
    let request = Request::get(format!("{}/providers/Kelson.Clusters/metrics", api.subscription));
    let response = api.runtime.block_on(api.transport.call(request.body("".into()).expect("a request")));
    let metrics = api.runtime.block_on(response.expect("a response").into_body().collect()).expect("a body").to_bytes();
    let metrics = String::from_utf8_lossy(&metrics);
    assert!(metrics.contains("task=\"backups\"} 0") && metrics.contains("task=\"control-plane\"} 1"), "{metrics}");

    fs::remove_file(backups.join(".scheduled")).expect("a deletion");
    poll::until("backups work again", CHANGE, || {
        region.cluster(&["health", "c"]).status.success().then_some(()).ok_or(())
    });
    region.run(&["verify-backups", "c"]);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_that_cannot_be_deleted_fails_the_deletion_of_its_group_until_it_can() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("stop shop");
    let folder = shop.folder(CLUSTER);
    fs::remove_dir_all(&folder).and_then(|()| fs::write(&folder, "")).expect("a file in place of the folder");
    let deletion = shop.request(Method::DELETE, GROUP, Value::Null);
    let ended = shop
        .runtime
        .block_on(async { tokio::time::timeout(std::time::Duration::from_secs(CHANGE / 2), deletion).await });
    assert!(ended.expect("an end").expect_err("a failure").contains("ResourceGroupDeletionBlocked"));

    fs::remove_file(&folder).expect("a deletion");
    assert!(shop.run("start shop").expect_err("no start").contains("can only be deleted"));
    shop.call(Method::DELETE, GROUP, Value::Null).expect("a deletion");
}

#[test]
fn a_lock_ends_a_complete_deployment_before_its_first_deletion() {
    let shop = Shop::region(&[]);
    let put = |path: &str, body: Value| shop.call(Method::PUT, &format!("{GROUP}{path}"), body);
    let addresses = "/providers/Microsoft.Network/publicIPAddresses";
    for path in ["", &format!("{addresses}/a"), &format!("{addresses}/b")] {
        put(path, json!({"location": "westus2"})).expect(path);
    }
    let lock = format!("{addresses}/b/providers/Microsoft.Authorization/locks/keep");
    put(&lock, json!({"properties": {"level": "CanNotDelete"}})).expect("a lock");

    let deployment = "/providers/Microsoft.Resources/deployments/empty";
    // The record has the result.
    let _ = put(deployment, json!({"properties": {"mode": "Complete", "template": {"resources": []}}}));
    let get = |path: &str| shop.call(Method::GET, &format!("{GROUP}{path}"), Value::Null);
    poll::until("the deployment fails", CHANGE, || {
        let record = get(deployment)?.to_string();
        if record.contains("ScopeLocked") { Ok(()) } else { Err(record) }
    });
    get(&format!("{addresses}/a")).expect("the address without a lock");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_restore_that_does_not_start_gives_the_earlier_store_back() {
    let shop = Shop::region(&[]);
    shop.create();
    let channel = json!({"properties": {"autoUpgradeProfile": {"nodeOSUpgradeChannel": "NodeImage"}}});
    shop.call(Method::PUT, CLUSTER, channel).expect("a channel");
    shop.ok("backup shop early");
    shop.add("late");
    let damaged = shop.folder(CLUSTER).join("rotations.json");
    fs::write(&damaged, "").expect("a file");
    shop.run("restore shop --backup early").expect_err("no start");
    assert!(shop.run("health shop").expect_err("a failure").contains("upgrades wait"));

    fs::remove_file(damaged).expect("a deletion");
    shop.ok("start shop");
    assert!(shop.has(CLUSTER, "late"));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn three_members_replace_a_first_one_without_a_store_and_are_restored() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("tier shop standard");
    shop.ok("backup shop early");
    shop.add("late");
    shop.ok("stop shop");
    fs::remove_dir_all(shop.folder(CLUSTER).join("data")).expect("a deletion");
    shop.ok("start shop");
    assert!(shop.has(CLUSTER, "late"));
    poll::until("backups go on", CHANGE, || shop.run("health shop"));

    shop.ok("restore shop --backup early");
    assert!(shop.has(CLUSTER, "kept") && !shop.has(CLUSTER, "late"));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn backups_go_on_when_the_first_of_three_running_members_loses_its_store() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("tier shop standard");
    let folder = shop.folder(CLUSTER);
    // The store is lost only when the other members have their copies.
    poll::until("three members are healthy", CHANGE, || shop.run("health shop"));
    shop.add("late");
    fs::rename(folder.join("data"), folder.join("lost")).expect("a rename");
    poll::until("the first member is replaced", CHANGE, || {
        let members = fs::read_to_string(folder.join("members.json")).expect("the list of members");
        if members.contains("\"default\"") { Err(members) } else { Ok(()) }
    });
    poll::until("a backup succeeds", CHANGE, || shop.run("backup shop after"));
    poll::until("backups go on", CHANGE, || shop.run("health shop"));
    assert!(shop.has(CLUSTER, "late"));
}

#[test]
fn a_restore_can_be_undone_without_scheduled_backups() {
    let region = Region::start(&[]);
    region.run(&["create", "c", "--nodes", "1"]);
    let Some(kubectl) = crate::kubectl::Kubectl::new(&region.credentials("c")) else { return };
    region.run(&["backup-policy", "c", "--enabled", "false"]);
    region.run(&["backup", "c", "early"]);
    kubectl.ok(&["create", "configmap", "late"]);
    region.run(&["restore", "c", "--backup", "early"]);

    let backups = region.run(&["backups", "c"]);
    let saved = backups.split_whitespace().find(|word| word.starts_with("before-restore-")).expect(&backups);
    region.run(&["restore", "c", "--backup", saved]);
    kubectl.ok(&["get", "configmap", "late"]);
}

#[test]
fn a_restore_saves_the_current_state_or_is_refused_while_scheduled_backups_fail() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("backups shop");
    let backups = shop.folder(CLUSTER).join("backups");
    let scheduled = first_entry(backups.clone());
    shop.ok("backup shop early");
    // Files take the places of the next checkpoints.
    for name in [".scheduled", ".named"] {
        fs::write(backups.join(name), "").expect("a file");
    }
    fs::remove_dir_all(scheduled).expect("a deletion");
    shop.add("late");
    let refusal = shop.run("restore shop --backup early").expect_err("no restore");
    assert!(refusal.contains("cannot be saved") && shop.has(CLUSTER, "late"), "{refusal}");

    fs::remove_file(backups.join(".named")).expect("a deletion");
    shop.ok("restore shop --backup early");
    assert!(!shop.has(CLUSTER, "late"));
    let listed = shop.call(Method::GET, &format!("{CLUSTER}/backups"), Value::Null).expect("a list").to_string();
    let saved = listed.split('"').find(|word| word.starts_with("before-restore-")).expect(&listed);
    shop.ok(&format!("restore shop --backup {saved}"));
    assert!(shop.has(CLUSTER, "late"));
}

#[test]
fn a_lost_store_is_restored_without_scheduled_backups() {
    let shop = Shop::region(&[]);
    shop.create();
    shop.ok("backup-policy shop --enabled false");
    shop.ok("backup shop early");
    shop.ok("stop shop");
    fs::remove_dir_all(shop.folder(CLUSTER).join("data")).expect("a deletion");
    shop.run("start shop").expect_err("no start");
    shop.ok("restore shop --backup early");
    assert!(shop.has(CLUSTER, "kept"));
}
