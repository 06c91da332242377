//! `kelson server` without nodes: joins, refusals, rotations, and the loss of servers. `make high-availability` has
//! real nodes and continuous load.

mod account_keys;
mod admission;
mod credentials;
mod custom_ca;
pub mod data;
mod diagnosis;
pub mod fixture;
mod load_balancer;
pub mod machine;
mod monitoring;
mod node_view;
mod nodes;
mod preflight;
mod preshared_token;
mod remedies;
mod restarts;
mod token_rotation;

use std::net::TcpListener;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_wire::kube::{ApiError, Gvr, Kubeconfig};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::cluster::START;
use crate::poll;
use crate::program::Program;
pub use machine::client;
use machine::{API_PORT, Machine, PEER_PORT, files};

const PASSWORD: &str = "a password that no file may have";
const QUIET: &str = "--disable=dns,load-balancer,local-storage";

/// Waits until all these servers are ready voters, and returns the name of the leader.
fn leader(machines: &[Machine]) -> String {
    poll::until("all servers are ready", START, || {
        let servers = machines[0].status()?.servers;
        let is_complete = servers.len() == machines.len() && servers.iter().all(|server| server.ready);
        let leader = servers.iter().find(|server| is_complete && server.role == "leader");
        leader.map(|leader| leader.name.clone()).ok_or(format!("{servers:?}"))
    })
}

/// Waits until a request has this status code.
fn expect_code(runtime: &Runtime, config: &Kubeconfig, path: &str, expected: u16) {
    poll::until(&format!("{expected} at {path}"), START, || {
        match runtime.block_on(client(config).get_path::<Value>(path, &[])) {
            Ok(_) if expected == 200 => Ok(()),
            Err(ApiError::Status { code, .. }) if code == expected => Ok(()),
            other => Err(other),
        }
    });
}

fn create(runtime: &Runtime, machine: &Machine, gvr: &Gvr, namespace: &str, mut object: Value) {
    (object["apiVersion"], object["kind"]) = ("v1".into(), gvr.kind.into());
    poll::until("an object is created", START, || {
        match runtime.block_on(client(&machine.kubeconfig()).create::<Value>(gvr, namespace, &object)) {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => Ok(()),
        }
    });
}

/// Waits until the controllers give a new namespace its account.
fn expect_controllers(runtime: &Runtime, machine: &Machine, namespace: &str) {
    create(runtime, machine, &Gvr::NAMESPACES, "", json!({"metadata": {"name": namespace}}));
    let account = Gvr::SERVICE_ACCOUNTS.path(namespace, "default", "");
    expect_code(runtime, &machine.kubeconfig(), &account, 200);
}

fn expect_password(runtime: &Runtime, machine: &Machine) {
    let secret = poll::until("the Secret is read", START, || {
        runtime.block_on(client(&machine.kubeconfig()).get::<Value>(&Gvr::SECRETS, "default", "password"))
    });
    assert_eq!(secret["data"]["key"], STANDARD.encode(PASSWORD));
}

fn rotate(machine: &Machine, kind: &str) {
    // The request fails during an election.
    poll::until("the rotation ends", START, || machine.admin(&["rotate", kind, "--timeout=2m"]));
}

fn refused_joins_name_the_remedy_and_leave_nothing(first: &Machine, token: &str) {
    let other = Machine::new("other");
    let url = first.url();
    let (pin, _) = token.split_once("::").expect("two parts");
    let refused = |token: &str, flags: &[&str], remedy: &str| {
        other.expect_refusal(&[&["--join", &url, "--token", token], flags].concat(), remedy);
    };
    refused(&format!("{pin}::server:wrong"), &[], "the token is wrong: `kelson server token`");
    refused(&format!("{pin}::abcdef.0123456789abcdef"), &[], "this token is for workers");
    refused(&token.replace(&pin[3..], &"0".repeat(64)), &[], "another cluster");
    refused(token, &["--name", first.name], "`kelson server remove first`");
    refused(token, &["--service-cidr", "10.7.0.0/16"], "the cluster has --service-cidr 10.96.0.0/12");
    refused(token, &["--advertise-address", &Machine::new("unused").address], "correct --advertise-address");
    refused(token, &["--kube-apiserver-arg", "client-ca-file=x"], "decides client-ca-file itself");
    for (port, flag) in [(API_PORT, "--api-port"), (PEER_PORT, "--peer-port")] {
        let _taken = TcpListener::bind((other.address.as_str(), port)).expect("a port of this test");
        refused(token, &[], flag);
    }
    assert_eq!(leader(std::slice::from_ref(first)), "first");
}

fn only_administrators_manage_the_servers(runtime: &Runtime, first: &Machine) {
    let anonymous = first.kubeconfig().anonymous();
    let token = poll::until("a token for workers", START, || {
        let life = std::time::Duration::from_secs(3600);
        runtime.block_on(kelson_node::credentials::create_token(&client(&first.kubeconfig()), life))
    });
    let worker = Kubeconfig { token, ..anonymous.clone() };
    expect_code(runtime, &anonymous, "/kelson/v1/cluster", 401);
    expect_code(runtime, &worker, "/kelson/v1/cluster", 200);
    expect_code(runtime, &worker, "/kelson/v1/join", 401);
    let routes = [
        "servers",
        "rotation",
        "keys",
        "key-uses",
        "key-failures",
        "key-failures/own",
        "kubernetes-check/1.37",
        "tunnel",
        "metrics",
    ];
    for path in routes.map(|name| format!("/kelson/v1/{name}")) {
        expect_code(runtime, &anonymous, &path, 401);
        expect_code(runtime, &worker, &path, 403);
    }
    nodes::no_machine_takes_the_place_of_a_node(runtime, first, &worker);
}

