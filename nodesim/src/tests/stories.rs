//! Golden tests: scripted events for a few nodes, with all API calls of the agents in virtual time.
//!
//! A story is a text file in `tests/stories`. Lines with `>` are commands, with indented YAML. All other lines are the
//! expected calls. `UPDATE_STORIES=1` rewrites the files.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use kelson_wire::kube::Keyed;
use serde_json::{Map, Value, json};

use crate::Millis;
use crate::agents::{Agents, CallError, Request};
use crate::config::{Config, Timings};
use crate::logs::reader::LogNext;
use crate::logs::tail::{LogOptions, Tail};
use crate::node::{Mode, format_time};
use crate::pod_update::PodUpdate;
use crate::sources::{Source, SourceKind};
use crate::view::Written;
use crate::vm::class::VmOptions;

/// 2026-01-01T00:00:00Z.
const EPOCH: Millis = 1_767_225_600_000;

struct Simulation {
    config: Config,
    agents: Agents,
    now: Millis,
    pods: BTreeMap<String, Value>,
    nodes: BTreeMap<String, Value>,
    leases: BTreeMap<String, u64>,
    revision: u64,
    uids: u64,
    show_nodes: bool,
    events: bool,
    /// Number of calls that will fail.
    failing: usize,
    out: String,
}

impl Simulation {
    fn new(config: Config) -> Simulation {
        let agents = Agents::new(&config, &config.checked_sizes().unwrap(), 10250, EPOCH);
        Simulation {
            config,
            agents,
            now: EPOCH,
            pods: BTreeMap::new(),
            nodes: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: 1,
            uids: 0,
            show_nodes: false,
            events: false,
            failing: 0,
            out: String::new(),
        }
    }

    fn log(&mut self, text: &str) {
        let at = self.now - EPOCH;
        writeln!(self.out, "{:>7}.{:03} {text}", at / 1000, at % 1000).unwrap();
    }

    fn meta(&mut self, object: &mut Value) {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
    }

    fn written(&self, object: &Value) -> Written {
        serde_json::from_value(object.clone()).unwrap()
    }

    fn update_pod(&mut self, key: &str) {
        let text = self.pods[key].to_string();
        // A server can send each version in either form.
        let update = match self.revision % 2 {
            0 => PodUpdate::decode(&text),
            _ => PodUpdate::decode_tree(&kelson_tree::parse(text.as_bytes()).unwrap()),
        };
        self.agents.pod_received(self.now, &update.unwrap());
    }

    /// Runs until nothing is due before `until`.
    fn run(&mut self, until: Millis) {
        loop {
            self.agents.advance(self.now);
            while let Some(call) = self.agents.next_call(self.now) {
                let respond = self.respond(&call.request);
                self.agents.handle_response(self.now, &call, respond);
            }
            for kind in self.agents.runtime.sources.take_requested() {
                self.agents.sources_synced(self.now, kind);
            }
            for event in self.agents.runtime.events.take() {
                if self.events {
                    let kind = if event.warning { "Warning" } else { "Normal" };
                    self.log(&format!("event {kind} {}: {}", event.reason, event.message));
                }
            }
            match self.agents.next_deadline().filter(|at| *at <= until) {
                Some(at) => self.now = self.now.max(at),
                None => break self.now = until,
            }
        }
    }

