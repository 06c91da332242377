//! HorizontalPodAutoscaler controller: sets the replicas of a workload so that metrics reach their targets.

mod behavior;
mod metrics;
mod replicas;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::autoscaling2::MetricValueStatus;
use kelson_objects::json_view;
use kelson_wire::clock;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, LabelSelector, ObjectMeta, quantity};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::config::Config;
use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::periodic::{self, PausedKeys};
use crate::selector_text;
use crate::view::{
    Autoscaler, AutoscalerStatus, Condition, MetricSpec, MetricTarget, Phase, Pod, ResourceMetric, is_true,
    now_seconds, rfc3339, since_epoch, transition_time,
};
use behavior::{History, Limits};
use metrics::{MetricsClient, RequestCache, requests};
use replicas::{PodState, Proposal, Startup, Target, Tolerance, Workload};

/// Condition that distinguishes a workload which the autoscaler has stopped from one which a user has paused.
const SCALED_TO_ZERO: &str = "ScaledToZero";
/// Attempts to update a scale whose workload keeps changing.
const RESCALE_ATTEMPTS: usize = 5;

/// The `scale` subresource of a workload.
#[json_view]
struct Scale {
    spec: ScaleSpec,
    #[serde(deserialize_with = "null_default")]
    status: ScaleStatus,
}

#[json_view]
struct ScaleSpec {
    replicas: i64,
}

#[json_view]
struct ScaleStatus {
    replicas: i64,
    selector: String,
}

/// Failure of a metric: reason and message of the condition `ScalingActive`.
#[derive(Clone, Debug)]
struct MetricError {
    reason: &'static str,
    message: String,
}

/// Number of replicas for one metric, its name in events, and its status.
struct MetricResult {
    replicas: i64,
    name: String,
    status: Value,
}

/// Workload that is being scaled.
struct ScaledWorkload {
    selector: String,
    /// `status.replicas` of the scale.
    existing: i64,
    pods: Vec<Arc<Pod>>,
    states: Vec<PodState>,
    replicas: i64,
    tolerance: Tolerance,
}

/// The autoscaling controller.
pub(crate) struct Autoscalers {
    context: Arc<ControllerContext>,
    autoscalers: Arc<Informer<Autoscaler>>,
    queue: WorkQueue,
    paused: PausedKeys,
    events: Events,
    config: Arc<Config>,
    histories: Mutex<FxHashMap<Key, History>>,
    /// Selectors of the scaled pods by the key of the autoscaler.
    selectors: Mutex<BTreeMap<Key, LabelSelector>>,
}

/// Returns a status with a condition. The transition time changes only with the status of the condition.
fn set_condition(status: &mut AutoscalerStatus, kind: &str, value: bool, reason: &str, message: &str) {
    let value = if value { "True" } else { "False" };
    let since = transition_time(&status.conditions, kind, value, now_seconds());
    let condition = Condition::new(kind, value, reason, message.into(), since);
    match status.conditions.iter().position(|known| known.kind == kind) {
        Some(at) => status.conditions[at] = condition,
        None => status.conditions.push(condition),
    }
}

/// Whether an autoscaler has a metric that exists without pods.
fn has_outside_metric(autoscaler: &Autoscaler) -> bool {
    autoscaler.spec.metrics.iter().any(|metric| metric.object.is_some() || metric.external.is_some())
}

fn state_of(pod: &Pod) -> PodState {
    PodState {
        name: pod.metadata.name.to_string(),
        is_gone: pod.deleted != 0 || pod.phase == Phase::Failed,
        is_pending: pod.phase == Phase::Pending,
        is_ready: pod.ready,
        has_readiness: pod.ready_since != 0,
        ready_since: pod.ready_since,
        started: pod.started,
    }
}

/// Formats thousandths of an amount as Kubernetes does: with a binary suffix for memory.
fn amount(thousandths: i64, is_memory: bool) -> String {
    if thousandths % 1000 != 0 {
        return format!("{thousandths}m");
    }
    let whole = thousandths / 1000;
    let (base, suffixes): (i64, &[&str]) =
        if is_memory { (1024, &["", "Ki", "Mi", "Gi", "Ti"]) } else { (1000, &["", "k", "M", "G", "T"]) };
    let mut rest = (whole, 0);
    while rest.0 != 0 && rest.0 % base == 0 && rest.1 + 1 < suffixes.len() {
        rest = (rest.0 / base, rest.1 + 1);
    }
    format!("{}{}", rest.0, suffixes[rest.1])
}

