//! The invariants of the upgrade on simulated clusters, with seeded outages, elections and lost connections.
//! `make deployment-test` has real machines.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use kelson_server::cordon::{self, CORDONS_PATH, OWN_CORDON};
use kelson_wire::kube::{Body, BoxError, Transport, full};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::*;
use crate::remote::ssh::SIMULATED_SHELL;

const SEEDS: u64 = 24;
const MAX_COMMANDS: usize = 200;
/// Longest outage. The simulated time is the number of API requests.
const MAX_OUTAGE: u64 = 16;
const TIMEOUT: Duration = Duration::from_secs(300);
const EARLIER: &str = "v1.36.0";
const LATER: &str = "v1.37.0";

#[derive(Default)]
struct Machine {
    has_node: bool,
    /// Of the new package, once the machine was ready with it.
    digest: Option<String>,
    kubernetes: &'static str,
    ready_at: u64,
    is_unfinished: bool,
    is_cordoned: bool,
    has_own_cordon: bool,
    /// Whether an earlier command has left it out of service.
    was_interrupted: bool,
}

impl Machine {
    fn is_out_of_service(&self) -> bool {
        self.is_unfinished || self.has_own_cordon
    }

    fn is_upgraded(&self, kubernetes: &str) -> bool {
        self.digest.is_some() && self.kubernetes == kubernetes
    }
}

struct Cluster {
    random: StdRng,
    now: u64,
    /// The first `servers` are the servers. The name and the address of a machine end with its index.
    machines: Vec<Machine>,
    servers: usize,
    leader: usize,
    kubernetes: &'static str,
    wanted: &'static str,
    backups: usize,
    /// Whether the present command has made one.
    has_new_backup: bool,
    /// Whether the flags of the servers allow a move.
    can_move: bool,
    /// Whether the present command has lost a connection.
    has_failed: bool,
    /// Whether a server fails for good while another one is prepared, in place of all other accidents.
    loses_server: bool,
}

fn index_of(text: &str) -> usize {
    text[text.len() - 1..].parse().unwrap()
}

impl Cluster {
    fn generate(seed: u64) -> Cluster {
        let mut random = StdRng::seed_from_u64(seed);
        let servers = random.random_range(1..=5);
        let workers: usize = random.random_range(0..=2);
        let machine = |index: usize| Machine {
            has_node: index >= servers || random.random_bool(0.8),
            is_cordoned: random.random_bool(0.2),
            kubernetes: EARLIER,
            ..Machine::default()
        };
        Cluster {
            machines: (0..servers + workers).map(machine).collect(),
            wanted: if random.random() { LATER } else { EARLIER },
            random,
            now: 0,
            servers,
            leader: 0,
            kubernetes: EARLIER,
            backups: 0,
            has_new_backup: false,
            can_move: true,
            has_failed: false,
            loses_server: false,
        }
    }

    fn is_ready(&self, index: usize) -> bool {
        self.machines[index].ready_at <= self.now
    }

    fn other_servers(&self, index: usize) -> impl Iterator<Item = &Machine> {
        (0..self.servers).filter(move |other| *other != index).map(|other| &self.machines[other])
    }

    /// The command calls the first server.
    fn has_new_routes(&self) -> bool {
        self.machines[0].digest.is_some()
    }

    fn elect(&mut self) {
        self.leader = self.random.random_range(0..self.servers);
    }

    fn restart(&mut self, index: usize) {
        self.machines[index].ready_at = self.now + self.random.random_range(1..=MAX_OUTAGE);
    }

    fn disturb(&mut self, index: usize) {
        if self.loses_server {
            self.machines[(index + 1) % self.servers].ready_at = u64::MAX;
        } else if self.random.random_bool(0.3) {
            let server = self.random.random_range(0..self.servers);
            self.restart(server);
        }
    }

    fn assert_may_leave_service(&self, index: usize) {
        assert!(!self.has_failed, "a change follows a failure");
        assert!(self.backups > 0, "a change precedes the backup");
        assert!(self.other_servers(index).all(|other| other.ready_at <= self.now), "another server is not ready");
        for (other, machine) in self.machines.iter().enumerate() {
            assert!(other == index || !machine.is_out_of_service(), "two machines are out of service");
        }

        let is_last = |kubernetes: &str| self.other_servers(index).all(|other| other.is_upgraded(kubernetes));
        assert!(index < self.servers || is_last(self.wanted), "a worker is ahead of a server");
        if index == self.leader && !self.machines[index].was_interrupted {
            assert!(is_last(self.kubernetes), "the leader is not the last server");
        }
    }

    /// A connection can be lost before its operation, or after it.
    fn run_script(&mut self, host: &str, script: &str) -> Result<String> {
        let words: Vec<&str> = script.lines().next_back().unwrap().split(' ').collect();
        let is_lost = !self.loses_server && self.random.random_bool(if words[0] == "activate" { 0.2 } else { 0.02 });
        let is_run = !is_lost || self.random.random_bool(0.5);
        let output = if is_run { self.operate(index_of(host), &words) } else { String::new() };
        self.has_failed |= is_lost;
        ensure!(!is_lost, "the connection is lost");
        Ok(output)
    }

