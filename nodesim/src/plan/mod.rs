//! Compiled pod specs. Pods of one template share a plan.

pub(crate) mod checks;
pub(crate) mod client_call;
pub(crate) mod expansion;
mod guess;
pub(crate) mod image;
mod kwok;
mod network_client;
pub(crate) mod probe;
pub(crate) mod program;
pub(crate) mod resources;
pub(crate) mod trust_bundle;
pub(crate) mod usage;
pub(crate) mod variables;
pub(crate) mod volumes;

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use crate::Millis;
use crate::config::Timings;
use crate::plan::checks::NonRootCheck;
use crate::plan::probe::{Probe, ProbeKind, ProbeResult};
use crate::plan::program::Program;
use crate::plan::resources::{ContainerResources, ResourceAmounts};
use crate::plan::usage::Usage;
use crate::plan::variables::{EnvPlan, metadata_field};
use crate::plan::volumes::{Mount, VolumePlan};
use crate::shell::{ScriptEnvironment, sleep_duration};
use crate::view;

/// Prefix of annotations that set probe results: `sim.kelson.dev/readiness`, or `sim.kelson.dev/readiness.<container>`.
pub(crate) const ANNOTATION: &str = "sim.kelson.dev/";

/// An entry of `restartPolicyRules`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RestartRule {
    pub restarts_all: bool,
    is_negated: bool,
    exit_codes: Box<[i32]>,
}

impl RestartRule {
    fn of(rule: &view::RestartRule) -> RestartRule {
        RestartRule {
            restarts_all: rule.action == "RestartAllContainers",
            is_negated: rule.exit_codes.operator == "NotIn",
            exit_codes: rule.exit_codes.values.as_slice().into(),
        }
    }

    pub fn matches(&self, exit_code: i32) -> bool {
        self.exit_codes.contains(&exit_code) != self.is_negated
    }
}

/// Restart policy of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum RestartPolicy {
    #[default]
    Always,
    OnFailure,
    Never,
}

impl RestartPolicy {
    fn of(text: &str) -> RestartPolicy {
        match text {
            "Never" => RestartPolicy::Never,
            "OnFailure" => RestartPolicy::OnFailure,
            _ => RestartPolicy::Always,
        }
    }

    pub fn restarts_after(self, exit_code: i32) -> bool {
        self == RestartPolicy::Always || (self == RestartPolicy::OnFailure && exit_code != 0)
    }
}

/// Image pull policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}

/// Lifecycle hook: its duration and whether it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HookPlan {
    pub duration: Millis,
    pub code: i32,
}

/// Host port of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HostPort {
    pub port: u16,
    pub protocol: Box<str>,
    /// Empty for all addresses.
    pub ip: Box<str>,
}

/// Container of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ContainerPlan {
    pub name: Box<str>,
    pub image: Box<str>,
    pub pull: PullPolicy,
    pub program: Program,
    /// What is not simulated, if the program is a guess.
    pub guess: Option<Box<str>>,
    /// Command and arguments as in the spec.
    pub argv: Box<[Box<str>]>,
    pub has_command: bool,
    pub non_root: NonRootCheck,
    /// The first network client in its command.
    pub network_client: Option<&'static str>,
    /// Whether its calls fail if their Service cannot answer. That applies to the containers of tests and Jobs.
    pub checks_calls: bool,
    pub env: EnvPlan,
    pub mounts: Box<[Mount]>,
    pub resources: ContainerResources,
    /// Resources whose change restarts the container.
    pub resize_restarts: Box<[Box<str>]>,
    pub usage: Usage,
    pub restart: RestartPolicy,
    pub restart_rules: Box<[RestartRule]>,
    /// Init container with `restartPolicy: Always`.
    pub sidecar: bool,
    pub probes: Box<[Probe]>,
    pub post_start: Option<HookPlan>,
    pub pre_stop: Option<HookPlan>,
}

