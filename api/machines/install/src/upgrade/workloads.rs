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
