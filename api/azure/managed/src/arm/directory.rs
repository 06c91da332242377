//! The directory of the tenant: its users, service principals and groups, in the forms of Microsoft Graph and of the
//! older Azure AD Graph. Terraform's provider looks itself up, and the Azure CLI the subjects of role assignments.

use http::Method;
use kelson_objects::{List, Object};
use serde_json::{Value, json};

use super::accounts::{self, missing};
use super::request::{Reply, Request};
use crate::error::{ArmError, ArmResult};
use crate::guid::{guid, random_guid};
use crate::region::{GROUPS, Region};
use crate::resource::documents::{DirectoryObject, IDENTITIES, Properties, Resource, UserAssignedIdentityProperties};

/// The region's own service principal, and those of applications and managed identities.
fn principals(region: &Region) -> Vec<Value> {
    let identity = region.identity();
    let principal = |id: Value, app: Value, name: Value, kind: &str| {
        json!({
            "@odata.type": "#microsoft.graph.servicePrincipal", "id": id, "objectId": id,
            "objectType": "ServicePrincipal", "appId": app, "displayName": name, "accountEnabled": true,
            "appOwnerOrganizationId": identity.tenant, "servicePrincipalNames": [app], "servicePrincipalType": kind,
        })
    };
    let mut all =
        vec![principal(identity.principal_object().into(), json!(identity.client_id), "kelson".into(), "Application")];
    for one in accounts::all(region, false).filter(|one| one.principal.is_some()) {
        all.push(principal(json!(one.principal), json!(one.login), json!(one.display_name), "Application"));
    }
    for (_, one) in region.resources_of(IDENTITIES) {
        let ids = UserAssignedIdentityProperties::of_resource(&one);
        let name = Resource::of(&one).name();
        all.push(principal(ids.principal_id().into(), ids.client_id().into(), name.into(), "ManagedIdentity"));
    }
    for (_, cluster) in region.clusters.list("") {
        let own = |id: String| principal(json!(id), guid(&id).into(), json!(cluster.name), "ManagedIdentity");
        all.extend(cluster.principal().map(own));
    }
    all
}

fn groups(region: &Region) -> Vec<Value> {
    let document = |group: &DirectoryObject| {
        json!({
            "@odata.type": "#microsoft.graph.group", "id": group.id(), "objectId": group.id(), "objectType": "Group",
            "displayName": group.display_name(), "mailNickname": group.mail_nickname(), "securityEnabled": true,
        })
    };
    region.resources.list(GROUPS).iter().map(|(_, group)| document(DirectoryObject::of(group))).collect()
}

/// The objects with these ids.
fn by_ids(region: &Region, ids: &List<String>) -> Vec<Value> {
    let all = [principals(region), groups(region), users(region)].concat();
    all.into_iter().filter(|object| DirectoryObject::of(object).id().is_some_and(|id| ids.contains(id))).collect()
}

fn users(region: &Region) -> Vec<Value> {
    let identity = region.identity();
    let others = accounts::all(region, true).map(|one| user(&one.id, &one.login, &one.display_name));
    [user(&identity.user_object(), &identity.user, "Administrator")].into_iter().chain(others).collect()
}

fn user(id: &str, login: &str, name: &str) -> Value {
    json!({
        "@odata.type": "#microsoft.graph.user",
        "id": id,
        "objectId": id,
        "objectType": "User",
        "displayName": name,
        "mail": login,
        "userPrincipalName": login,
    })
}

/// Whether a text is one of the names by which clients look for the object.
fn is_named(object: &Value, name: &str) -> bool {
    let object = DirectoryObject::of(object);
    let names = [object.id(), object.app_id(), object.display_name(), object.user_principal_name(), object.mail()];
    names.into_iter().flatten().any(|found| found.eq_ignore_ascii_case(name))
}