/// Compiled pod spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Plan {
    /// Init containers, regular ones and ephemeral ones.
    pub containers: Box<[ContainerPlan]>,
    /// Number of init containers.
    pub init_count: usize,
    /// Number of init containers and regular ones.
    pub main_end: usize,
    pub restart: RestartPolicy,
    pub grace: Millis,
    pub deadline: Option<Millis>,
    pub host_network: bool,
    pub hostname: Box<str>,
    pub readiness_gates: Box<[Box<str>]>,
    pub requests: ResourceAmounts,
    /// Requests for extended resources that `requests` does not have.
    pub extended_requests: Box<[(Box<str>, i64)]>,
    pub host_ports: Box<[HostPort]>,
    pub volumes: Box<[VolumePlan]>,
    /// Whether volumes need other objects, so that they may have to wait.
    pub has_volume_sources: bool,
    /// Whether volumes contain labels or annotations, which can change.
    pub uses_metadata: bool,
    pub service_account: Box<str>,
    pub priority: i64,
    /// Why the pod can never start.
    pub sandbox_error: Option<Box<str>>,
}

impl Plan {
    /// Whether the files that a container writes matter: for a probe, or for a later container.
    pub fn needs_files(&self, index: usize) -> bool {
        let container = &self.containers[index];
        container.probes.iter().any(|probe| matches!(probe.result, ProbeResult::File(..)))
            || container.mounts.iter().any(|mount| self.volumes[mount.volume].is_writable())
    }

    /// Compiles a pod spec.
    pub fn of(pod: &view::Pod, timings: &Timings) -> Plan {
        let spec = &pod.spec;
        let restart = RestartPolicy::of(&spec.restart_policy);
        let ephemeral = |container: &view::Container| ContainerPlan {
            restart: RestartPolicy::Never,
            ..container_plan(pod, container, false, restart, timings)
        };
        let init = spec.init_containers.iter().map(|container| container_plan(pod, container, true, restart, timings));
        let regular = spec.containers.iter().map(|container| container_plan(pod, container, false, restart, timings));
        let containers = init.chain(regular).chain(spec.ephemeral_containers.iter().map(ephemeral)).collect();
        let volumes: Box<[VolumePlan]> =
            spec.volumes.iter().map(|volume| VolumePlan::of(volume, &pod.metadata)).collect();
        let all = spec.init_containers.iter().filter(|c| c.restart_policy == "Always").chain(&spec.containers);
        let host_port = |port: &view::Port| {
            let number = if spec.host_network { port.container_port } else { port.host_port };
            Some(HostPort {
                port: u16::try_from(number).ok().filter(|number| *number > 0)?,
                protocol: if port.protocol.is_empty() { "TCP".into() } else { port.protocol.as_str().into() },
                ip: port.host_ip.as_str().into(),
            })
        };
        Plan {
            containers,
            init_count: spec.init_containers.len(),
            main_end: spec.init_containers.len() + spec.containers.len(),
            restart,
            grace: milliseconds(spec.termination_grace_period_seconds.unwrap_or(30)),
            deadline: spec.active_deadline_seconds.map(milliseconds),
            host_network: spec.host_network,
            hostname: spec.hostname.as_str().into(),
            readiness_gates: spec.readiness_gates.iter().map(|gate| gate.condition_type.as_str().into()).collect(),
            requests: resources::requests(spec),
            extended_requests: resources::extended_requests(spec),
            host_ports: all.flat_map(|container| &container.ports).filter_map(host_port).collect(),
            has_volume_sources: volumes.iter().any(VolumePlan::has_sources),
            uses_metadata: volumes.iter().any(VolumePlan::uses_metadata),
            volumes,
            service_account: spec.service_account_name.as_str().into(),
            priority: spec.priority,
            sandbox_error: checks::sandbox_error(pod),
        }
    }

    /// Whether a container is a regular one.
    pub fn is_main(&self, index: usize) -> bool {
        (self.init_count..self.main_end).contains(&index)
    }

