use std::collections::BTreeMap;

use kelson_objects::Object;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::grouper::derivation::derive;
use crate::grouper::terms::{MIN_MEMBER, NODE_POOL, QUEUE, SEGMENT_REQUIRED_LEVEL, SEGMENT_SIZE, SKIP, TOPOLOGY};
use crate::grouper::workload::Workload;
use crate::grouper::writes::{PodGroup, merge};

const JOB: &str = "batch/v1 Job";
const JOB_SET: &str = "jobset.x-k8s.io/v1alpha2 JobSet";
const LWS: &str = "leaderworkerset.x-k8s.io/v1 LeaderWorkerSet";
const PYTORCH: &str = "kubeflow.org/v1 PyTorchJob";
const RAY_CLUSTER: &str = "ray.io/v1 RayCluster";
const STATEFUL_SET: &str = "apps/v1 StatefulSet";

/// An object named after its kind. `kind` is the API version and the kind.
fn object(kind: &str, labels: Value, annotations: Value, spec: Value) -> Value {
    let (api_version, kind) = kind.split_once(' ').unwrap();
    let name = kind.to_lowercase();
    json!({"apiVersion": api_version, "kind": kind, "spec": spec, "metadata": {
        "name": name, "namespace": "d", "uid": format!("{name}.uid"), "labels": labels, "annotations": annotations,
    }})
}

fn bare(kind: &str) -> Value {
    object(kind, json!({}), json!({}), json!({}))
}

fn pod(labels: Value) -> Value {
    object("v1 Pod", labels, json!({}), json!({}))
}

#[derive(Debug)]
struct Derived {
    group: Value,
    subgroup: String,
    is_plain: bool,
}

impl Derived {
    /// Returns each subgroup as `parent/name=pods` or `name*subgroups`, with `@level` if it requires one.
    fn outline(&self) -> String {
        let describe = |one: &Value| {
            let text = |value: &Value| value.as_str().unwrap().to_string();
            let parent = one.get("parent").map_or(String::new(), |parent| text(parent) + "/");
            let minimum = one.get("minMember").map_or(format!("*{}", one["minSubGroup"]), |pods| format!("={pods}"));
            let level = one.pointer("/topologyConstraint/requiredTopologyLevel");
            let level = level.map_or(String::new(), |level| format!("@{}", text(level)));
            format!("{parent}{}{minimum}{level}", one["name"].as_str().unwrap_or_default())
        };
        let spec = &self.group["spec"];
        let parts = [spec].into_iter().chain(spec["subGroups"].as_array().into_iter().flatten());
        parts.map(describe).collect::<Vec<_>>().join(" ")
    }
}

/// Makes each object the controller of the one before it, and derives the group of the first.
fn try_group(chain: &[Value]) -> Result<Option<Derived>, String> {
    let mut objects = chain.to_vec();
    for (owned, owner) in objects.iter_mut().zip(&chain[1..]) {
        owned["metadata"]["ownerReferences"] = json!([{
            "apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": true,
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        }]);
    }
    let objects: Vec<Workload> = objects.iter().map(|one| serde_json::from_str(&one.to_string()).unwrap()).collect();
    let owners: Vec<&Workload> = objects[1..].iter().collect();
    let grouping = derive(&objects[0], &owners).map_err(|refusal| refusal.to_string())?;
    Ok(grouping.map(|grouping| Derived {
        group: grouping.pod_group(),
        subgroup: grouping.subgroup().unwrap_or_default().into(),
        is_plain: grouping.is_plain,
    }))
}

fn group(chain: &[Value]) -> Derived {
    try_group(chain).unwrap().unwrap()
}

#[test]
fn a_job_is_a_gang_only_by_its_annotation_also_under_a_cron_job() {
    let member = pod(json!({"batch.kubernetes.io/controller-uid": "job.uid", QUEUE: "of-pod"}));
    let labels = json!({QUEUE: "speech", NODE_POOL: "h100", "kai.scheduler/preemptibility": "non-preemptible"});
    assert!(group(&[member.clone(), object(JOB, labels.clone(), json!({}), json!({}))]).is_plain);

    let job = object(JOB, labels, json!({MIN_MEMBER: "3", TOPOLOGY: "site"}), json!({}));
    let derived = group(&[member, job, bare("batch/v1 CronJob")]);
    assert!(!derived.is_plain);
    let spec = json!({
        "minMember": 3, "queue": "speech", "priorityClassName": "train", "preemptibility": "non-preemptible",
        "topologyConstraint": {"topology": "site"},
    });
    assert_eq!(derived.group["spec"], spec);
    let metadata = &derived.group["metadata"];
    assert_eq!((&metadata["name"], &metadata["labels"][NODE_POOL]), (&json!("pg-job-job.uid"), &json!("h100")));
    assert_eq!(metadata["ownerReferences"][0]["kind"], "Job");
}

