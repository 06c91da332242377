//! The stored document of a deployment, and those of its operations.

use kelson_objects::Object;
use serde_json::{Value, json};

use crate::arm::generic::merge;
use crate::error::{ArmError, ArmResult};
use crate::guid::random_guid;
use crate::region::clock::now_text;
use crate::region::{Region, now};
use crate::resource::ResourceId;
use crate::resource::deployment::is_running;
use crate::resource::documents::{DeploymentProperties, Properties, Resource};

/// Deployments that a group or the subscription keeps, as in Azure. A new one replaces the oldest.
const MAX_HISTORY: usize = 800;

/// One run of a deployment.
#[derive(Clone)]
pub struct Record {
    key: String,
    /// Differs from that of each other run with the same name.
    pub correlation: String,
    /// Milliseconds since 1970.
    started: u64,
}

fn active(name: &str) -> ArmError {
    let message = format!("The deployment '{name}' is still active. Cancel it, or wait for it.");
    ArmError::conflict("DeploymentActive", message)
}

impl Record {
    /// Stores a deployment as running. Returns its document too.
    pub async fn begin(region: &Region, mut document: Value) -> ArmResult<(Record, Value)> {
        let key = Resource::of(&document).id().unwrap_or_default().to_lowercase();
        let record = Record { key: key.clone(), correlation: random_guid(), started: now() };
        let own = json!({
            "provisioningState": "Running", "correlationId": record.correlation, "timestamp": now_text(), "duration": "PT0S",
        });
        merge(Value::of_resource_mut(&mut document), &own);
        let stored = region.resources.change(&key, |stored| match stored.replace(document.clone()) {
            Some(earlier) if is_running(&earlier) => Err(active(Resource::of(&earlier).name().unwrap_or_default())),
            _ => Ok(()),
        });
        stored.await?;

        let cleaned = async {
            region.delete_resources(&format!("{key}/")).await?;
            forget_old(region, &key[..=key.rfind('/').unwrap_or(0)]).await
        };
        if let Err(error) = cleaned.await {
            tracing::warn!(%error, "old deployments are kept");
        }
        Ok((record, document))
    }

    fn is_own(&self, stored: &Value) -> bool {
        is_running(stored) && DeploymentProperties::of_resource(stored).correlation_id() == self.correlation
    }

    /// Fails once the deployment is canceled or its group is deleted.
    pub fn check_running(&self, region: &Region) -> ArmResult<()> {
        match region.resources.get(&self.key).is_some_and(|stored| self.is_own(&stored)) {
            true => Ok(()),
            false => Err(ArmError::conflict("DeploymentCanceled", "The deployment was canceled.")),
        }
    }

    /// Notes the result of the request for one resource. `number` orders the operations.
    pub async fn note(
        &self,
        region: &Region,
        number: usize,
        target: &ResourceId,
        error: Option<&ArmError>,
    ) -> ArmResult<()> {
        self.check_running(region)?;
        let id = format!("{}/operations/{number:016X}", self.key);
        let properties = json!({
            "provisioningOperation": "Create", "timestamp": now_text(),
            "provisioningState": if error.is_some() { "Failed" } else { "Succeeded" },
            "statusCode": if error.is_some() { "BadRequest" } else { "OK" },
            "statusMessage": error.map(|error| json!({"status": "Failed", "error": error.detail()})),
            "targetResource": {"id": target.text, "resourceType": target.kind(), "resourceName": target.names.join("/")},
        });
        let operation = json!({"id": id, "operationId": format!("{number:016X}"), "properties": properties});
        region.resources.put(&id, operation).await
    }

    /// Notes the end, unless the deployment was canceled. `result` has further properties of its document.
    pub async fn end(&self, region: &Region, result: ArmResult<Value>) -> ArmResult<()> {
        let mut properties = result.clone().unwrap_or_else(|error| {
            let message =
                "At least one resource deployment operation failed. Please list deployment operations for details.";
            json!({"error": {"code": "DeploymentFailed", "message": message, "details": [error.detail()]}})
        });
        let end = DeploymentProperties::of_mut(&mut properties);
        end.set_provisioning_state(if result.is_ok() { "Succeeded" } else { "Failed" });
        *end.timestamp_mut() = now_text().into();
        end.set_duration(format!("PT{}S", now().saturating_sub(self.started) as f64 / 1000.0));

        let ended = region.resources.change(&self.key, |stored| {
            let own = stored.as_mut().filter(|stored| self.is_own(stored));
            if let Some(own) = own.and_then(|stored| Value::of_resource_mut(stored).as_object_mut()) {
                own.extend(properties.as_object().cloned().unwrap_or_default());
            }
            Ok(())
        });
        ended.await
    }
}

async fn forget_old(region: &Region, folder: &str) -> ArmResult<()> {
    let mut all = region.children(folder);
    all.retain(|(_, stored)| !is_running(stored));
    all.sort_by_cached_key(|(_, stored)| DeploymentProperties::of_resource(stored).timestamp().to_string());
    for id in all.iter().rev().skip(MAX_HISTORY - 1).filter_map(|(key, _)| ResourceId::parse(key)) {
        region.delete_resource(&id).await?;
    }
    Ok(())
}

/// Removes a deployment from the history. Its resources stay.
pub async fn delete(region: &Region, id: &ResourceId) -> ArmResult<()> {
    if region.resource(&id.text).is_some_and(|stored| is_running(&stored)) {
        return Err(active(id.name()));
    }
    region.delete_resource(id).await
}

/// Keeps a deployment from beginning further resources.
pub async fn cancel(region: &Region, id: &ResourceId) -> ArmResult<()> {
    let key = id.text.to_lowercase();
    let canceled = region.resources.change(&key, |stored| {
        let ended = || ArmError::conflict("DeploymentCannotBeCancelled", "The deployment has ended already.");
        let stored = stored.as_mut().filter(|stored| is_running(stored)).ok_or_else(ended)?;
        DeploymentProperties::of_resource_mut(stored).set_provisioning_state("Canceled");
        Ok(())
    });
    canceled.await
}
