//! The few members of a cached object that an ordinary deletion reads. The rest is copied as text.

use std::ops::Range;

use bytes::Bytes;
use kelson_wire::store::Object;
use serde_json::{Map, Value};

use crate::admission::{self, Operation};
use crate::cluster::CurrentObject;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};
use crate::{json_scan, kinds};

/// The members of `metadata` that a deletion may change, in the order of their names.
const CHANGED: [&str; 4] = ["deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generation"];

/// What the handler, the grace period of a kind and the built-in plugins of admission read. The members from
/// [`OF_SERVICE`] on have the allocations of a Service.
const READ: [[&str; 2]; 15] = [
    ["metadata", CHANGED[0]],
    ["metadata", CHANGED[1]],
    ["metadata", CHANGED[2]],
    ["metadata", CHANGED[3]],
    ["metadata", "name"],
    ["metadata", "namespace"],
    ["metadata", "uid"],
    ["spec", "nodeName"],
    ["spec", "terminationGracePeriodSeconds"],
    ["status", "phase"],
    ["spec", "clusterIP"],
    ["spec", "clusterIPs"],
    ["spec", "healthCheckNodePort"],
    ["spec", "ports"],
    ["spec", "type"],
];
const OF_SERVICE: usize = 10;

/// Largest object that is deleted by its outline, in bytes. Its marks cannot make it too large to be stored.
const MAX_SIZE: usize = 256 << 10;

/// The object as the watch cache has it: its text with the resource version, and a tree of the members in [`READ`].
/// `None` if the deletion needs more, as webhooks and some kinds do.
pub(super) fn cached(request: &ApiRequest<'_>, namespace: &str, name: &str) -> Option<CurrentObject> {
    let resource = request.resource();
    if resource.codec.is_some()
        || kinds::is_read_when_deleted(resource)
        || admission::has_hooks(request, Operation::Delete)
    {
        return None;
    }
    let entry = request.cache().get(resource.key(namespace, name).as_bytes())?;
    // An object that can no longer be decrypted is not deleted.
    if request.cluster.stores.is_encrypted(&entry.key) {
        return None;
    }
    let text = (entry.size() <= MAX_SIZE.min(request.cluster.config.max_body)).then(|| entry.object())?;
    let mut found = [const { 0..0 }; READ.len()];
    let found = &mut found[..if kinds::is_service(resource) { READ.len() } else { OF_SERVICE }];
    json_scan::find_all(&text, 0, &|path, depth| READ[path].get(depth).copied(), found);
    let mut outline = Map::new();
    for parent in ["metadata", "spec", "status"] {
        let mut members = Map::new();
        for ([_, name], range) in
            READ.iter().zip(&*found).filter(|(path, range)| !range.is_empty() && path[0] == parent)
        {
            members.insert((*name).into(), serde_json::from_slice(&text[range.clone()]).ok()?);
        }
        if !members.is_empty() {
            outline.insert(parent.into(), Value::Object(members));
        }
    }
    let object = Object {
        key: entry.key.clone(),
        value: text,
        mod_revision: entry.revision,
        create_revision: 0,
        lease: entry.lease,
    };
    Some(CurrentObject { object, value: Value::Object(outline), entries: None })
}

/// The text to store for an object whose outline has changed.
///
/// # Errors
/// 500 if the text has no metadata.
pub(super) fn serialize(text: &[u8], outline: &Value) -> ApiResult<Bytes> {
    let start = json_scan::value_start(text, 0, "metadata");
    let start = start.ok_or_else(|| StatusError::internal("the object has no metadata"))? + 1;
    let mut changed = CHANGED.into_iter().filter_map(|name| Some((name, outline["metadata"].get(name)?))).peekable();
    let mut written = Vec::with_capacity(text.len() + 96);
    written.extend_from_slice(&text[..start]);
    let name = |key: &[u8], to: &mut Vec<u8>| {
        to.extend_from_slice(if to.len() == start { b"\"" } else { b",\"" });
        to.extend_from_slice(key);
        to.extend_from_slice(b"\":");
    };
    let mut end = start;
    for member in json_scan::members(text, start - 1).map(Some).chain([None::<(&[u8], Range<usize>)>]) {
        let key = member.as_ref().map(|(key, _)| *key);
        end = member.as_ref().map_or(end, |(_, range)| range.end);
        if key.is_some_and(|key| key == b"resourceVersion" || CHANGED.iter().any(|name| name.as_bytes() == key)) {
            continue;
        }
        while let Some((own, value)) = changed.next_if(|(own, _)| key.is_none_or(|key| own.as_bytes() < key)) {
            name(own.as_bytes(), &mut written);
            serde_json::to_writer(&mut written, value).map_err(StatusError::internal)?;
        }
        if let Some((key, range)) = member {
            name(key, &mut written);
            written.extend_from_slice(&text[range]);
        }
    }
    written.extend_from_slice(&text[end..]);
    Ok(written.into())
}
