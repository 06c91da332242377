//! Compares the core with the plugins of kube-scheduler, on snapshots of random clusters.
//!
//! `.ci/peers` builds the program of `tests/upstream` in the folder `KELSON_TEST_PEERS`. Without it the test reports
//! that it is skipped.

mod consumable;
mod gear;
mod random;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use gear::Gear;
use kelson_sched::{
    Allocation, Cluster, Decision, DeviceClass, EXTENDED_RESOURCE_CLAIM, Filter, FilterResult, NodeScores, Pod,
    PodClass, PodId, PodResourceClaim, PodState, PodTemplate, Profile, ReleaseRules, Requirement, ScoreWeights,
    Toleration, TolerationOperator, VolumePlan,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use random::disks::Disks;
use serde::Deserialize;
use serde_json::{Value, json};

const SNAPSHOTS: u64 = 500;
/// First snapshot with the additions of [`consumable`].
const FIRST_CONSUMABLE: u64 = 300;
/// Number of upstream's programs that answer at the same time. Each mostly waits for its informers.
const PROCESSES: usize = 8;

/// Result for one pod.
#[derive(Debug, Default, Deserialize, PartialEq)]
struct Answer {
    /// Weighted scores by plugin, for each feasible node. Scores of 0 are omitted.
    feasible: BTreeMap<String, BTreeMap<String, i64>>,
    /// Reasons for the other nodes.
    rejected: BTreeMap<String, Vec<String>>,
    /// Allocations of the unallocated claims, by node and claim. The core reports them only for the node where the pod
    /// is placed.
    devices: BTreeMap<String, BTreeMap<String, Value>>,
    /// Reason that rejected the pod on all nodes.
    refused: String,
}

fn configuration(profile: &Profile) -> Value {
    json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "profiles": [wire::profile(profile)],
    })
}

/// Removes what the API cannot express: invalid numbers, fields with several values, and cluster defaults.
fn template(rng: &mut StdRng, roomy: bool, claims: bool) -> Arc<PodTemplate> {
    loop {
        let mut template = random::template(rng, roomy);
        while claims && template.claims.is_empty() {
            gear::equip(rng, &mut template);
        }
        // kube-scheduler allocates a claim twice if a pod names it twice.
        let mut names = BTreeSet::new();
        template.claims.retain(|one| match one {
            PodResourceClaim::Named(name) | PodResourceClaim::Generated { claim: name, .. } => {
                names.insert(name.clone())
            }
            PodResourceClaim::Awaited { .. } => true,
        });
        template.spread_defaulted = false;
        template.profile = 0;
        // The required features are derived from other fields of the pod.
        template.features.clear();
        let terms = || template.required.iter().flatten().chain(template.preferred.iter().map(|(_, term)| term));
        let number = |one: &Requirement| one.values.iter().all(|value| &**value != "x");
        let valid = template.preferred.iter().all(|(weight, _)| *weight > 0)
            && terms().flat_map(|term| &term.expressions).all(number)
            && terms().flat_map(|term| &term.fields).all(|field| field.values.len() == 1);
        if valid {
            return Arc::new(template);
        }
    }
}

/// Creates devices and claims for which kube-scheduler and the core must agree.
fn devices(rng: &mut StdRng) -> Gear {
    let mut gear = Gear::random(rng);
    for device in gear.slices.values_mut().flat_map(|slice| &mut slice.devices) {
        device.unsupported = false;
    }
    for claim in gear.claims.values_mut() {
        for choice in claim.requests.iter_mut().flat_map(|one| &mut one.choices) {
            match rng.random_range(0..30) {
                0 => choice.selectors.push("must model=big".into()),
                1 => choice.class = "must".into(),
                _ => {}
            }
        }
        if rng.random_bool(0.02) {
            claim.requests[0].choices.clear();
        }
    }
    gear.classes.insert("must".into(), DeviceClass { selectors: vec!["must model=small".into()] });
    gear
}

