//! An ordinary deletion reads few members of the cached object. The rest is copied as text.

use bytes::Bytes;
use kelson_wire::store::Object;
use serde_json::{Map, Value};

use super::FastPath;
use crate::admission::{Attributes, Operation, Steps};
use crate::handlers::{Deleted, DeletionMarks, check_preconditions};
use crate::json_scan;
use crate::kinds::{self, DeletionStep, GraceInputs};
use crate::request::{ApiRequest, DeleteOptions};

/// The outline for admission, and the allocations of a Service.
const TREE: [[&str; 2]; 9] = [
    ["metadata", "name"],
    ["metadata", "namespace"],
    ["metadata", "uid"],
    ["spec", "clusterIP"],
    ["spec", "clusterIPs"],
    ["spec", "healthCheckNodePort"],
    ["spec", "nodeName"],
    ["spec", "ports"],
    ["spec", "type"],
];

/// Largest object that is deleted by its outline, in bytes. Its marks cannot make it too large to be stored.
const MAX_SIZE: usize = 256 << 10;

/// A deletion that only has to be written.
pub(crate) struct Plan {
    /// As the watch cache has it. Its revision guards the write.
    pub object: Object,
    pub result: Deleted,
    /// Whether the result is stored before the object is removed.
    pub is_marked_first: bool,
    /// The members in [`TREE`], or null if nothing reads them.
    pub tree: Value,
}

/// Plans the deletion of a cached object. `None` if it is refused, changes nothing, or needs the whole object.
pub(crate) fn plan(request: &ApiRequest<'_>, namespace: &str, name: &str, options: &DeleteOptions) -> Option<Plan> {
    let resource = request.resource();
    let object = cached(request, namespace, name)?;
    let tree = admitted_tree(request, name, &object, options)?;
    let outline = Outline::read(&object.value)?;
    check_preconditions(resource, name, options, outline.uid, object.mod_revision).ok()?;

    let grace = || (kinds::hooks(resource).grace_period)(options, outline.grace_inputs());
    let (bytes, gone) = match outline.marks.next_step(resource, options, grace) {
        DeletionStep::Leave => return None,
        DeletionStep::Mark(marks) => (outline.text_with(&marks)?, false),
        DeletionStep::Remove if resource.strategy.graceful => {
            (outline.text_with(&outline.marks.last_state(resource))?, true)
        }
        DeletionStep::Remove => (object.value.clone(), true),
    };
    let result = Deleted { bytes, revision: object.mod_revision, uid: outline.uid.to_owned(), gone };
    let is_marked_first = gone && outline.marks.precede_removal(resource);
    Some(Plan { object, result, is_marked_first, tree })
}

/// [`Plan::tree`], if admission accepts the deletion.
fn admitted_tree(request: &ApiRequest<'_>, name: &str, object: &Object, options: &DeleteOptions) -> Option<Value> {
    let mut attributes = Attributes::new(request, Operation::Delete, false);
    attributes.name = name.into();
    let checks = Steps::of(&attributes).on_outline(&attributes)?;
    if checks.is_empty() && !kinds::is_service(request.resource()) {
        return Some(Value::Null);
    }

    let tree = tree(&object.value)?;
    let mut attributes = Attributes::existing(request, Operation::Delete, (&tree, object.mod_revision), false);
    attributes.delete_options = Some(options);
    let is_accepted = checks.accept(&attributes, &tree);
    is_accepted.then_some(tree)
}

/// The object as the watch cache has it, with the resource version in its text. `None` for the kinds whose deletion
/// needs more than an outline.
fn cached(request: &ApiRequest<'_>, namespace: &str, name: &str) -> Option<Object> {
    let resource = request.resource();
    if !request.fast_paths.is_on(FastPath::Deletion)
        || resource.codec.is_some()
        || kinds::hooks(resource).delete.is_some()
    {
        return None;
    }
    let entry = request.cache().get(resource.key(namespace, name).as_bytes())?;
    // An object that can no longer be decrypted is not deleted.
    if request.cluster.stores.is_encrypted(&entry.key) {
        return None;
    }
    let value = (entry.size() <= MAX_SIZE.min(request.cluster.config.max_body)).then(|| entry.object())?;
    Some(Object { key: entry.key.clone(), value, mod_revision: entry.revision, create_revision: 0, lease: entry.lease })
}

/// The members in [`TREE`].
fn tree(text: &[u8]) -> Option<Value> {
    let mut found = [const { 0..0 }; TREE.len()];
    json_scan::find_all(text, 0, &|path, depth| TREE[path].get(depth).copied(), &mut found);
    let mut tree = Value::Object(Map::new());
    for ([parent, name], range) in TREE.into_iter().zip(found).filter(|(_, range)| !range.is_empty()) {
        tree[parent][name] = serde_json::from_slice(&text[range]).ok()?;
    }
    Some(tree)
}

