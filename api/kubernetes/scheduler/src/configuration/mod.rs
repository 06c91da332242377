//! Configuration file of kube-scheduler, `KubeSchedulerConfiguration`.
//!
//! All fields of `kubescheduler.config.k8s.io/v1` are known. Settings that this scheduler does not support are errors,
//! with two exceptions that do not affect decisions: the number of nodes to score (all are scored) and the content type
//! of requests.

mod arguments;
pub(crate) mod extensions;
pub(crate) mod fields;
mod packing;
mod plugins;
mod pod_groups;

use std::collections::HashSet;
use std::time::Duration;

use kelson_sched::{Profile, QueueConfig};
use serde_json::Value;

pub use crate::configuration::extensions::Extensions;
use crate::configuration::extensions::{OPTIONAL_PLUGINS, ProfileExtensions};
use crate::configuration::fields::{Complaints, Fields};
use crate::extenders;

/// Supported `apiVersion`.
pub const VERSION: &str = "kubescheduler.config.k8s.io/v1";
/// Default of `bindTimeoutSeconds` and `bindingTimeout` in kube-scheduler.
const BIND_WITHIN: Duration = Duration::from_secs(600);
pub(crate) const KIND: &str = "KubeSchedulerConfiguration";

/// Contents of a configuration file.
#[derive(Debug)]
pub struct Configuration {
    pub leader_election: LeaderElection,
    /// `clientConnection.kubeconfig`.
    pub kubeconfig: Option<String>,
    /// Scheduler profiles, at least one.
    pub profiles: Vec<ProfileSettings>,
    pub waits: QueueConfig,
}

/// Settings of one scheduler profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileSettings {
    pub core: Profile,
    /// Whether the profile's pods can preempt others.
    pub preempts: bool,
    /// Time that a placed pod waits until its claims are bound (`bindTimeoutSeconds` of `VolumeBinding`).
    pub bind_within: Duration,
    /// Time after their allocation in which devices must become ready (`bindingTimeout` of `DynamicResources`).
    pub devices_within: Duration,
}

impl Default for ProfileSettings {
    fn default() -> ProfileSettings {
        ProfileSettings {
            core: Profile::default(),
            preempts: true,
            bind_within: BIND_WITHIN,
            devices_within: BIND_WITHIN,
        }
    }
}

/// `leaderElection`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderElection {
    pub elect: bool,
    pub lease_duration: Duration,
    pub renew_deadline: Duration,
    pub retry_period: Duration,
    /// Name of the lease in namespace `kube-system`.
    pub name: String,
}

/// Like [`read_extended`], for a file without optional plugins and extenders.
///
/// # Errors
/// Returns all errors of the file in one line.
pub fn read(file: Value, duration: impl Fn(&str) -> Result<Duration, String>) -> Result<Configuration, String> {
    let (configuration, extensions) = read_extended(file, duration)?;
    if !extensions.is_empty() {
        return Err("the file has optional plugins or extenders: read it with read_extended".into());
    }
    Ok(configuration)
}

/// Reads a configuration. `duration` parses durations in Go's format.
///
/// # Errors
/// Returns all errors of the file in one line.
pub fn read_extended(
    file: Value,
    duration: impl Fn(&str) -> Result<Duration, String>,
) -> Result<(Configuration, Extensions), String> {
    let word = |name: &str| file.get(name).and_then(Value::as_str).unwrap_or_default();
    if (word("apiVersion"), word("kind")) != (VERSION, KIND) {
        return Err(format!("no kind {:?} is registered for version {:?}", word("kind"), word("apiVersion")));
    }
    let written_profiles = file.get("profiles").cloned().unwrap_or_default();
    let mut complaints = Complaints::default();
    let mut fields = Fields::of("", file, &mut complaints);
    for known in ["apiVersion", "kind"] {
        fields.take(known);
    }
    let parallelism = fields.number("parallelism");
    if let Some(parallelism) = parallelism.filter(|parallelism| *parallelism <= 0) {
        fields.invalid("parallelism", parallelism, "should be an integer value greater than zero");
    }
    fields.number_in("percentageOfNodesToScore", 0, 100);
    for ignored in ["enableProfiling", "enableContentionProfiling", "delayCacheUntilActive"] {
        fields.flag(ignored);
    }
    let extenders = extenders::settings::read(&mut fields);
    let leader_election = leader_election(fields.object("leaderElection"), duration);
    let kubeconfig = client_connection(fields.object("clientConnection"));
    let waits = waits(&mut fields);
    let mut profiles = Vec::new();
    fields.each("profiles", |profile| profiles.push(read_profile(profile)));
    let (mut profiles, optional): (Vec<_>, Vec<_>) = profiles.into_iter().unzip();
    if profiles.is_empty() {
        profiles.push(ProfileSettings::default());
    }
    let mut names = HashSet::new();
    for (at, profile) in profiles.iter().enumerate() {
        if !names.insert(profile.core.name.clone()) {
            fields.say(format!("profiles[{at}].schedulerName: Duplicate value: {:?}", profile.core.name));
        }
    }
    let queues: Vec<_> = optional.iter().filter_map(|profile| profile.queues.as_ref()).collect();
    if !queues.iter().all(|one| one.agrees_with(queues[0])) {
        fields.say("profiles: Forbidden: the args of Queues may differ only in defaultQueue".into());
    }
    if !queues.is_empty() && extenders.iter().any(|extender| extender.examines_nodes() || extender.preempt.is_some()) {
        fields.say("extenders: Forbidden: with the plugin Queues an extender can only bind; remove one of them".into());
    }
    // As in kube-scheduler, these replace `ignoredResources` of the profiles.
    let ignored: Vec<_> = extenders.iter().flat_map(|extender| &extender.ignored_resources).cloned().collect();
    if !ignored.is_empty() {
        profiles.iter_mut().for_each(|profile| profile.core.ignored_resources.clone_from(&ignored));
    }
    drop(fields);
    complaints.into_result()?;
    let parallelism = parallelism.and_then(|threads| usize::try_from(threads).ok());
    let has_extenders = !extenders.is_empty();
    let extensions = Extensions { profiles: optional, written_profiles, has_extenders, extenders, parallelism };
    Ok((Configuration { leader_election, kubeconfig, profiles, waits }, extensions))
}