    fn facts(&self, index: usize) -> String {
        let machine = &self.machines[index];
        let mut lines = vec![format!("architecture=x86_64\nversion=0.2.0\naddresses=192.0.2.{index}")];
        lines.extend(machine.digest.iter().map(|digest| format!("kelson={digest}")));
        lines.extend(machine.is_unfinished.then(|| "unfinished=".to_owned()));
        lines.join("\n")
    }

    fn operate(&mut self, index: usize, words: &[&str]) -> String {
        match words {
            ["facts", _] => return self.facts(index),
            ["upload", ..] => return "0.3.0".into(),
            ["discard"] => {}
            ["unpack_archives"] => self.disturb(index),
            ["activate", _, _, packages @ ..] => {
                self.assert_may_leave_service(index);
                let nodes = self.machines.iter().filter(|machine| machine.has_node).count();
                let machine = &mut self.machines[index];
                let needs_drain = machine.has_node && nodes > 1 && !packages.is_empty();
                assert!(machine.is_cordoned || !needs_drain, "the node is not cordoned");
                machine.is_unfinished = true;
                machine.kubernetes = self.kubernetes;
                self.restart(index);
            }
            ["finish", _, _, packages @ ..] => {
                assert!(self.is_ready(index), "a machine is recorded before it is ready");
                let machine = &mut self.machines[index];
                machine.is_unfinished = false;
                machine.was_interrupted = false;
                if let ["kelson", digest] = packages {
                    machine.digest = Some((*digest).into());
                }
                self.elect();
            }
            _ => panic!("unknown operation {words:?}"),
        }
        String::new()
    }

    /// The condition stays while the kubelet is away. Only the Lease shows an outage.
    fn node(&self, index: usize) -> Value {
        let machine = &self.machines[index];
        let annotations = if machine.has_own_cordon { json!({OWN_CORDON: "true"}) } else { json!({}) };
        json!({
            "metadata": {"name": format!("m{index}"), "annotations": annotations},
            "spec": {"unschedulable": machine.is_cordoned},
            "status": {
                "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{index}")}],
                "conditions": [{"type": "Ready", "status": "True"}],
            },
        })
    }

    /// Every second server spends its outages as a learner that answers.
    fn server(&self, index: usize) -> Value {
        let is_learner = !self.is_ready(index) && index != self.leader && index.is_multiple_of(2);
        let role = if index == self.leader { "leader" } else { "voter" };
        json!({
            "name": format!("m{index}"),
            "url": format!("https://192.0.2.{index}:6443"),
            "role": if is_learner { "learner" } else { role },
            "ready": is_learner || self.is_ready(index),
        })
    }

    fn patch_node(&mut self, index: usize, patch: &Value) -> Value {
        let is_cordoned = patch["spec"]["unschedulable"] == true;
        if is_cordoned {
            self.assert_may_leave_service(index);
            self.disturb(index);
        }
        self.machines[index].is_cordoned = is_cordoned;
        self.machines[index].has_own_cordon = patch["metadata"]["annotations"][OWN_CORDON].is_string();
        self.node(index)
    }

    fn answer(&mut self, request: &Request<Bytes>) -> Value {
        self.now += 1;
        let path: Vec<&str> = request.uri().path().split('/').collect();
        match (request.method().as_str(), path.as_slice()) {
            ("GET", [.., "servers"]) => {
                json!({"servers": Vec::from_iter((0..self.servers).map(|index| self.server(index)))})
            }
            ("GET", [.., "kubernetes"]) => {
                let served = (0..self.servers).map(|index| (format!("m{index}"), self.machines[index].kubernetes));
                json!({"gitVersion": self.kubernetes, "servers": Value::from_iter(served)})
            }
            ("POST", [.., "kubernetes", _]) => {
                let are_new = self.machines[..self.servers].iter().all(|server| server.is_upgraded(EARLIER));
                assert!(are_new && !self.has_failed, "the cluster moves before all servers know the version");
                assert!(self.has_new_backup, "the cluster moves without a backup of this command");
                self.kubernetes = LATER;
                Value::Null
            }
            ("POST", [.., "backups"]) => {
                self.backups += 1;
                self.has_new_backup = true;
                json!("backup")
            }
            ("GET", [.., "nodes"]) => {
                let nodes = (0..self.machines.len()).filter(|index| self.machines[*index].has_node);
                json!({"metadata": {}, "items": Vec::from_iter(nodes.map(|index| self.node(index)))})
            }
            ("GET", [.., "nodes", name]) => self.node(index_of(name)),
            ("GET", [.., "kubernetes-check", version]) => json!(version),
            (method, [.., "cordons", name]) => {
                let patch = cordon::patch(&self.node(index_of(name)).into(), method == "PUT");
                patch.map(|patch| self.patch_node(index_of(name), &patch)).unwrap_or_default()
            }
            ("PATCH", [.., "nodes", name]) => {
                assert!(!self.has_new_routes(), "a cordon depends on admission");
                self.patch_node(index_of(name), &serde_json::from_slice(request.body()).unwrap())
            }
            ("GET", [.., "leases", name]) => {
                json!({"spec": {"renewTime": self.now.max(self.machines[index_of(name)].ready_at).to_string()}})
            }
            ("GET", [.., "pods"]) => json!({"metadata": {}, "items": []}),
            unknown => panic!("unknown request {unknown:?}"),
        }
    }

    fn begin_command(&mut self) {
        self.has_failed = false;
        self.has_new_backup = false;
        self.elect();
        for machine in &mut self.machines {
            machine.was_interrupted = machine.is_out_of_service();
        }
    }
}

