//! The three kinds of PodGroup, topologies, and the references of pods to their groups.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_common::duration::GoDuration;
use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{ObjectMeta, timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::pod_groups::levels::TopologyConstraint;
use crate::pod_groups::life::{Minima, parse_minima};
use crate::pod_groups::subgroups::{self, RawSubgroup, Subgroups};
use crate::queues::view::JobTerms;
use crate::{convert, raw};

const GROUP: &str = "scheduling.x-k8s.io/pod-group";
/// Labels of earlier versions of the coscheduling plugin.
const OLD_GROUP: &str = "pod-group.scheduling.sigs.k8s.io/name";
const OLD_MINIMUM: &str = "pod-group.scheduling.sigs.k8s.io/min-available";
/// KAI's default for `stalenessGracePeriod`.
const DEFAULT_GRACE_PERIOD: GoDuration = GoDuration::millis(60_000);
/// Type of the condition that the scheduler writes to a PodGroup of Kubernetes.
pub const INITIALLY_SCHEDULED: &str = "PodGroupInitiallyScheduled";

/// The API that defines a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum GroupApi {
    /// `scheduling.k8s.io`. Pods have `spec.schedulingGroup`.
    #[default]
    Kubernetes,
    /// `scheduling.x-k8s.io`. Pods have a label, and the object is optional.
    Coscheduling,
    /// `scheduling.run.ai`. Pods have the annotation `pod-group-name`.
    Kai,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GroupKey {
    pub api: GroupApi,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

/// An entry of `spec.resourceClaims` of a pod or group that names a claim, and no template.
#[derive(Debug, PartialEq, Eq)]
pub struct NamedClaim {
    name: Arc<str>,
    pub claim: Arc<str>,
}

impl NamedClaim {
    fn of(name: &str, claim: Option<&str>) -> Option<NamedClaim> {
        claim.map(|claim| NamedClaim { name: name.into(), claim: claim.into() })
    }
}

/// What a pod says about its group.
#[derive(Debug, PartialEq, Eq)]
pub struct GroupReference {
    pub key: GroupKey,
    /// The minimum in the pod's labels, or 0.
    pub minimum: usize,
    pub constraint: Option<TopologyConstraint>,
    /// The pod's entries. Those that the group has too stand for claims of the group.
    pub claims: Vec<NamedClaim>,
}

impl GroupReference {
    pub fn of(meta: &raw::Meta<'_>, spec: &raw::PodSpec<'_>) -> Option<Arc<GroupReference>> {
        let label = |key: &str| meta.labels.0.iter().find(|(have, _)| *have == key).map(|(_, value)| value.as_str());
        let names = [
            (GroupApi::Kubernetes, spec.scheduling_group.pod_group_name.as_str()),
            (GroupApi::Coscheduling, label(GROUP).or_else(|| label(OLD_GROUP)).unwrap_or_default()),
            (GroupApi::Kai, meta.annotations.pod_group.as_str()),
        ];
        let (api, name) = names.into_iter().find(|(_, name)| !name.is_empty())?;
        let minimum = label(OLD_MINIMUM).filter(|_| api == GroupApi::Coscheduling);
        let entries = spec.resource_claims.iter();
        Some(Arc::new(GroupReference {
            key: GroupKey { api, namespace: raw::shared(&meta.namespace), name: name.into() },
            minimum: minimum.and_then(|text| text.parse().ok()).unwrap_or(0),
            constraint: TopologyConstraint::of(&meta.annotations),
            claims: entries.filter_map(|one| NamedClaim::of(&one.name, one.resource_claim_name.as_deref())).collect(),
        }))
    }
}

/// A condition of a PodGroup.
#[json_view]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCondition {
    #[serde(rename = "type")]
    pub kind: String,
    pub status: String,
    pub reason: String,
    pub message: String,
    pub observed_generation: i64,
}

impl GroupCondition {
    pub fn is_true(&self) -> bool {
        self.status == "True"
    }
}

/// The periods of KAI's PodGroup in milliseconds, and its times in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupTimes {
    /// Time for which the gang may run below its minimum. `None` has no limit.
    pub grace_period: Option<u64>,
    /// Time since which a scheduler has seen it below its minimum.
    pub stale_since: Option<u64>,
    /// Time after `delay_start` in which no pod is evicted for the group.
    pub preemption_delay: u64,
    /// The creation of the group, or its last eviction.
    pub delay_start: u64,
}

