//! Turns writes into steps that work in another cluster, where uids and resource versions differ.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kelson_common::json_value::remove_nulls;
use kelson_objects::Object;
use kelson_objects::documents::{PartialObjectMetadata, PartialObjectMetadataList};
use kelson_wire::kube::PatchKind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// Objects that are created within this time of each other are one step, as those of one file.
const SAME_STEP: Duration = Duration::from_millis(200);
/// The fields of `metadata` that mean the same in each run, apart from the object's name.
const METADATA: [&str; 3] = ["labels", "annotations", "finalizers"];
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const OWNERS: &str = "/metadata/ownerReferences";
const APPLY: &str = "application/apply-patch";
const PATCH_KEYS: [(PatchKind, &str); 3] =
    [(PatchKind::Json, "json"), (PatchKind::Merge, "merge"), (PatchKind::Strategic, "strategic")];

/// A successful request. Absent parts are empty.
#[derive(Clone)]
pub(super) struct Write {
    pub at: Instant,
    pub verb: &'static str,
    pub group: String,
    pub version: String,
    pub resource: String,
    pub kind: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    pub media_type: String,
    pub manager: String,
    /// The policy of a deletion, if it is in the query.
    pub propagation: String,
    pub body: Value,
    /// The whole object before the request, or the list of a collection.
    pub before: Value,
}

impl Write {
    /// The deletion of a collection becomes that of each member.
    pub fn of_each_object(mut self) -> Vec<Write> {
        if self.verb != "deletecollection" {
            return vec![self];
        }
        let list = PartialObjectMetadataList::from(self.before.take());
        let of_member = |member: &PartialObjectMetadata| {
            let name = member.metadata().name().into();
            Write { verb: "delete", name, before: member.json().clone(), ..self.clone() }
        };
        list.items().iter().map(of_member).collect()
    }

    /// `KIND/NAME`, as steps take it.
    fn object(&self) -> String {
        format!("{}/{}", format!("{}.{}", self.resource, self.group).trim_end_matches('.'), self.name)
    }

    /// The body as an object for `apply`.
    fn manifest(&self) -> Value {
        let mut object = portable(&self.body, false);
        remove_nulls(&mut object);
        let version = format!("{}/{}", self.group, self.version);
        let typed = PartialObjectMetadata::of_mut(&mut object);
        typed.set_api_version(version.trim_start_matches('/'));
        typed.set_kind(self.kind.as_str());
        typed.metadata_mut().set_name(self.name.as_str());
        if !self.namespace.is_empty() && self.resource != "namespaces" {
            typed.metadata_mut().set_namespace(self.namespace.as_str());
        }
        object
    }

    /// The key and the body of a patch with the same effect.
    fn patch(&self) -> (&'static str, Value) {
        let has_status = self.subresource == "status";
        let sent = PATCH_KEYS.into_iter().find(|(kind, _)| self.media_type.starts_with(kind.media_type()));
        match sent {
            Some((PatchKind::Json, key)) => {
                let is_local = |path: &Value| *path == "/metadata/resourceVersion" || *path == "/metadata/uid";
                let operations = self.body.as_array().into_iter().flatten().filter(|one| !is_for_owners(one));
                (key, operations.filter(|operation| !operation.get("path").is_some_and(is_local)).cloned().collect())
            }
            Some((_, key)) => (key, portable(&self.body, has_status)),
            // Go omits a count of zero.
            None if self.subresource == "scale" => {
                ("merge", json!({"spec": {"replicas": self.body.pointer("/spec/replicas").unwrap_or(&json!(0))}}))
            }
            None if self.verb == "update" => {
                ("merge", difference(&portable(&self.before, has_status), &portable(&self.body, has_status)))
            }
            // An apply of a part, which must leave the other fields alone.
            None => {
                let mut part = portable(&self.body, has_status);
                remove_nulls(&mut part);
                (if self.group.is_empty() || self.group == "apps" { "strategic" } else { "merge" }, part)
            }
        }
    }

