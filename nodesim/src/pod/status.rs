//! Status of a pod, written as one strategic merge patch with all fields that the kubelet manages.

use serde::Serialize;
use serde_json::value::RawValue;

use crate::Millis;
use crate::digest::{hex64, mix};
use crate::node::format_time;
use crate::plan::image;
use crate::plan::resources::{Amounts, ContainerResources};
use crate::pod::behavior::NOT_SIMULATED;
use crate::pod::container_state::{Container, Stage, Termination};
use crate::pod::resize::Resize;
use crate::pod::{GUESSED, Phase, Pod, backoff_duration};
use crate::status_digest::{self, CONDITIONS, SCHEDULED, StatusDigest};
use crate::vm::class::VmOptions;

#[derive(Serialize)]
struct Patch<'a> {
    /// A different uid causes a conflict, so that the status is never written to another pod of the same name.
    metadata: Meta<'a>,
    status: Status<'a>,
}

#[derive(Serialize)]
struct Meta<'a> {
    uid: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status<'a> {
    #[serde(skip_serializing_if = "is_zero")]
    observed_generation: i64,
    phase: &'static str,
    conditions: Vec<Condition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'a str>,
    start_time: String,
    #[serde(rename = "hostIP", skip_serializing_if = "str::is_empty")]
    host_ip: &'a str,
    #[serde(rename = "hostIPs", skip_serializing_if = "Vec::is_empty")]
    host_ips: Vec<Address>,
    #[serde(rename = "podIP", skip_serializing_if = "Option::is_none")]
    pod_ip: Option<String>,
    #[serde(rename = "podIPs", skip_serializing_if = "Vec::is_empty")]
    pod_ips: Vec<Address>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    init_container_statuses: Vec<ContainerStatus<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    container_statuses: Vec<ContainerStatus<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ephemeral_container_statuses: Vec<ContainerStatus<'a>>,
}

#[derive(Serialize)]
enum Address {
    #[serde(rename = "ip")]
    Ip(String),
    #[serde(rename = "$patch")]
    Directive(&'static str),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    r#type: &'static str,
    /// `delete` for a condition that must be removed.
    #[serde(rename = "$patch", skip_serializing_if = "Option::is_none")]
    patch: Option<&'static str>,
    #[serde(skip_serializing_if = "is_zero")]
    observed_generation: i64,
    status: &'static str,
    last_probe_time: Option<()>,
    last_transition_time: String,
    /// Conditions are merged by their type, so only `null` removes an earlier reason or message.
    reason: Option<&'static str>,
    message: Option<String>,
}

impl Condition {
    fn new(pod: &Pod, kind: &'static str, holds: bool, since: Millis) -> Condition {
        Condition {
            r#type: kind,
            patch: None,
            observed_generation: pod.generation,
            status: if holds { "True" } else { "False" },
            last_probe_time: None,
            last_transition_time: format_time(since),
            reason: None,
            message: None,
        }
    }

