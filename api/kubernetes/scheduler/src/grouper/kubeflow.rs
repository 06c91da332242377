//! A training job of Kubeflow is one group. A PyTorchJob has subgroups for its master and its workers or segments.

use kelson_objects::{Map, Object, json_object};

use crate::grouper::shape::{Minimum, SegmentTerms, Shape, SubGroups, Template, count};
use crate::grouper::terms::{self, Refusal, SEGMENT_SIZE};
use crate::grouper::workload::Workload;

const REPLICA_TYPE: &str = "training.kubeflow.org/replica-type";
const REPLICA_INDEX: &str = "training.kubeflow.org/replica-index";
const JOB_ROLE: &str = "training.kubeflow.org/job-role";
const WORKER: &str = "worker";

#[json_object]
struct JobSpec {
    run_policy: RunPolicy,
    elastic_policy: ElasticPolicy,
    launcher_creation_policy: String,
    pytorch_replica_specs: Map<ReplicaSpec>,
}

#[json_object]
struct RunPolicy {
    scheduling_policy: SchedulingPolicy,
}

#[json_object]
struct SchedulingPolicy {
    min_available: Option<i64>,
}

#[json_object]
struct ElasticPolicy {
    min_replicas: Option<i64>,
}

#[json_object]
struct ReplicaSpec {
    replicas: Option<i64>,
    template: Template,
}

/// Returns the number of pods of a role, which is 0 if the job lacks it.
fn replicas(specs: &Map<ReplicaSpec>, role: &str) -> i64 {
    specs.get(role).map_or(0, |spec| count(spec.replicas(), 1))
}

fn all_replicas(specs: &Map<ReplicaSpec>) -> i64 {
    specs.keys().map(|role| replicas(specs, role)).sum()
}

/// The shape of a TFJob, XGBoostJob, JAXJob or MPIJob. `field` has its replica specs.
pub fn shape(pod: &Workload, job: &Workload, field: &str) -> Result<Shape, Refusal> {
    let spec = JobSpec::of(&job.spec);
    let specs = Map::<ReplicaSpec>::of(&job.spec[field]);
    if specs.is_empty() {
        return Err(Refusal(format!("it has no replicas; set spec.{field}")));
    }
    let minimum = count(spec.run_policy().scheduling_policy().min_available(), all_replicas(specs));
    let awaits_launcher =
        spec.launcher_creation_policy() == "WaitForWorkersReady" && pod.label(JOB_ROLE) != Some("launcher");
    let absent = if awaits_launcher { replicas(specs, "Launcher") } else { 0 };
    Ok(Shape::flat((minimum - absent).max(0)))
}

/// `workloads` has the PyTorchJob first.
pub fn pytorch_shape(pod: &Workload, workloads: &[&Workload]) -> Result<Shape, Refusal> {
    let spec = JobSpec::of(&workloads[0].spec);
    let specs = spec.pytorch_replica_specs();
    let declared = spec.run_policy().scheduling_policy().min_available().or(spec.elastic_policy().min_replicas());
    let minimum = count(declared, all_replicas(specs));
    let masters = replicas(specs, "Master");
    let mut own = pod.operator_label(REPLICA_TYPE)?.to_string();
    let mut subgroups = Vec::new();
    if masters > 0 {
        subgroups.push(SubGroups::new("master", Minimum::Pods(masters)));
    }
    let Some(worker_spec) = specs.get("Worker") else { return Shape::nested(Minimum::Pods(minimum), subgroups, own) };

    let workers = replicas(specs, "Worker");
    let needed = (minimum - masters).max(0);
    let segment_terms = SegmentTerms { pod, workers: worker_spec.template(), workloads };
    let Some(value) = segment_terms.get(SEGMENT_SIZE).filter(|_| workers > 0) else {
        segment_terms.check_unsegmented()?;
        subgroups.push(SubGroups::new(WORKER, Minimum::Pods(needed)));
        return Shape::nested(Minimum::Pods(minimum), subgroups, own);
    };

    // A segment is required as a whole if it has one of the needed workers. The others are elastic.
    let size = terms::number(SEGMENT_SIZE, value, 1)?;
    let all = (workers + size - 1) / size;
    let required = ((needed + size - 1) / size).min(all);
    let full = required.min(workers / size);
    subgroups.push(SubGroups::new(WORKER, Minimum::SubGroups(all)));
    for (numbers, pods) in [(0..full, size), (full..required, workers % size), (required..all, 0)] {
        let segments = SubGroups::new(WORKER, Minimum::Pods(pods)).numbered(numbers);
        subgroups.push(segments.under(WORKER).within(segment_terms.constraint()));
    }
    if own == WORKER {
        own = format!("{WORKER}-{}", pod.index(REPLICA_INDEX)? / size);
    }
    Shape::nested(Minimum::Pods(minimum), subgroups, own)
}