impl GroupTimes {
    fn read(meta: &raw::Meta<'_>, spec: &RawSpec) -> Result<GroupTimes, String> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let time = |text: &str| Some(millis(timestamp::parse(text)?.duration_since(UNIX_EPOCH).ok()?));
        let period = |field: &str, text: &Option<String>| {
            let parsed = text.as_deref().map(GoDuration::parse).transpose();
            parsed.map_err(|_| format!("spec.{field} is not a duration: give it a unit, as in 90s or 5m"))
        };
        let grace_period = period("stalenessGracePeriod", &spec.staleness_grace_period)?;
        let preemption_delay = period("preemptionDelay", &spec.preemption_delay)?;
        let created = meta.creation_timestamp.as_deref().and_then(time);
        Ok(GroupTimes {
            grace_period: grace_period.unwrap_or(DEFAULT_GRACE_PERIOD).non_negative().map(millis),
            stale_since: time(&meta.annotations.stale_since),
            preemption_delay: preemption_delay.map_or(0, |delay| millis(delay.std())),
            delay_start: created.max(time(&meta.annotations.last_eviction)).unwrap_or(0),
        })
    }
}

/// A PodGroup of any of the APIs.
#[derive(Debug)]
pub struct PodGroupView {
    meta: ObjectMeta,
    pub key: GroupKey,
    pub generation: i64,
    pub terms: JobTerms,
    /// Minimum number of pods. 0 for the policy `basic`.
    pub minimum: usize,
    /// Priority of all members. Only Kubernetes' API has one.
    pub priority: Option<i32>,
    /// `preemptionPolicy: Never`.
    pub never_preempts: bool,
    /// `disruptionMode.all`.
    pub is_evicted_whole: bool,
    /// The key of `schedulingConstraints.topology`.
    pub topology_key: Option<Arc<str>>,
    pub constraint: Option<TopologyConstraint>,
    /// With subgroups, `minimum` is the least number of pods that meets their minima.
    pub subgroups: Option<Subgroups>,
    pub times: GroupTimes,
    pub claims: Vec<NamedClaim>,
    /// The record of [`Life::reached`](crate::pod_groups::life::Life::reached).
    pub reached: Option<Minima>,
    /// What the owner has to change before the group is scheduled.
    pub defect: Option<String>,
    /// The condition [`INITIALLY_SCHEDULED`].
    pub condition: Option<GroupCondition>,
}

/// A Topology of KAI.
#[derive(Debug)]
pub struct TopologyView {
    meta: ObjectMeta,
    /// Node labels, from the largest domains to the smallest.
    pub levels: Vec<Arc<str>>,
    /// Other names of levels, each with its node label.
    aliases: Vec<(String, String)>,
}

impl TopologyView {
    /// Returns the node label of a level that is given by its label or its alias.
    pub fn node_label<'a>(&'a self, level: &'a str) -> &'a str {
        self.aliases.iter().find(|(alias, _)| alias == level).map_or(level, |(_, label)| label)
    }
}

convert::keyed!(PodGroupView from RawGroup<'_>, TopologyView from raw::Object<'_, RawLevels>);

#[json_view]
struct RawGroup<'a> {
    api_version: raw::Text<'a>,
    metadata: raw::Meta<'a>,
    #[serde(deserialize_with = "null_default")]
    spec: RawSpec,
    #[serde(deserialize_with = "null_default")]
    status: RawStatus,
}

#[json_view]
struct RawSpec {
    scheduling_policy: Option<RawPolicy>,
    scheduling_constraints: Option<RawLevels>,
    disruption_mode: Option<RawDisruptionMode>,
    priority: Option<i32>,
    preemption_policy: Option<String>,
    parent_composite_pod_group_name: Option<IgnoredAny>,
    resource_claims: Vec<RawClaim>,
    min_member: Option<i64>,
    queue: Option<String>,
    priority_class_name: Option<String>,
    preemptibility: Option<String>,
    topology_constraint: Option<TopologyConstraint>,
    min_sub_group: Option<i64>,
    sub_groups: Vec<RawSubgroup>,
    staleness_grace_period: Option<String>,
    preemption_delay: Option<String>,
}

#[json_view]
struct RawClaim {
    name: String,
    resource_claim_name: Option<String>,
}

