//! The text of recently changed objects, so that an update does not have to read its object first.
//!
//! Informers keep only some fields. A controller mostly writes an object just after a watch has shown it, or after its
//! own last write, so a small cache has most of them. An outdated entry causes a conflict, never a lost write.

use std::sync::Arc;

use http_body_util::BodyExt;
use kelson_common::json::{Cursor, Retention};
use kelson_wire::kube::Body;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

/// Size at which a generation is complete, in bytes. There are two of them.
const GENERATION_BYTES: usize = 2 << 20;
/// Maximum number of followed resources.
const MAX_RESOURCES: usize = 64;

/// One state of an object.
#[derive(Clone)]
pub(super) struct RecentObject {
    pub resource_version: u64,
    /// Without `managedFields`, which are about half of an object. An update without them keeps them.
    pub text: Arc<str>,
}

/// Recent objects of the resources that controllers have to update instead of patching them.
#[derive(Default)]
pub(crate) struct RecentObjects(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    resources: FxHashSet<String>,
    young: FxHashMap<String, RecentObject>,
    young_bytes: usize,
    old: FxHashMap<String, RecentObject>,
}

impl Generations {
    fn get(&self, key: &str) -> Option<&RecentObject> {
        self.young.get(key).or_else(|| self.old.get(key))
    }
}

/// Returns the key of an object and its state. `None` for text that API servers do not usually send.
fn parse(resource: &str, text: &str) -> Option<(String, RecentObject)> {
    let mut namespace = "";
    let mut name = "";
    let mut version = "";
    let mut cursor = Cursor::new(text);
    cursor.enter("metadata")?;
    cursor.members(|field, cursor| {
        match field {
            "namespace" => namespace = cursor.plain_string()?,
            "name" => name = cursor.plain_string()?,
            "resourceVersion" => version = cursor.plain_string()?,
            "managedFields" => return cursor.skip(Retention::Omit),
            _ => return cursor.skip(Retention::Keep),
        }
        Some(Retention::Keep)
    })?;
    let object = RecentObject { resource_version: version.parse().ok()?, text: cursor.into_kept().into() };
    Some((key(resource, namespace, name), object))
}

fn key(resource: &str, namespace: &str, name: &str) -> String {
    [resource, namespace, name].join(" ")
}

impl RecentObjects {
    /// Keeps the objects of a resource from now on.
    pub(super) fn follow(&self, resource: &str) {
        let resources = &mut self.0.lock().resources;
        if !resources.contains(resource) && resources.len() < MAX_RESOURCES {
            resources.insert(resource.into());
        }
    }

    pub(super) fn get(&self, resource: &str, namespace: &str, name: &str) -> Option<RecentObject> {
        self.0.lock().get(&key(resource, namespace, name)).cloned()
    }

    /// Keeps an object, unless a later state is known.
    pub(super) fn add(&self, resource: &str, text: &str) {
        let Some((key, object)) = parse(resource, text) else { return };
        let mut state = self.0.lock();
        if object.text.len() > GENERATION_BYTES / 8
            || state.get(&key).is_some_and(|one| one.resource_version >= object.resource_version)
        {
            return;
        }
        if state.young_bytes >= GENERATION_BYTES {
            (state.old, state.young_bytes) = (std::mem::take(&mut state.young), 0);
        }
        state.young_bytes += object.text.len();
        if let Some(replaced) = state.young.insert(key, object) {
            state.young_bytes -= replaced.text.len();
        }
    }

    /// Passes on the body of a watch, and keeps its objects. Events that span several frames are left out, and so
    /// are placeholders of trees.
    pub(super) fn tap(self: Arc<Self>, resource: String, body: Body) -> Body {
        let mut is_line_start = true;
        let tapped = body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref().filter(|data| !data.is_empty()) {
                let partial = usize::from(!std::mem::replace(&mut is_line_start, data.ends_with(b"\n")));
                let is_followed = self.0.lock().resources.contains(&resource);
                if is_followed && let Ok(text) = std::str::from_utf8(data) {
                    let objects = text.split_inclusive('\n').skip(partial).filter_map(changed_object);
                    objects.for_each(|object| self.add(&resource, object));
                }
            }
            frame
        });
        tapped.boxed_unsync()
    }
}

/// Returns the object of a whole line with an addition or a change.
fn changed_object(line: &str) -> Option<&str> {
    let starts = [r#"{"type":"MODIFIED","object":"#, r#"{"type":"ADDED","object":"#];
    starts.iter().find_map(|start| line.strip_prefix(start))?.strip_suffix("}\n")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::json;

    use super::*;

    fn object(name: &str, version: u64, size: usize) -> String {
        let metadata = json!({"namespace": "n", "name": name, "resourceVersion": version.to_string()});
        json!({"metadata": metadata, "data": "x".repeat(size)}).to_string()
    }

    #[tokio::test]
    async fn watches_of_followed_resources_add_their_latest_objects() {
        let recent = Arc::new(RecentObjects::default());
        recent.follow("sets");
        let event =
            |kind: &str, name, version| format!("{{\"type\":\"{kind}\",\"object\":{}}}\n", object(name, version, 0));
        let events = [event("ADDED", "a", 5), event("MODIFIED", "a", 4), event("BOOKMARK", "b", 6)].concat();
        let events = Bytes::from(events + event("ADDED", "partial", 7).trim_end());
        for resource in ["sets", "pods"] {
            let body = recent.clone().tap(resource.into(), kelson_wire::kube::full(events.clone()));
            assert_eq!(body.collect().await.unwrap().to_bytes(), events);
        }
        assert_eq!(*recent.get("sets", "n", "a").unwrap().text, object("a", 5, 0));
        assert_eq!(recent.0.lock().young.len(), 1);
    }

    #[test]
    fn managed_fields_are_not_kept() {
        let recent = RecentObjects::default();
        let plain = object("a", 1, 3);
        recent.add("sets", &plain.replace(r#""name":"#, r#""managedFields":[{"manager":"m"}],"name":"#));
        assert_eq!(*recent.get("sets", "n", "a").unwrap().text, plain);
    }

    #[test]
    fn the_oldest_objects_are_dropped() {
        let recent = RecentObjects::default();
        (0..21).for_each(|at| recent.add("sets", &object(&at.to_string(), 1, GENERATION_BYTES / 10)));
        let kept = (0..21).filter(|at| recent.get("sets", "n", &at.to_string()).is_some());
        assert!(kept.eq(10..21));
    }
}