fn leader_election(mut fields: Fields<'_>, duration: impl Fn(&str) -> Result<Duration, String>) -> LeaderElection {
    let mut read = |name: &str, default: u64| {
        // Go encodes an unset field as its zero value.
        let Some(text) = fields.text(name).filter(|text| text != "0s") else { return Duration::from_secs(default) };
        duration(&text).unwrap_or_else(|why| {
            fields.invalid(name, format!("{text:?}"), &why);
            Duration::from_secs(default)
        })
    };
    let lease_duration = read("leaseDuration", 15);
    let renew_deadline = read("renewDeadline", 10);
    let retry_period = read("retryPeriod", 2);
    let elect = fields.flag("leaderElect").unwrap_or(true);
    if elect && renew_deadline >= lease_duration {
        let value = format!("{lease_duration:?}");
        fields.invalid("leaseDuration", value, "LeaseDuration must be greater than RenewDeadline");
    }
    if elect && retry_period >= renew_deadline {
        let value = format!("{renew_deadline:?}");
        fields.invalid("renewDeadline", value, "RenewDeadline must be greater than RetryPeriod");
    }
    for (name, only) in [("resourceLock", "leases"), ("resourceNamespace", "kube-system")] {
        if let Some(value) = fields.text(name).filter(|value| !value.is_empty() && value != only) {
            fields.invalid(name, format!("{value:?}"), &format!("must be {only:?}"));
        }
    }
    LeaderElection {
        elect,
        lease_duration,
        renew_deadline,
        retry_period,
        name: fields.text("resourceName").filter(|name| !name.is_empty()).unwrap_or_else(|| "kube-scheduler".into()),
    }
}

fn client_connection(mut fields: Fields<'_>) -> Option<String> {
    for ignored in ["acceptContentTypes", "contentType"] {
        fields.text(ignored);
    }
    for ignored in ["qps", "burst"] {
        fields.take(ignored);
    }
    fields.text("kubeconfig").filter(|file| !file.is_empty())
}

fn waits(fields: &mut Fields<'_>) -> QueueConfig {
    let default = QueueConfig::default();
    let mut milliseconds = |name: &str, default: u64| {
        let seconds = fields.number(name);
        if let Some(seconds) = seconds.filter(|seconds| *seconds <= 0) {
            fields.invalid(name, seconds, "must be greater than 0");
        }
        seconds.and_then(|seconds| u64::try_from(seconds).ok()).map_or(default, |seconds| seconds.saturating_mul(1_000))
    };
    let initial_backoff = milliseconds("podInitialBackoffSeconds", default.initial_backoff);
    let max_backoff = milliseconds("podMaxBackoffSeconds", default.max_backoff);
    if max_backoff < initial_backoff {
        let seconds = max_backoff / 1_000;
        fields.invalid("podMaxBackoffSeconds", seconds, "must be greater than or equal to PodInitialBackoffSeconds");
    }
    QueueConfig { initial_backoff, max_backoff, ..default }
}