fn target_of(text: &Option<String>) -> Option<i64> {
    text.as_deref().and_then(quantity::millis).filter(|target| *target > 0)
}

impl Autoscalers {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<Autoscalers> {
        let this = Arc::new(Autoscalers {
            context: context.clone(),
            autoscalers: context.watch(Gvr::AUTOSCALERS),
            queue: WorkQueue::new(Duration::ZERO),
            paused: PausedKeys::default(),
            events: Events::new(&context.client, "horizontal-pod-autoscaler"),
            config: context.config.clone(),
            histories: Mutex::default(),
            selectors: Mutex::default(),
        });
        this.on_change(&this.autoscalers, |this, delta| {
            let key: Key = delta.latest().metadata.key().into();
            match (&delta.old, &delta.new) {
                // Changes of the status are those of this controller.
                (Some(old), Some(new)) if old.spec == new.spec => {}
                (_, Some(_)) => this.queue.add(key),
                (_, None) => {
                    this.histories.lock().remove(&key);
                    this.selectors.lock().remove(&key);
                }
            }
        });
        this.on_change(&context.pods, |this, delta| {
            if clock::is_held() {
                delta.old.iter().chain(&delta.new).for_each(|pod| this.pod_changed(pod));
            }
        });
        this
    }

    /// Ends the pause of the autoscalers of a pod.
    fn pod_changed(&self, pod: &Pod) {
        let prefix: Key = format!("{}/", pod.metadata.namespace).into();
        let selectors = self.selectors.lock();
        let in_namespace = selectors.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&*prefix));
        for (key, _) in in_namespace.filter(|(_, selector)| selector.matches(&pod.labels)) {
            if let Some(history) = self.histories.lock().get_mut(key) {
                history.steady_since = None;
            }
            self.queue.add_after(key.clone(), periodic::delay(self.config.horizontal_pod_autoscaler_sync_period));
        }
    }

    /// Returns the delay after a run that has led to `status`. The usage of a simulated pod changes only with the pod,
    /// so an advance of the clock leaves out the runs of an autoscaler that is steady.
    fn next_run(&self, key: &Key, autoscaler: &Autoscaler, status: &AutoscalerStatus) -> Duration {
        let config = &self.config;
        let is_steady = clock::is_held()
            && *status == autoscaler.status
            && !has_outside_metric(autoscaler)
            && autoscaler.spec.metrics.iter().all(|metric| metric.pods.is_none())
            && !status.conditions.iter().any(|condition| behavior::is_temporary(&condition.reason));
        // The samples of a new pod count only after this time.
        let startup = config.horizontal_pod_autoscaler_cpu_initialization_period
            + config.horizontal_pod_autoscaler_initial_readiness_delay;
        let now = now_seconds();

        let mut histories = self.histories.lock();
        if self.autoscalers.get(key).is_some() {
            let history = histories.entry(key.clone()).or_default();
            history.steady_since = is_steady.then(|| history.steady_since.unwrap_or(now));
            if history.steady_since.is_some_and(|since| now.abs_diff(since) > startup.as_secs()) {
                history.paused_at = Some(now);
                return self.paused.pause(key);
            }
        }
        periodic::delay(config.horizontal_pod_autoscaler_sync_period)
    }

    fn tolerance(&self, autoscaler: &Autoscaler) -> Tolerance {
        let default = self.config.horizontal_pod_autoscaler_tolerance;
        let Some(behavior) = &autoscaler.spec.behavior else { return Tolerance { down: default, up: default } };
        let own = |text: &Option<String>| {
            text.as_deref().and_then(quantity::millis).map_or(default, |thousandths| thousandths as f64 / 1000.0)
        };
        Tolerance { down: own(&behavior.scale_down.tolerance), up: own(&behavior.scale_up.tolerance) }
    }

    /// Returns the requests by pod. Pods with the same template are read only once.
    async fn requests(
        &self,
        pods: &[Arc<Pod>],
        resource: &str,
        container: &str,
    ) -> Result<BTreeMap<String, i64>, String> {
        let mut known = RequestCache::default();
        let mut requested = BTreeMap::new();
        for pod in pods.iter().filter(|pod| pod.deleted == 0) {
            let meta = &pod.metadata;
            let revision =
                ["pod-template-hash", control::REVISION_LABEL].iter().find_map(|label| pod.labels.get(*label));
            let template = match (pod.controller(), revision) {
                // A resized pod has a later generation.
                (Some(owner), Some(revision)) if meta.generation.unwrap_or(1) == 1 => {
                    format!("{} {revision}", owner.uid)
                }
                _ => meta.uid.to_string(),
            };
            let amount = match known.get(&template) {
                Some(amount) => *amount,
                None => match self.context.manager.get::<Value>(&Gvr::PODS, &meta.namespace, &meta.name).await {
                    Ok(pod) => {
                        let amount = requests(&pod, resource, container)?;
                        known.insert(template, amount);
                        amount
                    }
                    Err(error) if error.is_not_found() => continue,
                    Err(error) => return Err(format!("unable to get pods while calculating replica count: {error}")),
                },
            };
            requested.insert(meta.name.to_string(), amount);
        }
        Ok(requested)
    }

    async fn resource_metric(
        &self,
        client: &MetricsClient<'_>,
        scaled: &ScaledWorkload,
        metric: &ResourceMetric,
    ) -> Result<(Proposal, String), String> {
        let name = metric.name.as_str();
        let container = metric.container.as_str();
        let samples = client.resource(&scaled.selector, name, container).await;
        let samples = samples.map_err(|error| format!("unable to get metrics for resource {name}: {error}"))?;
        let workload = self.workload(scaled);
        if let Some(target) = target_of(&metric.target.average_value) {
            let proposal = replicas::for_pods(&workload, samples, name == "cpu", &Target::Average(target))?;
            return Ok((proposal, format!("{name} resource")));
        }
        let Some(percent) = metric.target.average_utilization.filter(|percent| *percent > 0) else {
            return Err("invalid resource metric source: neither an average utilization target nor an average value \
                        (usage) target was set"
                .into());
        };
        let requests = self.requests(&scaled.pods, name, container).await?;
        let target = Target::Utilization { percent, requests: &requests };
        let proposal = replicas::for_pods(&workload, samples, name == "cpu", &target)?;
        let part = if container.is_empty() { "" } else { "container " };
        Ok((proposal, format!("{name} {part}resource utilization (percentage of request)")))
    }

    fn workload<'a>(&self, scaled: &'a ScaledWorkload) -> Workload<'a> {
        let seconds = |time: Duration| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        Workload {
            replicas: scaled.replicas,
            pods: &scaled.states,
            tolerance: scaled.tolerance,
            startup: Startup {
                cpu_initialization: seconds(self.config.horizontal_pod_autoscaler_cpu_initialization_period),
                initial_readiness: seconds(self.config.horizontal_pod_autoscaler_initial_readiness_delay),
            },
            now: now_seconds(),
        }
    }

    /// Returns the replicas for a metric with a single value, and the current value as status.
    fn single_value(
        &self,
        scaled: &ScaledWorkload,
        value: i64,
        target: &MetricTarget,
    ) -> Result<Option<(i64, Value)>, String> {
        if let Some(target) = target_of(&target.average_value) {
            let (replicas, average) = replicas::for_average(scaled.tolerance, scaled.existing, value, target);
            return Ok(Some((replicas, json!({"averageValue": amount(average, false)}))));
        }
        let Some(target) = target_of(&target.value) else { return Ok(None) };
        let replicas = replicas::for_value(&self.workload(scaled), value, target)?;
        Ok(Some((replicas, json!({"value": amount(value, false)}))))
    }

    /// Returns the result of one metric.
    async fn metric(
        &self,
        client: &MetricsClient<'_>,
        scaled: &ScaledWorkload,
        spec: &MetricSpec,
    ) -> Result<MetricResult, MetricError> {
        let fail = |reason: &'static str| move |message: String| MetricError { reason, message };
        let missing = |part: &str| format!("invalid {part} metric source: no target was set");
        match spec {
            MetricSpec { resource: Some(metric), .. } | MetricSpec { container_resource: Some(metric), .. } => {
                let is_container = spec.container_resource.is_some();
                let reason = if is_container { "FailedGetContainerResourceMetric" } else { "FailedGetResourceMetric" };
                let what = if metric.target.average_value.is_some() { "usage" } else { "utilization" };
                let found = self.resource_metric(client, scaled, metric).await;
                let (proposal, name) = found
                    .map_err(|error| format!("failed to get {} {what}: {error}", metric.name))
                    .map_err(fail(reason))?;
                let mut current = MetricValueStatus::default();
                current.set_average_value(amount(proposal.average, metric.name == "memory"));
                current.set_average_utilization(proposal.utilization);
                let status = if is_container {
                    let status = json!({"name": metric.name, "container": metric.container, "current": current});
                    json!({"type": "ContainerResource", "containerResource": status})
                } else {
                    json!({"type": "Resource", "resource": {"name": metric.name, "current": current}})
                };
                Ok(MetricResult { replicas: proposal.replicas, name, status })
            }
            MetricSpec { pods: Some(metric), .. } => {
                let fail = fail("FailedGetPodsMetric");
                let name = &metric.metric.name;
                let samples = client.pods(&scaled.selector, &metric.metric).await;
                let samples = samples.map_err(|error| fail(format!("unable to get metric {name}: {error}")))?;
                let target = target_of(&metric.target.average_value).ok_or_else(|| fail(missing("pods")))?;
                let target = Target::Average(target);
                let proposal = replicas::for_pods(&self.workload(scaled), samples, false, &target).map_err(fail)?;
                let current = json!({"averageValue": amount(proposal.average, false)});
                let status = json!({"type": "Pods", "pods": {"metric": metric.metric, "current": current}});
                Ok(MetricResult { replicas: proposal.replicas, name: format!("pods metric {name}"), status })
            }
            MetricSpec { object: Some(metric), .. } => {
                let fail = fail("FailedGetObjectMetric");
                let name = &metric.metric.name;
                let object = &metric.described_object;
                let gvr = self.context.discovery.find(&object.api_version, &object.kind).await;
                let gvr = gvr.map_err(|error| fail(error.to_string()))?;
                let value = client.object(gvr, &object.name, &metric.metric).await.map_err(|error| {
                    let kind = &object.kind;
                    let namespace = client.namespace;
                    fail(format!("unable to get metric {name}: {kind} on {namespace} {}/{error}", object.name))
                })?;
                let found = self.single_value(scaled, value, &metric.target).map_err(fail)?;
                let (replicas, current) = found.ok_or_else(|| fail(missing("object")))?;
                let status = json!({"metric": metric.metric, "describedObject": object, "current": current});
                let name = format!("{} metric {name}", object.kind);
                Ok(MetricResult { replicas, name, status: json!({"type": "Object", "object": status}) })
            }
            MetricSpec { external: Some(metric), .. } => {
                let fail = fail("FailedGetExternalMetric");
                let name = &metric.metric.name;
                let value = client.external(&metric.metric).await.map_err(|error| {
                    fail(format!("unable to get external metric {}/{name}: {error}", client.namespace))
                })?;
                let found = self.single_value(scaled, value, &metric.target).map_err(fail)?;
                let (replicas, current) = found.ok_or_else(|| fail(missing("external")))?;
                let status = json!({"type": "External", "external": {"metric": metric.metric, "current": current}});
                Ok(MetricResult { replicas, name: format!("external metric {name}"), status })
            }
            _ => Err(fail("InvalidMetricSourceType")(format!("unknown metric source type {:?}", spec.kind))),
        }
    }

    /// Returns the highest number of replicas of all metrics and the name of its metric. With failed metrics the number
    /// does not shrink. `None` if no number can be given; the condition contains the reason.
    async fn all_metrics(
        &self,
        autoscaler: &Autoscaler,
        scaled: &ScaledWorkload,
        status: &mut AutoscalerStatus,
    ) -> Option<(i64, String)> {
        let meta = &autoscaler.metadata;
        let client = MetricsClient { client: &self.context.client, namespace: &meta.namespace };
        let mut best = (0, String::new());
        let mut first_error = None;
        let mut failed = 0;
        status.current_metrics = Vec::new();
        for spec in &autoscaler.spec.metrics {
            match self.metric(&client, scaled, spec).await {
                Ok(result) => {
                    if best.0 == 0 || result.replicas > best.0 {
                        best = (result.replicas, result.name);
                    }
                    status.current_metrics.push(result.status);
                }
                Err(error) => {
                    self.events.warning(&Gvr::AUTOSCALERS, meta, error.reason, &error.message);
                    // Clients find the status of a metric by its position.
                    status.current_metrics.push(json!({"type": ""}));
                    first_error.get_or_insert(error);
                    failed += 1;
                }
            }
        }
        let total = autoscaler.spec.metrics.len();
        if let Some(error) = first_error.filter(|_| failed == total || best.0 < scaled.replicas) {
            let message = format!("the HPA was unable to compute the replica count: {}", error.message);
            set_condition(status, "ScalingActive", false, error.reason, &message);
            let message =
                format!("invalid metrics ({failed} invalid out of {total}), first error is: {}", error.message);
            self.events.warning(&Gvr::AUTOSCALERS, meta, "FailedComputeMetricsReplicas", &message);
            return None;
        }
        let message = format!("the HPA was able to successfully calculate a replica count from {}", best.1);
        set_condition(status, "ScalingActive", true, "ValidMetricFound", &message);
        Some(best)
    }

    /// Returns the pods that a scale selects. `None` if it selects none; the condition contains the reason.
    fn pods(&self, autoscaler: &Autoscaler, scale: &Scale, status: &mut AutoscalerStatus) -> Option<Vec<Arc<Pod>>> {
        let meta = &autoscaler.metadata;
        if scale.status.selector.is_empty() {
            self.events.warning(&Gvr::AUTOSCALERS, meta, "SelectorRequired", "selector is required");
            let message = "the HPA target's scale is missing a selector";
            set_condition(status, "ScalingActive", false, "InvalidSelector", message);
            return None;
        }
        let Some(selector) = selector_text::parse(&scale.status.selector) else {
            let message = "couldn't convert selector into a corresponding internal selector object";
            self.events.warning(&Gvr::AUTOSCALERS, meta, "InvalidSelector", message);
            set_condition(status, "ScalingActive", false, "InvalidSelector", message);
            return None;
        };

        let mut pods = self.context.pods_by_labels.in_namespace(&meta.namespace);
        pods.retain(|pod| selector.matches(&pod.labels));
        let controlling = self.controlling(meta, selector, &pods);
        if controlling.len() > 1 {
            let selector = &scale.status.selector;
            let all = controlling.join(" ");
            let message = format!("pods by selector {selector} are controlled by multiple HPAs: [{all}]");
            self.events.warning(&Gvr::AUTOSCALERS, meta, "AmbiguousSelector", &message);
            set_condition(status, "ScalingActive", false, "AmbiguousSelector", &message);
            return None;
        }
        Some(pods)
    }

    /// Records the selector of an autoscaler. Returns the keys of all autoscalers that select one of its pods.
    fn controlling(&self, autoscaler: &ObjectMeta, selector: LabelSelector, pods: &[Arc<Pod>]) -> Vec<Key> {
        let key: Key = autoscaler.key().into();
        let prefix: Key = format!("{}/", autoscaler.namespace).into();
        let mut selectors = self.selectors.lock();
        if self.autoscalers.get(&key).is_some() {
            selectors.insert(key, selector);
        }
        let in_namespace = selectors.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&*prefix));
        let selecting = in_namespace.filter(|(_, selector)| pods.iter().any(|pod| selector.matches(&pod.labels)));
        selecting.map(|(key, _)| key.clone()).collect()
    }

    /// Returns the wanted number of replicas and the reason for a change. `None` if the number stays.
    async fn desired(
        &self,
        key: &Key,
        autoscaler: &Autoscaler,
        scale: &Scale,
        status: &mut AutoscalerStatus,
    ) -> Option<(i64, String)> {
        let spec = &autoscaler.spec;
        let current = scale.spec.replicas;
        let min = spec.min_replicas.unwrap_or(1);
        let may_restart = has_stopped(status) && (min > 0 || has_outside_metric(autoscaler));
        if current == 0 && !may_restart {
            let message = "scaling is disabled since the replica count of the target is zero";
            set_condition(status, "ScalingActive", false, "ScalingDisabled", message);
            return None;
        }
        if current > spec.max_replicas {
            return Some((spec.max_replicas, "Current number of replicas above Spec.MaxReplicas".into()));
        }
        if current < min {
            return Some((min, "Current number of replicas below Spec.MinReplicas".into()));
        }
        let pods = self.pods(autoscaler, scale, status)?;
        let scaled = ScaledWorkload {
            selector: scale.status.selector.clone(),
            existing: scale.status.replicas,
            states: pods.iter().map(|pod| state_of(pod)).collect(),
            pods,
            replicas: current,
            tolerance: self.tolerance(autoscaler),
        };
        let (wanted, metric) = self.all_metrics(autoscaler, &scaled, status).await?;
        let limits = Limits {
            min,
            max: spec.max_replicas,
            behavior: spec.behavior.as_ref(),
            down_window: i64::try_from(self.config.horizontal_pod_autoscaler_downscale_stabilization.as_secs())
                .unwrap_or(i64::MAX),
        };
        let now = now_seconds();
        let normalized = self.histories.lock().entry(key.clone()).or_default().normalize(current, wanted, &limits, now);
        set_condition(status, "AbleToScale", true, normalized.able.0, normalized.able.1);
        let (is_limited, reason) = normalized.limited;
        set_condition(status, "ScalingLimited", is_limited, reason.0, reason.1);
        let reason =
            if wanted > current { format!("{metric} above target") } else { "All metrics below target".into() };
        (normalized.replicas != current).then_some((normalized.replicas, reason))
    }

    /// Returns the resource and the scale of the workload.
    async fn scale(&self, autoscaler: &Autoscaler) -> Result<(&'static Gvr, Scale), Error> {
        let target = &autoscaler.spec.scale_target_ref;
        let gvr = self.context.discovery.find(&target.api_version, &target.kind).await?;
        let path = gvr.path(&autoscaler.metadata.namespace, &target.name, "scale");
        Ok((gvr, self.context.client.get_path(&path, &[]).await?))
    }

    /// The role allows only updates, and an aggregated API checks that itself.
    async fn set_replicas(&self, gvr: &Gvr, autoscaler: &Autoscaler, replicas: i64) -> Result<(), Error> {
        let client = &self.context.client;
        let namespace = &autoscaler.metadata.namespace;
        let name = &autoscaler.spec.scale_target_ref.name;
        let mut attempt = 1;
        loop {
            let mut scale: kelson_objects::autoscaling::Scale =
                client.get_path(&gvr.path(namespace, name, "scale"), &[]).await?;
            scale.spec_mut().set_replicas(replicas);
            match client.update::<IgnoredAny>(gvr, namespace, name, "scale", &scale).await {
                Err(error) if error.is_conflict() && attempt < RESCALE_ATTEMPTS => attempt += 1,
                outcome => return Ok(outcome.map(drop)?),
            }
        }
    }

    async fn write_status(&self, autoscaler: &Autoscaler, status: &AutoscalerStatus) -> Result<(), Error> {
        if *status == autoscaler.status {
            return Ok(());
        }
        let meta = &autoscaler.metadata;
        // A write from a late cache would remove `ScaledToZero`, and the workload would never start again.
        let is_at_zero = status.current_replicas == 0 && status.desired_replicas == 0;
        let guard = if is_at_zero { json!(control::guard(meta)) } else { json!({"uid": meta.uid}) };
        let patch = json!({"metadata": guard, "status": status});
        self.context.api(&Gvr::AUTOSCALERS).patch_status(meta, &patch).await
    }

    async fn reconcile(&self, key: &Key, autoscaler: &Autoscaler, status: &mut AutoscalerStatus) -> Result<(), Error> {
        let meta = &autoscaler.metadata;
        let (gvr, scale) = match self.scale(autoscaler).await {
            Ok(found) => found,
            Err(error) => {
                self.events.warning(&Gvr::AUTOSCALERS, meta, "FailedGetScale", &error.to_string());
                let message = format!("the HPA controller was unable to get the target's current scale: {error}");
                set_condition(status, "AbleToScale", false, "FailedGetScale", &message);
                return Ok(());
            }
        };
        let current = scale.spec.replicas;
        let now = now_seconds();
        let message = "the HPA controller was able to get the target's current scale";
        set_condition(status, "AbleToScale", true, "SucceededGetScale", message);
        self.histories.lock().entry(key.clone()).or_default().begin(current, now);
        status.current_replicas = current;
        let Some((wanted, reason)) = self.desired(key, autoscaler, &scale, status).await else {
            if status.conditions.iter().any(|one| one.kind == "ScalingActive" && one.status == "True") || current == 0 {
                status.desired_replicas = current;
            }
            return Ok(());
        };
        if let Err(error) = self.set_replicas(gvr, autoscaler, wanted).await {
            let message = format!("New size: {wanted}; reason: {reason}; error: {error}");
            self.events.warning(&Gvr::AUTOSCALERS, meta, "FailedRescale", &message);
            let message = format!("the HPA controller was unable to update the target scale: {error}");
            set_condition(status, "AbleToScale", false, "FailedUpdateScale", &message);
            return Err(error);
        }
        let message = format!("the HPA controller was able to update the target scale to {wanted}");
        set_condition(status, "AbleToScale", true, "SucceededRescale", &message);
        let message = format!("New size: {wanted}; reason: {reason}");
        self.events.normal(&Gvr::AUTOSCALERS, meta, "SuccessfulRescale", &message);
        if self.context.features.scale_to_zero {
            let is_stopped = wanted == 0 && has_outside_metric(autoscaler);
            let (reason, message) = match is_stopped {
                true => (SCALED_TO_ZERO, "the HPA controller scaled the workload to zero"),
                false => ("NotScaledToZero", "the HPA controller did not scale the workload to zero"),
            };
            set_condition(status, SCALED_TO_ZERO, is_stopped, reason, message);
        }
        self.histories.lock().entry(key.clone()).or_default().scaled(current, wanted, now);
        (status.desired_replicas, status.last_scale_time) = (wanted, Some(rfc3339(now)));
        Ok(())
    }
}

