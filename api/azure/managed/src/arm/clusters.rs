//! `Microsoft.ContainerService/managedClusters`.

use std::sync::Arc;

use http::Method;
use kelson_objects::azure::ManagedClusterProperties;
use serde_json::{Value, json};

use super::changes::{self, abort, check_running, throttle};
use super::credentials::{self, ADMIN, USER};
use super::request::{Reply, Request, boxed, no_such_path};
use super::{generic, groups, pools, run_command};
use crate::cluster::{Cluster, ClusterRecord, Rotations, version};
use crate::error::{ArmError, ArmResult};
use crate::property;
use crate::region::{OperationKind, Region};
use crate::resource::documents::{CLUSTERS, Properties, Resource};
use crate::test_cluster::{PROFILE_FIELD, TestProfile};
use crate::upgrade::budgets::{self, StrictBudgets};
use crate::upgrade::removed_apis;
use crate::validation;

/// All clusters, or those of one group.
pub fn list(region: &Region, group: Option<&str>) -> ArmResult<Reply> {
    groups::check_listed(region, group)?;
    let prefix = group.map_or(String::new(), |group| format!("{group}/"));
    Ok(Reply::list(region.clusters.list(&prefix).iter().map(|(_, cluster)| cluster.document()).collect()))
}

/// A request for one cluster or something of it. `key` is `group/name` in lower case.
pub async fn one(region: &Arc<Region>, request: &Request, key: &str, path: &[&str]) -> ArmResult<Reply> {
    let existing = || changes::existing(region, request, key);
    let post = request.method == Method::POST;
    match path {
        [] => match request.method {
            Method::GET => Ok(Reply::ok(existing()?.document())),
            Method::HEAD => Ok(Reply::empty(if region.clusters.get(key).is_some() { 204 } else { 404 })),
            Method::PUT => put(region, request, key, request.json()?).await,
            Method::PATCH => {
                existing()?;
                let body = Resource::from(request.resource()?);
                put(region, request, key, json!({"tags": body.tags()})).await
            }
            Method::DELETE => delete(region, request, key).await,
            _ => Err(no_such_path(request)),
        },
        ["start"] if post => power(region, &*existing()?, key, OperationKind::Start).await,
        ["stop"] if post => power(region, &*existing()?, key, OperationKind::Stop).await,
        ["abort"] if post => abort(region, &*existing()?, None).await,
        ["rotateclustercertificates"] if post => rotate(region, &*existing()?, |all| all.certificates += 1).await,
        ["rotateserviceaccountsigningkeys"] if post => rotate(region, &*existing()?, |all| all.signing_keys += 1).await,
        ["resetserviceprincipalprofile"] if post => {
            existing()?;
            let body = json!({"properties": {"servicePrincipalProfile": request.json()?}});
            let reply = put(region, request, key, body).await?;
            Ok(Reply::empty(202).started(region, &existing()?.location, &reply.operation.unwrap_or_default()))
        }
        [action] if post && action.ends_with("credential") && lacks_asked_name(request, &*existing()?) => {
            Err(ArmError::bad("BadRequest", "The public FQDN of this private cluster is disabled."))
        }
        ["listclusterusercredential" | "listclustermonitoringusercredential"] if post => {
            credentials::list(region, &*existing()?, USER)
        }
        ["listclusteradmincredential"] if post => credentials::list(region, &*existing()?, ADMIN),
        ["accessprofiles", role, "listcredential"] if post => {
            credentials::access_profile(region, &*existing()?, if *role == "clusteradmin" { ADMIN } else { USER })
        }
        ["upgradeprofiles", "default"] => Ok(Reply::ok(existing()?.upgrade_profile())),
        ["availableagentpoolversions"] => Ok(Reply::ok(pool_versions(&*existing()?))),
        ["runcommand"] if post => {
            region.wake(key).await?;
            boxed(run_command::run(region, request, &*existing()?)).await
        }
        // A result may hold Secrets of the cluster: only a client that knows its id reads it.
        ["commandresults"] => Err(no_such_path(request)),
        ["agentpools", rest @ ..] => boxed(pools::one(region, request, &*existing()?, rest)).await,
        _ => {
            existing()?;
            generic::one(region, request).await
        }
    }
}

/// Whether a request asks for a kubeconfig with a public name that the cluster does not have.
fn lacks_asked_name(request: &Request, cluster: &Cluster) -> bool {
    request.query("server-fqdn").is_some_and(|kind| kind.eq_ignore_ascii_case("public")) && !cluster.has_public_name()
}

