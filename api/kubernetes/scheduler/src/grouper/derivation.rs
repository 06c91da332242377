//! The group of a pod, as a pure function of the pod and its owners.

use kelson_wire::kube::meta::StringMap;
use serde_json::{Value, json};

use crate::grouper::rules::{self, Rule};
use crate::grouper::shape::{self, Shape};
use crate::grouper::terms::{self, MIN_MEMBER, NODE_POOL, PREEMPTIBILITY, PRIORITY_CLASS, QUEUE, Refusal};
use crate::grouper::workload::Workload;
use crate::grouper::{job_set, kubeflow, leader_worker_set, ray};
use crate::kinds::QUEUED_GROUPS;

/// Most bytes of a workload's name in the name of its PodGroup, which has at most 253 with the uid and an index.
const MAX_STEM: usize = 213;
/// Labels that the scheduler also reads from pods and Jobs.
const LABEL_TERMS: [&str; 4] = [QUEUE, PRIORITY_CLASS, PREEMPTIBILITY, NODE_POOL];

/// The pod or one of its owners.
#[derive(Clone, Copy, Debug)]
struct Link<'a> {
    api_version: &'a str,
    kind: &'a str,
    rule: Rule,
    object: &'a Workload,
}

impl Link<'_> {
    fn refuse(&self, why: Refusal) -> Refusal {
        why.of(self.kind, &self.object.meta.name)
    }
}

/// A pod and its owners, nearest first.
#[derive(Debug)]
struct Chain<'a> {
    links: Vec<Link<'a>>,
    /// Index of the link whose rule applies.
    subject: usize,
}

/// The PodGroup of a pod.
#[derive(Debug)]
pub struct Grouping<'a> {
    pub name: String,
    /// The pod needs no PodGroup: it is in no gang, and the scheduler finds all terms on the pod and its Job.
    pub is_plain: bool,
    chain: Chain<'a>,
    shape: Shape,
}

