//! The objects of a request in the versions that hooks want to see.

use std::sync::Arc;

use serde_json::{Value, json};

use super::super::{Attributes, Operation, connect_options};
use crate::object::{metadata_mut, metadata_text};
use crate::registry::{Served, Subresource, scale, strategy};
use crate::status::{ApiResult, StatusError};

/// An object and the one that it replaces, in one version. Null where there is none.
pub struct Versioned {
    served: Arc<Served>,
    pub object: Value,
    pub old: Value,
}

/// The versions of one request. Each is made once.
pub struct Versions<'a> {
    attributes: &'a Attributes<'a>,
    /// `None` for a deletion.
    pub object: Option<&'a Value>,
    made: Vec<Versioned>,
}

/// An object as hooks see it.
///
/// # Errors
/// 500 if a conversion webhook fails.
pub fn present(attributes: &Attributes<'_>, served: &Served, object: &Value) -> ApiResult<Value> {
    if attributes.subresource == Some(Subresource::Scale) {
        return Ok(scale::of(&attributes.resource().scale, object, attributes.revision));
    }
    let mut object = object.clone();
    if attributes.exchanged.is_none() {
        served.to_served(&mut object)?;
        if attributes.revision > 0 {
            object["metadata"]["resourceVersion"] = json!(attributes.revision.to_string());
        }
    }
    Ok(object)
}

/// [`present`] for an object that may be absent, which is null.
///
/// # Errors
/// As above.
pub fn present_or_null(attributes: &Attributes<'_>, served: &Served, object: Option<&Value>) -> ApiResult<Value> {
    object.map_or(Ok(Value::Null), |object| present(attributes, served, object))
}

/// Takes over an object that a hook has changed; returns whether it differs from the one that the hook saw.
pub fn take(
    attributes: &Attributes<'_>,
    served: &Served,
    shown: Value,
    mut changed: Value,
    object: &mut Value,
) -> ApiResult<bool> {
    if attributes.subresource == Some(Subresource::Scale) {
        let replicas = &changed["spec"]["replicas"];
        let differs = *replicas != shown["spec"]["replicas"];
        if let Some(place) = scale::place(object, &attributes.resource().scale.spec).filter(|_| differs) {
            *place = replicas.clone();
        }
        return Ok(differs);
    }
    if let Some((group, version, kind)) = attributes.exchanged {
        if attributes.operation == Operation::Connect {
            connect_options::check_types(&changed)?;
        } else {
            strategy::normalize_kind(group, version, kind, &mut changed)?;
        }
        let differs = changed != shown;
        *object = changed;
        return Ok(differs);
    }
    strategy::normalize(&served.resource, &mut changed)?;
    strategy::add_defaults(&served.resource, &mut changed);
    if changed == shown {
        return Ok(false);
    }
    if attributes.resource().namespaced {
        let namespace = metadata_text(&changed, "namespace");
        if !namespace.is_empty() && namespace != attributes.namespace {
            let why = "the namespace of the provided object does not match the namespace sent on the request";
            return Err(StatusError::bad_request(why));
        }
        metadata_mut(&mut changed)?.insert("namespace".into(), json!(attributes.namespace));
    } else {
        metadata_mut(&mut changed)?.remove("namespace");
    }
    served.to_storage(&mut changed)?;
    if served.resource.codec.is_some() {
        attributes.request.target.served.to_served(&mut changed)?;
    }
    metadata_mut(&mut changed)?.remove("resourceVersion");
    strategy::add_defaults(attributes.resource(), &mut changed);
    *object = changed;
    Ok(true)
}

impl<'a> Versions<'a> {
    pub fn new(attributes: &'a Attributes<'a>, object: Option<&'a Value>) -> Versions<'a> {
        Versions { attributes, object, made: Vec::new() }
    }

    /// The objects as `served` has them.
    ///
    /// # Errors
    /// 500 if a conversion webhook fails.
    pub fn of(&mut self, served: &Arc<Served>) -> ApiResult<&Versioned> {
        let known = self.made.iter().position(|version| Arc::ptr_eq(&version.served, served));
        if known.is_none() {
            let object = present_or_null(self.attributes, served, self.object)?;
            let old = present_or_null(self.attributes, served, self.attributes.old)?;
            self.made.push(Versioned { served: served.clone(), object, old });
        }
        Ok(&self.made[known.unwrap_or(self.made.len() - 1)])
    }
}