fn lost_data_and_a_late_join_start_no_other_cluster(stopped: &Machine, url: &str) {
    let refused = |machine: &Machine, flags: &[&str], remedy: &str| {
        let mut program = machine.begin(flags);
        assert!(!program.ended(START).success() && program.output().contains(remedy), "{}", program.output());
    };
    let token = stopped.admin(&["token"]).expect("a token");
    std::fs::remove_dir_all(stopped.data().join("store")).expect("the store is deleted");
    refused(stopped, &[], "is missing or empty");
    std::fs::remove_file(stopped.data().join("member.json")).expect("the identity is deleted");
    refused(stopped, &[], "has the token of an earlier cluster");
    assert_eq!(stopped.admin(&["token"]).as_ref(), Ok(&token));

    std::fs::remove_file(stopped.data().join("server-token")).expect("the token is deleted");
    let mut founder = stopped.begin(&[]);
    founder.wait_until_ready(START);
    founder.kill();
    refused(stopped, &["--join", url, "--token", &token], "has a cluster of its own");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn three_servers_join_rotate_their_keys_and_replace_their_leader() {
    let runtime = Runtime::new().expect("a runtime");
    let mut machines = Vec::from(["first", "second", "third"].map(Machine::new));
    machines[0].start(&["--disable=dns,load-balancer,local-storage"]);
    let url = machines[0].url();
    let token = machines[0].admin(&["token"]).expect("a token");
    refused_joins_name_the_remedy_and_leave_nothing(&machines[0], &token);
    only_administrators_manage_the_servers(&runtime, &machines[0]);
    let secret = json!({"metadata": {"name": "password"}, "stringData": {"key": PASSWORD}});
    create(&runtime, &machines[0], &Gvr::SECRETS, "default", secret);
    machines[1..].iter_mut().for_each(|machine| machine.join(&url, &token));
    leader(&machines);
    for file in files(&machines[0].data().join("store")) {
        let content = String::from_utf8_lossy(&std::fs::read(&file).unwrap_or_default()).into_owned();
        for clear in [PASSWORD, &STANDARD.encode(PASSWORD), "PRIVATE KEY"] {
            assert!(!content.contains(clear), "{} has {clear}", file.display());
        }
    }

    let before = machines[2].kubeconfig();
    for (machine, kind) in machines.iter().zip(["encryption-key", "ca", "token"]) {
        rotate(machine, kind);
    }
    // The old CA still verifies the server, and its clients are refused.
    expect_code(&runtime, &before, "/api/v1/namespaces", 401);
    let current = machines[0].kubeconfig();
    poll::until("aggregated API servers trust only the new CA", START, || {
        let client = client(&current);
        let name = "extension-apiserver-authentication";
        let published = runtime.block_on(client.get::<Value>(&Gvr::CONFIG_MAPS, "kube-system", name));
        let bundle = published.map(|map| map["data"]["client-ca-file"].as_str().map(|text| text.as_bytes().to_vec()));
        if matches!(&bundle, Ok(Some(pem)) if *pem == current.certificate_authority) { Ok(()) } else { Err(bundle) }
    });
    let new_token = machines[2].admin(&["token"]).expect("a token");
    assert!(token.split("::").zip(new_token.split("::")).all(|(old, new)| old != new));

    let name = leader(&machines);
    let mut lost = machines.remove(machines.iter().position(|machine| machine.name == name).expect("a server"));
    lost.program.take().expect("it runs").kill();
    expect_controllers(&runtime, &machines[0], "after-the-loss");
    poll::until("the removal", START, || match machines[0].admin(&["remove", &name]) {
        Err(error) if !error.contains("there is no server") => Err(error),
        _ => Ok(()),
    });
    let mut returned = lost.begin(&[]);
    assert_eq!(returned.ended(START).code(), Some(3), "the status that ends the restarts of its unit");
    assert!(returned.output().contains("this server was removed from its cluster"), "{}", returned.output());
    std::fs::remove_dir_all(lost.data().join("store")).expect("the store is deleted");
    std::fs::remove_file(lost.data().join("member.json")).expect("the identity is deleted");
    leader(&machines);
    lost.join(&machines[1].url(), &new_token);
    expect_password(&runtime, &lost);

    machines.clear();
    let mut program = lost.program.take().expect("it runs");
    program.signal(libc::SIGTERM);
    assert!(program.ended(START).success(), "{}", program.output());
    lost.admin(&["reset"]).expect("a cluster of one");
    lost.start(&[]);
    expect_password(&runtime, &lost);
    expect_controllers(&runtime, &lost, "after-the-reset");
    lost.program.take().expect("it runs").kill();
    lost_data_and_a_late_join_start_no_other_cluster(&lost, &url);
}