/// Returns the group of a pod, or `None` if the pod names a group of a user, or is to be skipped.
/// `owners` begins with the nearest one, and may end before the topmost.
///
/// # Errors
/// If the pod has to wait because of a term or a workload that is invalid or not supported.
pub fn derive<'a>(pod: &'a Workload, owners: &[&'a Workload]) -> Result<Option<Grouping<'a>>, Refusal> {
    let chain = Chain::new(pod, owners);
    let objects = || chain.links.iter().map(|link| link.object);
    let named = pod.annotation(terms::POD_GROUP);
    let has_users_group = named.is_some_and(|name| !objects().any(|object| name.contains(&*object.meta.uid)));
    if has_users_group || objects().any(Workload::is_skipped) {
        return Ok(None);
    }
    chain.check()?;

    let subject = chain.subject();
    let name = chain.group_name().map_err(|why| subject.refuse(why))?;
    if named.is_some_and(|named| named != name) {
        return Ok(None);
    }
    let shape = chain.shape().map_err(|why| subject.refuse(why))?;
    // The scheduler reads this annotation of a pod, but only in a group.
    let is_confined = pod.annotation(terms::REQUIRED_LEVEL).is_some();
    let has_delay = chain.duration(terms::PREEMPTION_DELAY).is_some();
    let has_group_terms = chain.constraint().is_some() || is_confined || has_delay;
    let is_plain = !shape.is_gang() && !has_group_terms && chain.are_terms_native();
    Ok(Some(Grouping { name, is_plain, chain, shape }))
}

impl<'a> Chain<'a> {
    fn new(pod: &'a Workload, owners: &[&'a Workload]) -> Chain<'a> {
        let mut links = vec![Link { api_version: "v1", kind: "Pod", rule: Rule::Default, object: pod }];
        let mut owned = pod;
        for object in owners.iter().copied() {
            let Some(reference) = owned.owner() else { break };
            let rule = Rule::of(&reference.api_version, &reference.kind);
            links.push(Link { api_version: &reference.api_version, kind: &reference.kind, rule, object });
            owned = object;
        }

        let is_wrapper = |link: &Link<'_>| matches!(link.rule, Rule::Wrapper | Rule::CronJob);
        let top = links.iter().rposition(|link| !is_wrapper(link)).unwrap_or(0);
        // A Job is on its own if it is a gang below an unknown owner, or a helper of Ray such as the submitter.
        let is_own_job = links.get(1).is_some_and(|job| match links[top].rule {
            _ if job.rule != Rule::Job => false,
            Rule::Default => job.object.annotation(MIN_MEMBER).is_some(),
            rule => matches!(rule, Rule::RayCluster | Rule::RayOwner),
        });
        Chain { links, subject: if is_own_job { 1 } else { top } }
    }

    fn pod(&self) -> &'a Workload {
        self.links[0].object
    }

    fn subject(&self) -> Link<'a> {
        self.links[self.subject]
    }

    /// Returns the subject, and then the owners from which it inherits.
    fn workloads(&self) -> impl DoubleEndedIterator<Item = &'a Workload> {
        self.links[self.subject..].iter().map(|link| link.object)
    }

    fn annotation(&self, key: &str) -> Option<&'a str> {
        self.workloads().find_map(|workload| workload.annotation(key))
    }

    /// Returns an annotation that counts on all links, the nearest owner first and the pod last.
    fn duration(&self, key: &str) -> Option<&'a str> {
        self.links[1..].iter().find_map(|link| link.object.annotation(key)).or(self.pod().annotation(key))
    }

    /// Returns a label of the workload, else of an owner below it, else of the pod.
    fn label(&self, key: &str) -> Option<&'a str> {
        let (below, workloads) = self.links.split_at(self.subject);
        let first = workloads.iter().filter(|link| link.rule != Rule::CronJob);
        first.chain(below.iter().rev()).chain(workloads).find_map(|link| link.object.label(key))
    }

    fn check(&self) -> Result<(), Refusal> {
        for link in &self.links {
            link.object.owner().map_or(Ok(()), rules::check_kind)?;
        }
        self.links.iter().try_for_each(|link| self.check_terms(link.object).map_err(|why| link.refuse(why)))
    }

    fn check_terms(&self, object: &Workload) -> Result<(), Refusal> {
        for (key, value) in &object.meta.labels {
            terms::check_label(key, value)?;
        }
        let rule = self.subject().rule;
        for (key, value) in &object.meta.annotations {
            terms::check_annotation(key, value)?;
            let applies = match key.as_str() {
                MIN_MEMBER => matches!(rule, Rule::Job | Rule::JobSet),
                key if terms::SEGMENT_TERMS.contains(&key) => matches!(rule, Rule::LeaderWorkerSet | Rule::PyTorchJob),
                _ => true,
            };
            if !applies {
                return Err(terms::misplaced(key));
            }
        }
        Ok(())
    }

    /// Returns the object that the PodGroup is named after, and that owns it.
    fn group_owner(&self) -> Link<'a> {
        if self.subject().rule == Rule::Deployment { self.links[0] } else { self.subject() }
    }

    fn group_name(&self) -> Result<String, Refusal> {
        let pod = self.pod();
        let is_spark = self.subject().kind == "Pod" && pod.label("spark-app-name").is_some();
        if let Some(application) = pod.label("spark-app-selector").filter(|_| is_spark) {
            return Ok(application.into());
        }
        let suffix = match self.subject().rule {
            Rule::LeaderWorkerSet => format!("-group-{}", pod.index(leader_worker_set::GROUP_INDEX)?),
            _ => String::new(),
        };
        let owner = &self.group_owner().object.meta;
        let stem: String = owner.name.chars().take(MAX_STEM - suffix.len()).collect();
        Ok(format!("pg-{}-{}{suffix}", stem.trim_end_matches('.'), owner.uid))
    }

    fn shape(&self) -> Result<Shape, Refusal> {
        let pod = self.pod();
        let subject = self.subject();
        let workloads: Vec<&Workload> = self.workloads().collect();
        match subject.rule {
            Rule::Job => match self.annotation(MIN_MEMBER).or(pod.annotation(MIN_MEMBER)) {
                Some(value) => Ok(Shape::flat(terms::number(MIN_MEMBER, value, 0)?)),
                None => Ok(Shape::flat(1)),
            },
            Rule::JobSet => job_set::shape(pod, subject.object, self.annotation(MIN_MEMBER)),
            Rule::LeaderWorkerSet => leader_worker_set::shape(pod, &workloads),
            Rule::RayCluster | Rule::RayOwner => match self.links.iter().find(|link| link.rule == Rule::RayCluster) {
                Some(cluster) => ray::shape(pod, cluster.object),
                None => Err(Refusal("the pod belongs to none of its RayClusters; check its owner references".into())),
            },
            Rule::PyTorchJob => kubeflow::pytorch_shape(pod, &workloads),
            Rule::Kubeflow(field) => kubeflow::shape(pod, subject.object, field),
            _ => Ok(Shape::flat(1)),
        }
    }

    fn constraint(&self) -> Option<Value> {
        let [topology, required, preferred] =
            [terms::TOPOLOGY, terms::REQUIRED_LEVEL, terms::PREFERRED_LEVEL].map(|key| self.annotation(key));
        shape::constraint(topology, required, preferred)
    }

    /// Returns the PriorityClass that the workload or the pod names.
    fn named_class(&self) -> Option<&'a str> {
        let is_ray = matches!(self.subject().rule, Rule::RayCluster | Rule::RayOwner);
        let of_ray = self.workloads().filter(|_| is_ray).find_map(|workload| workload.label(ray::PRIORITY_CLASS));
        let of_pod = Some(self.pod().priority_class.as_str()).filter(|name| !name.is_empty());
        of_ray.or_else(|| self.label(PRIORITY_CLASS)).or(of_pod)
    }

    fn default_class(&self) -> &'static str {
        rules::default_class(self.subject().api_version, self.subject().kind)
    }

    /// Whether the scheduler comes to the same terms by itself. It reads the labels of the pod's Job and of the pod.
    fn are_terms_native(&self) -> bool {
        let pod = self.pod();
        let job_uid = pod.label("batch.kubernetes.io/controller-uid");
        let job = self.links.get(1).filter(|link| link.rule == Rule::Job && job_uid == Some(&*link.object.meta.uid));
        let native = |key: &str| job.and_then(|job| job.object.label(key)).or(pod.label(key));
        let is_service = pod.owner().is_some_and(|owner| owner.kind == "ReplicaSet");
        let native_class = if is_service { "inference" } else { "train" };
        LABEL_TERMS.iter().all(|key| self.label(key) == native(key))
            && (self.named_class().is_some() || self.default_class() == native_class)
    }
}