    fn respond(&mut self, request: &Request) -> Result<Written, CallError> {
        if self.failing > 0 {
            self.failing -= 1;
            self.log("a call fails");
            return Err(CallError::Retry);
        }
        match request {
            Request::CreateNode(node) => {
                let mut node = node.clone();
                let name = node["metadata"]["name"].as_str().unwrap().to_string();
                if self.nodes.contains_key(&name) {
                    return Err(CallError::Exists);
                }
                self.uids += 1;
                node["metadata"]["uid"] = json!(format!("node-uid-{}", self.uids));
                self.meta(&mut node);
                if self.show_nodes {
                    let status = &node["status"];
                    let text = format!(
                        "create node {name}: cpu {} of {}, memory {} of {}, pods {}, CIDR {}, Ready {}",
                        status["allocatable"]["cpu"].as_str().unwrap(),
                        status["capacity"]["cpu"].as_str().unwrap(),
                        status["allocatable"]["memory"].as_str().unwrap(),
                        status["capacity"]["memory"].as_str().unwrap(),
                        status["allocatable"]["pods"].as_str().unwrap(),
                        node["spec"]["podCIDR"].as_str().unwrap(),
                        condition(status, "Ready"),
                    );
                    self.log(&text);
                }
                self.nodes.insert(name, node.clone());
                self.agents.node_updated(self.now, serde_json::from_value(node.clone()).unwrap());
                Ok(self.written(&node))
            }
            Request::NodeStatus { name, patch } => {
                let Some(node) = self.nodes.get_mut(&**name) else { return Err(CallError::NotFound) };
                merge(&mut node["status"], &patch["status"]);
                let node = node.clone();
                if self.show_nodes {
                    self.log(&format!("status of node {name}: Ready {}", condition(&node["status"], "Ready")));
                }
                self.agents.node_updated(self.now, serde_json::from_value(node.clone()).unwrap());
                Ok(self.written(&node))
            }
            Request::CreateLease(lease) => {
                let lease: Value = serde_json::from_str(lease.get()).unwrap();
                let name = lease["metadata"]["name"].as_str().unwrap().to_string();
                if self.show_nodes {
                    self.log(&format!(
                        "create lease {name}, owned by {}",
                        lease["metadata"]["ownerReferences"][0]["uid"]
                    ));
                }
                if self.leases.contains_key(&name) {
                    return Err(CallError::Exists);
                }
                self.lease(name)
            }
            Request::ReadLease { name } => {
                if self.show_nodes {
                    self.log(&format!("read lease {name}"));
                }
                let version = *self.leases.get(&**name).ok_or(CallError::NotFound)?;
                Ok(serde_json::from_value(json!({"metadata": {"resourceVersion": version.to_string()}})).unwrap())
            }
            Request::RenewLease { name, lease } => {
                let lease: Value = serde_json::from_str(lease.get()).unwrap();
                if self.show_nodes {
                    self.log(&format!("renew lease {name}"));
                }
                let version = *self.leases.get(&**name).ok_or(CallError::NotFound)?;
                if lease["metadata"]["resourceVersion"] != json!(version.to_string()) {
                    return Err(CallError::Conflict);
                }
                self.lease(name.to_string())
            }
            Request::KwokLease(_) | Request::ListPods { .. } => panic!("no story has a Node for KWOK"),
            Request::PodStatus { key, patch } => {
                let patch: Value = serde_json::from_str(patch.get()).unwrap();
                let Some(pod) = self.pods.get_mut(&**key) else { return Err(CallError::NotFound) };
                if pod["metadata"]["uid"] != patch["metadata"]["uid"] {
                    return Err(CallError::Conflict);
                }
                merge(&mut pod["status"], &patch["status"]);
                let text = format!("{key}: {}", summary(&patch["status"]));
                self.log(&text);
                self.update_pod(key);
                Ok(Written::default())
            }
            Request::DeletePod { key, uid } => {
                let Some(pod) = self.pods.get(&**key) else { return Err(CallError::NotFound) };
                assert_eq!(pod["metadata"]["uid"], json!(&**uid));
                let finalizers = pod["metadata"]["finalizers"].as_array().is_some_and(|list| !list.is_empty());
                self.log(&format!("{key}: deleted"));
                if !finalizers {
                    self.pods.remove(&**key);
                    self.agents.pod_deleted(key, uid);
                }
                Ok(Written::default())
            }
        }
    }

    fn lease(&mut self, name: String) -> Result<Written, CallError> {
        self.revision += 1;
        self.leases.insert(name, self.revision);
        Ok(serde_json::from_value(json!({"metadata": {"resourceVersion": self.revision.to_string()}})).unwrap())
    }

