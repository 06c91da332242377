//! Checks the caller's rights and the locks, and finds the module of a path. Deployments send their requests here, too.
//!
//! A resource type with behaviour gets a file in `arm/` and an arm in [`in_subscription`]. All other types go to
//! `generic`, which stores them.

use std::sync::Arc;

use http::Method;

use super::request::{Handling, Reply, Request, boxed, no_such_path};
use super::{
    cluster_operations, clusters, compute, consumption, extensions, features, generic, groups, locations, reservations,
    roles, scale_sets, subscriptions, vaults,
};
use crate::cluster::ClusterRecord;
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::ResourceId;

/// Refuses a request for another subscription, one that its caller may not make, and one that a lock forbids.
pub fn guard(region: &Region, request: &Request) -> ArmResult<()> {
    let lower = request.lower();
    let path: Vec<&str> = lower.iter().map(String::as_str).collect();
    match path[..] {
        ["subscriptions", id, ..] if id != region.identity().subscription => {
            let message = format!("The subscription '{id}' could not be found.");
            return Err(ArmError::new(404, "SubscriptionNotFound", message));
        }
        // Each client reads these at its login.
        ["tenants"] | ["subscriptions"] | ["subscriptions", _] if request.method == Method::GET => return Ok(()),
        ["subscriptions", _, "providers", "microsoft.containerservice", "locations", _, kind, id]
            if request.method == Method::GET && matches!(kind, "operations" | "operationresults") =>
        {
            return region.authorize_operation(&request.caller, id);
        }
        _ => {}
    }

    let scope = request.path().to_lowercase();
    let verb = match request.method {
        Method::GET | Method::HEAD => "read",
        Method::PUT | Method::PATCH => "write",
        Method::DELETE => "delete",
        _ => "action",
    };
    let kind = ResourceId::parse(&scope).map_or("microsoft.resources/providers".into(), |id| id.kind().to_lowercase());
    region.authorize(&request.caller, &format!("{kind}/{verb}"), &scope)?;
    check_node_group(region, &path, verb, &kind)?;

    // A `ReadOnly` lock also forbids actions, such as listing credentials.
    let is_for_lock = kind == "microsoft.authorization/locks";
    if verb == "read" || is_for_lock { Ok(()) } else { region.check_locks(&request.path(), verb == "delete") }
}

/// Refuses changes in a node resource group with the restriction level `ReadOnly`. Roles and locks can be assigned.
fn check_node_group(region: &Region, path: &[&str], verb: &str, kind: &str) -> ArmResult<()> {
    let ["subscriptions", _, "resourcegroups", group, ..] = path else { return Ok(()) };
    if !["write", "delete"].contains(&verb) || kind.starts_with("microsoft.authorization/") {
        return Ok(());
    }
    let mut locked = region.clusters.list("").into_iter().filter(|(_, cluster)| cluster.is_node_group_locked());
    let Some((_, cluster)) = locked.find(|(_, cluster)| cluster.node_resource_group().to_lowercase() == *group) else {
        return Ok(());
    };
    let message = format!("The access is denied: the node resource group of {} is read-only.", cluster.name);
    Err(ArmError::new(403, "DenyAssignmentAuthorizationFailed", message))
}

/// Responds to an authenticated request.
pub fn route<'a>(region: &'a Arc<Region>, request: &'a Request) -> Handling<'a> {
    boxed(async move {
        guard(region, request)?;
        if let Some(reply) = boxed(roles::route(region, request)).await {
            return reply;
        }

        let lower = request.lower();
        let path: Vec<&str> = lower.iter().map(String::as_str).collect();
        check_method(request, &path)?;
        match path[..] {
            ["tenants"] => Ok(subscriptions::tenants(region)),
            ["providers", "microsoft.capacity", "reservationorders", ..] => {
                boxed(reservations::route(region, request)).await
            }
            ["subscriptions"] => Ok(Reply::list(vec![subscriptions::subscription(region)])),
            ["subscriptions", _] => Ok(Reply::ok(subscriptions::subscription(region))),
            ["subscriptions", _, ref rest @ ..] => {
                let reply = in_subscription(region, request, rest).await?;
                // What a client does after the response is logged as the new settings say.
                let has_log_settings = matches!(rest, [.., "managedclusters" | "diagnosticsettings" | "workspaces", _]);
                if has_log_settings && !request.method.is_safe() {
                    boxed(region.follow_log_settings()).await;
                }
                Ok(reply)
            }
            _ => Err(no_such_path(request)),
        }
    })
}

