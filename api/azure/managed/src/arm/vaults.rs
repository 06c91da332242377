//! Key vaults: their own API for secrets at `/vaults/<name>/...`, and what Resource Manager writes into them.

use http::Method;
use kelson_objects::Object;
use serde_json::{Value, json};

use super::request::{Reply, Request, no_such_path};
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::region::{Region, now};
use crate::resource::ResourceId;
use crate::resource::documents::{AccessPolicyEntry, Properties, Resource, SecretBundle, VaultProperties};
use crate::vault::{Permission, Secret, Vault};

/// The response to a request without a valid token. Clients of vaults learn from it where to get one.
pub fn challenge(region: &Region, error: &ArmError) -> Reply {
    let url = &region.config.url;
    let tenant = &region.identity().tenant;
    let header = format!("Bearer authorization=\"{url}/{tenant}\", resource=\"{url}\"");
    Reply::json(401, error.body()).with_header("www-authenticate", header)
}

/// The version with this id, or the newest one, without its value.
fn document(vault: &Vault, secret: &Secret, id: &str) -> ArmResult<SecretBundle> {
    Ok(vault.document(secret, &secret.versions[secret.position(id)?]))
}

/// A version with its value, for a principal that may read it.
pub fn read_secret(region: &Region, vault: &Vault, object: &str, name: &str, id: &str) -> ArmResult<SecretBundle> {
    region.authorize_secret(vault, object, Permission::Get, name)?;
    let secret = region.secret(vault, name, false)?;
    let version = &secret.versions[secret.position(id)?];
    if !version.is_enabled {
        return Err(ArmError::new(403, "Forbidden", "Operation get is not allowed on a disabled secret."));
    }
    let mut document = vault.document(&secret, version);
    *document.value_mut() = version.value.as_str().into();
    Ok(document)
}

/// Responds to an authenticated request for a path below a vault. Lists have one page.
pub async fn route(region: &Region, request: &Request, vault: &str, path: &[&str]) -> ArmResult<Reply> {
    let vault = &region.vault(vault)?;
    let object = &request.caller.object;
    let name = request.segment(3);
    let id = request.segment(4);
    let allow = |permission| region.authorize_secret(vault, object, permission, name);

    let shown = match (&request.method, path) {
        (&Method::GET, [collection @ ("secrets" | "deletedsecrets")]) => {
            allow(Permission::List)?;
            let is_deleted = *collection == "deletedsecrets";
            let mut items = Vec::new();
            for secret in region.secrets(vault).iter().filter(|one| one.deleted.is_some() == is_deleted) {
                let mut item = document(vault, secret, "")?;
                item.set_id(vault.url("secrets", &secret.name));
                items.push(item.into());
            }
            return Ok(Reply::list(items));
        }
        (&Method::GET, ["secrets", _, "versions"]) => {
            allow(Permission::List)?;
            let secret = region.secret(vault, name, false).unwrap_or_default();
            let versions = secret.versions.iter().map(|version| vault.document(&secret, version).into());
            return Ok(Reply::list(versions.collect()));
        }
        (&Method::GET, ["secrets", _] | ["secrets", _, _]) => read_secret(region, vault, object, name, id)?,
        (&Method::PUT, ["secrets", _]) => {
            allow(Permission::Set)?;
            let body = request.json()?;
            let mut document = document(vault, &region.set_secret(vault, name, &body).await?, "")?;
            *document.value_mut() = SecretBundle::of(&body).value().clone();
            document
        }
        (&Method::PATCH, ["secrets", _] | ["secrets", _, _]) => {
            allow(Permission::Update)?;
            let body = SecretBundle::from(request.json()?);
            let update = |secret: &mut Secret| {
                let at = secret.position(id)?;
                secret.versions[at].update(&body, now() / 1000).map(|()| true)
            };
            document(vault, &region.change_secret(vault, name, false, update).await?, id)?
        }
        (&Method::DELETE, ["secrets", _]) => {
            allow(Permission::Delete)?;
            set_deleted(region, vault, name, Some(region.clock.latest() / 1000)).await?
        }
        (&Method::GET, ["deletedsecrets", _]) => {
            allow(Permission::List).or_else(|_| allow(Permission::Get))?;
            document(vault, &*region.secret(vault, name, true)?, "")?
        }
        (&Method::POST, ["deletedsecrets", _, "recover"]) => {
            allow(Permission::Recover)?;
            set_deleted(region, vault, name, None).await?
        }
        (&Method::DELETE, ["deletedsecrets", _]) => {
            allow(Permission::Purge)?;
            if vault.properties().enable_purge_protection() {
                return Err(ArmError::new(403, "Forbidden", "Purge protection is enabled for this vault."));
            }
            return region.change_secret(vault, name, true, |_| Ok(false)).await.map(|_| Reply::empty(204));
        }
        _ => {
            let message = "The vaults of this region hold only secrets: no keys, certificates or backups.";
            return Err(ArmError::bad("OperationNotSupported", message));
        }
    };
    Ok(Reply::ok(shown.into()))
}

async fn set_deleted(region: &Region, vault: &Vault, name: &str, time: Option<u64>) -> ArmResult<SecretBundle> {
    let mark = |secret: &mut Secret| {
        secret.deleted = time;
        Ok(true)
    };
    document(vault, &region.change_secret(vault, name, time.is_none(), mark).await?, "")
}

