//! The states of a stored deployment of a template.

use kelson_objects::Object;
use serde_json::{Value, json};

use super::documents::{DeploymentProperties, Properties, Resource};
use super::id::ResourceId;

pub const KIND: &str = "Microsoft.Resources/deployments";

/// Whether an id is that of a deployment, or of something of it.
pub fn is_part(id: &ResourceId) -> bool {
    id.namespace.eq_ignore_ascii_case("Microsoft.Resources") && id.types[0].eq_ignore_ascii_case("deployments")
}

/// Whether a deployment is still at work.
pub fn is_running(deployment: &Value) -> bool {
    let deployment = Resource::of(deployment);
    deployment.r#type() == KIND && deployment.properties().provisioning_state() == Some("Running")
}

/// Ends a deployment that an earlier process was running. It cannot go on: its secure parameters are not stored.
pub fn end_interrupted(resource: &mut Value) {
    if is_running(resource) {
        let message = "The region stopped during the deployment. Deploy the template again.";
        let properties = DeploymentProperties::of_resource_mut(resource);
        properties.set_provisioning_state("Failed");
        *properties.error_mut() = json!({"code": "DeploymentInterrupted", "message": message});
    }
}