    /// Whether the body gives the object other owners, or none.
    fn changes_owners(&self) -> bool {
        if let Some(operations) = self.body.as_array() {
            return operations.iter().any(is_for_owners);
        }
        let sent = self.body.pointer(OWNERS);
        let is_stated = sent.is_some() || self.verb == "update";
        let stored = self.before.pointer(OWNERS).and_then(Value::as_array).filter(|owners| !owners.is_empty());
        let new = sent.and_then(Value::as_array).filter(|owners| !owners.is_empty());
        self.subresource.is_empty() && is_stated && new != stored
    }

    fn deletion(&self) -> Value {
        let policy = self.body.get("propagationPolicy").and_then(Value::as_str).unwrap_or(&self.propagation);
        match policy {
            "Foreground" | "Orphan" => json!({"object": self.object(), "cascade": policy.to_lowercase()}),
            _ => self.object().into(),
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(in crate::check) struct Recording {
    pub steps: Vec<Value>,
    /// What the steps lack.
    pub remarks: Vec<String>,
}

/// What the test has last done with an object as a whole.
#[derive(PartialEq)]
enum History {
    Created,
    /// With this field manager.
    Applied(String),
    Deleted,
}

struct Converter<'a> {
    namespace: &'a str,
    recording: Recording,
    /// By namespace and `KIND/NAME`.
    objects: HashMap<(String, String), History>,
    /// When the last object was created, if that was the last write.
    last_creation: Option<Instant>,
}

/// `namespace` is that of the scenario.
pub(super) fn convert(writes: Vec<Write>, namespace: &str) -> Recording {
    let mut converter =
        Converter { namespace, recording: Recording::default(), objects: HashMap::new(), last_creation: None };
    writes.iter().for_each(|write| converter.add(write));
    converter.recording
}

impl Converter<'_> {
    fn add(&mut self, write: &Write) {
        let namespace = if write.resource == "namespaces" { "" } else { &write.namespace };
        let key = (namespace.to_owned(), write.object());
        let history = self.objects.get(&key);
        let is_whole = write.subresource.is_empty();
        let is_apply = write.media_type.starts_with(APPLY);
        let is_new = is_whole && write.before.is_null() && write.verb != "delete";
        let is_generated = !PartialObjectMetadata::of(&write.before).metadata().generate_name().is_empty();
        // The pods of a StatefulSet have a `generateName`, too, but also an ordinal.
        let has_ordinal = write.name.rsplit('-').next().is_some_and(|end| end.len() < 5 && end.parse::<u16>().is_ok());
        let is_terminating = PartialObjectMetadata::of(&write.before).metadata().deletion_timestamp().is_some();
        let is_unrepeatable =
            write.verb == "create" || matches!(&*write.subresource, "proxy" | "approval" | "finalize");

        if is_generated && !has_ordinal && history.is_none() {
            self.remark(format!("No step has the {} of {}, whose name is generated.", write.verb, write.object()));
        } else if is_new {
            if history == Some(&History::Deleted) {
                self.push(write, "wait", json!({"object": write.object(), "absent": true}));
            }
            self.create(write);
            self.objects.insert(key, if is_apply { History::Applied(write.manager.clone()) } else { History::Created });
        } else if write.verb == "delete" || write.subresource == "eviction" {
            // A run settles after each step, so the object of a second deletion is gone by then.
            if !is_terminating {
                self.push(write, "delete", write.deletion());
            }
            self.objects.insert(key, History::Deleted);
        } else if is_unrepeatable {
            self.remark(format!("No step has the {} of {}.", write.subresource, write.object()));
        } else if is_whole && is_apply && history == Some(&History::Applied(write.manager.clone())) {
            self.push(write, "apply", write.manifest());
        } else {
            self.patch(write);
        }
        if write.changes_owners() {
            self.remark(format!("No step sets the owners of {}, whose uids differ in each run.", write.object()));
        }
    }

    fn create(&mut self, write: &Write) {
        let is_close = self.last_creation.is_some_and(|earlier| write.at - earlier < SAME_STEP);
        match self.recording.steps.last_mut().and_then(|step| step.get_mut("apply")).filter(|_| is_close) {
            Some(Value::Array(objects)) => objects.push(write.manifest()),
            Some(first) => *first = json!([first.take(), write.manifest()]),
            None => self.push(write, "apply", write.manifest()),
        }
        self.last_creation = Some(write.at);
    }

    fn patch(&mut self, write: &Write) {
        let (key, body) = write.patch();
        if body == json!({}) || body == json!([]) {
            return;
        }
        let mut patch = Map::from_iter([("object".to_owned(), write.object().into()), (key.to_owned(), body)]);
        if !write.group.is_empty() {
            patch.insert("version".into(), write.version.as_str().into());
        }
        if !write.subresource.is_empty() {
            patch.insert("subresource".into(), write.subresource.as_str().into());
        }
        self.push(write, "patch", patch.into());
    }

    fn push(&mut self, write: &Write, action: &str, value: Value) {
        let mut step = Map::from_iter([(action.to_owned(), value)]);
        let is_elsewhere = !["", self.namespace].contains(&write.namespace.as_str()) && write.resource != "namespaces";
        if is_elsewhere && action != "apply" {
            step.insert("namespace".into(), write.namespace.as_str().into());
        }
        self.recording.steps.push(step.into());
        self.last_creation = None;
    }

    fn remark(&mut self, text: String) {
        if !self.recording.remarks.contains(&text) {
            self.recording.remarks.push(text);
        }
    }
}

/// Whether an operation of a JSON patch concerns owner references.
fn is_for_owners(operation: &Value) -> bool {
    operation.get("path").and_then(Value::as_str).is_some_and(|path| path.starts_with(OWNERS))
}

/// An object or a patch without what the API server sets. It has only the status, or all but that.
fn portable(object: &Value, has_status: bool) -> Value {
    let mut fields = object.as_object().cloned().unwrap_or_default();
    fields.retain(|key, _| (key == "status") == has_status && key != "apiVersion" && key != "kind");
    if let Some(Value::Object(mut metadata)) = fields.remove("metadata") {
        // A directive of a strategic patch ends with the name of its list.
        metadata.retain(|key, _| METADATA.iter().any(|kept| key.ends_with(kept)));
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.remove(LAST_APPLIED);
        }
        metadata.retain(|_, value| *value != json!({}));
        if !metadata.is_empty() {
            fields.insert("metadata".into(), metadata.into());
        }
    }
    fields.into()
}