    fn command(&mut self, words: &[&str], yaml: &str) {
        match words {
            ["pod", name, rest @ ..] => {
                let mut pod: Value = kelson_common::yaml::decode(yaml.as_bytes()).unwrap();
                self.uids += 1;
                let key = format!("default/{name}");
                let node = rest.first().copied().unwrap_or("node-00000");
                let meta = pod.as_object_mut().unwrap().entry("metadata").or_insert_with(|| json!({}));
                meta["name"] = json!(name);
                meta["namespace"] = json!("default");
                meta["uid"] = json!(format!("uid-{}", self.uids));
                meta["generation"] = json!(1);
                pod["spec"]["nodeName"] = json!(node);
                pod["status"] = json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "True"}]});
                self.meta(&mut pod);
                self.pods.insert(key.clone(), pod);
                self.update_pod(&key);
            }
            ["run", length] => {
                let length = crate::shell::sleep_duration(&[length.to_string()]).unwrap();
                self.run(self.now + length);
            }
            ["delete", name, rest @ ..] => {
                let grace: u64 = rest.first().map_or(30, |grace| grace.parse().unwrap());
                let key = format!("default/{name}");
                let now = self.now;
                let pod = self.pods.get_mut(&key).unwrap();
                pod["metadata"]["deletionTimestamp"] = json!(format_time(now + grace * 1000));
                pod["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
                self.update_pod(&key);
            }
            ["annotate", name, annotation] => {
                let (key, value) = annotation.split_once('=').unwrap();
                let pod = format!("default/{name}");
                self.pods.get_mut(&pod).unwrap()["metadata"]["annotations"][key] = json!(value);
                self.update_pod(&pod);
            }
            ["image", name, image] => {
                let key = format!("default/{name}");
                let pod = self.pods.get_mut(&key).unwrap();
                pod["spec"]["containers"][0]["image"] = json!(image);
                pod["metadata"]["generation"] = json!(pod["metadata"]["generation"].as_u64().unwrap() + 1);
                self.update_pod(&key);
            }
            ["logs", name, container, rest @ ..] => {
                let options = LogOptions::parse(rest.first().unwrap_or(&""), self.now).unwrap();
                let (pod, node) = self.agents.find("default", name).unwrap();
                let text = match pod.log(container, options.previous, node, &self.agents.runtime.timings) {
                    Err((status, message)) => format!("  | {} {message}\n", status.as_u16()),
                    Ok(reader) => {
                        let mut tail = Tail::new(reader, options);
                        let mut text = String::new();
                        while let LogNext::Line(at, line) = tail.next(self.now) {
                            text.push_str("  | ");
                            tail.render(at, &line, &mut text);
                        }
                        text
                    }
                };
                self.out.push_str(&text);
            }
            ["restart"] => {
                // The new process knows only the API objects.
                self.agents = Agents::new(&self.config, &self.config.checked_sizes().unwrap(), 10250, self.now);
                for node in self.nodes.values() {
                    self.agents.node_updated(self.now, serde_json::from_value(node.clone()).unwrap());
                }
                for key in self.pods.keys().cloned().collect::<Vec<_>>() {
                    self.update_pod(&key);
                }
                self.agents.start(self.now);
            }
            ["remove", "node", name] => {
                let node = self.nodes.remove(*name).unwrap();
                self.leases.remove(*name);
                self.agents.node_deleted(name, node["metadata"]["uid"].as_str().unwrap());
            }
            ["doubt", name] => {
                let node = self.nodes.get_mut(*name).unwrap();
                merge(&mut node["status"], &json!({"conditions": [{"type": "Ready", "status": "Unknown"}]}));
                let node = node.clone();
                self.agents.node_updated(self.now, serde_json::from_value(node).unwrap());
            }
            ["taint", name, key] => {
                let node = self.nodes.get_mut(*name).unwrap();
                node["spec"]["taints"] = json!([{"key": key, "effect": "NoExecute"}]);
                let node = node.clone();
                self.agents.node_updated(self.now, serde_json::from_value(node).unwrap());
            }
            ["crash", name] => self.agents.set_mode(name, Mode::Crashed, self.now).unwrap(),
            ["partition", name] => self.agents.set_mode(name, Mode::Partitioned, self.now).unwrap(),
            ["resume", name] => self.agents.set_mode(name, Mode::Up, self.now).unwrap(),
            ["gone", name] => {
                let key = format!("default/{name}");
                let pod = self.pods.remove(&key).unwrap();
                self.agents.pod_deleted(&key, pod["metadata"]["uid"].as_str().unwrap());
            }
            ["configmap", name, entries @ ..] => {
                let entry =
                    |text: &&str| text.split_once('=').map(|(key, value)| (key.into(), value.as_bytes().into()));
                let data = Source::Data(entries.iter().filter_map(entry).collect());
                let key = format!("default/{name}").into();
                self.agents.source_changed(self.now, SourceKind::ConfigMap, key, Some(data));
            }
            ["debug", name, container] => {
                let key = format!("default/{name}");
                let pod = self.pods.get_mut(&key).unwrap();
                pod["spec"]["ephemeralContainers"] = json!([{"name": container, "image": "busybox", "stdin": true}]);
                pod["metadata"]["generation"] = json!(pod["metadata"]["generation"].as_u64().unwrap() + 1);
                self.update_pod(&key);
            }
            ["resize", name, cpu] => {
                let key = format!("default/{name}");
                let pod = self.pods.get_mut(&key).unwrap();
                pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = json!(cpu);
                pod["metadata"]["generation"] = json!(pod["metadata"]["generation"].as_u64().unwrap() + 1);
                self.update_pod(&key);
            }
            ["conditions", name] => {
                let conditions = self.pods[&format!("default/{name}")]["status"]["conditions"].as_array().unwrap();
                for condition in conditions.iter().filter(|condition| condition["reason"].is_string()) {
                    let words = ["type", "reason", "message"].map(|field| condition[field].as_str().unwrap_or("-"));
                    writeln!(self.out, "  | {}", words.join(" ")).unwrap();
                }
            }
            ["images", name] => {
                let images = &self.nodes[*name]["status"]["images"];
                let names = images.as_array().into_iter().flatten().filter_map(|image| image["names"][0].as_str());
                writeln!(self.out, "  | {}", names.collect::<Vec<_>>().join(" ")).unwrap();
            }
            ["chaos", name, failure] => {
                let node = self.nodes.get_mut(*name).unwrap();
                node["metadata"]["annotations"] = json!({"sim.kelson.dev/chaos": failure});
                let node = node.clone();
                self.agents.node_updated(self.now, serde_json::from_value(node).unwrap());
            }
            ["fail", calls] => self.failing = calls.parse().unwrap(),
            ["show", "nodes"] => self.show_nodes = true,
            ["show", "events"] => self.events = true,
            ["usage"] => {
                let text: Vec<String> = self
                    .agents
                    .nodes()
                    .map(|node| format!("{}: {} pods, {}m CPU", node.name, node.pods, node.used.cpu))
                    .collect();
                self.log(&text.join("; "));
            }
            other => panic!("no such command: {other:?}"),
        }
    }
}