#[test]
fn each_pod_of_a_deployment_is_a_group_and_other_owners_have_one() {
    let labelled = |kind| object(kind, json!({QUEUE: "speech"}), json!({}), json!({}));
    let replica_set = bare("apps/v1 ReplicaSet");
    assert!(group(&[pod(json!({QUEUE: "speech"})), replica_set.clone(), bare("apps/v1 Deployment")]).is_plain);
    for (chain, name, class) in [
        (vec![replica_set.clone(), labelled("apps/v1 Deployment")], "pg-pod-pod.uid", "inference"),
        (vec![labelled(STATEFUL_SET)], "pg-statefulset-statefulset.uid", "train"),
        (vec![replica_set, labelled("example.com/v1 Fleet")], "pg-fleet-fleet.uid", "train"),
        (vec![bare(STATEFUL_SET), labelled("kubeflow.org/v1 Notebook")], "pg-notebook-notebook.uid", "build"),
        (vec![labelled("argoproj.io/v1alpha1 Workflow")], "pg-pod-pod.uid", "train"),
    ] {
        let derived = group(&[vec![pod(json!({}))], chain].concat());
        assert!(!derived.is_plain, "{name}");
        assert_eq!(derived.group["metadata"]["name"], name);
        assert_eq!(derived.group["spec"], json!({"minMember": 1, "queue": "speech", "priorityClassName": class}));
    }
}

#[test]
fn groups_of_users_and_skipped_workloads_are_left_alone() {
    let gang = object(JOB, json!({}), json!({MIN_MEMBER: "2"}), json!({}));
    let named = |name: &str| object("v1 Pod", json!({}), json!({"pod-group-name": name}), json!({}));
    assert!(try_group(&[named("pg-mine"), gang.clone()]).unwrap().is_none());
    assert!(try_group(&[named("pg-job-job.uid"), gang.clone()]).unwrap().is_some());
    let skipped = object("batch/v1 CronJob", json!({}), json!({SKIP: "true"}), json!({}));
    assert!(try_group(&[pod(json!({})), gang, skipped]).unwrap().is_none());
}

#[test]
fn a_pod_without_an_owner_needs_a_group_only_for_a_preemption_delay() {
    assert!(group(&[pod(json!({QUEUE: "a"}))]).is_plain);
    let delayed = group(&[object("v1 Pod", json!({}), json!({"kai.scheduler/preemption-delay": "1m"}), json!({}))]);
    assert_eq!((delayed.is_plain, &delayed.group["spec"]["preemptionDelay"]), (false, &json!("1m")));
}

#[test]
fn a_required_placement_on_the_template_of_pods_needs_a_group() {
    let annotations = json!({TOPOLOGY: "site", "kai.scheduler/topology-required-placement": "rack"});
    let confined = object("v1 Pod", json!({QUEUE: "a"}), annotations, json!({}));
    assert!(!group(&[confined, bare(STATEFUL_SET)]).is_plain);
}

