//! Revisions of a Deployment, read from its ReplicaSets.

use kelson_common::sort;
use kelson_objects::apps::{ReplicaSet, ReplicaSetList};
use kelson_objects::core::{Container, PodTemplateSpec};
use kelson_objects::meta::ObjectMeta;
use kelson_wire::url::format_url;

use crate::any_object::AnyObject;
use crate::reply::Failure;
use crate::subject::Subject;
use crate::time;

/// Annotation with the number of a revision.
const REVISION: &str = "deployment.kubernetes.io/revision";
const HASH: &str = "pod-template-hash";

/// One ReplicaSet of a Deployment.
pub struct Revision {
    pub name: String,
    pub number: i64,
    pub created: Option<i64>,
    pub replicas: i64,
    /// Pod template without the label that the controller adds.
    pub template: PodTemplateSpec,
}

/// Whether a Deployment was changed since its first revision.
pub fn has_earlier(deployment: &AnyObject) -> bool {
    number(deployment.metadata()) > 1
}

/// 0 without the annotation.
fn number(metadata: &ObjectMeta) -> i64 {
    metadata.annotations().get(REVISION).and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// The revisions, newest first. Empty for other kinds.
pub async fn list(subject: &Subject<'_>) -> Result<Vec<Revision>, Failure> {
    let Some(resource) =
        subject.request.resources.find("apps", "replicasets").filter(|_| subject.is("apps", "deployments"))
    else {
        return Ok(Vec::new());
    };
    let selector = subject.pod_selector().unwrap_or_default().to_query();
    let path = format_url!(resource.collection(subject.namespace), "?limit=500&labelSelector={}", selector);
    let list: ReplicaSetList = subject.request.account.api.get(&path).await?;

    let uid = subject.object.metadata().uid();
    let is_owned = |set: &&ReplicaSet| set.metadata().owner_references().iter().any(|owner| owner.uid() == uid);
    let mut found: Vec<Revision> = list.items().iter().filter(is_owned).map(Revision::read).collect();
    sort::by_key(&mut found, |revision| -revision.number);
    Ok(found)
}

impl Revision {
    fn read(set: &ReplicaSet) -> Revision {
        let mut template = set.spec().template().clone();
        if template.metadata().labels().contains_key(HASH) {
            template.metadata_mut().labels_mut().remove(HASH);
        }
        Revision {
            name: set.metadata().name().into(),
            number: number(set.metadata()),
            created: set.metadata().creation_timestamp().and_then(time::parse),
            replicas: set.status().replicas(),
            template,
        }
    }

    /// Images of all containers.
    pub fn images(&self) -> String {
        self.template.spec().containers().iter().map(Container::image).collect::<Vec<_>>().join(", ")
    }
}