/// Applies a strategic merge patch, as far as a status needs it: lists of items with a `type` are merged by it.
pub(crate) fn merge(into: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else { return };
    if !into.is_object() {
        *into = Value::Object(Map::new());
    }
    for (name, value) in patch {
        let typed = value.as_array().filter(|list| list.first().is_some_and(|item| item["type"].is_string()));
        match typed {
            Some(list) if into[name].is_array() => {
                for item in list {
                    let known = into[name].as_array_mut().unwrap();
                    if item["$patch"] == "delete" {
                        known.retain(|known| known["type"] != item["type"]);
                        continue;
                    }
                    match known.iter_mut().find(|known| known["type"] == item["type"]) {
                        Some(known) => merge(known, item),
                        None => known.push(item.clone()),
                    }
                }
            }
            _ => into[name] = value.clone(),
        }
    }
}

fn condition<'a>(status: &'a Value, kind: &str) -> &'a str {
    let conditions = status["conditions"].as_array().unwrap();
    let set = conditions.iter().find(|known| known["type"] == kind && known["$patch"] != "delete");
    set.and_then(|known| known["status"].as_str()).unwrap_or("absent")
}

/// Returns a status in one line.
fn summary(status: &Value) -> String {
    let mut text = status["phase"].as_str().unwrap().to_string();
    if let Some(reason) = status["reason"].as_str() {
        write!(text, " {reason} ({})", status["message"].as_str().unwrap()).unwrap();
    }
    for (kind, short) in [("Initialized", "init"), ("Ready", "ready")] {
        write!(text, " {}{short}", if condition(status, kind) == "True" { "+" } else { "-" }).unwrap();
    }
    if condition(status, "PodResizePending") == "True" {
        text.push_str(" +resize pending");
    }
    for list in ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"] {
        for container in status[list].as_array().into_iter().flatten() {
            let state = |state: &Value| match (&state["waiting"], &state["running"], &state["terminated"]) {
                (waiting @ Value::Object(_), _, _) => waiting["reason"].as_str().unwrap().to_string(),
                (_, Value::Object(_), _) => "running".to_string(),
                (_, _, ended @ Value::Object(_)) => format!("exit {}", ended["exitCode"]),
                _ => "-".to_string(),
            };
            write!(text, " | {} {}", container["name"].as_str().unwrap(), state(&container["state"])).unwrap();
            if container["ready"] == true {
                text.push_str(" ready");
            }
            if container["restartCount"].as_u64() > Some(0) {
                write!(text, " restarts {} last {}", container["restartCount"], state(&container["lastState"]))
                    .unwrap();
            }
        }
    }
    text
}

