//! AdmissionRequests: a request as webhooks and expressions see it.

use kelson_tree::{Value, json};

use super::super::Attributes;
use crate::registry::Served;

/// Bytes of a review without its objects.
const USUAL_REVIEW: usize = 2 << 10;

/// The text of an `AdmissionReview` in a `version` of its group. `request` is the result of [`request`].
pub fn text((version, uid): (&str, &str), request: &Value, object: &Value, old: &Value) -> Vec<u8> {
    let mut text = Vec::with_capacity(USUAL_REVIEW + object.text_length() + old.text_length());
    text.extend(format!(r#"{{"kind":"AdmissionReview","apiVersion":"admission.k8s.io/{version}","request":"#).bytes());
    request.write(&mut text);
    // The request gets further members.
    text.pop();
    text.extend(format!(r#","uid":"{uid}","object":"#).bytes());
    object.write(&mut text);
    text.extend_from_slice(br#","oldObject":"#);
    old.write(&mut text);
    text.extend_from_slice(b"}}");
    text
}

/// Group, version and kind of what a request has as its object.
fn kind(attributes: &Attributes<'_>, served: &Served) -> Value {
    if let Some((group, version, kind)) = attributes.exchanged {
        return json!({"group": group, "version": version, "kind": kind});
    }
    let resource = &served.resource;
    json!({"group": resource.group, "version": resource.version, "kind": resource.kind})
}

/// An `AdmissionRequest` without its objects. `served` is the resource in the version of the hook.
pub fn request(attributes: &Attributes<'_>, served: &Served) -> Value {
    let (plural, subresource) = attributes.resource_names();
    let resource = |served: &Served| {
        let resource = &served.resource;
        json!({"group": resource.group, "version": resource.version, "resource": plural})
    };
    let requested = &attributes.request.target.served;
    let mut request = json!({
        "kind": kind(attributes, served),
        "resource": resource(served),
        "requestKind": kind(attributes, requested),
        "requestResource": resource(requested),
        "operation": attributes.operation.name(),
        "userInfo": attributes.request.user.info(),
        "dryRun": attributes.dry_run,
        "options": attributes.options(),
    });
    let is_collection = attributes.request.verb == "deletecollection";
    for (name, value) in [
        ("name", if is_collection { "" } else { &*attributes.name }),
        ("namespace", &*attributes.namespace),
        ("subResource", subresource),
        ("requestSubResource", subresource),
    ] {
        if !value.is_empty() {
            request[name] = value.into();
        }
    }
    request
}