    /// Whether a container was added to the running pod.
    pub fn is_ephemeral(&self, index: usize) -> bool {
        index >= self.main_end
    }
}

/// Converts seconds to milliseconds, limited to the range from 0 to ten years.
pub(crate) fn milliseconds(seconds: i64) -> Millis {
    Millis::try_from(seconds.clamp(0, 315_360_000)).unwrap_or(0) * 1000
}

fn container_plan(
    pod: &view::Pod,
    container: &view::Container,
    init: bool,
    pod_restart: RestartPolicy,
    timings: &Timings,
) -> ContainerPlan {
    let sidecar = init && container.restart_policy == "Always";
    let restart = match (container.restart_policy.as_str(), init) {
        ("", false) => pod_restart,
        // Init containers run until they succeed, or once if the pod has restart policy `Never`.
        ("", true) if pod_restart == RestartPolicy::Never => RestartPolicy::Never,
        ("", true) => RestartPolicy::OnFailure,
        (text, _) => RestartPolicy::of(text),
    };
    let annotation = |kind: ProbeKind| {
        let annotations = &pod.metadata.annotations;
        let own = format!("{ANNOTATION}{}.{}", kind.name(), container.name);
        let text = annotations.get(&own).or_else(|| annotations.get(&format!("{ANNOTATION}{}", kind.name())));
        text.map(String::as_str)
    };
    let probe = |kind, spec: &Option<view::Probe>| Some(Probe::of(kind, spec.as_ref()?, container, annotation(kind)));
    let probes = [
        probe(ProbeKind::Startup, &container.startup_probe),
        probe(ProbeKind::Readiness, &container.readiness_probe),
        probe(ProbeKind::Liveness, &container.liveness_probe),
    ];
    let restarting = container.resize_policy.iter().filter(|policy| policy.restart_policy == "RestartContainer");
    let resources = ContainerResources::of(&container.resources.requests, &container.resources.limits);
    let mount = |mount: &view::VolumeMount| {
        let is_expression = !mount.sub_path_expr.is_empty();
        Some(Mount {
            volume: pod.spec.volumes.iter().position(|volume| volume.name == mount.name)?,
            path: mount.mount_path.as_str().into(),
            sub_path: if is_expression { &mount.sub_path_expr } else { &mount.sub_path }.as_str().into(),
            is_expression,
            is_read_only: mount.read_only,
        })
    };
    let known = Program::known(&expanded(pod, container), timings);
    let network_client = network_client::find(container);
    let ends = pod_restart != RestartPolicy::Always && restart != RestartPolicy::Always;
    ContainerPlan {
        name: container.name.as_str().into(),
        image: container.image.as_str().into(),
        pull: match container.image_pull_policy.as_str() {
            "Always" => PullPolicy::Always,
            "Never" => PullPolicy::Never,
            _ => PullPolicy::IfNotPresent,
        },
        guess: guess::find(container, known.as_ref()).map(Into::into),
        program: known.unwrap_or_else(|| Program::guessed(restart == RestartPolicy::Always, timings)),
        argv: container.command.iter().chain(&container.args).map(|word| word.as_str().into()).collect(),
        has_command: !container.command.is_empty(),
        non_root: NonRootCheck::of(&pod.spec.security_context, &container.security_context),
        network_client,
        checks_calls: network_client.is_some() && ends && network_client::has_only_cluster_dns(&pod.spec),
        env: EnvPlan::of(container, &pod.metadata),
        mounts: container.volume_mounts.iter().filter_map(mount).collect(),
        usage: Usage::of(&container.name, &resources, &pod.metadata.annotations),
        resources,
        restart_rules: container.restart_policy_rules.iter().map(RestartRule::of).collect(),
        resize_restarts: restarting.map(|policy| policy.resource_name.as_str().into()).collect(),
        restart,
        sidecar,
        probes: probes.into_iter().flatten().collect(),
        post_start: container.lifecycle.post_start.as_ref().map(|hook| hook_plan(hook, timings)),
        pre_stop: container.lifecycle.pre_stop.as_ref().map(|hook| hook_plan(hook, timings)),
    }
}

