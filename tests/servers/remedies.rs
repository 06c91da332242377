//! The commands that messages name are taken from them, and run in that situation.

use super::fixture::{Fixture, outcome, printed, write_ca};
use super::*;
use crate::kubectl::Kubectl;

const SERVER: &str = "kelson server";

/// Deletes the files of a message with "delete A and B in FOLDER".
fn delete_named_files(machine: &Machine, message: &str) {
    let pattern = regex::Regex::new(r"delete (\S+) and (\S+) in ([^ ,]+)").expect("a valid pattern");
    let (_, [store, member, folder]) = pattern.captures(message).expect(message).extract();
    assert_eq!(machine.data(), std::path::Path::new(folder));
    std::fs::remove_dir_all(machine.data().join(store)).expect("the store");
    std::fs::remove_file(machine.data().join(member)).expect("the record");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_remedies_for_joins_and_removals_work() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let url = cluster.server.url();
    let token = cluster.token();
    let mut second = Machine::new("second");
    let wrong = format!("--token={token}0");
    let of_workers = format!("--token={}::abcdef.0123456789abcdef", token.split("::").next().expect("a hash"));
    for flags in [&[][..], &[wrong.as_str()], &[of_workers.as_str()]] {
        let refusal = outcome(&mut second.begin(&[&["--join", &url], flags].concat())).expect_err("no valid token");
        assert_eq!(cluster.succeed(&printed(&refusal, SERVER)), token);
    }

    outcome(&mut second.begin(&[QUIET])).expect("a first start without --join");
    delete_named_files(&second, &outcome(&mut cluster.begin_join(&second, &[])).expect_err("it has a cluster"));
    cluster.join(&mut second);
    let unknown = cluster.server.admin(&["remove", "secnod"]).expect_err("a mistyped name");
    assert!(cluster.succeed(&printed(&unknown, SERVER)).contains("second"));

    let mut namesake = Machine::new("second");
    let clash = outcome(&mut cluster.begin_join(&namesake, &[])).expect_err("the name is taken");
    cluster.succeed(&printed(&clash, SERVER));
    cluster.join(&mut namesake);

    namesake.program = None;
    let without_quorum = cluster.server.admin(&["remove", "second"]).expect_err("one of two is lost");
    cluster.server.program = None;
    cluster.server.admin(&printed(&without_quorum, SERVER)).expect("the remedy");
    cluster.assert_serves();

    let mut removed = second.program.take().expect("it has run");
    removed.ended(START);
    delete_named_files(&second, &removed.output());
    cluster.join(&mut second);
    cluster.assert_servers(&["first", "second"]);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_removal_that_would_cost_the_quorum_names_the_server_to_remove_first() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let mut others = ["second", "third"].map(Machine::new);
    others.iter_mut().for_each(|machine| cluster.join(machine));
    others[1].program = None;
    cluster.assert_serves();

    let refusal = cluster.server.admin(&["remove", "second"]).expect_err("it is needed for the quorum");
    let list = cluster.succeed(&printed(&refusal, SERVER));
    let mut rows = list.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    cluster.succeed(&["remove", rows.find(|row| row[2] == "no").expect(&list)[0]]);
    cluster.succeed(&["remove", "second"]);
    cluster.assert_serves();
}

#[test]
fn the_remedies_for_a_taken_name_or_address_of_a_node_work() {
    let mut cluster = Fixture::start(Machine::new("only"), &[]);
    let Some(kubectl) = Kubectl::new(&cluster.server.data().join("admin.kubeconfig")) else { return };
    let worker = cluster.worker();
    assert_eq!(cluster.claim(&worker, "claimed", "earlier").0, 200);
    let addressed = json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.9"}]});

    for (name, node, status) in [("claimed", "a", json!({})), ("b", "b", json!({})), ("new", "c", addressed)] {
        cluster.create(&Gvr::NODES, json!({"metadata": {"name": node}, "status": status}));
        kubectl.ok(&printed(&cluster.claim(&worker, name, "later").1, "kubectl"));
        cluster.until("the claim", |cluster| match cluster.claim(&worker, name, "later") {
            (200, _) => Ok(()),
            refusal => Err(refusal),
        });
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_remedies_for_keys_work() {
    let machine = Machine::new("first");
    machine.configure("");
    machine.admin(&["import-ca", "--ca-cert", &write_ca(&machine, 30)]).expect("an import");
    let mut cluster = Fixture::start(machine, &[]);
    let program = cluster.server.program.as_mut().expect("it runs");
    program.wait_for("your CA or an issuer of it ends", START);
    let warning = program.output();
    let next = write_ca(&cluster.server, 400);
    let filled = warning.replace("CERTIFICATE", &next).replace("KEY", &next);
    cluster.succeed(&printed(&filled, SERVER));

    // A node that does not report keeps the rotation at its first step.
    cluster.create(&Gvr::NODES, json!({"metadata": {"name": "a", "labels": {"kelson.dev/containers": "real"}}}));
    cluster.server.admin(&["rotate", "ca", "--generate", "--timeout=1s"]).expect_err("it waits");
    let mut second = Machine::new("second");
    let of_join = outcome(&mut cluster.begin_join(&second, &[])).expect_err("a rotation is under way");
    let of_rotation = cluster.server.admin(&["rotate", "token"]).expect_err("a rotation is under way");
    assert_eq!(printed(&of_join, SERVER), printed(&of_rotation, SERVER));
    cluster.send(&cluster.server.kubeconfig(), "DELETE", "/api/v1/nodes/a", &Value::Null);
    cluster.succeed(&printed(&of_join, SERVER));
    cluster.join(&mut second);

    let too_many = cluster.until("the limit of earlier keys", |cluster| {
        let error = cluster.server.admin(&["rotate", "service-account-key"]).err();
        error.filter(|error| error.contains("earlier keys still verify")).ok_or("it is not reached")
    });
    cluster.succeed(&printed(&too_many, SERVER));
    rotate(&cluster.server, "service-account-key");
}

#[test]
fn one_of_two_servers_is_not_uninstalled_while_the_other_needs_its_vote() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    let mut second = Machine::new("second");
    cluster.join(&mut second);
    data::stop(&mut second);
    let uninstall = || {
        let mut command = std::process::Command::new("unshare");
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        command.args([crate::cluster::KELSON, "uninstall", "--yes", "--data-dir"]).arg(second.data());
        String::from_utf8_lossy(&command.output().expect("kelson runs").stderr).into_owned()
    };
    let refusal = uninstall();
    assert!(refusal.contains("no quorum without this one") && second.data().join("member.json").exists(), "{refusal}");

    data::stop(&mut cluster.server);
    cluster.server.admin(&printed(&refusal, "kelson server")).expect("a reset");
    cluster.assert_serves();
    let errors = uninstall();
    assert!(!second.data().join("member.json").exists(), "{errors}");
}