/// The rest of a path that is one of the directory's.
pub fn path_of<'a>(region: &Region, path: &'a [&'a str]) -> Option<&'a [&'a str]> {
    match path {
        ["v1.0" | "beta" | "myorganization", rest @ ..] => Some(rest),
        [tenant, rest @ ..] if *tenant == region.identity().tenant => Some(rest),
        _ => None,
    }
}

/// Responds to a request of the region's user or service principal. Other principals have no rights here.
pub async fn route(region: &Region, request: &Request, path: &[&str]) -> ArmResult<Reply> {
    if !request.caller.is_owner {
        let message = "Insufficient privileges to complete the operation.";
        return Err(ArmError::new(403, "Authorization_RequestDenied", message));
    }

    let one = |objects: Vec<Value>, name: &str| {
        objects.into_iter().find(|object| is_named(object, name)).map(Reply::ok).ok_or_else(|| missing(name))
    };
    let group = |id: &str| region.resources.get(&format!("{GROUPS}{id}")).ok_or_else(|| missing(id));
    match (&request.method, path) {
        (&Method::GET, ["serviceprincipals"]) => Ok(Reply::list(principals(region))),
        (&Method::GET, ["serviceprincipals", name]) => one(principals(region), name),
        (&Method::GET, ["users"]) => Ok(Reply::list(users(region))),
        (&Method::GET, ["users", name]) => one(users(region), name),
        (&Method::GET, ["me"]) => one(users(region), &region.identity().user),
        (&Method::POST, ["users"]) => {
            let id = accounts::create_user(region, request).await?;
            Ok(Reply::json(201, one(users(region), &id)?.into_document()))
        }
        (&Method::POST, ["serviceprincipals"]) => {
            let id = accounts::create_principal(region, request).await?;
            Ok(Reply::json(201, one(principals(region), &id)?.into_document()))
        }
        (&Method::GET, ["groups"]) => Ok(Reply::list(groups(region))),
        (&Method::GET, ["groups", name]) => one(groups(region), name),
        (&Method::GET, ["groups", id, "members"]) => {
            Ok(Reply::list(by_ids(region, DirectoryObject::of(&*group(id)?).members())))
        }
        (&Method::POST, ["groups"]) => {
            let body = DirectoryObject::from(request.json()?);
            let unnamed = || ArmError::bad("Request_BadRequest", "A group needs a displayName.");
            let name = body.display_name().ok_or_else(unnamed)?;
            let id = random_guid();
            let new = json!({"id": id, "displayName": name, "mailNickname": body.mail_nickname(), "members": []});
            region.resources.put(&format!("{GROUPS}{id}"), new).await?;
            Ok(Reply::json(201, one(groups(region), &id)?.into_document()))
        }
        (&Method::DELETE, ["groups", id]) => {
            group(id)?;
            region.resources.delete(&format!("{GROUPS}{id}")).await.map(|()| Reply::empty(204))
        }
        (&Method::POST, ["groups", id, "members", "$ref"]) => {
            let body = DirectoryObject::from(request.json()?);
            let member = body.url().rsplit('/').next().unwrap_or_default();
            match by_ids(region, &List::from_iter([member])).first().map(DirectoryObject::of) {
                Some(object) if object.object_type() != "Group" => set_member(region, id, member, true).await,
                Some(_) => Err(ArmError::bad("Request_BadRequest", "A group cannot be a member of a group here.")),
                None => Err(missing(member)),
            }
        }
        (&Method::DELETE, ["groups", id, "members", member, "$ref"]) => set_member(region, id, member, false).await,
        (&Method::POST, ["directoryobjects", "getbyids"] | ["getobjectsbyobjectids"]) => {
            let body = request.json()?;
            // The older form names the list `objectIds`.
            Ok(Reply::list(by_ids(region, List::of(body.get("ids").unwrap_or(&body["objectIds"])))))
        }
        _ => accounts::route(region, request, path).await,
    }
}

async fn set_member(region: &Region, group: &str, member: &str, is_member: bool) -> ArmResult<Reply> {
    let key = format!("{GROUPS}{group}");
    let changed = region.resources.change(&key, |record| {
        let members = DirectoryObject::of_mut(record.as_mut().ok_or_else(|| missing(group))?).members_mut();
        members.retain(|id| id != member);
        if is_member {
            members.push(member);
        }
        Ok(Reply::empty(204))
    });
    changed.await
}