/// Returns the value of a field reference that is known before the pod starts.
fn known_field(pod: &view::Pod, path: &str) -> Option<String> {
    match path {
        "metadata.name" => Some(pod.metadata.name.to_string()),
        "metadata.namespace" => Some(pod.metadata.namespace.to_string()),
        "metadata.uid" => Some(pod.metadata.uid.to_string()),
        "spec.nodeName" => Some(pod.spec.node_name.clone()),
        path => metadata_field(&pod.metadata, path),
    }
}

/// Replaces `$(NAME)` in command and arguments, like the kubelet. Unknown names and those whose value is not known
/// before the start are not changed.
fn expanded<'a>(pod: &view::Pod, container: &'a view::Container) -> Cow<'a, view::Container> {
    if !container.command.iter().chain(&container.args).any(|text| text.contains("$(")) {
        return Cow::Borrowed(container);
    }
    let mut expanded = container.clone();
    for text in expanded.command.iter_mut().chain(&mut expanded.args) {
        for variable in container.env.list() {
            let reference = format!("$({})", variable.name);
            if !text.contains(&reference) {
                continue;
            }
            let source = &variable.value_from;
            let value = match &source.field_ref {
                Some(field) => known_field(pod, &field.field_path),
                None if *source == view::EnvSource::default() => Some(variable.value.clone()),
                None => None,
            };
            if let Some(value) = value {
                *text = text.replace(&reference, &value);
            }
        }
    }
    Cow::Owned(expanded)
}

/// Environment of a hook. It has no information about the pod.
struct HookEnvironment;

impl ScriptEnvironment for HookEnvironment {}

fn hook_plan(hook: &view::Hook, timings: &Timings) -> HookPlan {
    if let Some(sleep) = &hook.sleep {
        return HookPlan { duration: milliseconds(sleep.seconds), code: 0 };
    }
    let Some(exec) = &hook.exec else { return HookPlan { duration: 0, code: 0 } };
    if let [program, arg] = exec.command.as_slice()
        && crate::shell::program_name(program) == "sleep"
    {
        return HookPlan { duration: sleep_duration(std::slice::from_ref(arg)).unwrap_or(Millis::MAX), code: 0 };
    }
    let container = view::Container { command: exec.command.clone(), ..view::Container::default() };
    let (duration, code) = match Program::known(&container, timings) {
        Some(program @ Program::Script(_)) => program.outcome(&HookEnvironment).exit.unwrap_or((Millis::MAX, 0)),
        // Unknown programs take no time.
        _ => (0, 0),
    };
    HookPlan { duration, code }
}

/// Table of plans in use.
#[derive(Default)]
pub(crate) struct Plans {
    /// With a random key, because users could make their specs collide.
    plans: HashSet<Arc<Plan>>,
}

impl Plans {
    /// Returns the shared copy of a plan.
    pub fn intern(&mut self, plan: Plan) -> Arc<Plan> {
        if let Some(known) = self.plans.get(&plan) {
            return known.clone();
        }
        let plan = Arc::new(plan);
        self.plans.insert(plan.clone());
        plan
    }