fn read_profile(mut fields: Fields<'_>) -> (ProfileSettings, ProfileExtensions) {
    let mut core = Profile::default();
    let mut bind_within = BIND_WITHIN;
    let mut devices_within = BIND_WITHIN;
    if let Some(name) = fields.text("schedulerName") {
        if name.is_empty() {
            fields.refuse("schedulerName", "Required value");
        }
        core.name = name.into();
    }
    fields.number_in("percentageOfNodesToScore", 0, 100);
    let plugins = plugins::read(fields.object("plugins"));
    core.filters = plugins.filters;
    core.weights = plugins.weights;
    let mut extensions = ProfileExtensions::default();
    let mut unread: Vec<_> = OPTIONAL_PLUGINS.iter().zip(plugins.optional).collect();
    let mut configured = HashSet::new();
    fields.each("pluginConfig", |mut entry| {
        let name = entry.text("name").unwrap_or_default();
        if !configured.insert(name.clone()) {
            entry.refuse("name", &format!("Duplicate value: {name:?}"));
        }
        if !plugins::is_known(&name) {
            if let Some(at) = unread.iter().position(|(plugin, _)| plugin.name == name) {
                let (plugin, state) = unread.remove(at);
                let mut arguments = entry.object("args");
                arguments::head(&name, &mut arguments);
                return (plugin.read)(arguments, state, &mut extensions);
            }
            entry.take("args");
            entry.invalid("name", format!("{name:?}"), "there is no such plugin in this scheduler");
            return;
        }
        match name.as_str() {
            "VolumeBinding" => bind_within = arguments::bind_within(entry.object("args")).unwrap_or(BIND_WITHIN),
            "DynamicResources" => {
                devices_within = arguments::devices_within(entry.object("args")).unwrap_or(BIND_WITHIN)
            }
            name => arguments::read(name, entry.object("args"), &mut core),
        }
    });
    for (plugin, state) in unread {
        // The list was taken above, so this object is empty.
        (plugin.read)(fields.object("pluginConfig"), state, &mut extensions);
    }
    (ProfileSettings { core, preempts: plugins.preempts, bind_within, devices_within }, extensions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_common::duration::GoDuration;
    use kelson_sched::{Filter, FitStrategy, SpreadDefaults};
    use serde_json::json;

    fn seconds(text: &str) -> Result<Duration, String> {
        GoDuration::parse(text).map(GoDuration::std).map_err(|error| error.to_string())
    }

    fn file(more: Value) -> Value {
        let mut file = json!({"apiVersion": VERSION, "kind": KIND});
        file.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        file
    }

    #[track_caller]
    fn refused(more: Value, why: &str) {
        assert_eq!(read(file(more), seconds).err().as_deref(), Some(why));
    }

    fn profile(more: Value) -> ProfileSettings {
        read(file(json!({"profiles": [more]})), seconds).unwrap().profiles.remove(0)
    }

    #[test]
    fn an_empty_file_is_kube_schedulers_default() {
        let read = read(file(json!({})), seconds).unwrap();
        assert_eq!(read.profiles, [ProfileSettings::default()]);
        assert_eq!(read.waits, QueueConfig::default());
        assert!(read.leader_election.elect && read.kubeconfig.is_none());
        assert_eq!(read.leader_election.lease_duration, Duration::from_secs(15));
        assert_eq!(profile(json!({})), ProfileSettings::default());
    }

    #[test]
    fn zero_values_of_the_election_are_its_defaults() {
        let election = |fields| read(file(json!({"leaderElection": fields})), seconds).unwrap().leader_election;
        assert_eq!(
            election(json!({"leaseDuration": "0s", "resourceLock": "", "resourceName": ""})),
            election(json!({}))
        );
        assert!(!election(json!({"leaderElect": false, "leaseDuration": "1s"})).elect);
    }

    #[test]
    fn what_is_no_field_is_named_with_its_path() {
        refused(
            json!({"profiles": [{"schedulerNam": "x"}, {"plugins": {"score": {"enable": []}}}], "leaderElection": {"x": 1}}),
            "strict decoding error: unknown field \"leaderElection.x\", unknown field \"profiles[0].schedulerNam\", \
             unknown field \"profiles[1].plugins.score.enable\"",
        );
        let error = read(json!({"apiVersion": "v1", "kind": "Pod"}), seconds).err();
        assert_eq!(error.as_deref(), Some("no kind \"Pod\" is registered for version \"v1\""));
    }

    #[test]
    fn values_that_cannot_be_are_refused() {
        refused(
            json!({"parallelism": 0}),
            "parallelism: Invalid value: 0: should be an integer value greater than zero",
        );
        refused(
            json!({"podInitialBackoffSeconds": 20, "leaderElection": {"leaseDuration": "5s"}}),
            "[leaderElection.leaseDuration: Invalid value: 5s: LeaseDuration must be greater than RenewDeadline, \
             podMaxBackoffSeconds: Invalid value: 10: must be greater than or equal to PodInitialBackoffSeconds]",
        );
        refused(
            json!({"profiles": [{"schedulerName": "a"}, {"schedulerName": "a"}]}),
            "profiles[1].schedulerName: Duplicate value: \"a\"",
        );
        refused(
            json!({"extenders": [{"urlPrefix": "http://x", "filterVerb": "f"}],
                "profiles": [{"plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}}}]}),
            "extenders: Forbidden: with the plugin Queues an extender can only bind; remove one of them",
        );
        refused(
            json!({"profiles": [{"plugins": {"score": {"enabled": [{"name": "MyPlugin"}]}}}]}),
            "ScorePlugin \"MyPlugin\" does not exist",
        );
        refused(
            json!({"profiles": [{"plugins": {"queueSort": {"disabled": [{"name": "*"}]}}}]}),
            "profiles[0].plugins.queueSort: Forbidden: PrioritySort cannot be turned off",
        );
        refused(
            json!({"profiles": [{"pluginConfig": [{"name": "InterPodAffinity", "args": {"hardPodAffinityWeight": 101}}]}]}),
            "profiles[0].pluginConfig[0].args.hardPodAffinityWeight: Invalid value: 101: not in valid range [0-100]",
        );
        refused(
            json!({"profiles": [{"pluginConfig": [{"name": "Mine", "args": {"a": 1}}]}]}),
            "profiles[0].pluginConfig[0].name: Invalid value: \"Mine\": there is no such plugin in this scheduler",
        );
    }

    #[test]
    fn plugins_are_turned_on_and_off_at_their_points() {
        let read = profile(json!({"schedulerName": "packed", "plugins": {
            "score": {"disabled": [{"name": "*"}], "enabled": [{"name": "NodeResourcesFit", "weight": 5}, {"name": "ImageLocality"}]},
            "filter": {"disabled": [{"name": "TaintToleration"}]},
            "postFilter": {"disabled": [{"name": "DefaultPreemption"}]},
        }}));
        let weights = read.core.weights;
        assert_eq!(
            (weights.fit, weights.image_locality, weights.balanced_allocation, weights.taint_toleration),
            (5, 1, 0, 0)
        );
        assert!(!read.core.filters.contains(Filter::TaintToleration) && read.core.filters.contains(Filter::NodePorts));
        assert_eq!((&*read.core.name, read.preempts), ("packed", false));
        let read = profile(json!({"plugins": {
            "multiPoint": {"disabled": [{"name": "PodTopologySpread"}], "enabled": [{"name": "NodeAffinity", "weight": 7}]},
        }}));
        assert!(!read.core.filters.contains(Filter::PodTopologySpread));
        assert_eq!((read.core.weights.topology_spread, read.core.weights.node_affinity), (0, 7));
        assert!(read.preempts);
        let plugins =
            json!({"preScore": {"disabled": [{"name": "*"}]}, "score": {"enabled": [{"name": "NodeAffinity"}]}});
        let weights = profile(json!({"plugins": plugins})).core.weights;
        assert_eq!((weights.image_locality, weights.node_affinity, weights.pod_affinity), (1, 1, 0));
    }

    #[test]
    fn arguments_reach_their_plugins() {
        let read = profile(json!({"pluginConfig": [
            {"name": "NodeResourcesFit", "args": {"apiVersion": VERSION, "kind": "NodeResourcesFitArgs",
                "ignoredResourceGroups": ["example.com"],
                "scoringStrategy": {"type": "RequestedToCapacityRatio", "resources": [{"name": "nvidia.com/gpu", "weight": 3}],
                    "requestedToCapacityRatio": {"shape": [{"utilization": 0, "score": 0}, {"utilization": 100, "score": 10}]}}}},
            {"name": "PodTopologySpread", "args": {"defaultingType": "List", "defaultConstraints": [
                {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}]}},
            {"name": "NodeAffinity", "args": {"addedAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{"matchExpressions": [{"key": "pool", "operator": "In", "values": ["a"]}]}]}}}},
        ]}));
        let core = read.core;
        assert_eq!(core.fit, FitStrategy::RequestedToCapacityRatio(vec![(0, 0), (100, 10)]));
        assert_eq!(core.fit_resources, [("nvidia.com/gpu".into(), 3)]);
        assert_eq!(core.ignored_groups, ["example.com".into()]);
        let SpreadDefaults::List(list) = &core.spread_defaults else { panic!("a list") };
        assert!(list.len() == 1 && list[0].hard && &*list[0].topology_key == "rack");
        assert_eq!(core.added_affinity.unwrap()[0].expressions[0].values, ["a".into()]);
    }
}
