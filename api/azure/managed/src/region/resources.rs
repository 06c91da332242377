//! Reads and writes the resources other than clusters and groups.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use kelson_objects::Object;
use serde_json::Value;

use super::Region;
use super::clock::now_text;
use super::outbound::MANAGED_TAG;
use crate::catalogue::normalize_region;
use crate::error::{ArmError, ArmResult};
use crate::resource::documents::{Properties, PublicIpAddressProperties, Resource};
use crate::resource::{self, InlineChild, Reference, ResourceId, ServiceFacts};
use crate::{secrets, validation};

/// Public addresses come from 198.18.0.0/15, which the internet does not route (RFC 2544).
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
const ADDRESSES: u32 = (1 << 17) - 2;

/// Types, in lower case, that are not enforced: they restrict access, or promise to run or change something.
const UNENFORCED: [&str; 8] = [
    "microsoft.authorization/denyassignments",
    "microsoft.authorization/policyassignments",
    "microsoft.containerservice/deploymentsafeguards",
    "microsoft.containerservice/managedclusters/managednamespaces",
    "microsoft.containerservice/managedclusters/privateendpointconnections",
    "microsoft.resources/deploymentscripts",
    "microsoft.resources/deploymentstacks",
    "microsoft.resources/tags",
];

/// Whether a stored resource has a type that restricts access and is not enforced.
pub(super) fn is_unenforced(resource: &Value) -> bool {
    UNENFORCED.iter().any(|kind| Resource::of(resource).is(kind))
}

impl Region {
    /// A resource by its id, in any letter case. An id from a document goes through [`Region::resolve`].
    pub(crate) fn resource(&self, id: &str) -> Option<Value> {
        match ResourceId::parse(id).and_then(|id| InlineChild::of(&id)) {
            Some(child) => child.get(&*self.resources.get(&child.parent)?).cloned(),
            None => self.resources.get(&id.to_lowercase()).map(|found| Value::clone(&found)),
        }
    }

    /// The resource that a reference names.
    pub(crate) fn resolve(&self, reference: &Reference) -> Option<Value> {
        self.resource(reference.key())
    }

    /// All resources of a type, by key.
    pub(crate) fn resources_of(&self, kind: &str) -> Vec<(String, Arc<Value>)> {
        let mut all = self.resources.list("/subscriptions/");
        all.retain(|(_, resource)| Resource::of(resource).is(kind));
        all
    }

    /// The resources directly in a collection, whose key ends with a slash. A caller with the right to write any type
    /// can store a resource of that type further below, with any properties.
    pub(crate) fn children(&self, collection: &str) -> Vec<(String, Arc<Value>)> {
        let mut all = self.resources.list(collection);
        all.retain(|(key, _)| !key[collection.len()..].contains('/'));
        all
    }

    /// The resource that a `PUT` of `body` would store in place of `before`.
    ///
    /// # Errors
    /// What the service of its type refuses.
    pub(crate) fn completed(&self, id: &ResourceId, mut body: Value, before: Option<&Value>) -> ArmResult<Value> {
        let kind = id.kind();
        if before.is_none() {
            resource::types::check_creatable(id)?;
        }
        if let Some(location) = Resource::of(&body).location().map(normalize_region) {
            let earlier = before.and_then(|before| Resource::of(before).location()).map(normalize_region);
            match earlier {
                Some(earlier) if earlier != location => {
                    let message = format!("The resource '{}' already exists in location '{earlier}'.", id.name());
                    return Err(ArmError::conflict("InvalidResourceLocation", message));
                }
                None if location != "global" => self.catalogue.check_location(&location, &kind)?,
                _ => {}
            }
            Resource::of_mut(&mut body).set_location(location);
        }
        // A resource keeps the spelling of its creation.
        for (field, value) in [("id", id.text.as_str()), ("name", id.name()), ("type", &kind)] {
            body[field] = before.and_then(|before| before.get(field)).cloned().unwrap_or_else(|| value.into());
        }
        if is_unenforced(&body) && before.is_none() {
            let message =
                format!("The resource type '{kind}' is not supported, because this region cannot enforce it.");
            return Err(ArmError::bad("ResourceTypeNotSupported", message));
        }
        self.complete(id, &mut body, before)?;
        self.check_vault_name(&body, before)?;
        self.check_role(&body, before)?;
        self.check_role_assignment(&body, before)?;
        secrets::remove_from_resource(&mut body);
        Ok(body)
    }