async fn put(region: &Arc<Region>, request: &Request, key: &str, mut body: Value) -> ArmResult<Reply> {
    let group = groups::existing(region, key.split('/').next().unwrap_or_default())?;
    throttle(region, key)?;
    // The check for removed APIs must read the version that the merge takes.
    body.as_object_mut().into_iter().for_each(property::respell_cluster);
    let before = region.clusters.get(key);
    let caller = &request.caller;
    let profile = take_profile(region, request, &mut body)?;
    let budgets = match before.as_deref().filter(|before| upgrades_nodes(before, &body)) {
        Some(before) => StrictBudgets::read(region, before).await?,
        None => StrictBudgets::default(),
    };
    let change = |record: &mut Option<Cluster>| {
        request.check_etag(record.as_ref().map(Cluster::etag).as_deref())?;
        check_running(record.as_ref())?;
        let request = region.cluster_request(&group.name, request.segment(7), &group.location, &body);
        if profile.is_some() && record.is_some() {
            return Err(ArmError::conflict("ResourceExists", format!("The cluster {} already exists.", request.name)));
        }
        let mut cluster = Cluster::merged_with(record.as_ref(), &request, profile.as_ref())?;
        region.authorize_cluster(caller, &cluster, record.as_ref(), &body)?;
        check_profile(region, &cluster, record.as_ref())?;
        region.check_provisioning(&cluster, record.as_ref())?;
        region.check_quota(key, &cluster)?;
        validation::check(region, &cluster, record.as_ref())?;
        budgets.check(&cluster)?;
        region.place_pools(&mut cluster, record.as_ref())?;
        if record.is_none() {
            validation::check_password(Value::of_resource(&body))?;
            region.assign_identity(&mut cluster)?;
        }
        region.link(&mut cluster, record.as_ref())?;
        *record = Some(cluster);
        Ok(())
    };

    let kind = before.as_ref().map_or(OperationKind::Create, |before| kind_of(before, &body));
    if let (Some(before), OperationKind::Upgrade) = (&before, kind) {
        check_removed_apis(region, before, &body).await?;
    }
    let (cluster, operation) = region.begin(key, kind, change).await?;
    let reply = Reply::json(if before.is_none() { 201 } else { 200 }, cluster.document());
    Ok(reply.started(region, &cluster.location, &operation))
}

fn upgrades_nodes(before: &Cluster, body: &Value) -> bool {
    let mut pools = ManagedClusterProperties::of_resource(body).agent_pool_profiles().iter();
    pools.any(|pool| budgets::is_upgrade(before, pool.name(), pool.orchestrator_version()))
}

/// The profile that a request for a test cluster has, or whose file it names.
fn take_profile(region: &Region, request: &Request, body: &mut Value) -> ArmResult<Option<TestProfile>> {
    let Some(sent) = body.as_object_mut().and_then(|body| body.remove(PROFILE_FIELD)) else { return Ok(None) };
    if !request.caller.is_owner {
        return Err(ArmError::new(403, "AuthorizationFailed", "Only the owner of the region creates test clusters."));
    }

    let host = region.test_host()?;
    let taken = if sent.is_object() {
        let profile: TestProfile = serde_json::from_value(sent).map_err(|error| {
            ArmError::parameter(PROFILE_FIELD, format!("The profile is invalid: {error}. Use the region's release."))
        })?;
        host.check_sent_profile(&profile).map(|()| profile)
    } else {
        host.take_profile(sent.as_str().unwrap_or_default())
    };
    taken.map(Some).map_err(|error| ArmError::parameter(PROFILE_FIELD, error.0))
}

/// Refuses a version with which a test cluster would not start: it may have locked a gate, or lack a kubelet.
fn check_profile(region: &Region, cluster: &Cluster, before: Option<&Cluster>) -> ArmResult<()> {
    let has_new_version = before.is_none_or(|before| before.target_version != cluster.target_version);
    let Some(profile) = cluster.test_profile().filter(|_| has_new_version) else { return Ok(()) };
    let host = region.test_host()?;
    let version = cluster.control_plane();

    let mut checked = host.check_control_plane(&profile, version);
    if before.is_some_and(Cluster::has_real_vms) {
        checked = checked.and_then(|()| host.check_real_nodes(&profile, version, 0));
    }
    checked.map_err(|error| ArmError::parameter("kubernetesVersion", format!("In version {version}: {error}")))
}