#[test]
fn what_would_have_no_effect_is_refused_with_a_remedy() {
    let none = json!({});
    for (kind, labels, annotations, expected) in [
        (JOB, &none, &json!({MIN_MEMBER: "two"}), "Job job: kai.scheduler/batch-min-member is \"two\"; set it"),
        (JOB, &json!({MIN_MEMBER: "2"}), &none, "make it an annotation"),
        (JOB, &none, &json!({QUEUE: "a"}), "make it a label"),
        (JOB, &none, &json!({"kai.scheduler/min-member": "2"}), "min-member is not supported; remove"),
        (JOB, &none, &json!({"kai.scheduler/preemption-delay": "-1m"}), "set it to a duration"),
        (JOB, &json!({"kai.scheduler/preemptibility": "no"}), &none, "set it to preemptible or"),
        (JOB, &none, &json!({SEGMENT_SIZE: "2"}), "applies only to a LeaderWorkerSet"),
        (STATEFUL_SET, &none, &json!({MIN_MEMBER: "2"}), "applies only to a Job or JobSet"),
        ("grove.io/v1alpha1 PodCliqueSet", &none, &none, "this kind of workload is not supported"),
        (JOB_SET, &none, &none, "lacks the label jobset.sigs.k8s.io/replicatedjob-name"),
    ] {
        let owner = object(kind, labels.clone(), annotations.clone(), json!({}));
        let refusal = try_group(&[pod(json!({})), owner]).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn a_job_set_has_a_subgroup_for_each_job() {
    let placement = json!({TOPOLOGY: "site", "kai.scheduler/topology-required-placement": "rack", MIN_MEMBER: "3"});
    let mut spec = json!({"replicatedJobs": [
        {"name": "driver", "template": {"spec": {"parallelism": 2, "completions": 1}}},
        {"name": "idle", "replicas": 0},
        {"name": "train", "replicas": 2, "template": {"metadata": {"annotations": placement}, "spec": {"parallelism": 4}}},
    ]});
    let derived = |spec: &Value, annotations: Value| {
        let labels = json!({"jobset.sigs.k8s.io/replicatedjob-name": "train", "jobset.sigs.k8s.io/job-index": "1"});
        let job = object(JOB, json!({}), placement.clone(), json!({}));
        let wrapper = object("trainer.kubeflow.org/v1alpha1 TrainJob", json!({QUEUE: "a"}), json!({}), json!({}));
        group(&[pod(labels), job, object(JOB_SET, json!({}), annotations, spec.clone()), wrapper])
    };
    let whole = derived(&spec, json!({}));
    assert_eq!(
        whole.outline(),
        "*2 driver*1 driver/driver-replica-0=1 train*2 train/train-replica-0=3@rack train/train-replica-1=3@rack"
    );
    assert_eq!((whole.subgroup.as_str(), &whole.group["spec"]["queue"]), ("train-replica-1", &json!("a")));
    assert_eq!(whole.group["metadata"]["name"], "pg-jobset-jobset.uid");

    assert!(derived(&spec, json!({MIN_MEMBER: "1"})).outline().starts_with("*1 "));
    let mut ordered = spec.clone();
    ordered["startupPolicy"] = json!({"startupPolicyOrder": "InOrder"});
    assert!(derived(&ordered, json!({})).outline().starts_with("*1 "));
    spec["replicatedJobs"][2]["dependsOn"] = json!([{"name": "driver", "status": "Ready"}]);
    assert!(derived(&spec, json!({})).outline().starts_with("*1 "));
}

fn replica(spec: &Value, index: u32) -> Result<Option<Derived>, String> {
    let labels = json!({
        "leaderworkerset.sigs.k8s.io/group-index": "2", "leaderworkerset.sigs.k8s.io/worker-index": index.to_string(),
    });
    try_group(&[pod(labels), bare(STATEFUL_SET), object(LWS, json!({}), json!({TOPOLOGY: "site"}), spec.clone())])
}

fn segmented_set(size: u32, segment: u32, policy: &str) -> Value {
    json!({"leaderWorkerTemplate": {
        "size": size, "subGroupPolicy": {"subGroupSize": segment, "subGroupPolicyType": policy},
        "workerTemplate": {"metadata": {"annotations": {SEGMENT_REQUIRED_LEVEL: "rack"}}},
    }})
}

#[test]
fn each_replica_of_a_leader_worker_set_is_a_group() {
    let outline = |spec: &Value, index| replica(spec, index).unwrap().unwrap().outline();
    let mut spec = json!({"leaderWorkerTemplate": {"size": 3}});
    assert_eq!(outline(&spec, 0), "=3 leader=1 workers=2");
    let name = &replica(&spec, 1).unwrap().unwrap().group["metadata"]["name"];
    assert_eq!(name, "pg-leaderworkerset-leaderworkerset.uid-group-2");
    spec["startupPolicy"] = json!("LeaderReady");
    assert_eq!([outline(&spec, 0), outline(&spec, 1)], ["=1 leader=1", "=3 leader=1 workers=2"]);

    let shared = "=4 segment-0*2@rack segment-1=2@rack segment-0/leader=1 segment-0/workers=1";
    assert_eq!(outline(&segmented_set(4, 2, "LeaderWorker"), 0), shared);
    assert_eq!(outline(&segmented_set(5, 2, "LeaderExcluded"), 0), "=5 leader=1 segment-0=2@rack segment-1=2@rack");
    assert!(replica(&segmented_set(4, 2, "LeaderExcluded"), 0).unwrap_err().contains("needs full segments"));
}

/// Asserts that each subgroup needs exactly the pods that are assigned to it.
fn assert_filled(members: &[Derived]) {
    let mut assigned: BTreeMap<&str, u64> = BTreeMap::new();
    for member in members {
        assert_eq!(member.group, members[0].group);
        *assigned.entry(&member.subgroup).or_default() += 1;
    }
    let subgroups = members[0].group["spec"]["subGroups"].as_array().unwrap();
    let needed = subgroups.iter().filter_map(|one| Some((one["name"].as_str()?, one["minMember"].as_u64()?)));
    assert_eq!(needed.collect::<BTreeMap<_, _>>(), assigned, "{}", members[0].outline());
}

fn pytorch_member(spec: &Value, role: &str, index: u32) -> Derived {
    let labels =
        json!({"training.kubeflow.org/replica-type": role, "training.kubeflow.org/replica-index": index.to_string()});
    group(&[pod(labels), object(PYTORCH, json!({}), json!({}), spec.clone())])
}

fn pytorch_spec(workers: u32, annotations: Value) -> Value {
    let worker = json!({"replicas": workers, "template": {"metadata": {"annotations": annotations}}});
    json!({"pytorchReplicaSpecs": {"Master": {"replicas": 1}, "Worker": worker}})
}

#[test]
fn segments_of_all_sizes_need_exactly_their_pods() {
    for (size, segment) in (2..10).flat_map(|size| (2..=size).map(move |segment| (size, segment))) {
        let policies = ["LeaderWorker", "LeaderExcluded"];
        for policy in &policies[..if (size - 1) % segment == 0 { 2 } else { 1 }] {
            let spec = segmented_set(size, segment, policy);
            assert_filled(&(0..size).map(|index| replica(&spec, index).unwrap().unwrap()).collect::<Vec<_>>());
        }
        let spec = pytorch_spec(size - 1, json!({SEGMENT_SIZE: segment.to_string()}));
        let workers = (0..size - 1).map(|index| pytorch_member(&spec, "worker", index));
        assert_filled(&workers.chain([pytorch_member(&spec, "master", 0)]).collect::<Vec<_>>());
    }
}

#[test]
fn training_jobs_need_all_replicas_unless_they_are_elastic() {
    assert_eq!(pytorch_member(&pytorch_spec(4, json!({})), "worker", 3).outline(), "=5 master=1 worker=4");
    let mut elastic = pytorch_spec(6, json!({SEGMENT_SIZE: "2"}));
    elastic["elasticPolicy"] = json!({"minReplicas": 4});
    let outline = "=4 master=1 worker*3 worker/worker-0=2 worker/worker-1=2 worker/worker-2=0";
    assert_eq!(pytorch_member(&elastic, "master", 0).outline(), outline);

    let replicas = json!({"Launcher": {"replicas": 1}, "Worker": {"replicas": 3}});
    let spec = json!({"launcherCreationPolicy": "WaitForWorkersReady", "mpiReplicaSpecs": replicas});
    let job = object("kubeflow.org/v2beta1 MPIJob", json!({}), json!({}), spec);
    for (role, outline) in [("worker", "=3"), ("launcher", "=4")] {
        assert_eq!(group(&[pod(json!({"training.kubeflow.org/job-role": role})), job.clone()]).outline(), outline);
    }
}

#[test]
fn a_ray_cluster_needs_its_head_and_the_minimum_of_each_worker_group() {
    let spec = json!({"workerGroupSpecs": [
        {"groupName": "gpu", "replicas": 5, "minReplicas": 2, "numOfHosts": 2},
        {"groupName": "cpu", "replicas": 3},
        {"groupName": "off", "replicas": 3, "suspend": true},
    ]});
    let cluster = object(RAY_CLUSTER, json!({}), json!({}), spec);
    for kind in ["ray.io/v1 RayJob", "ray.io/v1 RayService"] {
        let top = object(kind, json!({QUEUE: "a", "ray.io/priority-class-name": "build"}), json!({}), json!({}));
        let worker = group(&[pod(json!({"ray.io/group": "gpu"})), cluster.clone(), top.clone()]);
        assert_eq!((worker.outline().as_str(), worker.subgroup.as_str()), ("=8 headgroup=1 gpu=4 cpu=3", "gpu"));
        assert_eq!(worker.group["spec"]["priorityClassName"], "build");
        assert_eq!(worker.group["metadata"]["ownerReferences"][0]["kind"], top["kind"]);

        let submitter = group(&[pod(json!({})), bare(JOB), top]);
        assert_eq!((submitter.outline().as_str(), &submitter.group["spec"]["queue"]), ("=1", &json!("a")));
    }
    assert!(try_group(&[pod(json!({"ray.io/group": "off"})), cluster]).unwrap_err().contains("no place"));
}

#[test]
fn an_update_keeps_what_others_own_and_the_queue_of_running_pods() {
    let of = |labels, annotations| {
        PodGroup::from(group(&[pod(json!({})), object(JOB, labels, annotations, json!({}))]).group)
    };
    let mut existing = of(json!({QUEUE: "a", NODE_POOL: "t4", "priorityClassName": "build"}), json!({TOPOLOGY: "x"}));
    existing.spec_mut().insert("schedulingBackoff", 1);
    let desired = of(json!({QUEUE: "b"}), json!({MIN_MEMBER: "2"}));

    for (is_running, queue, labels) in
        [(true, "a", json!({QUEUE: "a", NODE_POOL: "t4"})), (false, "b", json!({QUEUE: "b"}))]
    {
        let merged = merge(&existing, &desired, is_running);
        let spec = json!({"minMember": 2, "queue": queue, "priorityClassName": "train", "schedulingBackoff": 1});
        assert_eq!((merged.spec().json(), merged.metadata().labels().json()), (&spec, &labels));
        assert!(!merged.metadata().annotations().contains_key(TOPOLOGY));
        assert_eq!(merge(&merged, &desired, is_running), merged);
    }
    existing.metadata_mut().annotations_mut().remove("kai.scheduler/top-owner-metadata");
    assert_eq!(merge(&existing, &desired, false), existing, "a user's PodGroup stays");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_count_causes_a_panic_or_an_invalid_minimum(
        counts in prop::array::uniform4(prop_oneof![-1..5_i64, Just(i64::MAX), Just(i64::from(i32::MAX))]),
    ) {
        let [first, second, third, index] = counts;
        let template = json!({"metadata": {"annotations": {SEGMENT_SIZE: second.to_string()}}});
        let spec = json!({
            "replicatedJobs": [{"name": "worker", "replicas": first, "template": {"spec": {"parallelism": second}}}],
            "leaderWorkerTemplate": {"size": first, "subGroupPolicy": {"subGroupSize": second}},
            "workerGroupSpecs": [{"groupName": "worker", "replicas": first, "minReplicas": second, "numOfHosts": third}],
            "pytorchReplicaSpecs": {"Worker": {"replicas": first, "template": template}, "Master": {"replicas": third}},
        });
        let index = index.to_string();
        let member = pod(json!({
            "jobset.sigs.k8s.io/replicatedjob-name": "worker", "jobset.sigs.k8s.io/job-index": index,
            "leaderworkerset.sigs.k8s.io/group-index": index, "leaderworkerset.sigs.k8s.io/worker-index": index,
            "training.kubeflow.org/replica-type": "worker", "training.kubeflow.org/replica-index": index,
            "ray.io/group": "worker",
        }));
        for kind in [JOB_SET, LWS, RAY_CLUSTER, PYTORCH] {
            let Ok(Some(derived)) = try_group(&[member.clone(), object(kind, json!({}), json!({}), spec.clone())])
            else { continue };
            let spec = &derived.group["spec"];
            for part in spec["subGroups"].as_array().unwrap().iter().chain([spec]) {
                let minimum = part.get("minMember").or(part.get("minSubGroup")).and_then(Value::as_i64).unwrap();
                prop_assert!((0..=i64::from(i32::MAX)).contains(&minimum), "{part}");
            }
        }
    }
}