/// The merge patch from one state to another.
fn difference(before: &Value, after: &Value) -> Value {
    let (Some(old), Some(new)) = (before.as_object(), after.as_object()) else { return after.clone() };
    let mut patch = Map::new();
    for (key, value) in old.iter().filter(|(key, _)| !new.contains_key(*key)) {
        // `metadata` is absent only because nothing of it is left.
        patch.insert(key.clone(), if key == "metadata" { difference(value, &json!({})) } else { Value::Null });
    }
    for (key, value) in new {
        let earlier = old.get(key).unwrap_or(&Value::Null);
        if earlier != value {
            patch.insert(key.clone(), difference(earlier, value));
        }
    }
    patch.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(verb: &'static str, before: Value, body: Value) -> Write {
        Write {
            at: Instant::now(),
            verb,
            group: "example.com".into(),
            version: "v1".into(),
            resource: "shops".into(),
            kind: "Shop".into(),
            subresource: String::new(),
            namespace: "default".into(),
            name: "a".into(),
            media_type: "application/json".into(),
            manager: String::new(),
            propagation: String::new(),
            body,
            before,
        }
    }

    #[test]
    fn an_update_becomes_the_patch_of_what_the_test_has_changed() {
        let metadata = json!({"resourceVersion": "5", "finalizers": ["x"], "labels": {"a": "b"}});
        let before = json!({"metadata": metadata, "spec": {"size": 1, "open": true, "city": "c"}, "status": {"n": 1}});
        let after =
            json!({"metadata": {"resourceVersion": "5", "finalizers": ["x"]}, "spec": {"size": 2, "city": "c"}});
        let writes = vec![write("update", before.clone(), after), write("update", before.clone(), before)];

        let merge = json!({"metadata": {"labels": null}, "spec": {"size": 2, "open": null}});
        let expected = json!({"patch": {"object": "shops.example.com/a", "version": "v1", "merge": merge}});
        assert_eq!(convert(writes, "default").steps, [expected]);
    }

    #[test]
    fn an_object_is_created_again_when_it_is_gone() {
        let create =
            write("create", Value::Null, json!({"metadata": {"generateName": "a", "creationTimestamp": null}}));
        let list = json!({"items": [{"metadata": {"name": "a", "generateName": "a"}}]});
        let mut writes = vec![create.clone(), Write { name: "b".into(), ..create.clone() }];
        writes.extend(write("deletecollection", list, json!({"propagationPolicy": "Orphan"})).of_each_object());
        writes.push(create);

        let shop = |name| json!({"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": name, "namespace": "default"}});
        let expected = [
            json!({"apply": [shop("a"), shop("b")]}),
            json!({"delete": {"object": "shops.example.com/a", "cascade": "orphan"}, "namespace": "default"}),
            json!({"wait": {"object": "shops.example.com/a", "absent": true}, "namespace": "default"}),
            json!({"apply": shop("a")}),
        ];
        assert_eq!(convert(writes, "other").steps, expected);
    }

    #[test]
    fn the_deletion_of_a_terminating_object_is_no_step() {
        let present = json!({"metadata": {"name": "a"}});
        let terminating = json!({"metadata": {"name": "a", "deletionTimestamp": "2026-01-02T03:04:05Z"}});
        let writes = vec![write("delete", present, Value::Null), write("delete", terminating, Value::Null)];
        assert_eq!(convert(writes, "default").steps, [json!({"delete": "shops.example.com/a"})]);
    }

    #[test]
    fn a_change_of_owners_is_named_and_is_no_step() {
        let free = json!({"metadata": {"name": "a"}});
        let owned = json!({"metadata": {"name": "a", "ownerReferences": [{"uid": "1"}]}});
        let patch = |kind: PatchKind, body: Value| Write {
            media_type: kind.media_type().into(),
            ..write("patch", free.clone(), body)
        };
        let changes = [
            patch(PatchKind::Merge, owned.clone()),
            patch(PatchKind::Json, json!([{"op": "add", "path": OWNERS, "value": [{"uid": "1"}]}])),
            write("update", owned.clone(), free.clone()),
        ];
        for change in changes {
            let recording = convert(vec![change], "default");
            assert!(recording.steps.is_empty(), "{:?}", recording.steps);
            assert!(recording.remarks[0].starts_with("No step sets the owners of"), "{:?}", recording.remarks);
        }

        assert!(convert(vec![write("update", owned.clone(), owned)], "default").remarks.is_empty());
    }

    #[test]
    fn an_approval_is_named() {
        let pending = json!({"metadata": {"name": "a"}});
        let approved = json!({"status": {"conditions": [{"type": "Approved"}]}});
        let approval = Write { subresource: "approval".into(), ..write("update", pending, approved) };
        assert_eq!(convert(vec![approval], "default").remarks, ["No step has the approval of shops.example.com/a."]);
    }

    #[test]
    fn a_write_that_another_run_cannot_repeat_is_named() {
        let generated = json!({"metadata": {"generateName": "web-"}});
        let delete = |name: &str| Write { name: name.into(), ..write("delete", generated.clone(), Value::Null) };
        let recording = convert(vec![delete("web-x7k2p"), delete("web-0")], "default");
        assert_eq!(recording.steps, [json!({"delete": "shops.example.com/web-0"})]);
        assert_eq!(
            recording.remarks,
            ["No step has the delete of shops.example.com/web-x7k2p, whose name is generated."]
        );
    }
}
