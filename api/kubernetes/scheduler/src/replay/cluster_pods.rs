//! Turns the pods of a cluster into jobs, by removing what the scheduler and the kubelet have written.

use std::sync::Arc;

use kelson_objects::core::{Pod, PodResourceClaim};
use kelson_objects::{Object, resource};
use kelson_sched::{AllocationMode, Device, PackingSettings, SelectorLanguage};
use kelson_wire::kube::{Gvr, Keyed};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value, json};

use crate::devices::cel::Cel;
use crate::devices::view::{DeviceClassView, ResourceClaimView, ResourceSliceView};
use crate::kinds;
use crate::pod_groups::view::{GroupKey, PodGroupView};
use crate::queues::view::JobView;
use crate::replay::dates::rfc3339;
use crate::replay::job::{Amounts, ClusterPod, Job, Membership, PodSource};
use crate::replay::objects::{CLAIM_TEMPLATES, Objects, view};
use crate::replay::trace::WHOLE;
use crate::view::PodView;

#[derive(Default)]
pub(super) struct ClusterPods {
    pub jobs: Vec<Job>,
    /// Static pods and those of DaemonSets. They stay on their nodes.
    pub daemons: Vec<Arc<PodView>>,
}

/// For each DeviceClass of GPUs, its first device and the number of its devices in that slice.
type GpuClasses<'a> = FxHashMap<Arc<str>, (&'a Device, usize)>;

/// The queues that PodGroups and Jobs name for their pods.
#[derive(Default)]
struct QueueNames {
    of_groups: FxHashMap<GroupKey, Arc<str>>,
    /// By uid.
    of_jobs: FxHashMap<Arc<str>, Arc<str>>,
}

impl QueueNames {
    fn new(objects: &Objects) -> Result<QueueNames, String> {
        let mut names = QueueNames::default();
        for group in [kinds::QUEUED_GROUPS, kinds::POD_GROUPS, Gvr::POD_GROUPS].iter().flat_map(|gvr| objects.of(gvr)) {
            let group: Arc<PodGroupView> = view(group)?;
            names.of_groups.extend(group.terms.queue.clone().map(|queue| (group.key.clone(), queue)));
        }
        for job in objects.of(&Gvr::JOBS) {
            let job: Arc<JobView> = view(job)?;
            names.of_jobs.extend(job.terms.queue.clone().map(|queue| (job.meta().uid.clone(), queue)));
        }
        Ok(names)
    }

    /// The order is that of the scheduler.
    fn of(&self, pod: &Pod, seen: &PodView) -> String {
        let of_group = seen.group.as_ref().and_then(|group| self.of_groups.get(&group.key));
        let of_job = || self.of_jobs.get(pod.metadata().labels().get("batch.kubernetes.io/controller-uid")?);
        let own = || seen.terms.as_ref()?.queue.as_ref();
        of_group.or_else(of_job).or_else(own).map_or_else(String::new, |queue| queue.to_string())
    }
}

pub(super) struct PodReader<'a> {
    objects: &'a Objects,
    classes: GpuClasses<'a>,
    queues: QueueNames,
    /// By namespace and name.
    counted_claims: FxHashSet<(Arc<str>, String)>,
}

impl<'a> PodReader<'a> {
    pub fn new(objects: &'a Objects, slices: &'a [Arc<ResourceSliceView>]) -> Result<PodReader<'a>, String> {
        let classes = gpu_classes(objects, slices)?;
        Ok(PodReader { objects, classes, queues: QueueNames::new(objects)?, counted_claims: FxHashSet::default() })
    }

    /// Returns a job that arrives at the time 0, and does not end.
    pub fn job(&mut self, original: &Pod, seen: &PodView) -> Result<Job, String> {
        let mut pod = original.clone();
        *pod.status_mut() = json!({}).into();
        pod.spec_mut().set_node_name("");
        pod.metadata_mut().set_deletion_timestamp(None::<&str>);
        let mut requests = Amounts::of(&seen.template.requests.resources);
        let mut claims = Vec::new();
        let mut references = Vec::new();
        for used in original.spec().resource_claims() {
            let (name, claim) = claim(self.objects, original, used);
            references.push(json!({"name": used.name(), "resourceClaimName": name}));
            // The scheduler reports a missing claim.
            let Some(claim) = claim else { continue };
            // A claim that pods share counts for the first of them.
            if self.counted_claims.insert((seen.meta().namespace.clone(), name)) {
                requests.gpu += claimed_gpu(&*view(&claim)?, &self.classes);
            }
            claims.push(claim);
        }
        *pod.spec_mut().resource_claims_mut() = Value::from(references).into();

        let queue = self.queues.of(original, seen);
        let pod = ClusterPod { object: pod, claims, queue, membership: Membership::Unchanged, observed: None };
        Ok(Job { arrival: 0, duration: None, pods: 1, requests, source: PodSource::Cluster(Box::new(pod)) })
    }
}