#[derive(Clone)]
struct Simulation(Arc<Mutex<Cluster>>);

#[async_trait::async_trait]
impl Transport for Simulation {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let mut cluster = self.0.lock();
        let is_at = |route: &str| request.uri().path().starts_with(route);
        let (status, body) = if is_at(CORDONS_PATH) && !cluster.has_new_routes() {
            (404, Value::Null)
        } else if is_at(MOVE_CHECK_PATH) && !cluster.can_move {
            (409, json!({"message": "the flags do not suit"}))
        } else {
            (200, cluster.answer(&request))
        };
        Ok(Response::builder().status(status).body(full(body.to_string()))?)
    }
}

impl Simulation {
    fn cordons(&self) -> Vec<bool> {
        self.0.lock().machines.iter().map(|machine| machine.is_cordoned).collect()
    }

    async fn upgrade(&self, ready_timeout: Duration) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let package = folder.path().join("kelson-0.3.0-linux-amd64.tar.gz");
        std::fs::write(&package, "")?;
        let wanted = self.0.lock().wanted;
        let options = UpgradeOptions {
            to_kubernetes: Some(wanted.parse().unwrap()),
            restart_command: Some("true".into()),
            drain_timeout: TIMEOUT,
            ready_timeout,
            ..UpgradeOptions::default()
        };
        self.0.lock().begin_command();

        let transport: Arc<dyn Transport> = Arc::new(self.clone());
        let api = ClusterApi::new("test", Box::new(move || Ok(transport.clone())));
        let status = api.status().await?;
        let packages = Packages::read(&[package])?;
        let command =
            async { ClusterUpgrade::plan(options, EmptyDirs::Refuse, &packages, api, status).await?.execute().await };
        let cluster = self.0.clone();
        let shell = move |host: &str, script: &str| cluster.lock().run_script(host, script);
        SIMULATED_SHELL.scope(Box::new(shell), Box::pin(command)).await
    }
}

#[tokio::test]
async fn repeated_commands_keep_the_order_and_the_quorum_until_all_machines_are_upgraded() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let simulation = Simulation(Arc::new(Mutex::new(Cluster::generate(seed))));
        let cordons = simulation.cordons();
        let mut commands = 0;
        while let Err(error) = simulation.upgrade(TIMEOUT).await {
            commands += 1;
            assert!(commands < MAX_COMMANDS, "{error:#}");
        }

        assert_eq!(simulation.cordons(), cordons, "the cordons are not those of the user");
        let cluster = simulation.0.lock();
        assert!(!cluster.has_failed, "a failure is not reported");
        assert!(cluster.machines.iter().all(|one| one.is_upgraded(cluster.wanted) && !one.is_out_of_service()));
    }
}

#[tokio::test]
async fn a_server_that_stays_away_stops_the_upgrade_before_the_next_restart() {
    let cluster = (0..SEEDS).map(Cluster::generate).find(|cluster| cluster.servers == 3).unwrap();
    let simulation = Simulation(Arc::new(Mutex::new(Cluster { loses_server: true, ..cluster })));
    let error = format!("{:#}", simulation.upgrade(Duration::from_secs(1)).await.unwrap_err());
    assert!(error.contains("checking the"), "{error}");
    assert!(!simulation.0.lock().machines.iter().any(Machine::is_out_of_service));
}

#[tokio::test]
async fn a_move_that_the_servers_refuse_displaces_no_backup() {
    let cluster = Cluster { wanted: EARLIER, can_move: false, ..Cluster::generate(0) };
    let simulation = Simulation(Arc::new(Mutex::new(cluster)));
    for _ in 0..MAX_COMMANDS {
        match simulation.upgrade(TIMEOUT).await {
            Ok(()) => simulation.0.lock().wanted = LATER,
            Err(error) if error.to_string().contains("do not suit") => {
                return assert!(!simulation.0.lock().has_new_backup);
            }
            Err(_) => {}
        }
    }
    panic!("the move is not refused");
}