/// Removes the claims that follow an unallocated one with admin access. Up to 1.37.3, kube-scheduler keeps its devices
/// from them. The naive model checks this case.
fn ending_at_admin_access(template: Arc<PodTemplate>, gear: &Gear) -> Arc<PodTemplate> {
    let has_admin_access = |one: &PodResourceClaim| {
        let (PodResourceClaim::Named(name) | PodResourceClaim::Generated { claim: name, .. }) = one else {
            return false;
        };
        gear.claims.get(&(template.namespace.clone(), name.clone())).is_some_and(|claim| {
            claim.allocation.is_none() && claim.requests.iter().flat_map(|one| &one.choices).any(|choice| choice.admin)
        })
    };
    let Some(last) = template.claims.iter().position(has_admin_access) else { return template };
    let mut template = (*template).clone();
    template.claims.truncate(last + 1);
    if !std::mem::take(&mut template.device_backed).is_empty() {
        template.requests.resources.extended.retain(|(name, _)| &**name != consumable::EXTENDED_RESOURCE);
    }
    Arc::new(template)
}

struct Snapshot {
    value: Value,
    /// Result of the core.
    answer: Answer,
    /// Node on which the core places the pod.
    choice: Option<String>,
    /// Number of nodes that are feasible with the claims, and number that are rejected because of them.
    claims: [usize; 2],
}

fn is_for_extended_resources(planned: &(Arc<str>, Allocation)) -> bool {
    planned.0.starts_with(EXTENDED_RESOURCE_CLAIM)
}

