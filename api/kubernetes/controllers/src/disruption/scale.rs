//! Finds the scale of the controllers of pods.

use std::sync::Arc;

use kelson_objects::autoscaling::Scale;
use kelson_wire::kube::{GroupVersion, Gvr, OwnerReference};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::context::{ControllerContext, join};
use crate::discovery::no_match;
use crate::error::Error;
use crate::view::Pod;

/// Uid and number of replicas of a controller.
type ControllerScale = (Arc<str>, i64);

/// Returns the sum of the replicas of the pods' controllers. Pods without a controller do not count.
///
/// # Errors
/// Returns an error if the scale of a controller is unknown.
pub(super) async fn total(context: &ControllerContext, pods: &[Arc<Pod>]) -> Result<i64, Error> {
    let mut seen = FxHashSet::default();
    let mut scales = FxHashMap::default();
    for pod in pods {
        let Some(owner) = pod.controller().filter(|owner| seen.insert(owner.uid.clone())) else { continue };
        let namespace = &pod.metadata.namespace;
        let found = match cached(context, namespace, owner) {
            Some(found) => Some(found),
            None => read(context, namespace, owner).await?,
        };
        let missing = || Error::Invalid(format!("found no controllers for pod {:?}", pod.metadata.name));
        let (uid, replicas) = found.ok_or_else(missing)?;
        scales.insert(uid, replicas);
    }
    Ok(scales.into_values().fold(0, i64::saturating_add))
}

fn is(owner: &OwnerReference, gvr: &Gvr) -> bool {
    let group = GroupVersion::parse(&owner.api_version).group;
    owner.kind == gvr.kind && (group == gvr.group || (group, gvr.group) == ("extensions", "apps"))
}

/// Returns the scale of a built-in controller. For a ReplicaSet of a Deployment, this is the scale of the Deployment.
fn cached(context: &ControllerContext, namespace: &str, owner: &OwnerReference) -> Option<ControllerScale> {
    let key = join(namespace, &owner.name);
    let (uid, replicas) = if is(owner, &Gvr::REPLICA_SETS) {
        let set = context.replica_sets.get(&key).filter(|set| *set.metadata.uid == *owner.uid)?;
        if let Some(owner) = set.metadata.controller().filter(|owner| is(owner, &Gvr::DEPLOYMENTS)) {
            let found = context.deployments.get(&join(namespace, &owner.name))?;
            return (*found.metadata.uid == *owner.uid).then(|| (found.metadata.uid.clone(), found.replicas()));
        }
        (set.metadata.uid.clone(), set.replicas())
    } else if is(owner, &Gvr::STATEFUL_SETS) {
        let set = context.stateful_sets.get(&key)?;
        (set.metadata.uid.clone(), set.replicas())
    } else if is(owner, &Gvr::REPLICATION_CONTROLLERS) {
        let set = context.replication_controllers.get(&key)?;
        (set.metadata.uid.clone(), set.replicas())
    } else {
        return None;
    };
    (*uid == *owner.uid).then_some((uid, replicas))
}

/// Reads the subresource `scale` of any controller. Returns `None` if the controller does not exist.
async fn read(
    context: &ControllerContext,
    namespace: &str,
    owner: &OwnerReference,
) -> Result<Option<ControllerScale>, Error> {
    let served = context.discovery.cached().await;
    let resource = served.find(&owner.api_version, &owner.kind)?;
    let Gvr { group, version, resource: plural, .. } = resource.gvr;
    if *version != GroupVersion::parse(&owner.api_version).version {
        return Err(no_match(&owner.api_version, &owner.kind));
    }
    if !resource.has_scale {
        let name = if group.is_empty() { plural.to_string() } else { format!("{plural}.{group}") };
        return Err(Error::Invalid(format!("{name} does not implement the scale subresource")));
    }
    let scale: Scale = match context.client.get_path(&resource.gvr.path(namespace, &owner.name, "scale"), &[]).await {
        Err(error) if error.is_not_found() => return Ok(None),
        found => found?,
    };
    Ok((scale.metadata().uid() == owner.uid).then(|| (owner.uid.as_str().into(), scale.spec().replicas())))
}
