//! The objects of a request in the versions that hooks want to see.

use std::borrow::Cow;
use std::sync::Arc;

use kelson_kinds::{nulls, versions};
use kelson_tree::{Value, json};

use super::super::{Attributes, Operation, connect_options};
use super::review;
use crate::object::{metadata_mut, metadata_text};
use crate::registry::{ObjectType, Served, Subresource, scale, strategy};
use crate::status::{ApiResult, StatusError};

/// A request in one version.
pub struct Versioned<'a> {
    served: Arc<Served>,
    /// The object and the one that it replaces. Null where there is none.
    pub object: Cow<'a, Value>,
    pub old: Cow<'a, Value>,
    /// The `AdmissionRequest` without these objects.
    pub request: Value,
}

/// The versions of one request. Each is made once.
pub struct Versions<'a> {
    attributes: &'a Attributes<'a>,
    /// `None` for a deletion.
    pub object: Option<&'a Value>,
    made: Vec<Arc<Versioned<'a>>>,
}

/// An object as hooks see it.
///
/// # Errors
/// 500 if a conversion webhook fails.
pub fn present<'a>(attributes: &Attributes<'_>, served: &Served, object: &'a Value) -> ApiResult<Cow<'a, Value>> {
    if attributes.subresource == Some(Subresource::Scale) {
        return Ok(Cow::Owned(scale::of(&attributes.resource().scale, object, attributes.revision)));
    }
    let mut object = Cow::Borrowed(object);
    if attributes.exchanged.is_none() {
        if served.resource.codec.is_some() || !served.is_stored() {
            served.to_served(object.to_mut())?;
        }
        if attributes.revision > 0 {
            object.to_mut()["metadata"]["resourceVersion"] = json!(attributes.revision.to_string());
        }
        if let ObjectType::BuiltIn(ty) = served.resource.object
            && nulls::lacks_any(&object, ty, versions::current())
        {
            nulls::add(object.to_mut(), ty, versions::current());
        }
    }
    Ok(object)
}

/// [`present`] for an object that may be absent, which is null.
///
/// # Errors
/// As above.
pub fn present_or_null<'a>(
    attributes: &Attributes<'_>,
    served: &Served,
    object: Option<&'a Value>,
) -> ApiResult<Cow<'a, Value>> {
    object.map_or(Ok(Cow::Owned(Value::Null)), |object| present(attributes, served, object))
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
    if is_shown_as(served, &changed, &shown) {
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

/// Whether an object in its normal form equals one that has got its nulls.
fn is_shown_as(served: &Served, object: &Value, shown: &Value) -> bool {
    let minor = versions::current();
    match served.resource.object {
        ObjectType::BuiltIn(ty) if nulls::lacks_any(object, ty, minor) => {
            let mut complete = object.clone();
            nulls::add(&mut complete, ty, minor);
            complete == *shown
        }
        _ => object == shown,
    }
}

impl<'a> Versions<'a> {
    pub fn new(attributes: &'a Attributes<'a>, object: Option<&'a Value>) -> Versions<'a> {
        Versions { attributes, object, made: Vec::new() }
    }

    /// The request as `served` has it.
    ///
    /// # Errors
    /// 500 if a conversion webhook fails.
    pub fn of(&mut self, served: &Arc<Served>) -> ApiResult<Arc<Versioned<'a>>> {
        if let Some(known) = self.made.iter().find(|version| Arc::ptr_eq(&version.served, served)) {
            return Ok(known.clone());
        }
        let version = Arc::new(Versioned {
            served: served.clone(),
            object: present_or_null(self.attributes, served, self.object)?,
            old: present_or_null(self.attributes, served, self.attributes.old)?,
            request: review::request(self.attributes, served),
        });
        self.made.push(version.clone());
        Ok(version)
    }
}