/// Refuses a method that a path with only one does not have: a `DELETE` of it must not look like a success.
fn check_method(request: &Request, path: &[&str]) -> ArmResult<()> {
    let below_cluster = match path {
        [_, _, _, _, _, "microsoft.containerservice", "managedclusters", _, rest @ ..] => rest,
        _ => &[],
    };
    let only = match (path, below_cluster) {
        (["tenants" | "subscriptions"] | ["subscriptions", _], _) => Method::GET,
        (["subscriptions", _, "providers", _, "register" | "unregister"], _) | (_, ["simulate"]) => Method::POST,
        (_, ["agentpools" | "availableagentpoolversions"] | ["upgradeprofiles" | "operations", ..]) => Method::GET,
        (_, ["agentpools", _, "machines" | "upgradeprofiles" | "operations", ..]) => Method::GET,
        _ => return Ok(()),
    };
    if request.method == only {
        return Ok(());
    }
    let message = format!("{} does not support {}, only {only}.", request.path(), request.method);
    Err(ArmError::new(405, "MethodNotAllowed", message))
}

async fn in_subscription(region: &Arc<Region>, request: &Request, path: &[&str]) -> ArmResult<Reply> {
    let is_get = request.method == Method::GET;
    match path {
        ["locations"] if is_get => Ok(subscriptions::locations(region)),
        ["resources"] if is_get => generic::list_all(region, request, None),
        ["providers"] if is_get => Ok(subscriptions::providers(region)),
        ["providers", namespace] if is_get => Ok(subscriptions::provider(region, request.segment(3), namespace)),
        ["providers", namespace, "register" | "unregister"] => {
            Ok(subscriptions::provider(region, request.segment(3), namespace))
        }
        // No path of Azure's: what the region's clusters cost in a month.
        ["providers", "kelson.billing", "invoices", month] if is_get => {
            region.invoice(month, request.is_on("forecast")).map(Reply::ok)
        }
        ["providers", "kelson.clusters", "sleeping"] if is_get => Ok(extensions::sleeping_clusters(region)),
        ["providers", "kelson.clusters", "metrics"] if is_get => Ok(boxed(extensions::metrics(region)).await),
        ["providers", "microsoft.consumption", "usagedetails"] if is_get => consumption::list(region, request, None),
        [
            "providers",
            "microsoft.billing",
            "billingperiods",
            month,
            "providers",
            "microsoft.consumption",
            "usagedetails",
        ] if is_get => consumption::list(region, request, Some(month)),
        ["providers", "microsoft.features", rest @ ..] if matches!(rest, ["features" | "providers", ..]) => {
            boxed(features::route(region, request, rest)).await
        }
        ["resourcegroups"] if is_get => Ok(groups::list(region)),
        ["resourcegroups", group] => boxed(groups::one(region, request, group)).await,
        ["resourcegroups", group, "resources"] if is_get => generic::list_all(region, request, Some(group)),
        ["resourcegroups", group, "providers", "microsoft.compute", "virtualmachines", vm, "simulateeviction"]
            if request.method == Method::POST =>
        {
            boxed(compute::evict(region, group, vm)).await
        }
        ["resourcegroups", group, "providers", "microsoft.compute", "virtualmachinescalesets", rest @ ..] => {
            boxed(scale_sets::route(region, request, group, rest)).await
        }
        ["providers", "microsoft.keyvault", "deletedvaults"] if is_get => Ok(Reply::list(region.deleted_vaults())),
        ["providers", "microsoft.keyvault", "locations", _, "deletedvaults", name, rest @ ..] => {
            boxed(vaults::deleted(region, request, name, rest)).await
        }
        ["providers", "microsoft.compute", rest @ ..] if is_get => compute::get(region, request, rest),
        ["providers", "microsoft.containerservice", "managedclusters"] if is_get => clusters::list(region, None),
        ["providers", "microsoft.containerservice", "locations", _, rest @ ..] if is_get => {
            locations::get(region, rest)
        }
        ["resourcegroups", group, "providers", "microsoft.containerservice", "managedclusters"] => match is_get {
            true => clusters::list(region, Some(group)),
            false => Err(no_such_path(request)),
        },
        ["resourcegroups", group, "providers", "microsoft.containerservice", "managedclusters", name, rest @ ..] => {
            let key = format!("{group}/{name}");
            match rest {
                ["simulate"] => boxed(simulate(region, request, &key)).await,
                _ if cluster_operations::serves(rest) => cluster_operations::get(region, request, &key, rest),
                _ if extensions::serves(rest) => boxed(extensions::route(region, request, &key, rest)).await,
                _ => boxed(clusters::one(region, request, &key, rest)).await,
            }
        }
        _ => generic::one(region, request).await,
    }
}

async fn simulate(region: &Arc<Region>, request: &Request, key: &str) -> ArmResult<Reply> {
    let cluster = region.clusters.get(key).ok_or_else(|| no_such_path(request))?;
    region.wake(&cluster.key()).await?;
    crate::autoscaler::simulate(region, &cluster, &request.json()?).await.map(Reply::ok)
}
