//! Azure's documents, with the fields that a region reads or changes. Types are named as in Azure's specification.
//!
//! A field is a plain `Value` where null, a wrong type and an empty text have to stay apart.

pub mod authorization;
pub mod capacity;
pub mod compute;
pub mod container_service;
pub mod graph;
pub mod key_vault;
pub mod managed_identity;
pub mod monitor;
pub mod network;
pub mod resources;
pub mod secrets_store;

use kelson_objects::{List, Object, json_object};
use serde_json::Value;

/// The envelope of all resources and groups.
#[json_object]
pub struct Resource {
    id: Option<String>,
    name: Option<String>,
    r#type: String,
    api_version: Value,
    location: Option<String>,
    managed_by: String,
    tags: Value,
    sku: Sku,
    identity: Identity,
    properties: ResourceProperties,
}

impl Resource {
    /// Whether it has this type, in any letter case.
    pub fn is(&self, kind: &str) -> bool {
        self.r#type().eq_ignore_ascii_case(kind)
    }

    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags()[name].as_str()
    }
}

/// What the properties of all types have. [`Properties`] reads them as those of one type.
#[json_object]
pub struct ResourceProperties {
    provisioning_state: Option<String>,
}

#[json_object]
pub struct Sku {
    name: Value,
    tier: Value,
}

#[json_object]
pub struct Identity {
    r#type: String,
}

#[json_object]
pub struct ResourceList {
    value: List<Resource>,
}

/// The `properties` of a resource as this type.
pub trait Properties: Object {
    fn of_resource(resource: &Value) -> &Self {
        Self::of(Resource::of(resource).properties().json())
    }

    fn of_resource_mut(resource: &mut Value) -> &mut Self {
        Self::of_mut(Resource::of_mut(resource).properties_mut().json_mut())
    }
}

impl<T: Object> Properties for T {}