/// Whether the autoscaler itself has scaled its workload to zero.
fn has_stopped(status: &AutoscalerStatus) -> bool {
    is_true(&status.conditions, SCALED_TO_ZERO)
}

queued!(Autoscalers, "horizontal pod autoscaler");

impl Controller for Autoscalers {
    fn paused(&self) -> Option<&PausedKeys> {
        Some(&self.paused)
    }

    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(mut autoscaler) = self.autoscalers.get(key) else { return Ok(None) };
        if has_stopped(&autoscaler.status) {
            // With a late cache, a workload that was started and then paused by its user would be started again.
            let meta = &autoscaler.metadata;
            let live = self.context.api(&Gvr::AUTOSCALERS).get_live(&meta.namespace, &meta.name).await?;
            let Some(live) = live else { return Ok(None) };
            autoscaler = Arc::new(live);
        }
        if let Some(history) = self.histories.lock().get_mut(key) {
            history.resume(since_epoch(clock::now() - self.config.horizontal_pod_autoscaler_sync_period));
        }
        let mut status = autoscaler.status.clone();
        let features = self.context.features;
        status.observed_generation = autoscaler.metadata.generation.filter(|_| features.autoscaler_generation);
        status.conditions.retain(|one| features.scale_to_zero || one.kind != SCALED_TO_ZERO);
        let outcome = self.reconcile(key, &autoscaler, &mut status).await;
        match self.write_status(&autoscaler, &status).await {
            Err(error) if error.is_not_found() => return Ok(None),
            written => written?,
        }
        outcome?;
        Ok(Some(self.next_run(key, &autoscaler, &status)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_written_as_kubernetes_does() {
        assert_eq!([amount(1500, false), amount(2000, false), amount(3_000_000, false)], ["1500m", "2", "3k"]);
        assert_eq!([amount(1024 * 1000, true), amount(1000, true), amount(0, true)], ["1Ki", "1", "0"]);
    }

    #[test]
    fn a_condition_keeps_its_time_while_its_status_stays() {
        let mut status = AutoscalerStatus::default();
        set_condition(&mut status, "AbleToScale", true, "A", "");
        status.conditions[0].last_transition_time = Some("2026-01-01T00:00:00Z".into());
        set_condition(&mut status, "AbleToScale", true, "B", "");
        let condition = status.conditions[0].clone();
        assert_eq!((condition.reason.as_str(), status.conditions.len()), ("B", 1));
        assert_eq!(condition.last_transition_time.as_deref(), Some("2026-01-01T00:00:00Z"));
        set_condition(&mut status, "AbleToScale", false, "C", "");
        assert_ne!(status.conditions[0].last_transition_time.as_deref(), Some("2026-01-01T00:00:00Z"));
    }
}
