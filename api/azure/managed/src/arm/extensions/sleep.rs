//! `sleepPolicies/default`, `sleep` and `wake` of a cluster.

use std::sync::Arc;
use std::time::Duration;

use kelson_common::duration::GoDuration;
use serde::Deserialize;
use serde_json::{Value, json};

use super::body::{self, SECOND, YEAR};
use crate::arm::changes::check_running;
use crate::arm::request::{Reply, Request};
use crate::backup::format_time;
use crate::cluster::{Cluster, ClusterRecord};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SleepPolicy {
    idle_timeout: Option<String>,
}

pub fn document(cluster: &Cluster) -> Value {
    let time = |milliseconds: u64| format_time(milliseconds.saturating_mul(1000));
    let asleep = cluster.extensions.asleep;
    let timeout = cluster.extensions.idle_timeout.map(Duration::from_millis);
    json!({
        "id": format!("{}/sleepPolicies/default", cluster.id()), "name": "default",
        "type": "Microsoft.ContainerService/managedClusters/sleepPolicies",
        "properties": {
            "provisioningState": "Succeeded",
            "idleTimeout": timeout.map(|timeout| GoDuration::from(timeout).to_string()),
            "asleepSince": asleep.map(|asleep| time(asleep.since)),
            "wakeTime": asleep.and_then(|asleep| asleep.wake_at).map(time),
        },
    })
}

/// The policies of the clusters that sleep.
pub fn list(region: &Region) -> Reply {
    let clusters = region.clusters.list("");
    let asleep = clusters.iter().filter(|(_, cluster)| cluster.extensions.asleep.is_some());
    Reply::list(asleep.map(|(_, cluster)| document(cluster)).collect())
}

pub async fn set_policy(region: &Region, request: &Request, cluster: &Cluster) -> ArmResult<Reply> {
    region.sleep_host()?;
    let policy: SleepPolicy = body::properties(request, &["asleepSince", "wakeTime"])?;
    if policy.idle_timeout.is_some() && cluster.has_real_vms() {
        return Err(ArmError::not_allowed_now("A cluster with real VMs cannot sleep."));
    }
    let timeout = policy.idle_timeout.map(|text| body::duration("idleTimeout", &text, SECOND..=YEAR)).transpose()?;
    let timeout = timeout.and_then(|timeout| u64::try_from(timeout.as_millis()).ok());
    region.change_cluster(&cluster.key(), |cluster| cluster.extensions.idle_timeout = timeout).await?;
    Ok(Reply::ok(document(&region.cluster(&cluster.key())?)))
}

/// The transition is a task of its own, so that a client that gives up does not interrupt it.
pub async fn change(region: &Arc<Region>, cluster: &Cluster, to_sleep: bool) -> ArmResult<Reply> {
    check_running(Some(cluster))?;
    let region = region.clone();
    let key = cluster.key();
    let transition = tokio::spawn(async move {
        if to_sleep { region.sleep(&key).await } else { region.wake(&key).await }?;
        Ok(Reply::ok(document(&region.cluster(&key)?)))
    });
    transition.await.map_err(|error| ArmError::internal(error.to_string()))?
}