impl Grouping<'_> {
    pub fn subgroup(&self) -> Option<&str> {
        self.shape.own.as_deref()
    }

    /// Returns the minimum at the root of the group.
    pub fn size(&self) -> i64 {
        self.shape.size()
    }

    /// Returns the merge patch that makes the pod a member.
    pub fn pod_patch(&self) -> Value {
        let labels: StringMap = self.subgroup().map(|name| (terms::SUBGROUP.into(), name.into())).into_iter().collect();
        let uid = &*self.chain.pod().meta.uid;
        json!({"metadata": {"uid": uid, "annotations": {terms::POD_GROUP: self.name}, "labels": labels}})
    }

    /// Returns the PodGroup. It has no queue if the workload names none, so the profile's default applies.
    pub fn pod_group(&self) -> Value {
        let chain = &self.chain;
        let mut spec = self.shape.fields();
        let texts = [
            ("queue", chain.label(QUEUE)),
            ("priorityClassName", chain.named_class().or(Some(chain.default_class()))),
            ("preemptibility", chain.label(PREEMPTIBILITY)),
            ("stalenessGracePeriod", chain.duration(terms::STALENESS)),
            ("preemptionDelay", chain.duration(terms::PREEMPTION_DELAY)),
        ];
        spec.extend(texts.into_iter().filter_map(|(field, text)| Some((field.into(), text?.into()))));
        spec.extend(chain.constraint().map(|constraint| ("topologyConstraint".into(), constraint)));

        let mut labels = StringMap::new();
        let mut annotations = StringMap::new();
        annotations.extend(chain.pod().annotation(terms::USER).map(|user| (terms::USER.into(), user.into())));
        for workload in chain.workloads().rev() {
            labels.extend(workload.meta.labels.clone());
            annotations.extend(workload.meta.annotations.clone());
        }
        for key in [terms::USER, NODE_POOL] {
            labels.extend(chain.label(key).map(|value| (key.into(), value.into())));
        }
        annotations.insert(terms::TOP_OWNER.into(), describe(&chain.subject()));

        let owner = chain.group_owner();
        let meta = &owner.object.meta;
        let reference =
            json!({"apiVersion": owner.api_version, "kind": owner.kind, "name": meta.name, "uid": meta.uid});
        json!({
            "apiVersion": QUEUED_GROUPS.api_version(),
            "kind": QUEUED_GROUPS.kind,
            "metadata": {
                "name": self.name, "namespace": chain.pod().meta.namespace,
                "labels": labels, "annotations": annotations, "ownerReferences": [reference],
            },
            "spec": spec,
        })
    }
}

/// Returns the YAML by which KAI names the workload of a PodGroup.
fn describe(link: &Link<'_>) -> String {
    let meta = &link.object.meta;
    let (group, version) = link.api_version.split_once('/').unwrap_or(("\"\"", link.api_version));
    format!("name: {}\nuid: {}\ngroup: {group}\nversion: {version}\nkind: {}\n", meta.name, meta.uid, link.kind)
}
