//! Separates what differs between the pods of a template, and between the versions of a pod, from the rest.
//!
//! A watch shows each pod about seven times, and most of its text is that of its siblings. A component decodes this
//! shared text once, and takes only names, times, the node and the status from each event.

use std::sync::Arc;

use kelson_common::json::Cursor;
use kelson_common::json::Retention::{self, Keep, Omit};
use parking_lot::Mutex;
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::meta::ObjectMeta;

/// Bytes of text at which a generation of [`DecodedTexts`] is complete. There are two of them.
const GENERATION_BYTES: usize = 256 << 10;

/// The parts of a pod.
#[derive(Debug, Default)]
pub struct PodText<'a> {
    name: &'a str,
    pub namespace: &'a str,
    uid: &'a str,
    resource_version: &'a str,
    generation: Option<i64>,
    creation_timestamp: Option<&'a str>,
    deletion_timestamp: Option<&'a str>,
    deletion_grace_period_seconds: Option<i64>,
    /// Empty if the pod is not bound.
    pub node_name: &'a str,
    /// The pod as JSON with its namespace, but without the other fields above, `managedFields` and its status. It also
    /// lacks projected volumes, and the mounts and variables of regular and init containers: these never change, and
    /// the volume of the service account has a random name.
    pub shared: String,
}

impl<'a> PodText<'a> {
    /// Takes a pod apart. `read_status` must read the status, if there is one. Returns `None` for text that API servers
    /// do not usually send, which the caller then decodes as a whole.
    pub fn parse(text: &'a str, mut read_status: impl FnMut(&mut Cursor<'a>) -> Option<()>) -> Option<PodText<'a>> {
        let mut pod = PodText::default();
        let mut cursor = Cursor::new(text);
        cursor.members(|key, cursor| match key {
            "metadata" => cursor.members(|key, cursor| pod.read_metadata(key, cursor)).map(|()| Keep),
            "spec" => cursor.members(|key, cursor| pod.read_spec(key, cursor)).map(|()| Keep),
            "status" => read_status(cursor).map(|()| Omit),
            _ => cursor.skip(Keep),
        })?;
        cursor.is_at_end().then(|| PodText { shared: cursor.into_kept(), ..pod })
    }

    /// Returns the metadata that is not in [`PodText::shared`], with this namespace.
    pub fn metadata(&self, namespace: Arc<str>) -> ObjectMeta {
        ObjectMeta {
            name: self.name.into(),
            namespace,
            uid: self.uid.into(),
            resource_version: self.resource_version.into(),
            generation: self.generation,
            creation_timestamp: self.creation_timestamp.map(str::to_string),
            deletion_timestamp: self.deletion_timestamp.map(str::to_string),
            deletion_grace_period_seconds: self.deletion_grace_period_seconds,
            labels: Default::default(),
            annotations: Default::default(),
            owner_references: Vec::new(),
            finalizers: Vec::new(),
        }
    }

    fn read_metadata(&mut self, key: &str, cursor: &mut Cursor<'a>) -> Option<Retention> {
        match key {
            "name" => self.name = cursor.plain_string()?,
            "uid" => self.uid = cursor.plain_string()?,
            "resourceVersion" => self.resource_version = cursor.plain_string()?,
            "generation" => self.generation = Some(cursor.value()?.parse().ok()?),
            "creationTimestamp" => self.creation_timestamp = Some(cursor.plain_string()?),
            "deletionTimestamp" => self.deletion_timestamp = Some(cursor.plain_string()?),
            "deletionGracePeriodSeconds" => self.deletion_grace_period_seconds = Some(cursor.value()?.parse().ok()?),
            "managedFields" => return cursor.skip(Omit),
            "namespace" => {
                self.namespace = cursor.plain_string()?;
                return Some(Keep);
            }
            _ => return cursor.skip(Keep),
        }
        Some(Omit)
    }

    fn read_spec(&mut self, key: &str, cursor: &mut Cursor<'a>) -> Option<Retention> {
        match key {
            "nodeName" => {
                self.node_name = cursor.plain_string()?;
                Some(Omit)
            }
            "containers" | "initContainers" => cursor.elements(read_container).map(|()| Keep),
            "volumes" => cursor.elements(read_volume).map(|()| Keep),
            _ => cursor.skip(Keep),
        }
    }
}

