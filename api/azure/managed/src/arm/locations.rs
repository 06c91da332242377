//! `Microsoft.ContainerService/locations`: versions, roles of trusted access, and the operations that clients poll.

use serde_json::{Value, json};

use super::request::{Reply, operations_path};
use crate::cluster::version;
use crate::error::{ArmError, ArmResult};
use crate::region::{OperationStatus, Region, Target};
use crate::resource::documents::Properties;

/// `GET .../locations/<location>/<path>`: versions and operations.
pub fn get(region: &Region, path: &[&str]) -> ArmResult<Reply> {
    let missing = |id: &str| ArmError::new(404, "OperationNotFound", format!("The operation {id} was not found."));
    let find = |id: &str| region.operations.get(id).ok_or_else(|| missing(id));
    match path {
        ["kubernetesversions"] => Ok(Reply::ok(version::document())),
        ["meshrevisionprofiles", ..] => {
            let message = "This region offers no revision of the Istio add-on, because it does not run Istio.";
            Err(ArmError::bad("OperationNotSupported", message))
        }
        ["trustedaccessroles"] => Ok(Reply::list(trusted_access_roles())),
        ["operations"] => Ok(operations(region)),
        ["operations", id] => {
            let operation = find(id)?;
            let path = format!("{}/operations/{id}", operations_path(region, "global"));
            let reply = Reply::ok(operation.document(id, &path));
            Ok(if operation.status == OperationStatus::InProgress { reply.with_retry() } else { reply })
        }
        ["operationresults", id] => {
            let operation = find(id)?;
            match (&operation.error, operation.status, &operation.target) {
                (_, OperationStatus::InProgress, _) => Ok(Reply::empty(202).with_retry()),
                (Some(error), ..) => Err(error.clone()),
                (_, _, Target::Cluster(key)) => {
                    let cluster = region.clusters.get(key);
                    let document = cluster.and_then(|cluster| match &operation.pool {
                        Some(pool) => cluster.pool(pool).map(|record| cluster.pool_document(record)),
                        None => Some(cluster.document()),
                    });
                    Ok(document.map_or_else(|| Reply::empty(204), Reply::ok))
                }
                _ => Ok(Reply::empty(204)),
            }
        }
        _ => Err(ArmError::new(404, "InvalidResourceType", "No such path in this location.")),
    }
}

/// What Azure's services may do in a cluster. None of them runs in a region, so a binding of a role is only stored.
fn trusted_access_roles() -> Vec<Value> {
    const READ: &str = "get list";
    const WRITE: &str = "create get list patch update delete";
    let words = |text: &str| text.split(' ').collect::<Value>();
    let rule = |verbs: &str, group: &str, resources: &str| {
        let resources = words(resources);
        json!({"verbs": words(verbs), "apiGroups": [group], "resources": resources})
    };

    let backup = vec![
        rule(
            &format!("{WRITE} watch"),
            "clusterbackup.dataprotection.microsoft.com",
            "backups validateforbackups restores validateforrestores deletebackups",
        ),
        rule(WRITE, "", "configmaps"),
    ];
    let learning = vec![rule(WRITE, "", "services services/proxy")];
    let defender = vec![
        rule(READ, "rbac.authorization.k8s.io", "clusterrolebindings clusterroles rolebindings roles"),
        rule(READ, "batch", "cronjobs jobs"),
        rule(READ, "networking.k8s.io", "ingresses networkpolicies"),
        rule(READ, "apps", "replicasets statefulsets daemonsets deployments"),
        rule(READ, "", "namespaces nodes pods services serviceaccounts"),
    ];
    let roles = [
        ("Microsoft.DataProtection/backupVaults", "backup-operator", backup),
        ("Microsoft.MachineLearningServices/workspaces", "mlworkload", learning),
        ("Microsoft.Security/pricings", "microsoft-defender-operator", defender),
    ];
    roles.map(|(source, name, rules)| json!({"sourceResourceType": source, "name": name, "rules": rules})).into()
}

/// Operations on clusters that began or ended in the last 24 hours.
fn operations(region: &Region) -> Reply {
    let documents = region.operations.list("").into_iter().filter_map(|(id, operation)| {
        let Target::Cluster(key) = &operation.target else { return None };
        let (group, name) = key.split_once('/')?;
        // The names as their owners write them, while the cluster exists.
        let cluster = region.clusters.get(key);
        let (group, name) =
            cluster.as_ref().map_or((group, name), |cluster| (cluster.group.as_str(), cluster.name.as_str()));
        let mut document = operation.document(&id, &format!("{}/operations/{id}", operations_path(region, "global")));
        *Value::of_resource_mut(&mut document) =
            json!({"kind": format!("{:?}", operation.kind), "resourceGroup": group, "cluster": name});
        Some(document)
    });
    Reply::list(documents.collect())
}