    /// The public addresses that the region has assigned.
    pub(super) fn public_addresses(&self) -> HashSet<Ipv4Addr> {
        let resources = self.resources_of("Microsoft.Network/publicIPAddresses");
        let properties = resources.iter().map(|(_, found)| PublicIpAddressProperties::of_resource(found));
        properties.filter_map(|found| found.ip_address()?.parse().ok()).collect()
    }

    fn complete(&self, id: &ResourceId, body: &mut Value, before: Option<&Value>) -> ArmResult<()> {
        // Outbound addresses come from the end of the range, so that users' addresses have the short numbers.
        let is_outbound = Resource::of(body).tag(MANAGED_TAG).is_some();
        let free_address = || {
            let taken = self.public_addresses();
            let mut all = (0..ADDRESSES).map(|offset| Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + offset));
            let is_free = |address: &Ipv4Addr| {
                !taken.contains(address)
                    && self.host.reserve_public_address(*address)
                    && !self.host.is_routed_elsewhere("", *address)
            };
            if is_outbound { all.rfind(is_free) } else { all.find(is_free) }
        };
        let facts = ServiceFacts { tenant: &self.identity().tenant, now: &now_text(), free_address: &free_address };
        resource::complete(id, body, before.unwrap_or(&Value::Null), &facts)
    }

    /// A stored resource with the fields that its service sets and that an earlier release did not.
    pub(super) fn with_new_fields(&self, stored: &Value) -> Value {
        let mut resource = stored.clone();
        let id = Resource::of(stored).id().and_then(ResourceId::parse).filter(|id| id.subscription.is_some());
        let is_complete = id.is_some_and(|id| self.complete(&id, &mut resource, Some(stored)).is_ok());
        if is_complete { resource } else { stored.clone() }
    }

    /// Creates or replaces a resource. `body` gets the present one. Returns whether it is new, and the resource.
    ///
    /// # Errors
    /// What `body` or the service of its type refuses.
    pub(crate) async fn put_resource(
        &self,
        id: &ResourceId,
        body: impl FnOnce(Option<&Value>) -> ArmResult<Value>,
    ) -> ArmResult<(bool, Value)> {
        let child = InlineChild::of(id);
        let key = child.as_ref().map_or_else(|| id.text.to_lowercase(), |child| child.parent.clone());
        let stored = self.resources.change(&key, |record| {
            let Some(child) = &child else {
                let resource = self.completed(id, body(record.as_ref())?, record.as_ref())?;
                return Ok((record.replace(resource.clone()).is_none(), resource));
            };
            let parent = record.as_mut().ok_or_else(|| {
                let message = format!("The parent resource '{}' could not be found.", child.parent);
                ArmError::new(404, "ParentResourceNotFound", message)
            })?;
            let before = child.get(parent);
            let is_new = before.is_none();
            let resource = self.completed(id, body(before)?, before)?;
            child.set(parent, Some(resource.clone()));
            resource::check_subnets(parent)?;
            Ok((is_new, resource))
        });
        stored.await
    }

    /// Deletes a resource with all below it.
    pub(crate) async fn delete_resource(&self, id: &ResourceId) -> ArmResult<()> {
        let key = id.text.to_lowercase();
        self.retain_vault(&key).await?;
        self.delete_resources(&format!("{key}/")).await?;
        let Some(child) = InlineChild::of(id) else {
            return self.resources.delete(&key).await;
        };
        self.resources.update(&child.parent, |parent| child.set(parent, None)).await
    }

    /// Deletes the resources under `prefix` that the region has marked with `tag`, except those with a `needed` key,
    /// a lock, or another user.
    pub(crate) async fn delete_unneeded(&self, prefix: &str, tag: &str, needed: &HashSet<String>) -> ArmResult<()> {
        for (key, resource) in self.resources.list(&prefix.to_lowercase()) {
            if Resource::of(&resource).tag(tag).is_some()
                && !needed.contains(&key)
                && self.check_locks(&key, true).is_ok()
                && validation::check_deletion(self, &key).is_ok()
            {
                self.resources.delete(&key).await?;
            }
        }
        Ok(())
    }

    /// Deletes the resources whose keys begin with `prefix`.
    pub(crate) async fn delete_resources(&self, prefix: &str) -> ArmResult<()> {
        for (key, _) in self.resources.list(prefix) {
            self.retain_vault(&key).await?;
            self.resources.delete(&key).await?;
        }
        Ok(())
    }
}
