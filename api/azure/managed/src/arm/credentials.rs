//! The kubeconfigs of a cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::request::Reply;
use crate::cluster::{self, Cluster};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;

pub const ADMIN: &str = "clusterAdmin";
pub const USER: &str = "clusterUser";

/// In base64. Users of a cluster with Entra ID login get no secret; all others get the administrator's certificate.
fn kubeconfig(region: &Region, cluster: &Cluster, role: &str) -> ArmResult<String> {
    let is_static = role == ADMIN || !region.has_entra(cluster);
    if is_static && !cluster.has_local_accounts() {
        let message = "Getting static credential is not allowed because this cluster is set to disable local accounts.";
        return Err(ArmError::bad("BadRequest", message));
    }
    let stored = || region.host.stored_credentials(&cluster.uid).filter(|_| cluster.stopped);
    let not_running = || ArmError::not_allowed_now(format!("The control plane of {} is not running.", cluster.name));
    let mut credentials = region.host.credentials(&cluster.uid).or_else(stored).ok_or_else(not_running)?;
    let address = cluster.address();
    if !address.is_local() {
        credentials.server = format!("https://{}:{}", address.host, address.port);
    }
    let write = if is_static { cluster::kubeconfig } else { cluster::entra_kubeconfig };
    Ok(STANDARD.encode(write(cluster, &credentials, role)))
}

/// `listClusterUserCredential` and its like.
pub fn list(region: &Region, cluster: &Cluster, role: &str) -> ArmResult<Reply> {
    Ok(Reply::ok(json!({"kubeconfigs": [{"name": role, "value": kubeconfig(region, cluster, role)?}]})))
}

/// The older form, `accessProfiles/<role>/listCredential`.
pub fn access_profile(region: &Region, cluster: &Cluster, role: &str) -> ArmResult<Reply> {
    Ok(Reply::ok(json!({
        "id": format!("{}/accessProfiles/{role}", cluster.id()), "name": role, "location": cluster.location,
        "type": "Microsoft.ContainerService/managedClusters/AccessProfiles",
        "properties": {"kubeConfig": kubeconfig(region, cluster, role)?},
    })))
}
