//! Turns a recording into the input of a replay.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_common::sort;
use kelson_objects::Object;
use kelson_objects::core::Pod;
use kelson_wire::kube::{Gvr, Keyed};
use serde_json::Value;

use crate::devices::view::ResourceSliceView;
use crate::kinds;
use crate::replay::cluster_pods::PodReader;
use crate::replay::job::{Amounts, Job, PodSource};
use crate::replay::objects::{Change, Objects, view};
use crate::replay::shadow::grouping::Groups;
use crate::replay::shadow::recording::{MAX_BYTES, PodHistory, Recording};
use crate::replay::workload::{Period, PricedNode, Workload, WorkloadReader, gpus_of_slice};
use crate::view::NodeView;

/// The kinds that the jobs and the prices of nodes are made from.
const LOOKED_UP: [Gvr; 8] = [
    Gvr::NODES,
    Gvr::RESOURCE_SLICES,
    Gvr::DEVICE_CLASSES,
    Gvr::JOBS,
    Gvr::POD_GROUPS,
    kinds::POD_GROUPS,
    kinds::QUEUED_GROUPS,
    kinds::QUEUES,
];

fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}

impl Recording {
    /// `now` is the end of the recording.
    pub fn into_workload(
        mut self,
        now: u64,
        files: WorkloadReader,
        price: &dyn Fn(&PricedNode<'_>) -> Option<f64>,
    ) -> Result<Workload, String> {
        let WorkloadReader { trace, objects: of_files, mut notes } = files;
        if self.is_full() {
            notes.push(format!("the recording ended early, at its limit of {} MiB", MAX_BYTES >> 20));
        }
        self.changes.retain(|change| of_files.get(&change.gvr, "", &change.name).is_none());
        sort::by_key(&mut self.changes, Change::order);

        let mut workload = Workload { objects: self.last_versions()?, notes, ..Workload::default() };
        let slices: Vec<Arc<ResourceSliceView>> =
            workload.objects.of(&Gvr::RESOURCE_SLICES).map(view).collect::<Result<_, _>>()?;
        workload.count_nodes(&trace, &slices, price)?;
        if workload.nodes.is_empty() {
            return Err("the cluster had no nodes".into());
        }
        workload.capacity = largest_capacity(&self.changes)?;

        let seen = std::mem::replace(&mut workload.objects, of_files);
        let mut reader = PodReader::new(&seen, &slices)?;
        let owners = self.owners.values().chain(self.pods.iter().map(|pod| &pod.text));
        let mut groups = Groups::new(owners.map(|text| &**text), &seen);
        for history in self.pods {
            workload.jobs.extend(job(history, &mut reader, &mut groups, &seen)?);
        }
        // The pods that wait at the start keep their order.
        sort::by(&mut workload.jobs, |one, other| (one.arrival, created(one)).cmp(&(other.arrival, created(other))));
        if seen.of(&kinds::QUEUES).next().is_none() {
            workload.add_missing_queues()?;
        }
        let length = self.full_since.unwrap_or(now);
        workload.period =
            Some(Period { length, changes: self.changes, groups: groups.derived.into_values().collect() });
        Ok(workload)
    }

    /// Returns the objects that have existed at any time.
    fn last_versions(&self) -> Result<Objects, String> {
        let mut objects = Objects::default();
        for change in self.changes.iter().filter(|change| LOOKED_UP.contains(&change.gvr)) {
            change.new.iter().try_for_each(|text| objects.replace(&change.gvr, parse(text)?))?;
        }
        self.claims.values().try_for_each(|(gvr, claim)| objects.replace(gvr, parse(&claim.text)?))?;
        Ok(objects)
    }
}

fn created(job: &Job) -> Option<&str> {
    job.cluster_pod()?.object.metadata().creation_timestamp()
}

/// Returns `None` for a pod that no scheduler could have placed.
fn job(
    history: PodHistory,
    reader: &mut PodReader<'_>,
    groups: &mut Groups<'_>,
    seen: &Objects,
) -> Result<Option<Job>, String> {
    let PodHistory { text, arrival: Some(arrival), has_completed, mut observed } = history else { return Ok(None) };
    let original = Pod::from(parse(&text)?);
    let mut job = reader.job(&original, &*view(original.json())?)?;
    job.arrival = arrival;
    let ran = observed.ended.zip(observed.bound.as_ref()).map(|(ended, (bound, _))| ended - bound);
    job.duration = ran.filter(|_| has_completed).map(|ran| observed.ran_before + ran);

    if let PodSource::Cluster(pod) = &mut job.source {
        groups.assign(pod);
        if observed.is_given {
            let claims = allocated_claims(&original, seen);
            observed.placed = Some((original, claims));
        }
        pod.observed = Some(observed);
    }
    Ok(Some(job))
}

/// Returns the claims of a bound pod with their devices.
fn allocated_claims(pod: &Pod, seen: &Objects) -> Vec<Value> {
    let named = pod.spec().resource_claims().iter().filter_map(|used| used.resource_claim_name());
    let generated = pod.status().resource_claim_statuses().iter().filter_map(|status| status.resource_claim_name());
    let extended = pod.status().extended_resource_claim_status().resource_claim_name();
    let names: BTreeSet<&str> = named.chain(generated).chain([extended]).collect();
    names.iter().filter_map(|name| seen.get(&Gvr::RESOURCE_CLAIMS, pod.metadata().namespace(), name)).cloned().collect()
}

/// Returns the most of each resource that the nodes had at one time.
fn largest_capacity(changes: &[Change]) -> Result<Amounts, String> {
    let amounts = |gvr: &Gvr, text: &str| -> serde_json::Result<Amounts> {
        Ok(match *gvr {
            Gvr::NODES => Amounts::of(&NodeView::decode(text)?.spec.allocatable),
            Gvr::RESOURCE_SLICES => {
                let gpu = gpus_of_slice(&ResourceSliceView::decode(text)?).map_or(0, |(_, gpu)| gpu);
                Amounts { gpu, ..Amounts::default() }
            }
            _ => Amounts::default(),
        })
    };
    let mut current = Amounts::default();
    let mut largest = Amounts::default();
    for change in changes {
        for (side, times) in [(&change.old, -1), (&change.new, 1)] {
            let Some(text) = side else { continue };
            current.add(amounts(&change.gvr, text).map_err(|error| format!("{}: {error}", change.name))?, times);
        }
        largest.gpu = largest.gpu.max(current.gpu);
        largest.cpu = largest.cpu.max(current.cpu);
        largest.memory = largest.memory.max(current.memory);
    }
    Ok(largest)
}
