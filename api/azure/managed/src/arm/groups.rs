//! Resource groups.

use std::sync::Arc;

use http::Method;
use kelson_objects::Object;
use serde_json::{Value, json};

use super::request::{Reply, Request, no_such_path};
use crate::catalogue::normalize_region;
use crate::error::{ArmError, ArmResult};
use crate::region::{Group, Region};
use crate::resource::documents::Resource;
use crate::resource::is_group_name;
use crate::validation;

pub fn document(region: &Region, group: &Group) -> Value {
    let mut document = json!({
        "id": format!("/subscriptions/{}/resourceGroups/{}", region.identity().subscription, group.name),
        "name": group.name,
        "type": "Microsoft.Resources/resourceGroups",
        "location": group.location,
        "tags": group.tags,
        "properties": {"provisioningState": if group.deleting { "Deleting" } else { "Succeeded" }},
    });
    if !group.managed_by.is_empty() {
        Resource::of_mut(&mut document).set_managed_by(&group.managed_by);
    }
    document
}

/// Refuses a list of what is in a group that does not exist.
pub fn check_listed(region: &Region, group: Option<&str>) -> ArmResult<()> {
    group.map_or(Ok(()), |name| find(region, name).map(drop))
}

/// A group, also one that is being deleted.
fn find(region: &Region, name: &str) -> ArmResult<Arc<Group>> {
    let missing =
        || ArmError::new(404, "ResourceGroupNotFound", format!("Resource group '{name}' could not be found."));
    region.groups.get(name).ok_or_else(missing)
}

pub fn list(region: &Region) -> Reply {
    Reply::list(region.groups.list("").iter().map(|(_, group)| document(region, group)).collect())
}

/// A group that must be there, for what is created in it.
///
/// # Errors
/// `ResourceGroupNotFound`, or `ResourceGroupBeingDeleted`.
pub fn existing(region: &Region, name: &str) -> ArmResult<Arc<Group>> {
    let group = find(region, name)?;
    if group.deleting {
        let message = format!(
            "The resource group '{}' is in deprovisioning state and cannot perform this operation.",
            group.name
        );
        return Err(ArmError::conflict("ResourceGroupBeingDeleted", message));
    }
    Ok(group)
}

/// A request for one group, whose name is given in lower case.
pub async fn one(region: &Arc<Region>, request: &Request, name: &str) -> ArmResult<Reply> {
    match request.method {
        Method::HEAD => Ok(Reply::empty(if region.groups.get(name).is_some() { 204 } else { 404 })),
        Method::PUT => put(region, request, name).await,
        Method::PATCH => {
            existing(region, name)?;
            put(region, request, name).await
        }
        Method::GET => Ok(Reply::ok(document(region, &*find(region, name)?))),
        Method::DELETE => {
            let location = find(region, name)?.location.clone();
            validation::check_group_deletion(region, &request.path())?;
            let operation = region.request_group_deletion(name).await?;
            Ok(Reply::empty(202).started(region, &location, &operation))
        }
        _ => Err(no_such_path(request)),
    }
}

async fn put(region: &Region, request: &Request, key: &str) -> ArmResult<Reply> {
    let name = request.segment(3);
    if !is_group_name(name) {
        let message = format!(
            "The provided resource group name '{name}' is invalid: at most 90 letters, digits, '-', '_', '.', '(' and ')', no '.' at \
             the end."
        );
        return Err(ArmError::bad("InvalidResourceGroup", message));
    }

    let body = Resource::from(request.resource()?);
    let location = body.location().map(normalize_region);
    let tags = match body.tags() {
        Value::Null => None,
        Value::Object(tags) => Some(tags.clone()),
        _ => return Err(ArmError::parameter("tags", "tags must be an object of names and values.")),
    };

    let stored = region.groups.change(key, |group| {
        let is_new = group.is_none();
        let group = match group {
            Some(group) => group,
            None => group.insert(new_group(region, name, location.as_deref())?),
        };
        if let Some(location) = location.as_ref().filter(|location| **location != group.location) {
            let message = format!(
                "Invalid resource group location '{location}'. The Resource group already exists in location '{}'.",
                group.location
            );
            return Err(ArmError::conflict("InvalidResourceGroupLocation", message));
        }
        if let Some(tags) = tags {
            group.tags = tags;
        }
        Ok((is_new, group.clone()))
    });
    let (is_new, group) = stored.await?;
    Ok(Reply::json(if is_new { 201 } else { 200 }, document(region, &group)))
}

fn new_group(region: &Region, name: &str, location: Option<&str>) -> ArmResult<Group> {
    let missing = || ArmError::bad("LocationRequired", "The location property is required for this definition.");
    let location = location.ok_or_else(missing)?;
    let locations: Vec<&str> = region.catalogue.locations().map(|(name, _)| name).collect();
    if !locations.contains(&location) {
        let message = format!(
            "The provided location '{location}' is not available for resource group. List of available regions is '{}'.",
            locations.join(",")
        );
        return Err(ArmError::bad("LocationNotAvailableForResourceGroup", message));
    }
    Ok(Group { name: name.into(), location: location.into(), ..Group::default() })
}