/// What a changed document is about, for the state that clients see meanwhile.
fn kind_of(before: &Cluster, body: &Value) -> OperationKind {
    let properties = Value::of_resource(body);
    let is_new = |version: &Value| version.as_str().is_some_and(|version| !before.control_plane().satisfies(version));
    let pools = properties["agentPoolProfiles"].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_scaled = pools.iter().any(|pool| {
        let known = pool["name"].as_str().and_then(|name| before.pool(name));
        known.is_some_and(|known| pool["count"].as_u64().is_some_and(|count| count != u64::from(known.pool.count)))
    });
    if is_new(&properties["kubernetesVersion"]) {
        OperationKind::Upgrade
    } else if is_scaled {
        OperationKind::Scale
    } else {
        OperationKind::Update
    }
}

/// Refuses an upgrade that would take APIs away from their users. Settings in the request itself count, too.
async fn check_removed_apis(region: &Region, before: &Cluster, body: &Value) -> ArmResult<()> {
    let properties = Value::of_resource(body);
    // A version that is not on offer is refused later, with what is.
    let Ok(next) = before.resolve_version(properties["kubernetesVersion"].as_str().unwrap_or_default()) else {
        return Ok(());
    };
    let mut cluster = before.clone();
    if let Some(settings) = properties.get("upgradeSettings").filter(|settings| settings.is_object()) {
        cluster.properties.insert("upgradeSettings".into(), settings.clone());
    }
    removed_apis::check(region, &cluster, next).await
}

async fn delete(region: &Arc<Region>, request: &Request, key: &str) -> ArmResult<Reply> {
    let Some(cluster) = region.clusters.get(key) else { return Ok(Reply::empty(204)) };
    validation::check_deletion(region, &cluster.id())?;
    let operation = region.begin_deletion(key, |cluster| request.check_etag(Some(&cluster.etag()))).await?;
    Ok(Reply::empty(202).started(region, &cluster.location, &operation))
}

/// Has the host replace secrets of the cluster: `count` says which.
async fn rotate(region: &Arc<Region>, cluster: &Cluster, count: fn(&mut Rotations)) -> ArmResult<Reply> {
    let key = cluster.key();
    let begun = region.begin(&key, OperationKind::Update, |record| {
        check_running(record.as_ref())?;
        record.iter_mut().for_each(|cluster| count(&mut cluster.rotations));
        Ok(())
    });
    let (_, operation) = begun.await?;
    Ok(Reply::empty(202).started(region, &cluster.location, &operation))
}

async fn power(region: &Arc<Region>, cluster: &Cluster, key: &str, kind: OperationKind) -> ArmResult<Reply> {
    if kind == OperationKind::Stop && cluster.is_automatic() {
        return Err(ArmError::not_allowed("A cluster with a managed system node pool cannot be stopped."));
    }
    if kind == OperationKind::Stop && cluster.is_autoprovisioned() && !cluster.stopped {
        let message = "A cluster with node autoprovisioning cannot be stopped. Set its mode to Manual first.";
        return Err(ArmError::not_allowed(message));
    }

    let changed = region.begin(key, kind, |record| {
        if let Some(cluster) = record {
            let was_stopped = std::mem::replace(&mut cluster.stopped, kind == OperationKind::Stop);
            if was_stopped && kind == OperationKind::Start {
                cluster.started = region.clock.latest();
                // Other clusters may have taken its cores.
                region.check_quota(key, cluster)?;
            }
        }
        Ok(())
    });
    let (_, operation) = changed.await?;
    Ok(Reply::empty(202).started(region, &cluster.location, &operation))
}

fn pool_versions(cluster: &Cluster) -> Value {
    let control_plane = cluster.control_plane();
    let versions = version::VERSIONS
        .iter()
        .filter(|version| **version <= control_plane && version.1 + version::MAX_SKEW >= control_plane.1);
    let versions: Vec<Value> = versions
        .map(|version| json!({"default": *version == control_plane, "kubernetesVersion": version.to_string(), "isPreview": null}))
        .collect();
    json!({
        "id": format!("{}/availableagentpoolversions", cluster.id()),
        "name": "default",
        "type": format!("{CLUSTERS}/availableAgentpoolVersions"),
        "properties": {"agentPoolVersions": versions},
    })
}
