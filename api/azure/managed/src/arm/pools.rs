//! `Microsoft.ContainerService/managedClusters/agentPools`.

use std::sync::Arc;

use http::Method;
use serde_json::{Map, Value};

use super::changes;
use super::request::{Reply, Request, no_such_path};
use crate::cluster::{Cluster, ClusterRecord};
use crate::error::{ArmError, ArmResult};
use crate::pool::{self, INITIAL_TAINTS, PoolRecord};
use crate::property::{self, Section};
use crate::region::{OperationKind, Region, now};
use crate::resource::documents::{AgentPoolDeleteMachinesParameter, POOLS, Properties};
use crate::upgrade::budgets::StrictBudgets;
use crate::validation;

/// A request for the pools of a cluster, for one of them, or something of it.
pub async fn one(region: &Arc<Region>, request: &Request, cluster: &Cluster, path: &[&str]) -> ArmResult<Reply> {
    let key = &cluster.key();
    let existing = |name: &str| {
        let missing = || ArmError::no_resource(POOLS, &format!("{}/{name}", cluster.name), &cluster.group);
        cluster.user_pools().find(|record| record.pool.name.eq_ignore_ascii_case(name)).ok_or_else(missing)
    };
    let post = request.method == Method::POST;
    match path {
        [] => Ok(Reply::list(cluster.user_pools().map(|record| cluster.pool_document(record)).collect())),
        [name] => match request.method {
            Method::GET => Ok(Reply::ok(cluster.pool_document(existing(name)?))),
            Method::PUT => put(region, request, cluster, key).await,
            Method::DELETE if cluster.pool(name).is_none() => Ok(Reply::empty(204)),
            Method::DELETE => {
                let operation = delete(region, request, key, existing(name)?).await?;
                Ok(Reply::empty(202).started(region, &cluster.location, &operation))
            }
            _ => Err(no_such_path(request)),
        },
        [name, "machines"] => {
            let record = existing(name)?;
            let vms = region.machines_of(cluster, &record.pool.name).into_iter();
            Ok(Reply::list(vms.map(|vm| cluster.machine(&vm, &record.pool)).collect()))
        }
        [name, "machines", machine] => {
            let record = existing(name)?;
            let vms = region.machines_of(cluster, &record.pool.name);
            let found = vms.into_iter().find(|vm| vm.name.eq_ignore_ascii_case(machine));
            let found = found.ok_or_else(|| ArmError::no_resource("machines", machine, &cluster.group))?;
            Ok(Reply::ok(cluster.machine(&found, &record.pool)))
        }
        [name, "upgradeprofiles", "default"] => {
            let record = existing(name)?;
            Ok(Reply::ok(cluster.pool_upgrade_profile(record, &pool::latest_image(&record.pool, now()))))
        }
        [name, "upgradenodeimageversion"] if post => {
            let name = existing(name)?.pool.name.clone();
            let upgrade = |cluster: &mut Cluster| {
                with_pool(cluster, &name, |record| {
                    record.target_image = pool::latest_image(&record.pool, now());
                    record.paused = false;
                })
            };
            let (cluster, operation) = change(region, key, &name, OperationKind::Upgrade, &upgrade).await?;
            let document = cluster.pool(&name).map(|record| cluster.pool_document(record)).unwrap_or_default();
            Ok(Reply::json(202, document).started(region, &cluster.location, &operation))
        }
        // The way back after an aborted upgrade: nodes of the new version get the old one again.
        [name, "rollback"] if post => {
            let name = existing(name)?.pool.name.clone();
            let resume = |cluster: &mut Cluster| with_pool(cluster, &name, |record| record.paused = false);
            let (cluster, operation) = change(region, key, &name, OperationKind::Upgrade, &resume).await?;
            Ok(Reply::empty(202).started(region, &cluster.location, &operation))
        }
        [name, "abort"] if post => changes::abort(region, cluster, Some(existing(name)?)).await,
        [name, "deletemachines"] if post => {
            let name = &existing(name)?.pool.name;
            let body = AgentPoolDeleteMachinesParameter::from(request.json()?);
            let names: Vec<&str> = body.machine_names().iter().collect();
            if names.is_empty() || names.len() != body.machine_names().len() {
                return Err(ArmError::parameter("machineNames", "machineNames must be a list of one or more names."));
            }
            let lose = |cluster: &mut Cluster| changes::lose_machines(region, cluster, name, &names);
            let (_, operation) = change(region, key, name, OperationKind::Scale, &lose).await?;
            Ok(Reply::empty(202).started(region, &cluster.location, &operation))
        }
        _ => Err(no_such_path(request)),
    }
}

fn with_pool(cluster: &mut Cluster, name: &str, change: impl FnOnce(&mut PoolRecord)) -> ArmResult<()> {
    let record = cluster.pools.iter_mut().find(|record| record.pool.name == name && !record.deleting);
    record.map(change).ok_or_else(|| ArmError::not_allowed_now(format!("Agent pool {name} is gone.")))
}