fn snapshot(seed: u64) -> Snapshot {
    let mut rng = StdRng::seed_from_u64(seed);
    let roomy = rng.random_bool(0.6);
    let is_consumable = seed >= FIRST_CONSUMABLE;
    let completed = |rng: &mut StdRng, template: Arc<PodTemplate>| {
        if is_consumable { consumable::add_to_pod(rng, &template) } else { template }
    };
    // Every second one of the other snapshots has a random profile.
    let profile =
        if is_consumable || seed.is_multiple_of(2) { Profile::default() } else { random::profile::profile(&mut rng) };
    let mut rules = ReleaseRules::default();
    rules.scores_storage = true;
    let mut cluster = Cluster::with_profiles(1, seed, vec![profile.clone()]).with_rules(rules);
    let mut nodes = Vec::new();
    for at in 0..rng.random_range(3..14) {
        let mut spec = random::node(&mut rng, &format!("node-{at}"));
        if roomy {
            (spec.pods, spec.unschedulable) = (110, false);
            (spec.allocatable.milli_cpu, spec.allocatable.memory) = (16_000, 64 << 30);
        }
        cluster.upsert_node(&spec);
        nodes.push(spec);
    }
    let mut disks = Disks::random(&mut rng);
    let mut gear = devices(&mut rng);
    if is_consumable {
        consumable::add_to_disks(&mut rng, &mut disks);
        consumable::add_to_devices(&mut rng, &mut gear);
    }
    disks.apply_to(&mut cluster);
    for (namespace, name) in disks.capacities.keys() {
        cluster.set_free_storage(namespace, name, Some(wire::FREE_STORAGE));
    }
    gear.apply_to(&mut cluster);
    let mut objects = wire::disks(&disks);
    for name in ["shop", "bank", "farm"] {
        let labels = vec![("team".into(), random::pick(&mut rng, &["a", "b"]).into())];
        objects.push(json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name, "labels": wire::pairs(&labels) } }));
        cluster.set_namespace(&name.into(), Some(labels));
    }
    let templates: Vec<Arc<PodTemplate>> = (0..8).map(|at| template(&mut rng, roomy, at < 3)).collect();
    let templates: Vec<Arc<PodTemplate>> = templates.into_iter().map(|one| completed(&mut rng, one)).collect();
    let mut pods = Vec::new();
    for id in 0..rng.random_range(5..60u64) {
        let template = random::pick(&mut rng, &templates);
        let class = cluster.class(&template);
        if let Decision::Bound(at) = cluster.schedule(&[Pod { id: PodId(id), class, priority: 0 }])[0] {
            let name = cluster.node_name(at).clone();
            // The snapshot does not contain reservations.
            let is_extended = cluster.device_plan(PodId(id)).into_iter().flatten().any(is_for_extended_resources);
            if is_extended || cluster.volume_plan(PodId(id)).is_some_and(|plan| *plan != VolumePlan::default()) {
                cluster.remove_pod(PodId(id));
                continue;
            }
            for (claim, allocation) in cluster.device_plan(PodId(id)).cloned().unwrap_or_default() {
                let key = (template.namespace.clone(), claim);
                let claim = gear.claims.get_mut(&key).expect("it was given devices");
                claim.allocation = Some(allocation);
                cluster.set_resource_claim(&key.0, &key.1, Some(claim.clone()));
            }
            let terminating = rng.random_bool(0.1);
            cluster.add_pod(PodId(id), &name, &template, PodState { terminating, ..PodState::default() });
            pods.push(wire::pod(&format!("pod-{id}"), &template, Some(&name), terminating));
        }
    }
    objects.extend(wire::gear(&gear));
    let with_claims = rng.random_bool(0.8);
    let mut asked = template(&mut rng, roomy, with_claims);
    if rng.random_bool(0.5) {
        // Only the claims matter.
        let PodTemplate { namespace, claims, uid, .. } = (*asked).clone();
        let operator = TolerationOperator::Exists;
        let any = Toleration { key: String::new(), operator, value: String::new(), effect: None };
        let images = vec!["none".into()];
        asked =
            Arc::new(PodTemplate { namespace, claims, uid, images, tolerations: vec![any], ..PodTemplate::default() });
    }
    let asked = ending_at_admin_access(completed(&mut rng, asked), &gear);
    let class = cluster.class(&asked);
    let (mut answer, refused) = answer(&cluster, &class, &profile.weights);
    let claims = if asked.claims.is_empty() { [0, 0] } else { [answer.feasible.len(), refused] };
    let id = PodId(u64::MAX);
    for found in cluster.explain_pod(&Pod { id, class: class.clone(), priority: 0 }).nodes {
        let Some(scores) = answer.feasible.get_mut(&**cluster.node_name(found.node)) else { continue };
        let of_storage = found.scores.iter().flat_map(|(all, _)| all).filter(|one| one.plugin == "VolumeBinding");
        scores.extend(of_storage.map(|one| (one.plugin.to_string(), one.normalized)));
    }
    let choice = match cluster.schedule(&[Pod { id, class, priority: 0 }])[0] {
        Decision::Bound(node) => Some(cluster.node_name(node).to_string()),
        Decision::Unschedulable(_) => None,
    };
    if let (Some(node), Some(plan)) = (&choice, cluster.device_plan(id).filter(|_| !asked.claims.is_empty())) {
        // kube-scheduler does not show the claim for extended resources before it is created.
        let given = plan
            .iter()
            .filter(|one| !is_for_extended_resources(one))
            .map(|(claim, given)| (claim.to_string(), wire::allocation(given)));
        answer.devices.insert(node.clone(), given.collect());
    }
    let value = json!({
        "nodes": nodes.iter().map(wire::node).collect::<Vec<_>>(),
        "pods": pods,
        "objects": objects,
        "configuration": configuration(&profile),
        "pod": wire::pod("web-0", &asked, None, false),
    });
    Snapshot { value, answer, choice, claims }
}

/// Returns the result of the core, and the number of nodes that it rejects because of claims.
fn answer(cluster: &Cluster, class: &PodClass, weights: &ScoreWeights) -> (Answer, usize) {
    let mut answer = Answer::default();
    let mut by_claims = 0;
    if let Some(refusal) = cluster.diagnose(class).refusal {
        answer.refused = refusal.to_string();
        return (answer, by_claims);
    }
    for (at, verdict) in cluster.explain(class) {
        let name = cluster.node_name(at).to_string();
        match verdict {
            FilterResult::Feasible(scores) => {
                answer.feasible.insert(name, weighted(&scores, weights));
            }
            FilterResult::Rejected(reasons) => {
                by_claims += usize::from(reasons.iter().any(|one| one.filter() == Filter::DynamicResources));
                answer.rejected.insert(name, reasons.iter().map(ToString::to_string).collect());
            }
        }
    }
    (answer, by_claims)
}

