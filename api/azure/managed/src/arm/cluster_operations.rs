//! `operations` of a cluster and of a pool, which `az aks operation` reads. The region keeps them for 24 hours.

use kelson_common::sort;
use kelson_objects::azure::OperationStatusResult;
use serde_json::Value;

use super::changes::existing;
use super::request::{Reply, Request, no_such_path};
use crate::error::{ArmError, ArmResult};
use crate::region::{OperationStatus, Region, Target};
use crate::resource::documents::POOLS;

/// Whether a path below a cluster is one of these.
pub fn serves(path: &[&str]) -> bool {
    matches!(path, ["operations", ..] | ["agentpools", _, "operations", ..])
}

/// Responds to a `GET` of such a path. `key` is `group/name` in lower case.
pub fn get(region: &Region, request: &Request, key: &str, path: &[&str]) -> ArmResult<Reply> {
    let cluster = existing(region, request, key)?;
    let (pool, rest) = match path {
        ["agentpools", name, _, rest @ ..] => {
            let missing = || ArmError::no_resource(POOLS, name, &cluster.group);
            (Some(cluster.pool(name).ok_or_else(missing)?.pool.name.as_str()), rest)
        }
        _ => (None, &path[1..]),
    };

    // An operation on the whole cluster is one of each pool, too. An earlier cluster may have had the same name.
    let mut operations = region.operations.list("");
    operations.retain(|(_, operation)| {
        matches!(&operation.target, Target::Cluster(target) if target == key)
            && operation.ended.is_none_or(|ended| ended >= cluster.created)
            && pool.zip(operation.pool.as_deref()).is_none_or(|(wanted, own)| wanted == own)
    });
    sort::by_key(&mut operations, |(_, operation)| {
        (operation.status == OperationStatus::InProgress, operation.started)
    });

    let owner = pool.map_or_else(|| cluster.id(), |pool| format!("{}/agentPools/{pool}", cluster.id()));
    let mut documents = operations.iter().rev().map(|(id, operation)| {
        let mut document = OperationStatusResult::from(operation.document(id, &format!("{owner}/operations/{id}")));
        document.set_resource_id(&owner);
        if operation.status == OperationStatus::Succeeded {
            document.set_percent_complete(100);
        }
        document
    });
    match rest {
        [] => Ok(Reply::list(documents.map(Value::from).collect())),
        [name] => {
            let found = documents.find(|document| *name == "latest" || document.name() == *name);
            let message = format!("The operation {name} was not found. Operations are kept for 24 hours.");
            Ok(Reply::ok(found.ok_or_else(|| ArmError::new(404, "OperationNotFound", message))?.into()))
        }
        _ => Err(no_such_path(request)),
    }
}