    fn digested(&self) -> status_digest::Condition<'_> {
        status_digest::Condition {
            r#type: self.r#type.into(),
            status: self.status.into(),
            reason: self.reason.unwrap_or_default().into(),
            message: self.message.as_deref().unwrap_or_default().into(),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContainerStatus<'a> {
    name: &'a str,
    image: String,
    #[serde(rename = "imageID")]
    image_id: String,
    #[serde(rename = "containerID", skip_serializing_if = "String::is_empty")]
    container_id: String,
    ready: bool,
    started: bool,
    restart_count: u32,
    state: State,
    last_state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    allocated_resources: Option<&'a Amounts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resources: Option<&'a ContainerResources>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum State {
    Waiting {
        reason: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    Running {
        started_at: String,
    },
    Terminated {
        exit_code: i32,
        reason: &'static str,
        started_at: String,
        finished_at: String,
        #[serde(rename = "containerID")]
        container_id: String,
    },
    /// An empty object: there was no earlier run.
    #[serde(untagged)]
    Absent {},
}

fn is_zero(value: &i64) -> bool {
    *value == 0
}

/// Returns the patch that updates the status of a pod, and the digest of its result.
pub(crate) fn patch(
    pod: &Pod,
    vm: &VmOptions,
    host: &str,
    timings: &crate::Timings,
) -> Result<(Box<RawValue>, StatusDigest), serde_json::Error> {
    let name = pod.object_key().name;
    let pod_ip = pod.ip.filter(|_| pod.has_volumes()).map(|ip| ip.to_string());
    let statuses = |range: std::ops::Range<usize>| {
        range.map(|index| container_status(pod, index, name, timings)).collect::<Vec<_>>()
    };
    // A rejected pod has no containers.
    let (init_count, main_end) = if pod.is_rejected() { (0, 0) } else { (pod.plan.init_count, pod.plan.main_end) };
    let is_repair = pod.repair.is_pending;
    // Lists of addresses are merged, which would keep those that another client has written.
    let addresses = |ip: &str| -> Vec<Address> {
        std::iter::once(Address::Ip(ip.into())).chain(is_repair.then_some(Address::Directive("replace"))).collect()
    };
    let mut pod_ips = pod_ip.as_deref().map(addresses).unwrap_or_default();
    if let Some(ipv6) = pod.ip.and_then(|ip| vm.pod_ipv6(ip)).filter(|_| pod_ip.is_some()) {
        pod_ips.insert(1, Address::Ip(ipv6.to_string()));
    }
    let status = Status {
        observed_generation: pod.generation,
        phase: pod.final_phase.unwrap_or(pod.phase).name(),
        conditions: (0..CONDITIONS.len())
            .map(|at| condition(pod, at))
            .chain(is_repair.then(|| Condition::new(pod, SCHEDULED, true, pod.started)))
            .chain(resize_condition(pod))
            .chain(disruption_condition(pod))
            .chain(guess_condition(pod))
            .collect(),
        reason: pod.failure.as_ref().map(|failure| failure.reason.as_str()),
        message: pod.failure.as_ref().map(|failure| failure.message.as_str()),
        start_time: format_time(pod.started),
        host_ip: host,
        host_ips: addresses(host),
        pod_ips,
        pod_ip,
        init_container_statuses: statuses(0..init_count),
        container_statuses: statuses(init_count..main_end),
        ephemeral_container_statuses: statuses(pod.plan.main_end..pod.containers.len()),
    };
    let digest = status.digested().digest();
    let patch = serde_json::value::to_raw_value(&Patch { metadata: Meta { uid: &pod.uid }, status })?;
    debug_assert_eq!(digest, StatusDigest::of_pod(patch.get()), "{patch}");
    Ok((patch, digest))
}

impl Status<'_> {
    /// What a digest reads from the text of this status.
    fn digested(&self) -> status_digest::Status<'_> {
        status_digest::Status {
            phase: self.phase.into(),
            start_time: self.start_time.as_str().into(),
            host_ip: self.host_ip.into(),
            pod_ip: self.pod_ip.as_deref().unwrap_or_default().into(),
            conditions: self.conditions.iter().map(Condition::digested).collect(),
            init_container_statuses: self.init_container_statuses.iter().map(ContainerStatus::digested).collect(),
            container_statuses: self.container_statuses.iter().map(ContainerStatus::digested).collect(),
            ephemeral_container_statuses: self
                .ephemeral_container_statuses
                .iter()
                .map(ContainerStatus::digested)
                .collect(),
        }
    }
}

impl ContainerStatus<'_> {
    fn digested(&self) -> status_digest::Container<'_> {
        status_digest::Container {
            name: self.name.into(),
            image: self.image.as_str().into(),
            container_id: self.container_id.as_str().into(),
            ready: self.ready.into(),
            started: self.started.into(),
            restart_count: i64::from(self.restart_count).into(),
            state: self.state.digested(),
            last_state: self.last_state.digested(),
        }
    }
}