/// Begins an operation on a pool. `change` is a trait object, so that this is compiled once.
async fn change(
    region: &Arc<Region>,
    key: &str,
    pool: &str,
    kind: OperationKind,
    change: &(dyn Fn(&mut Cluster) -> ArmResult<()> + Sync),
) -> ArmResult<(Cluster, String)> {
    changes::throttle(region, &format!("{key}/agentpools"))?;
    let begun = region.begin_on_pool(key, pool, kind, |cluster| {
        changes::check_running(Some(cluster))?;
        let before = cluster.clone();
        change(cluster)?;
        region.place_pools(cluster, Some(&before))?;
        region.check_quota(key, cluster)
    });
    begun.await
}

/// Returns the id of the deletion. A second request joins it, and may add that it passes over disruption budgets.
async fn delete(region: &Arc<Region>, request: &Request, key: &str, record: &PoolRecord) -> ArmResult<String> {
    let name = &record.pool.name;
    let is_forced = request.is_on("ignore-pod-disruption-budget");
    let force = |cluster: &mut Cluster| {
        let record = cluster.pool_mut(name).filter(|record| record.deleting);
        record.into_iter().for_each(|record| record.ignores_budgets |= is_forced);
    };
    if let Some(operation) = record.operation.as_ref().filter(|_| record.deleting) {
        region.change_cluster(key, force).await?;
        return Ok(operation.clone());
    }
    // The cluster stays, so for it this is an update.
    let remove = |cluster: &mut Cluster| {
        request.check_etag(cluster.pool(name).map(|record| cluster.pool_etag(record)).as_deref())?;
        cluster.remove_pool(name)?;
        force(cluster);
        Ok(())
    };
    let (_, operation) = change(region, key, name, OperationKind::Update, &remove).await?;
    Ok(operation)
}

async fn put(region: &Arc<Region>, request: &Request, cluster: &Cluster, key: &str) -> ArmResult<Reply> {
    let mut body = request.resource()?;
    if let Some(Value::Object(properties)) = body.get_mut("properties") {
        property::respell(Section::Pool, properties);
    }
    let empty = Map::new();
    let properties = match Value::of_resource(&body) {
        Value::Object(properties) => properties,
        Value::Null => &empty,
        _ => return Err(ArmError::parameter("properties", "The properties are not a JSON object.")),
    };
    let sent = request.segment(9);
    let before = cluster.pool(sent);
    // An existing pool keeps the spelling of its name.
    let name = before.map_or(sent, |record| &record.pool.name).to_owned();
    let kind = before.map_or(OperationKind::Update, |before| kind_of(before, properties));
    let budgets = match kind {
        OperationKind::Upgrade => StrictBudgets::read(region, cluster).await?,
        _ => StrictBudgets::default(),
    };

    let put = |cluster: &mut Cluster| {
        request.check_etag(cluster.pool(&name).map(|record| cluster.pool_etag(record)).as_deref())?;
        cluster.check_user_pool(&name)?;
        let stored = cluster.clone();
        let earlier = initial_taints(cluster, &name);
        cluster.put_pool(&name, properties, region.catalogue, now())?;
        if initial_taints(cluster, &name) != earlier {
            let message = format!("{INITIAL_TAINTS} can only be changed in agentPoolProfiles of the managed cluster.");
            return Err(ArmError::parameter(INITIAL_TAINTS, message));
        }
        region.authorize_cluster(&request.caller, cluster, Some(&stored), &Value::Null)?;
        validation::check(region, cluster, Some(&stored))?;
        budgets.check(cluster)?;
        pool::check_all(cluster.live_pools().map(|record| &record.pool))
    };
    let (cluster, operation) = change(region, key, &name, kind, &put).await?;
    let document = cluster.pool(&name).map(|record| cluster.pool_document(record)).unwrap_or_default();
    let status = if before.is_none() { 201 } else { 200 };
    Ok(Reply::json(status, document).started(region, &cluster.location, &operation))
}

fn initial_taints(cluster: &Cluster, pool: &str) -> Vec<String> {
    cluster.pool(pool).into_iter().flat_map(|record| record.pool.initial_taints()).map(String::from).collect()
}

fn kind_of(before: &PoolRecord, request: &Map<String, Value>) -> OperationKind {
    let asked = request.get("orchestratorVersion").and_then(Value::as_str).unwrap_or_default();
    let count = request.get("count").and_then(Value::as_u64);
    let current = crate::cluster::version::Version::parse(&before.target_version);
    if current.is_some_and(|current| !current.satisfies(asked)) {
        OperationKind::Upgrade
    } else if count.is_some_and(|count| count != u64::from(before.pool.count)) {
        OperationKind::Scale
    } else {
        OperationKind::Update
    }
}
