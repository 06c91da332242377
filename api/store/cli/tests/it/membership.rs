//! The invariants of `docs/design/membership.md`.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::harness::Cluster;
use crate::poll;

#[test]
fn a_first_member_without_data_waits_for_silent_peers_and_then_replaces_itself() {
    let Some(mut cluster) = Cluster::started(3) else { return };
    cluster.eventually(0, "put key value");
    let before = cluster.eventually(0, "member list");
    (0..3).for_each(|member| cluster.kill(member));
    cluster.lose_data(0);

    cluster.start(0);
    cluster.wait_for_log(0, "does not answer");
    assert!(cluster.passes(0, "/livez") && !cluster.passes(0, "/readyz"));
    cluster.start_all();

    assert_eq!(cluster.eventually(0, "get key"), "key\nvalue\n");
    poll::until("one new ID among three", || {
        let after = cluster.eventually(0, "member list");
        after.lines().count() == 3 && after.lines().filter(|line| !before.contains(&line[..12])).count() == 1
    });
}

#[test]
fn a_running_member_is_neither_replaced_nor_outvoted_by_a_shrink() {
    let Some(mut cluster) = Cluster::started(3) else { return };
    let delayed = format!(r#"{{"join": {{"id": 7, "url": "{}"}}}}"#, cluster.peer_url(2));
    poll::until("a refusal", || cluster.request_on_peer_port(0, &delayed).contains("otherProcess"));
    poll::until("a refusal", || cluster.recover(0).unwrap_err().contains("needs no recovery"));

    cluster.kill(1);
    poll::until("a refusal", || cluster.shrink(2, "1ms").unwrap_err().contains("is not a healthy member"));
    assert_eq!(cluster.eventually(0, "member list").lines().count(), 3);
}

#[test]
fn a_new_cluster_acknowledges_no_write_before_most_members_have_joined() {
    let Some(mut cluster) = Cluster::new(2) else { return };
    // This candidate answers, but never learns where the founder is.
    let alone = format!("--initial-cluster m1={} --initial-cluster-state existing", cluster.peer_url(1));
    cluster.start_with(1, &format!("cluster run -- {alone}"));
    cluster.start(0);
    cluster.wait_for_log(0, "founding a new cluster");
    assert!(cluster.etcdctl(0, "put key value --command-timeout=2s").is_err());
    assert!(cluster.passes(0, "/livez") && !cluster.passes(0, "/readyz"));
}

#[test]
fn a_quorum_of_an_earlier_cluster_serves_no_client_beside_a_new_cluster() {
    let Some(mut cluster) = Cluster::started(3) else { return };
    cluster.eventually(0, "put key earlier");
    (0..3).for_each(|member| cluster.kill(member));
    cluster.lose_data(0);
    cluster.size = 1;
    cluster.start_all();
    cluster.eventually(0, "put key later");

    // A scale-up finds the old volumes.
    cluster.size = 3;
    (1..3).for_each(|member| cluster.start(member));
    (1..3).for_each(|member| cluster.wait_for_log(member, "the data of two clusters"));
    assert!(cluster.passes(1, "/livez") && !cluster.passes(1, "/readyz"));
    assert!(cluster.etcdctl(1, "put key split --command-timeout=1s").is_err());
    assert_eq!(cluster.eventually(0, "get key"), "key\nlater\n");

    cluster.lose_data(0);
    cluster.start_all();
    assert_eq!(cluster.eventually(0, "get key"), "key\nearlier\n");
}

#[test]
#[ignore = "slow; waits for the loss of a quorum, and forms a cluster twice"]
fn the_last_member_with_data_goes_on_only_on_request_and_when_the_others_are_empty() {
    let Some(mut cluster) = Cluster::started(3) else { return };
    cluster.eventually(2, "put key value");
    cluster.lose_data(0);
    cluster.lose_data(1);
    cluster.start(0);
    cluster.wait_for_log(0, "kelson-store cluster recover");
    assert!(cluster.recover(2).unwrap_err().contains("may still have data"));
    assert!(cluster.recover(0).unwrap_err().contains("has no data"));

    cluster.start(1);
    cluster.wait_for_log(1, "kelson-store cluster recover");
    cluster.recover(2).unwrap();
    cluster.start_all();
    assert_eq!(cluster.eventually(0, "get key"), "key\nvalue\n");
}

#[test]
fn a_snapshot_is_restored_only_when_no_member_has_data() {
    const RESTORING: &str = "cluster run --restore-from saved.db -- ";
    let Some(mut cluster) = Cluster::started(1) else { return };
    cluster.eventually(0, "put key saved");
    cluster.eventually(0, "snapshot save saved.db");
    cluster.wait("1m").unwrap();
    cluster.lose_data(0);
    cluster.start_with(0, "cluster run -- --initial-cluster-state existing");
    cluster.wait_for_log(0, "no member has data");
    assert!(cluster.wait("1ms").unwrap_err().contains("no quorum yet"));
    cluster.kill(0);

    cluster.size = 3;
    cluster.start_with(0, RESTORING);
    cluster.start_all();
    assert_eq!(cluster.eventually(2, "get key"), "key\nsaved\n");
    cluster.eventually(2, "put key newer");
    cluster.lose_data(0);
    cluster.start_with(0, RESTORING);
    assert_eq!(cluster.eventually(0, "get key"), "key\nnewer\n");
}

#[test]
fn settings_that_could_split_the_cluster_are_refused() {
    let Some(mut cluster) = Cluster::new(1) else { return };
    cluster.start(1);
    cluster.wait_for_log(1, "--initial-cluster must list m1=");
    cluster.start_with(0, "cluster run -- --force-new-cluster");
    cluster.wait_for_log(0, "could split this cluster");
}

#[test]
#[ignore = "slow; changes the members a dozen times"]
fn no_write_is_lost_in_a_generated_history_of_crashes_lost_volumes_and_scaling() {
    let seed = std::env::var("KELSON_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let Some(mut cluster) = Cluster::started(3) else { return };
    // Membership must work without a user.
    for line in ["user add root:secret", "auth enable"] {
        cluster.eventually(0, line);
    }

    for step in 0..12 {
        let member = random.random_range(0..cluster.size);
        cluster.eventually(member, &format!("--user root:secret put key{step} value"));
        if cluster.size == 1 || random.random_bool(0.5) {
            let size = (cluster.size + 2 * random.random_range(1..=2_usize)) % 6;
            println!("scaling to {size}");
            if size < cluster.size {
                cluster.shrink(size, "1m").unwrap();
                (size..cluster.size).for_each(|removed| cluster.kill(removed));
            }
            cluster.size = size;
        } else {
            println!("member {member} loses its data");
            cluster.lose_data(member);
        }
        (0..cluster.size).filter(|_| random.random_bool(0.25)).for_each(|crashed| cluster.kill(crashed));
        cluster.start_all();

        let last = cluster.size - 1;
        assert_eq!(cluster.eventually(last, "--user root:secret get --prefix key").matches("value").count(), step + 1);
        assert_eq!(cluster.eventually(last, "--user root:secret member list").lines().count(), cluster.size);
    }
}
