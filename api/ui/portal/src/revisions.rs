//! Revisions of a Deployment, read from its ReplicaSets.

use serde_json::Value;

use crate::api::escape;
use crate::json::selector_text;
use crate::reply::Failure;
use crate::subject::Subject;
use crate::time;

/// Annotation with the number of a revision.
const REVISION: &str = "deployment.kubernetes.io/revision";

/// One ReplicaSet of a Deployment.
pub struct Revision {
    pub name: String,
    pub number: i64,
    pub created: Option<i64>,
    pub replicas: i64,
    /// Pod template without the label that the controller adds.
    pub template: Value,
}

/// Whether a Deployment was changed since its first revision.
pub fn has_earlier(deployment: &Value) -> bool {
    let number = deployment["metadata"]["annotations"][REVISION].as_str().and_then(|number| number.parse().ok());
    number.is_some_and(|number: i64| number > 1)
}

/// The revisions, newest first. Empty for other kinds.
pub async fn list(subject: &Subject<'_>) -> Result<Vec<Revision>, Failure> {
    let Some(resource) =
        subject.request.resources.find("apps", "replicasets").filter(|_| subject.is("apps", "deployments"))
    else {
        return Ok(Vec::new());
    };
    let selector = escape(&selector_text(&subject.pod_selector().unwrap_or_default()));
    let path = format!("{}?limit=500&labelSelector={selector}", resource.collection(subject.namespace));
    let list: Value = subject.request.account.api.get(&path).await?;
    let uid = &subject.object["metadata"]["uid"];
    let is_owned = |set: &&Value| {
        let owners = set["metadata"]["ownerReferences"].as_array();
        owners.is_some_and(|owners| owners.iter().any(|owner| owner["uid"] == *uid))
    };
    let mut found: Vec<Revision> =
        list["items"].as_array().into_iter().flatten().filter(is_owned).map(Revision::read).collect();
    found.sort_by_key(|revision| -revision.number);
    Ok(found)
}

impl Revision {
    fn read(set: &Value) -> Revision {
        let meta = &set["metadata"];
        let mut template = set["spec"]["template"].clone();
        if let Some(labels) = template["metadata"]["labels"].as_object_mut() {
            labels.remove("pod-template-hash");
        }
        Revision {
            name: meta["name"].as_str().unwrap_or_default().into(),
            number: meta["annotations"][REVISION].as_str().and_then(|number| number.parse().ok()).unwrap_or(0),
            created: meta["creationTimestamp"].as_str().and_then(time::parse),
            replicas: set["status"]["replicas"].as_i64().unwrap_or(0),
            template,
        }
    }

    /// Images of all containers.
    pub fn images(&self) -> String {
        let containers = self.template["spec"]["containers"].as_array().into_iter().flatten();
        containers.filter_map(|container| container["image"].as_str()).collect::<Vec<_>>().join(", ")
    }
}