pub(super) fn read(objects: &Objects, slices: &[Arc<ResourceSliceView>]) -> Result<ClusterPods, String> {
    let mut reader = PodReader::new(objects, slices)?;
    let created = |pod: &Pod| pod.metadata().creation_timestamp().and_then(rfc3339);
    let first = objects.of(&Gvr::PODS).map(Pod::of).filter_map(created).min().unwrap_or(0);
    let mut uids = FxHashSet::default();
    let mut pods = ClusterPods::default();
    for original in objects.of(&Gvr::PODS).map(Pod::of) {
        let seen: Arc<PodView> = view(original.json())?;
        if !uids.insert(seen.meta().uid.clone()) {
            return Err(format!("Pod {:?} has the uid of another pod; remove metadata.uid", seen.meta().name));
        }
        if original.metadata().owner_references().iter().any(|owner| matches!(owner.kind(), "DaemonSet" | "Node")) {
            pods.daemons.extend((!seen.node_name.is_empty() && !seen.ended).then_some(seen));
            continue;
        }

        let arrival = created(original).unwrap_or(first);
        let duration = seen.ended.then(|| running_time(original).unwrap_or(0));
        pods.jobs.push(Job { arrival, duration, ..reader.job(original, &seen)? });
    }
    Ok(pods)
}

fn running_time(pod: &Pod) -> Option<u64> {
    let containers = pod.status().container_statuses().iter();
    let ended = containers.filter_map(|one| rfc3339(one.state().terminated().finished_at()?)).max()?;
    ended.checked_sub(rfc3339(pod.status().start_time()?)?)
}

/// Returns the name and an unallocated copy of a pod's claim. Pods that have ended have only the template left.
fn claim(objects: &Objects, pod: &Pod, used: &PodResourceClaim) -> (String, Option<Value>) {
    let namespace = pod.metadata().namespace();
    let generated = pod.status().resource_claim_statuses().iter().find(|status| status.name() == used.name());
    let name = used.resource_claim_name().or_else(|| generated?.resource_claim_name());
    let existing = name.and_then(|name| objects.get(&Gvr::RESOURCE_CLAIMS, namespace, name));
    let template = used.resource_claim_template_name().and_then(|name| objects.get(&CLAIM_TEMPLATES, namespace, name));
    let name = name.map_or_else(|| format!("{}/{}", pod.metadata().name(), used.name()), String::from);
    let spec = match (existing, template) {
        (Some(claim), _) => resource::ResourceClaim::of(claim).spec(),
        (None, Some(template)) => resource::ResourceClaimTemplate::of(template).spec().spec(),
        (None, None) => return (name, None),
    };
    let claim = json!({"metadata": {"name": name, "namespace": namespace, "uid": name}, "spec": spec.json()});
    (name, Some(claim))
}

fn gpu_classes<'a>(objects: &Objects, slices: &'a [Arc<ResourceSliceView>]) -> Result<GpuClasses<'a>, String> {
    let settings = PackingSettings::default();
    let mut classes = GpuClasses::default();
    for class in objects.of(&Gvr::DEVICE_CLASSES) {
        let class: Arc<DeviceClassView> = view(class)?;
        let compiled: Result<Vec<_>, _> = class.class.selectors.iter().map(|text| Cel.compile(text)).collect();
        let Ok(selectors) = compiled else { continue };
        let found = slices.iter().map(|view| &view.slice).find_map(|slice| {
            let matches = |device: &&Device| {
                settings.is_gpu_device(&slice.driver, device)
                    && selectors.iter().all(|selector| selector.matches(&slice.driver, device) == Ok(true))
            };
            let mut devices = slice.devices.iter().filter(matches);
            Some((devices.next()?, 1 + devices.count()))
        });
        classes.extend(found.map(|found| (class.meta().name.clone(), found)));
    }
    Ok(classes)
}

/// Returns the thousandths of GPUs that the first choices of a claim take of the first devices of their classes.
fn claimed_gpu(view: &ResourceClaimView, classes: &GpuClasses<'_>) -> i128 {
    let amounts = view.claim.requests.iter().filter_map(|request| {
        let choice = request.choices.first().filter(|choice| !choice.admin)?;
        let (device, all) = classes.get(&choice.class)?;
        let count = match choice.amount {
            AllocationMode::Exactly(count) => count,
            AllocationMode::All => *all,
        };
        let capacities = view.claim.capacities.get(&request.full_name(choice)).map_or(&[][..], Vec::as_slice);
        Some(count as i128 * device.thousandths(capacities).map_or(WHOLE.into(), i128::from))
    });
    amounts.sum()
}