/// The metadata of an object, read in one pass.
struct Outline<'a> {
    marks: DeletionMarks,
    uid: &'a str,
    text: &'a [u8],
    /// Where the members of `metadata` begin and end.
    start: usize,
    end: usize,
    /// Name and value of each member other than the marks and the resource version.
    others: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Outline<'a> {
    /// `None` for metadata in an unusual form.
    fn read(text: &'a [u8]) -> Option<Outline<'a>> {
        let metadata = json_scan::value_start(text, 0, "metadata").filter(|at| text.get(*at) == Some(&b'{'))?;
        let mut marks = [const { Value::Null }; 4];
        let mut uid = "";
        let mut end = metadata + 1;
        let mut others = Vec::with_capacity(12);
        for (name, range) in json_scan::members(text, metadata) {
            end = range.end;
            let value = text.get(range)?;
            if let Some(at) = DeletionMarks::NAMES.iter().position(|mark| mark.as_bytes() == name) {
                marks[at] = serde_json::from_slice(value).ok()?;
            } else if name != b"resourceVersion" {
                others.push((name, value));
            }
            if name == b"uid" {
                uid = json_scan::scalar(value).filter(|_| value.starts_with(b"\""))?;
            }
        }
        Some(Outline { marks: DeletionMarks::new(marks), uid, text, start: metadata + 1, end, others })
    }

    /// Scans the rest of the object, which only the first deletion of a pod needs.
    fn grace_inputs(&self) -> GraceInputs<'a> {
        const PATHS: [[&str; 2]; 3] =
            [["spec", "nodeName"], ["spec", "terminationGracePeriodSeconds"], ["status", "phase"]];
        let text = self.text;
        let mut found = [const { 0..0 }; PATHS.len()];
        json_scan::find_all(text, 0, &|path, depth| PATHS[path].get(depth).copied(), &mut found);
        let [node, grace, phase] = found.map(|range| &text[range]);
        GraceInputs {
            has_node: node.starts_with(b"\"") && node.len() > 2,
            own_grace: serde_json::from_slice(grace).ok(),
            phase: json_scan::scalar(phase).unwrap_or_default(),
        }
    }

    /// The text to store for the object with other marks.
    fn text_with(&self, marks: &DeletionMarks) -> Option<Bytes> {
        let mut written = Vec::with_capacity(self.text.len() + 96);
        written.extend_from_slice(&self.text[..self.start]);
        let begin = |name: &[u8], to: &mut Vec<u8>| {
            to.extend_from_slice(if to.len() == self.start { b"\"" } else { b",\"" });
            to.extend_from_slice(name);
            to.extend_from_slice(b"\":");
        };
        let mut marks = marks.members().peekable();
        for other in self.others.iter().map(Some).chain([None]) {
            while let Some((name, value)) = marks.next_if(|(own, _)| other.is_none_or(|next| own.as_bytes() < next.0)) {
                begin(name.as_bytes(), &mut written);
                serde_json::to_writer(&mut written, value).ok()?;
            }
            if let Some((name, value)) = other {
                begin(name, &mut written);
                written.extend_from_slice(value);
            }
        }
        written.extend_from_slice(&self.text[self.end..]);
        Some(written.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_outline_of_each_combination_of_members_reads_and_writes_like_the_tree() {
        let members = [
            ("metadata", "annotations", json!({"uid": "\"finalizers\":"})),
            ("metadata", "deletionTimestamp", json!("2026-01-01T00:00:00Z")),
            ("metadata", "finalizers", json!(["a/b"])),
            ("metadata", "generateName", json!("p-")),
            ("metadata", "resourceVersion", json!("7")),
            ("metadata", "uid", json!("u")),
            ("spec", "nodeName", json!("n")),
            ("spec", "terminationGracePeriodSeconds", json!(-3)),
            ("status", "phase", json!("Failed")),
        ];
        let marks = DeletionMarks::new([json!(5), json!("2026-01-02T00:00:00Z"), Value::Null, json!(2)]);
        for chosen in 0..1_u32 << members.len() {
            let mut object = json!({"metadata": {}, "spec": {"nodeName": ""}});
            for (_, (parent, name, value)) in members.iter().enumerate().filter(|(at, _)| chosen & (1 << at) != 0) {
                object[*parent][*name] = value.clone();
            }
            let text = object.to_string();
            let outline = Outline::read(text.as_bytes()).unwrap();
            assert!(outline.marks == DeletionMarks::of(&object), "{text}");
            assert_eq!(outline.uid, object["metadata"]["uid"].as_str().unwrap_or_default());
            assert_eq!(outline.grace_inputs(), GraceInputs::of(&object));
            object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
            assert_eq!(outline.text_with(&marks).unwrap(), marks.written_to(&object).unwrap().to_string());
        }
    }
}