/// `.../locations/<location>/deletedVaults/<name>/<path>`.
pub async fn deleted(region: &Region, request: &Request, name: &str, path: &[&str]) -> ArmResult<Reply> {
    let is_named = |vault: &Value| Resource::of(vault).name().is_some_and(|own| own.eq_ignore_ascii_case(name));
    let missing = || ArmError::new(404, "DeletedVaultNotFound", format!("There is no deleted vault '{name}'."));
    let vault = region.deleted_vaults().into_iter().find(is_named).ok_or_else(missing)?;
    match (&request.method, path) {
        (&Method::GET, []) => Ok(Reply::ok(vault)),
        (&Method::POST, ["purge"]) => region.purge_vault(name).await.map(|()| Reply::empty(200)),
        _ => Err(no_such_path(request)),
    }
}

fn parent(region: &Region, id: &ResourceId) -> ArmResult<Vault> {
    let key = id.parent().to_lowercase();
    let missing = || ArmError::new(404, "ParentResourceNotFound", format!("The key vault '{key}' could not be found."));
    let resource = region.resources.get(&key).ok_or_else(missing)?;
    Ok(Vault { key, resource })
}

/// `Microsoft.KeyVault/vaults/secrets`: puts the value of a request into the vault, and the secret's ids into `body`.
pub async fn take_secret(region: &Region, caller: &Caller, id: &ResourceId, body: &mut Value) -> ArmResult<()> {
    let vault = parent(region, id)?;
    if SecretBundle::of_resource(body).value().is_null() {
        return Ok(());
    }
    // A request that is refused must not replace the value.
    let before = region.resource(&id.text);
    region.authorize_resource(caller, id, body, before.as_ref())?;
    region.completed(id, body.clone(), before.as_ref())?;

    let mut request = SecretBundle::of_resource(body).clone();
    *request.tags_mut() = Resource::of(body).tags().clone();
    let secret = region.set_secret(&vault, id.name(), request.json()).await?;
    let properties = SecretBundle::of_resource_mut(body);
    properties.set_secret_uri(vault.url("secrets", &secret.name));
    properties.set_secret_uri_with_version(document(&vault, &secret, "")?.id());
    Ok(())
}

/// `PUT .../accessPolicies/<add, replace or remove>`: changes the permissions of the principals in the request.
pub async fn change_policies(region: &Region, request: &Request, id: &ResourceId) -> ArmResult<Reply> {
    let body = request.resource()?;
    let operation = id.name().to_lowercase();
    let is_policy =
        |policy: &AccessPolicyEntry| policy.object_id().is_some() && policy.permissions().json().is_object();
    let changes = VaultProperties::of_resource(&body).access_policies();
    let is_valid = changes.json().is_array() && changes.iter().all(is_policy);
    if !is_valid || !["add", "replace", "remove"].contains(&operation.as_str()) {
        let message = "The operation is add, replace or remove, with a list of policies that have ids and permissions.";
        return Err(ArmError::parameter("accessPolicies", message));
    }

    let key = parent(region, id)?.key;
    let changed = region.resources.change(&key, |record| {
        let vault = record.as_mut().ok_or_else(|| ArmError::new(404, "VaultNotFound", "The key vault was deleted."))?;
        let stored = VaultProperties::of_resource_mut(vault).access_policies_mut();
        let mut policies = stored.as_slice().to_vec();
        changes.iter().for_each(|change| change_policy(&mut policies, &operation, change));
        *stored = policies.iter().cloned().collect();
        Ok(policies)
    });
    let policies = changed.await?;
    Ok(Reply::ok(json!({"id": id.text, "type": id.kind(), "properties": {"accessPolicies": policies}})))
}

fn change_policy(policies: &mut Vec<AccessPolicyEntry>, operation: &str, change: &AccessPolicyEntry) {
    let ids = |policy: &AccessPolicyEntry| {
        [policy.object_id().unwrap_or_default(), policy.application_id()].map(str::to_lowercase)
    };
    let is_same = |policy: &AccessPolicyEntry| ids(policy) == ids(change);
    if operation == "replace" {
        policies.retain(|policy| !is_same(policy));
    }
    if operation != "remove" && !policies.iter().any(is_same) {
        return policies.push(change.clone());
    }

    let lower = |value: &Value| value.as_str().unwrap_or_default().to_lowercase();
    for policy in policies.iter_mut().filter(|policy| is_same(policy)) {
        let Some(permissions) = policy.permissions_mut().json_mut().as_object_mut() else { continue };
        for (kind, named) in change.permissions().json().as_object().into_iter().flatten() {
            let named = named.as_array().map(Vec::as_slice).unwrap_or_default();
            let mut all = permissions.get(kind).and_then(Value::as_array).cloned().unwrap_or_default();
            all.retain(|one| named.iter().all(|other| lower(other) != lower(one)));
            all.extend(named.iter().filter(|_| operation == "add").cloned());
            permissions.insert(kind.clone(), all.into());
        }
    }

    let is_empty = |policy: &AccessPolicyEntry| {
        let mut lists = policy.permissions().json().as_object().into_iter().flatten();
        lists.all(|(_, list)| list.as_array().is_none_or(Vec::is_empty))
    };
    policies.retain(|policy| !is_same(policy) || !is_empty(policy));
}