    /// Drops a plan that no pod uses any more.
    pub fn release(&mut self, plan: Arc<Plan>) {
        // One reference is that of the table, and one that of the caller.
        if Arc::strong_count(&plan) <= 2 {
            self.plans.remove(&plan);
        }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.plans.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::variables::{DownwardField, EnvValue};
    use serde_json::json;

    #[test]
    fn pods_of_one_template_share_a_plan() {
        let pod = |name: &str| -> view::Pod {
            serde_json::from_value(json!({
                "metadata": {"name": name, "uid": name},
                "spec": {"containers": [{"name": "c", "image": "nginx", "env": [
                    {"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]}]},
            }))
            .unwrap()
        };
        let timings = Timings::default();
        let mut plans = Plans::default();
        let first = plans.intern(Plan::of(&pod("a"), &timings));
        let second = plans.intern(Plan::of(&pod("b"), &timings));
        assert!(Arc::ptr_eq(&first, &second) && plans.len() == 1);
        plans.release(first);
        assert_eq!(plans.len(), 1);
        plans.release(second);
        assert_eq!(plans.len(), 0);
    }

    #[test]
    fn variables_contain_labels_and_names() {
        let field = |name: &str, path: &str| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
        let index = "metadata.labels['batch.kubernetes.io/job-completion-index']";
        let pod: view::Pod = serde_json::from_value(json!({
            "metadata": {"name": "a", "labels": {"batch.kubernetes.io/job-completion-index": "3"}},
            "spec": {"restartPolicy": "Never", "containers": [{
                "name": "c", "image": "busybox", "command": ["sh", "-c", "exit $INDEX"], "args": ["$(NAME)", "$(IP)"],
                "env": [field("INDEX", index), field("NAME", "metadata.name"), field("IP", "status.podIP")],
            }]},
        }))
        .unwrap();
        let plan = Plan::of(&pod, &Timings::default());
        let env = &plan.containers[0].env.variables;
        assert_eq!(env[0], ("INDEX".into(), EnvValue::Text("3".into())));
        assert_eq!(env[1], ("NAME".into(), EnvValue::Field(DownwardField::Path("metadata.name".into()))));
        assert_eq!(expanded(&pod, &pod.spec.containers[0]).args, ["a", "$(IP)"]);
    }

    #[test]
    fn siblings_share_their_variables_unless_these_depend_on_the_pod() {
        let variables = |variable: &serde_json::Value, label: &str| {
            let container = json!({"name": "c", "image": "nginx", "env": [variable]});
            let pod = json!({"metadata": {"labels": {"a": label}}, "spec": {"containers": [container]}});
            let pod: view::Pod = serde_json::from_value(pod).unwrap();
            Plan::of(&pod, &Timings::default()).containers[0].env.variables.clone()
        };
        let plain = json!({"name": "A", "value": "1"});
        assert!(Arc::ptr_eq(&variables(&plain, "x"), &variables(&plain, "y")));
        let of_label = json!({"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['a']"}}});
        for label in ["x", "y"] {
            assert_eq!(variables(&of_label, label)[0].1, EnvValue::Text(label.into()));
        }
    }

    #[test]
    fn hooks_and_arguments_are_worked_out() {
        let pod: view::Pod = serde_json::from_value(json!({
            "metadata": {"name": "a", "annotations": {"sim.kelson.dev/readiness.c": "fail"}},
            "spec": {"hostNetwork": true, "containers": [{
                "name": "c", "image": "x", "command": ["sh", "-c", "exit $(CODE)"],
                "env": [{"name": "CODE", "value": "7"}], "ports": [{"containerPort": 80}],
                "readinessProbe": {"tcpSocket": {"port": 80}},
                "lifecycle": {"postStart": {"exec": {"command": ["sh", "-c", "sleep 2; exit 1"]}},
                              "preStop": {"sleep": {"seconds": 3}}},
            }]},
        }))
        .unwrap();
        let plan = Plan::of(&pod, &Timings::default());
        let container = &plan.containers[0];
        assert_eq!(container.program.outcome(&HookEnvironment).exit, Some((0, 7)));
        assert_eq!(container.post_start, Some(HookPlan { duration: 2000, code: 1 }));
        assert_eq!(container.pre_stop, Some(HookPlan { duration: 3000, code: 0 }));
        assert_eq!(container.probes[0].result, crate::plan::probe::ProbeResult::Fails);
        assert_eq!(plan.host_ports[0].port, 80);
    }
}