fn run_story(story: &str) -> String {
    // Constant pull times make the stories easier to read.
    let timings = Timings { pull: (100, 100), work: 200, ..Timings::instant_ish() };
    let mut simulation = Simulation::new(Config { nodes: 2, timings, seed: 1, ..Config::default() });
    let mut lines = story.lines().peekable();
    let mut started = false;
    while let Some(line) = lines.next() {
        let Some(command) = line.strip_prefix('>') else {
            if line.starts_with('#') || line.is_empty() {
                simulation.out.push_str(line);
                simulation.out.push('\n');
            }
            continue;
        };
        simulation.out.push_str(line);
        simulation.out.push('\n');
        let words: Vec<&str> = command.split_whitespace().collect();
        let mut yaml = String::new();
        while let Some(text) =
            lines.peek().filter(|text| text.starts_with("    ") && words[0] == "pod" && !is_output(text))
        {
            writeln!(yaml, "{text}").unwrap();
            writeln!(simulation.out, "{text}").unwrap();
            lines.next();
        }
        if !started && words[0] != "show" {
            started = true;
            simulation.agents.start(simulation.now);
            simulation.run(simulation.now);
        }
        simulation.command(&words, &yaml);
    }
    simulation.out
}

/// Whether a line is a call with its time.
fn is_output(line: &str) -> bool {
    line.trim_start().split(' ').next().is_some_and(|word| word.contains('.') && word.parse::<f64>().is_ok())
}