/// Returns weighted scores by the plugin names of kube-scheduler.
fn weighted(scores: &NodeScores, weights: &ScoreWeights) -> BTreeMap<String, i64> {
    let values = [
        ("NodeResourcesFit", scores.fit * weights.fit),
        ("NodeResourcesBalancedAllocation", scores.balanced_allocation * weights.balanced_allocation),
        ("ImageLocality", scores.image_locality * weights.image_locality),
        ("TaintToleration", scores.taint_toleration * weights.taint_toleration),
        ("NodeAffinity", scores.node_affinity * weights.node_affinity),
        ("PodTopologySpread", scores.topology_spread * weights.topology_spread),
        ("InterPodAffinity", scores.pod_affinity * weights.pod_affinity),
        ("DynamicResources", scores.dynamic_resources * weights.dynamic_resources),
    ];
    values.map(|(name, value)| (name.to_string(), value)).into()
}

/// Returns the program's answer to each snapshot.
fn ask(program: &Path, snapshots: &[Snapshot]) -> Vec<String> {
    let mut child =
        Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program starts");
    let mut stdin = child.stdin.take().expect("piped");
    let lines: Vec<String> = snapshots.iter().map(|snapshot| snapshot.value.to_string()).collect();
    let writer = std::thread::spawn(move || lines.iter().try_for_each(|line| writeln!(stdin, "{line}")));
    let output = child.wait_with_output().expect("the program ends");
    assert!(output.status.success(), "{}", output.status);
    writer.join().expect("no panic").expect("everything was read");
    String::from_utf8(output.stdout).expect("text").lines().map(String::from).collect()
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn upstream_plugins_find_the_same_nodes_and_scores() {
    let Some(program) = kelson_skip::peer_file("scheduler-plugins", "the comparison with upstream") else { return };
    let snapshots: Vec<_> = (0..SNAPSHOTS).map(snapshot).collect();
    let answers: Vec<String> = std::thread::scope(|scope| {
        let parts = snapshots.chunks(snapshots.len().div_ceil(PROCESSES));
        let askers: Vec<_> = parts.map(|part| scope.spawn(|| ask(program.as_ref(), part))).collect();
        askers.into_iter().flat_map(|asker| asker.join().expect("no panic")).collect()
    });
    assert_eq!(answers.len(), snapshots.len());
    let mut feasible = 0;
    let mut rejected = 0;
    let mut claims = [0, 0];
    let mut by_storage = 0;
    for (seed, (line, snapshot)) in answers.iter().zip(snapshots).enumerate() {
        let Snapshot { value, answer: mut ours, choice, claims: of_claims } = snapshot;
        let mut theirs: Answer = serde_json::from_str(line).expect("an answer");
        feasible += ours.feasible.len();
        rejected += ours.rejected.len();
        claims = [claims[0] + of_claims[0], claims[1] + of_claims[1]];
        theirs.devices.retain(|node, _| choice.as_ref() == Some(node));
        for answer in [&mut ours, &mut theirs] {
            answer.feasible.values_mut().for_each(|scores| scores.retain(|_, score| *score != 0));
            // A pod with a node name is bound, so no user sees its messages. Their text differs between releases.
            if value["pod"]["spec"]["nodeName"] != "" {
                answer.rejected.clear();
                answer.refused.clear();
            }
        }
        assert_eq!(ours, theirs, "snapshot {seed}: {value}");
        by_storage += theirs.feasible.values().filter(|scores| scores.contains_key("VolumeBinding")).count();
        let total = |node: &String| theirs.feasible[node].values().sum::<i64>();
        let best = theirs.feasible.keys().map(total).max();
        assert_eq!(choice.as_ref().map(total), best, "snapshot {seed}: {choice:?} is not the best");
    }
    assert!(feasible > 100 && rejected > 100, "{feasible} nodes feasible and {rejected} not: too few to prove much");
    assert!(by_storage > 0, "no node had a score for its storage");
    let [allowed, refused] = claims;
    assert!(allowed > 100 && refused > 100, "claims allow {allowed} nodes and refuse {refused}: too few to prove much");
}