#[derive(Deserialize)]
struct RawPolicy {
    gang: Option<RawGang>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawGang {
    min_count: Option<i64>,
}

#[derive(Deserialize)]
struct RawDisruptionMode {
    all: Option<IgnoredAny>,
}

/// The spec of a Topology, or the constraints of a PodGroup.
#[derive(Default, Deserialize)]
struct RawLevels {
    #[serde(alias = "topology")]
    levels: Option<Vec<RawLevel>>,
}

#[derive(Deserialize)]
struct RawLevel {
    #[serde(alias = "nodeLabel")]
    key: Option<String>,
    alias: Option<String>,
}

impl RawLevels {
    fn labels(self) -> impl Iterator<Item = Arc<str>> {
        self.levels.into_iter().flatten().filter_map(|level| level.key).map(Into::into)
    }
}

#[derive(Default, Deserialize)]
struct RawStatus {
    conditions: Option<Vec<GroupCondition>>,
}

impl From<RawGroup<'_>> for PodGroupView {
    fn from(raw: RawGroup<'_>) -> PodGroupView {
        let mut spec = raw.spec;
        let times = GroupTimes::read(&raw.metadata, &spec);
        let subgroups = Subgroups::read(spec.min_sub_group, std::mem::take(&mut spec.sub_groups));
        // Items in lists of built-in kinds have no `apiVersion`.
        let (api, minimum) = match spec.scheduling_policy {
            _ if raw.api_version.starts_with("scheduling.run.ai/") => (GroupApi::Kai, spec.min_member),
            Some(policy) => (GroupApi::Kubernetes, policy.gang.and_then(|gang| gang.min_count)),
            None => (GroupApi::Coscheduling, spec.min_member),
        };
        let refusal =
            "this scheduler does not support spec.parentCompositePodGroupName: create the PodGroup without it";
        let entries = spec.resource_claims.iter();
        let claims = entries.filter_map(|one| NamedClaim::of(&one.name, one.resource_claim_name.as_deref())).collect();
        let has_two_minima = spec.min_member.is_some() && spec.min_sub_group.is_some();
        let defects = [
            spec.parent_composite_pod_group_name.map(|_| refusal.to_owned()),
            has_two_minima.then(|| "spec.minMember and spec.minSubGroup exclude each other: remove one".into()),
            subgroups.as_ref().err().cloned(),
            times.as_ref().err().cloned(),
        ];
        let defect = defects.into_iter().flatten().next();
        let subgroups = subgroups.ok().flatten();
        let least_pods = subgroups.as_ref().map(|subgroups| subgroups.gang.least_pods());
        let constraint = spec.topology_constraint.filter(TopologyConstraint::is_set);
        let meta = convert::meta(&raw.metadata);
        PodGroupView {
            key: GroupKey { api, namespace: meta.namespace.clone(), name: meta.name.clone() },
            terms: JobTerms::new([&spec.queue, &spec.priority_class_name, &spec.preemptibility].map(Option::as_deref))
                .or(&JobTerms::of_labels(&raw.metadata, None)),
            generation: raw.metadata.generation.unwrap_or(0),
            minimum: least_pods.or(minimum.map(subgroups::count)).unwrap_or(0),
            priority: (api == GroupApi::Kubernetes).then_some(spec.priority.unwrap_or(0)),
            never_preempts: spec.preemption_policy.as_deref() == Some("Never"),
            is_evicted_whole: spec.disruption_mode.is_some_and(|mode| mode.all.is_some()),
            topology_key: spec.scheduling_constraints.and_then(|constraints| constraints.labels().next()),
            constraint: constraint.or_else(|| TopologyConstraint::of(&raw.metadata.annotations)),
            subgroups,
            times: times.ok().filter(|_| api == GroupApi::Kai && defect.is_none()).unwrap_or_default(),
            claims,
            reached: parse_minima(&raw.metadata.annotations.reached_minima),
            defect,
            condition: raw.status.conditions.into_iter().flatten().find(|one| one.kind == INITIALLY_SCHEDULED),
            meta,
        }
    }
}

impl From<raw::Object<'_, RawLevels>> for TopologyView {
    fn from(raw: raw::Object<'_, RawLevels>) -> TopologyView {
        let named = |level: &RawLevel| level.alias.clone().filter(|alias| !alias.is_empty()).zip(level.key.clone());
        let aliases = raw.spec.levels.iter().flatten().filter_map(named).collect();
        TopologyView { meta: convert::meta(&raw.metadata), levels: raw.spec.labels().collect(), aliases }
    }
}