#[test]
fn stories() {
    let mut count = 0;
    let mut wrong = Vec::new();
    for entry in std::fs::read_dir("tests/stories").unwrap() {
        let path = entry.unwrap().path();
        let story = std::fs::read_to_string(&path).unwrap();
        let played = run_story(&story);
        count += 1;
        if std::env::var_os("UPDATE_STORIES").is_some() {
            std::fs::write(&path, &played).unwrap();
        } else if played != story {
            let at = played.lines().zip(story.lines()).position(|(new, old)| new != old);
            let line = at.unwrap_or_else(|| played.lines().count().min(story.lines().count()));
            wrong.push(format!(
                "{}:{}\n  expected {:?}\n  got      {:?}",
                path.display(),
                line + 1,
                story.lines().nth(line),
                played.lines().nth(line)
            ));
        }
    }
    assert!(count >= 10, "only {count} stories found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

impl Simulation {
    /// Creates a VM as a region does.
    fn create_vm(&mut self, name: &str, options: VmOptions) {
        self.agents.create_node(name, &crate::CATALOGUE[0], Default::default(), "", self.now).unwrap();
        self.agents.set_options(name, options);
    }

    /// Replaces the process with one that has these VMs.
    fn restart_with(&mut self, names: &[&str], options: VmOptions) {
        self.agents = Agents::new(&self.config, &[], 10250, self.now);
        names.iter().for_each(|name| self.create_vm(name, options));
        for node in self.nodes.values() {
            self.agents.node_updated(self.now, serde_json::from_value(node.clone()).unwrap());
        }
        self.agents.start(self.now);
        self.run(self.now + 1000);
    }
}

#[test]
fn a_node_without_a_network_plugin_is_ready_once_a_pod_has_installed_one() {
    let options = VmOptions { needs_network_plugin: true, ..VmOptions::default() };
    let mut simulation = Simulation::new(Config { nodes: 0, ..Config::default() });
    simulation.restart_with(&["a"], options);
    let host = "spec: {hostNetwork: true, containers: [{name: c, image: nginx}]";
    simulation.command(&["pod", "proxy", "a"], &format!("{host}}}"));
    simulation.command(&["pod", "web", "a"], "spec: {containers: [{name: c, image: nginx}]}");
    simulation.show_nodes = true;
    simulation.command(&["run", "20s"], "");

    let phase = |simulation: &Simulation, pod: &str| simulation.pods[pod]["status"]["phase"].clone();
    assert_eq!(condition(&simulation.nodes["a"]["status"], "Ready"), "False");
    assert_eq!([phase(&simulation, "default/proxy"), phase(&simulation, "default/web")], ["Running", "Pending"]);
    assert!(simulation.pods["default/web"]["status"]["podIP"].is_null());
    assert!(simulation.out.matches("status of node").count() <= 2, "{}", simulation.out);

    let plugin = format!("{host}, volumes: [{{name: cni, hostPath: {{path: /etc/cni/net.d}}}}]}}");
    simulation.command(&["pod", "plugin", "a"], &plugin);
    simulation.command(&["run", "5s"], "");
    assert_eq!(condition(&simulation.nodes["a"]["status"], "Ready"), "True");
    assert_eq!(phase(&simulation, "default/web"), "Running");

    simulation.restart_with(&["a"], options);
    assert_eq!(condition(&simulation.nodes["a"]["status"], "Ready"), "True", "the plugin outlasts its pod");
}

#[test]
fn nodes_that_come_and_go_never_share_a_pod_network() {
    let pod_network = Some(([10, 244, 0, 0].into(), 22));
    let mut simulation = Simulation::new(Config { nodes: 0, pod_network, ..Config::default() });
    simulation.restart_with(&["a", "b", "c"], VmOptions::default());
    simulation.agents.delete_vm("a").unwrap();
    simulation.command(&["remove", "node", "a"], "");

    // The Node `b` stays without a VM, as that of a deallocated one does.
    simulation.restart_with(&["c"], VmOptions::default());
    simulation.create_vm("d", VmOptions::default());
    simulation.create_vm("e", VmOptions::default());
    simulation.command(&["run", "1s"], "");

    let mut ranges: Vec<&str> = simulation.nodes.values().filter_map(|node| node["spec"]["podCIDR"].as_str()).collect();
    ranges.sort_unstable();
    assert_eq!(ranges, ["10.244.0.0/24", "10.244.1.0/24", "10.244.2.0/24", "10.244.3.0/24"]);
}

#[test]
fn a_replaced_node_gets_the_new_range_also_if_the_watch_is_late() {
    let pod_network = Some(([10, 244, 0, 0].into(), 22));
    let mut simulation = Simulation::new(Config { nodes: 0, pod_network, ..Config::default() });
    simulation.restart_with(&["a"], VmOptions::default());
    simulation.config.pod_network = Some(([192, 168, 0, 0].into(), 16));
    simulation.restart_with(&["a"], VmOptions::default());

    simulation.agents.delete_vm("a").unwrap();
    simulation.nodes.remove("a");
    simulation.create_vm("a", VmOptions::default());
    simulation.command(&["run", "1s"], "");
    assert_eq!(simulation.nodes["a"]["spec"]["podCIDR"], "192.168.0.0/24");
}