impl State {
    fn digested(&self) -> status_digest::State<'_> {
        let mut state = status_digest::State::default();
        match self {
            State::Waiting { reason, .. } => state.waiting.reason = (*reason).into(),
            State::Running { started_at } => state.running.started_at = started_at.as_str().into(),
            State::Terminated { exit_code, reason, started_at, .. } => {
                state.terminated.reason = (*reason).into();
                state.terminated.exit_code = i64::from(*exit_code).into();
                state.terminated.started_at = started_at.as_str().into();
            }
            State::Absent {} => {}
        }
        state
    }
}

impl Pod {
    /// The reason of a container that waits without an error. It is the same for all containers of a pod.
    pub(crate) fn default_waiting_reason(&self) -> &'static str {
        if self.plan.init_count > 0 { "PodInitializing" } else { "ContainerCreating" }
    }

    /// Whether the node rejected the pod.
    pub(super) fn is_rejected(&self) -> bool {
        self.phase == Phase::Failed && self.failure.is_some() && !self.containers.iter().any(Container::has_run)
    }
}

fn condition(pod: &Pod, at: usize) -> Condition {
    let (value, since) = pod.conditions[at];
    let mut reason = None;
    let mut message = None;
    if at >= 1 {
        match pod.phase {
            Phase::Succeeded => reason = Some("PodCompleted"),
            _ if value => {}
            _ if at == 1 && pod.plan.init_count > 0 => {
                let waiting = names(pod, 0..pod.plan.init_count, |index| !pod.is_complete(index));
                reason = Some("ContainersNotInitialized");
                message = Some(format!("containers with incomplete status: [{waiting}]"));
            }
            Phase::Failed => reason = Some("PodFailed"),
            _ if at == 3 && pod.conditions[2].0 => reason = Some("ReadinessGatesNotReady"),
            _ => {
                let unready = names(pod, 0..pod.plan.main_end, |index| {
                    (pod.plan.is_main(index) || pod.plan.containers[index].sidecar) && !pod.containers[index].ready
                });
                reason = Some("ContainersNotReady");
                message = Some(format!("containers with unready status: [{unready}]"));
            }
        }
    }
    Condition { reason, message, ..Condition::new(pod, CONDITIONS[at], value, since) }
}

/// Returns the condition of a resize that waits for room, or its removal.
fn resize_condition(pod: &Pod) -> Option<Condition> {
    let (patch, reason, message) = match &pod.resize {
        Resize::None => return None,
        Resize::Pending { reason, message, .. } => (None, Some(*reason), Some(message.clone())),
        Resize::Applied => (Some("delete"), None, None),
    };
    Some(Condition { patch, reason, message, ..Condition::new(pod, "PodResizePending", true, pod.started) })
}

/// Returns the condition of an evicted pod, which policies of Jobs use.
fn disruption_condition(pod: &Pod) -> Option<Condition> {
    let failure = pod.failure.as_ref().filter(|failure| failure.reason == "Evicted")?;
    let condition = Condition::new(pod, "DisruptionTarget", true, pod.stopping.unwrap_or(pod.started));
    Some(Condition { reason: Some("TerminationByKubelet"), message: Some(failure.message.clone()), ..condition })
}

/// Returns the condition about results that are guessed, or its removal.
fn guess_condition(pod: &Pod) -> Option<Condition> {
    let condition = pod.was_guessed.then(|| Condition::new(pod, GUESSED, true, pod.started))?;
    let containers = pod.containers.iter().zip(&pod.plan.containers);
    let guesses = containers
        .filter_map(|(container, plan)| container.guess().map(|guess| format!("container {}: {guess}", plan.name)));
    let message = guesses.collect::<Vec<_>>().join(". ");
    Some(match message.is_empty() {
        true => Condition { patch: Some("delete"), ..condition },
        false => Condition { reason: Some(NOT_SIMULATED), message: Some(message), ..condition },
    })
}

fn names(pod: &Pod, range: std::ops::Range<usize>, wanted: impl Fn(usize) -> bool) -> String {
    let names = range.filter(|&index| wanted(index));
    names.map(|index| &*pod.plan.containers[index].name).collect::<Vec<_>>().join(" ")
}

