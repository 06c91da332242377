//! The return of evicted pods. Without a wait for it, the next drain could take the last replica of a workload that has
//! no disruption budget, and a release that starts no pods would reach all machines.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use kelson_objects::core::Pod;
use kelson_objects::json_object;
use kelson_wire::url::{Escaped, format_url, is_segment};

use super::drain::pods_on;
use crate::remote::cluster::ClusterApi;

/// What a ReplicaSet and a StatefulSet have in common.
#[json_object]
struct Workload {
    spec: ReplicaCounts,
    status: ReplicaCounts,
}

#[json_object]
struct ReplicaCounts {
    replicas: i64,
    ready_replicas: i64,
}

/// The ready replicas before a drain, by `NAMESPACE/RESOURCE/NAME`.
#[derive(Default)]
pub struct Workloads(BTreeMap<String, i64>);

impl Workloads {
    /// Those with a pod on a node.
    pub async fn on(api: &ClusterApi, node: &str) -> Result<Workloads> {
        let paths: BTreeSet<String> = pods_on(api, node).await?.iter().filter_map(controller_path).collect();
        let mut found = Workloads::default();
        for path in paths {
            let ready = read(api, &path).await?.status().ready_replicas();
            found.0.insert(path, ready);
        }
        Ok(found)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails unless each has as many ready replicas again, or all that it wants now.
    pub async fn check(&self, api: &ClusterApi) -> Result<()> {
        for (path, before) in &self.0 {
            let workload = read(api, path).await?;
            let ready = workload.status().ready_replicas();
            let wanted = workload.spec().replicas().min(*before);
            ensure!(ready >= wanted, "{path} has {ready} ready pods, and had {before}: see `kubectl describe pods`");
        }
        Ok(())
    }
}

/// The workloads whose ready replicas are all on this node, as `NAMESPACE/RESOURCE/NAME`.
pub async fn only_on(api: &ClusterApi, node: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for (path, here) in ready_replicas(&pods_on(api, node).await?) {
        if read(api, &path).await?.status().ready_replicas() <= here {
            found.push(path);
        }
    }
    Ok(found)
}

fn ready_replicas(pods: &[Pod]) -> BTreeMap<String, i64> {
    let is_ready = |pod: &&Pod| {
        let conditions = pod.status().conditions();
        pod.metadata().deletion_timestamp().is_none()
            && conditions.iter().any(|condition| condition.r#type() == "Ready" && condition.status() == "True")
    };
    let mut counts = BTreeMap::new();
    for path in pods.iter().filter(is_ready).filter_map(controller_path) {
        *counts.entry(path).or_default() += 1;
    }
    counts
}

fn controller_path(pod: &Pod) -> Option<String> {
    let owner = pod.metadata().owner_references().iter().find(|owner| owner.controller() == Some(true))?;
    let has_replicas = ["ReplicaSet", "StatefulSet"].contains(&owner.kind());
    let namespace = Escaped::Segment(pod.metadata().namespace());
    // An owner reference can have a name that no object can have.
    (has_replicas && is_segment(owner.name()))
        .then(|| format_url!(namespace, "/{}s/{}", owner.kind().to_lowercase(), owner.name()))
}

/// One that is gone wants no replicas.
async fn read(api: &ClusterApi, path: &str) -> Result<Workload> {
    match api.client.get_path(&["/apis/apps/v1/namespaces/", path].concat(), &[]).await {
        Err(error) if error.is_not_found() => Ok(Workload::default()),
        answered => Ok(answered?),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_ready_pods_that_stay_count_as_replicas() {
        let pod = |kind: &str, name: &str, ready: &str, deleted: Option<&str>| {
            let owner = json!({"kind": kind, "name": name, "controller": true});
            let metadata = json!({"namespace": "shop", "ownerReferences": [owner], "deletionTimestamp": deleted});
            Pod::from(json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}}))
        };
        let pods = [
            pod("ReplicaSet", "web", "True", None),
            pod("ReplicaSet", "web", "True", None),
            pod("ReplicaSet", "web", "True", Some("2027-01-01T00:00:00Z")),
            pod("ReplicaSet", "broken", "False", None),
            pod("StatefulSet", "db", "True", None),
            pod("DaemonSet", "agent", "True", None),
        ];
        let expected = [("shop/replicasets/web".to_owned(), 2), ("shop/statefulsets/db".to_owned(), 1)];
        assert_eq!(ready_replicas(&pods), expected.into());
    }
}