fn read_container(cursor: &mut Cursor<'_>) -> Option<Retention> {
    cursor.members(|key, cursor| cursor.skip(if matches!(key, "volumeMounts" | "env") { Omit } else { Keep }))?;
    Some(Keep)
}

fn read_volume(cursor: &mut Cursor<'_>) -> Option<Retention> {
    let mut has_other_source = false;
    cursor.members(|key, cursor| {
        has_other_source |= !matches!(key, "name" | "projected");
        cursor.skip(Keep)
    })?;
    Some(if has_other_source { Keep } else { Omit })
}

/// What the most recently used texts were decoded to.
pub struct DecodedTexts<T>(Mutex<Generations<T>>);

/// The hash has no key: a generation is too small for chosen collisions to cost much.
struct Generations<T> {
    young: FxHashMap<Box<str>, Arc<T>>,
    young_bytes: usize,
    old: FxHashMap<Box<str>, Arc<T>>,
}

impl<T> Default for DecodedTexts<T> {
    fn default() -> DecodedTexts<T> {
        DecodedTexts::new()
    }
}

impl<T> DecodedTexts<T> {
    pub const fn new() -> DecodedTexts<T> {
        let young = FxHashMap::with_hasher(FxBuildHasher);
        let old = FxHashMap::with_hasher(FxBuildHasher);
        DecodedTexts(Mutex::new(Generations { young, young_bytes: 0, old }))
    }

    /// Returns the value of a text. The result of `decode` must depend on nothing but the text.
    pub fn get(&self, text: &str, decode: impl FnOnce(&str) -> Option<T>) -> Option<Arc<T>> {
        let mut state = self.0.lock();
        if let Some(value) = state.young.get(text) {
            return Some(value.clone());
        }
        let (text, value) = match state.old.remove_entry(text) {
            Some(entry) => entry,
            None => (text.into(), Arc::new(decode(text)?)),
        };
        if state.young_bytes >= GENERATION_BYTES {
            (state.old, state.young_bytes) = (std::mem::take(&mut state.young), 0);
        }
        state.young_bytes += text.len();
        state.young.insert(text, value.clone());
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn siblings_and_versions_have_the_same_shared_text() {
        let shared = json!({
            "kind": "Pod", "metadata": {"namespace": "n", "labels": {"name": "a"}, "finalizers": ["f"]},
            "spec": {"containers": [{"name": "c"}], "volumes": [{"name": "v", "emptyDir": {}}], "priority": 1},
        });
        let mut pod = shared.clone();
        let own = json!({
            "name": "web-1", "uid": "u", "resourceVersion": "7", "generation": 2, "managedFields": [{}],
            "creationTimestamp": "c", "deletionTimestamp": "d", "deletionGracePeriodSeconds": 30,
        });
        pod["metadata"].as_object_mut().unwrap().extend(own.as_object().unwrap().clone());
        pod["spec"]["nodeName"] = json!("node");
        pod["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "token-1"}]);
        pod["spec"]["volumes"].as_array_mut().unwrap().push(json!({"name": "token-1", "projected": {}}));
        pod["status"] = json!({"phase": "Running"});
        let text = pod.to_string();
        let mut status = "";
        let parts = PodText::parse(&text, |cursor| cursor.value().map(|text| status = text)).unwrap();
        assert_eq!(parts.shared.parse::<Value>().unwrap(), shared);
        assert_eq!((parts.namespace, parts.node_name, status), ("n", "node", r#"{"phase":"Running"}"#));
        assert_eq!(parts.metadata("".into()), serde_json::from_value::<ObjectMeta>(own).unwrap());
        for unusual in [format!("{pod:#}"), format!("{text}x"), text.replace("web-1", "web\\u002d1")] {
            assert!(PodText::parse(&unusual, |cursor| cursor.value().map(drop)).is_none(), "{unusual}");
        }
    }

    #[test]
    fn texts_are_decoded_again_only_after_a_long_time_without_use() {
        let texts = DecodedTexts::new();
        let mut decoded = Vec::new();
        let mut get = |text: &str| {
            let decode = |text: &str| {
                decoded.extend((text.len() < 10).then(|| text.to_string()));
                Some(text.len())
            };
            assert_eq!(texts.get(text, decode).as_deref(), Some(&text.len()));
        };
        get("rare");
        for at in 0..12 {
            get("often");
            get(&"x".repeat(GENERATION_BYTES / 4 + at));
        }
        get("rare");
        assert_eq!(decoded, ["rare", "often", "rare"]);
    }
}
