//! The fields of stored resources that the region reads or sets, named as in Azure's specification.

use kelson_common::cidr::Ipv4Net;
use kelson_objects::{List, Map, Object, json_object};
use serde_json::Value;

use crate::ipv4_range;

/// A resource of any type.
#[json_object]
pub(crate) struct Resource {
    id: String,
    name: String,
    r#type: String,
    location: Option<String>,
    tags: Map<String>,
    sku: Sku,
    properties: Value,
}

impl Resource {
    /// Whether it has this type, in any letter case.
    pub(crate) fn is(&self, kind: &str) -> bool {
        self.r#type().eq_ignore_ascii_case(kind)
    }

    pub(crate) fn has_tag(&self, name: &str) -> bool {
        self.tags().get(name).is_some()
    }
}

/// The properties of a resource, as those of one type.
pub(crate) fn properties<T: Object>(resource: &Value) -> &T {
    T::of(Resource::of(resource).properties())
}

#[json_object]
pub(crate) struct Sku {
    name: String,
}

#[json_object]
pub(crate) struct RoleAssignmentProperties {
    role_definition_id: String,
    principal_id: String,
    scope: String,
    condition: String,
}

#[json_object]
pub(crate) struct RoleDefinitionProperties {
    role_name: String,
    assignable_scopes: List<Value>,
}

#[json_object]
pub(crate) struct UserAssignedIdentityProperties {
    client_id: Option<String>,
    principal_id: Option<String>,
}

#[json_object]
pub(crate) struct VaultProperties {
    create_mode: String,
    enable_purge_protection: Value,
    enable_rbac_authorization: bool,
    access_policies: List<AccessPolicyEntry>,
}

#[json_object]
pub(crate) struct AccessPolicyEntry {
    application_id: String,
    object_id: Option<String>,
}

#[json_object]
pub(crate) struct PublicIpAddressProperties {
    ip_address: Option<String>,
    dns_settings: DnsSettings,
}

#[json_object]
pub(crate) struct DnsSettings {
    domain_name_label: Option<String>,
}

#[json_object]
pub(crate) struct SubnetProperties {
    address_prefix: String,
    address_prefixes: List<String>,
    delegations: List<Resource>,
}

impl SubnetProperties {
    /// The first of its ranges that is one of IPv4.
    pub(crate) fn ipv4_range(&self) -> Option<Ipv4Net> {
        [self.address_prefix()].into_iter().chain(self.address_prefixes()).find_map(ipv4_range::parse)
    }
}

#[json_object]
pub(crate) struct DelegationProperties {
    service_name: String,
}