/// ID of one run of a container; `run` is the number of restarts before it.
pub(crate) fn container_id(pod: &Pod, index: usize, run: u32) -> String {
    hex64(mix(u64::from(run), &pod.uid) ^ mix(index as u64, &pod.plan.containers[index].name))
}

fn container_status<'a>(pod: &'a Pod, index: usize, pod_name: &str, timings: &crate::Timings) -> ContainerStatus<'a> {
    let plan = &pod.plan.containers[index];
    let container = &pod.containers[index];
    let up = container.is_up();
    let id = |run: u32| format!("containerd://{}", container_id(pod, index, run));
    let ended = |ended: &Termination, run: u32| State::Terminated {
        exit_code: ended.code,
        reason: ended.reason,
        started_at: format_time(ended.started),
        finished_at: format_time(ended.finished),
        container_id: id(run),
    };
    let waiting = |reason: &'static str, message: Option<String>| State::Waiting { reason, message };
    let started = |since| State::Running { started_at: format_time(since) };
    let last =
        container.last.as_deref().map_or(State::Absent {}, |run| ended(run, container.restarts.saturating_sub(1)));
    let latest = container.exited.as_deref().map(|run| ended(run, container.restarts));
    let (state, last_state) = match (container.stage, latest) {
        (Stage::Running(running), _) => (started(running.since), last),
        (Stage::Killing { since, .. }, _) => (started(since), last),
        (Stage::BackOff { .. }, Some(exited)) => {
            let text = format!(
                "back-off {} restarting failed container={} pod={pod_name}_{}({})",
                format_backoff(backoff_duration(container.level.saturating_sub(2), timings)),
                plan.name,
                pod.object_key().namespace,
                pod.uid
            );
            (waiting("CrashLoopBackOff", Some(text)), exited)
        }
        (Stage::PullFailed { reason, .. }, exited) => {
            let text = match reason {
                "ImagePullBackOff" => format!("Back-off pulling image \"{}\"", plan.image),
                "ErrImageNeverPull" => {
                    format!("Container image \"{}\" is not present with pull policy of Never", plan.image)
                }
                "InvalidImageName" => format!(
                    "Failed to apply default image tag \"{0}\": couldn't parse image name \"{0}\": invalid reference format",
                    plan.image
                ),
                _ => format!("failed to pull and unpack image \"{}\": not found", image::normalized(&plan.image)),
            };
            (waiting(reason, Some(text)), exited.unwrap_or(last))
        }
        (Stage::ConfigError, exited) if container.error.is_some() => (
            waiting("CreateContainerConfigError", container.error.as_deref().map(String::from)),
            exited.unwrap_or(last),
        ),
        // Between two runs the latest result is reported.
        (_, Some(exited)) => (exited, last),
        (_, None) => (waiting(pod.default_waiting_reason(), None), last),
    };
    let has_run = container.has_run();
    // Containers that have not started have no resources yet.
    let resources = has_run.then_some(&plan.resources);
    ContainerStatus {
        name: &plan.name,
        image: if has_run { image::normalized(&plan.image) } else { plan.image.to_string() },
        image_id: if has_run { image_id(&plan.image) } else { String::new() },
        container_id: if has_run { id(container.restarts) } else { String::new() },
        // An init container is ready when it has succeeded.
        ready: match index >= pod.plan.init_count || plan.sidecar {
            true => container.ready,
            false => container.final_code() == Some(0),
        },
        started: up && container.started,
        restart_count: container.restarts,
        state,
        last_state,
        allocated_resources: resources.and_then(ContainerResources::allocated),
        resources,
    }
}

fn image_id(name: &str) -> String {
    if name.contains("@sha256:") {
        return image::normalized(name);
    }
    format!("{}@sha256:{}", image::repository(name), hex64(mix(0, &image::normalized(name))))
}

/// Formats a back-off like the kubelet: `10s`, `2m40s`.
fn format_backoff(length: Millis) -> String {
    let seconds = length / 1000;
    if seconds < 60 { format!("{seconds}s") } else { format!("{}m{}s", seconds / 60, seconds % 60) }
}
