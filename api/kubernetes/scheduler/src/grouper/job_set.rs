//! A JobSet is one group, with a subgroup for each replicated job, and below it one for each Job.

use kelson_objects::batch::JobTemplateSpec;
use kelson_objects::{List, Object, json_object};
use serde_json::Value;

use crate::grouper::shape::{Minimum, Shape, SubGroups, Template, count, template_constraint};
use crate::grouper::terms::{self, MIN_MEMBER, Refusal};
use crate::grouper::workload::Workload;

const REPLICATED_JOB: &str = "jobset.sigs.k8s.io/replicatedjob-name";
const JOB_INDEX: &str = "jobset.sigs.k8s.io/job-index";

#[json_object]
struct JobSetSpec {
    replicated_jobs: List<ReplicatedJob>,
    startup_policy: StartupPolicy,
}

#[json_object]
struct StartupPolicy {
    startup_policy_order: String,
}

#[json_object]
struct ReplicatedJob {
    name: String,
    replicas: Option<i64>,
    depends_on: List<Value>,
    template: JobTemplateSpec,
}

/// `min_member` is the annotation of the JobSet itself, which counts replicated jobs.
pub fn shape(pod: &Workload, job_set: &Workload, min_member: Option<&str>) -> Result<Shape, Refusal> {
    let spec = JobSetSpec::of(&job_set.spec);
    let mut subgroups = Vec::new();
    let mut all = 0;
    let mut independent = 0;
    for job in spec.replicated_jobs() {
        let replicas = count(job.replicas(), 1);
        if replicas == 0 {
            continue;
        }
        all += 1;
        independent += i64::from(job.depends_on().is_empty());

        let template = Template::of(job.template().json());
        let pods = match template.annotation(MIN_MEMBER) {
            Some(value) => terms::number(MIN_MEMBER, value, 1)?,
            None => pods_at_once(job.template()),
        };
        let leaves = SubGroups::new(&format!("{}-replica", job.name()), Minimum::Pods(pods)).numbered(0..replicas);
        subgroups.push(SubGroups::new(job.name(), Minimum::SubGroups(replicas)));
        subgroups.push(leaves.under(job.name()).within(template_constraint(template)));
    }

    // The operator creates later jobs only once earlier ones run, so the gang must not wait for them.
    let minimum = match min_member {
        Some(value) => terms::number(MIN_MEMBER, value, 1)?.min(all),
        None if spec.startup_policy().startup_policy_order() == "InOrder" => 1,
        None => independent.max(1),
    };
    let own = format!("{}-replica-{}", pod.operator_label(REPLICATED_JOB)?, pod.index(JOB_INDEX)?);
    Shape::nested(Minimum::SubGroups(minimum), subgroups, own)
}

#[json_object]
struct JobCounts {
    parallelism: Option<i64>,
    completions: Option<i64>,
}

/// A Job never has more pods than completions.
fn pods_at_once(template: &JobTemplateSpec) -> i64 {
    let counts = JobCounts::of(template.spec().json());
    let parallelism = count(counts.parallelism(), 1);
    parallelism.min(count(counts.completions(), parallelism))
}
