//! `metadata.managedFields`: which manager set which fields.

use std::collections::HashMap;

use kelson_kinds::validate::read::text;
use kelson_kinds::validate::{Errors, Path};
use kelson_tree::{Map, Value, json};

use super::compare::Changes;
use super::set::{FieldSet, go_json};
use crate::registry::{ObjectType, Resource};

/// The member of `metadata`.
const MEMBER: &str = "managedFields";
/// Managers that update at most; older ones are merged.
pub const MAX_UPDATERS: usize = 10;
/// The manager of merged entries.
const OLD_UPDATES: &str = "ancient-changes";
/// Bytes of a manager's name at most.
pub const MAX_NAME: usize = 128;
/// Bytes of a subresource's name at most.
const MAX_SUBRESOURCE: usize = 256;

/// The writer of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    pub name: String,
    /// Whether it applies configurations; the others update.
    pub applies: bool,
    pub api_version: String,
    pub subresource: String,
}

impl Manager {
    /// What makes managers the same. An applier stays the same one in another version.
    fn identity(&self) -> (&str, bool, &str, &str) {
        (&self.name, self.applies, if self.applies { "" } else { &self.api_version }, &self.subresource)
    }

    fn operation(&self) -> &'static str {
        if self.applies { "Apply" } else { "Update" }
    }

    /// The key by which kube-apiserver orders managers in messages: their identity as JSON text.
    pub fn sort_key(&self) -> String {
        let (name, _, api_version, subresource) = self.identity();
        let end = if subresource.is_empty() { "}".into() } else { format!(",{subresource}") };
        format!("{},{},{api_version}\"{end}", go_json(&name.into()), self.operation())
    }

    /// The manager in messages.
    pub fn shown(&self) -> String {
        let mut text = format!("{:?}", self.name);
        if !self.subresource.is_empty() {
            text += &format!(" with subresource {:?}", self.subresource);
        }
        if !self.applies {
            text += &format!(" using {}", self.api_version);
        }
        text
    }
}

/// One entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub manager: Manager,
    /// The time of the manager's last change of the object.
    pub time: Option<String>,
    pub fields: FieldSet,
}

impl Entry {
    /// The order of entries: appliers first, then by time.
    pub fn order(&self) -> (bool, Option<&str>, [&str; 3]) {
        let Manager { name, applies, api_version, subresource } = &self.manager;
        (!applies, self.time.as_deref(), [name, api_version, subresource])
    }

    /// Reads the entry at an index of the list.
    ///
    /// # Errors
    /// It is malformed.
    pub fn parse(entry: &Value, index: usize) -> Result<Entry, String> {
        let applies = match text(entry, "operation") {
            "Apply" => true,
            "Update" => false,
            _ => return Err("operation must be `Apply` or `Update`".into()),
        };
        match (text(entry, "apiVersion"), text(entry, "fieldsType")) {
            ("", _) => return Err("apiVersion must not be empty".into()),
            (_, "FieldsV1") => {}
            (_, "") => return Err(format!("missing fieldsType in managed fields entry {index}")),
            (_, other) => return Err(format!("invalid fieldsType {other:?} in managed fields entry {index}")),
        }
        let [name, api_version, subresource] =
            ["manager", "apiVersion", "subresource"].map(|at| text(entry, at).into());
        Ok(Entry {
            manager: Manager { name, applies, api_version, subresource },
            time: entry["time"].as_str().map(String::from),
            fields: FieldSet::parse(&entry["fieldsV1"]).map_err(|why| format!("error decoding set: {why}"))?,
        })
    }

    pub fn into_json(self) -> Value {
        let operation = self.manager.operation().to_string();
        let Manager { name, api_version, subresource, .. } = self.manager;
        let texts = [
            ("apiVersion", api_version),
            ("fieldsType", "FieldsV1".into()),
            ("manager", name),
            ("operation", operation),
            ("subresource", subresource),
            ("time", self.time.unwrap_or_default()),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name, text.into()));
        texts.chain([("fieldsV1", self.fields.into_json())]).collect()
    }
}

/// The entries of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagedFields(pub Vec<Entry>);

impl ManagedFields {
    /// Reads `metadata.managedFields`. Of several entries of one manager the last one counts.
    ///
    /// # Errors
    /// An entry is malformed.
    pub fn parse(list: Option<&Value>) -> Result<ManagedFields, String> {
        let list = list.and_then(Value::as_array).map_or(&[][..], Vec::as_slice).iter().enumerate();
        let mut entries = list.map(|(index, entry)| Entry::parse(entry, index)).collect::<Result<Vec<_>, _>>()?;
        entries.reverse();
        entries.sort_by(|left, right| left.manager.identity().cmp(&right.manager.identity()));
        entries.dedup_by(|left, right| left.manager.identity() == right.manager.identity());
        Ok(ManagedFields(entries))
    }

    /// Sets `metadata.managedFields` of an object that has none.
    pub fn write(mut self, object: &mut Value) {
        self.0.sort_by(|left, right| left.order().cmp(&right.order()));
        let has_entries = !self.0.is_empty();
        let list: Value = self.0.into_iter().map(Entry::into_json).collect();
        put_entries(object, has_entries.then_some(list));
    }

    /// The time in the entry of a manager.
    pub fn time_of(&self, manager: &Manager) -> Option<String> {
        self.0.iter().find(|entry| entry.manager.identity() == manager.identity())?.time.clone()
    }

    /// Takes the entry of a manager out.
    pub fn take(&mut self, manager: &Manager) -> Option<Entry> {
        let at = self.0.iter().position(|entry| entry.manager.identity() == manager.identity())?;
        Some(self.0.remove(at))
    }

    /// Adds an entry unless it has no fields.
    pub fn insert(&mut self, entry: Entry) {
        if !entry.fields.is_empty() {
            self.0.push(entry);
        }
    }

    /// Takes changed fields away from the managers of an API version.
    pub fn release(&mut self, api_version: &str, changes: &Changes) {
        for entry in self.0.iter_mut().filter(|entry| entry.manager.api_version == api_version) {
            entry.fields.subtract(&changes.written);
            entry.fields.subtract(&changes.removed);
        }
        self.0.retain(|entry| !entry.fields.is_empty());
    }

    /// Gives further fields to a manager.
    pub fn assign(&mut self, manager: &Manager, mut fields: FieldSet, time: Option<String>) {
        if !fields.is_empty() {
            fields.add(self.take(manager).map(|entry| entry.fields).unwrap_or_default());
            self.0.push(Entry { manager: manager.clone(), time, fields });
        }
    }

    /// Merges the oldest entries of updates, within each API version, until at most [`MAX_UPDATERS`] are left.
    pub fn limit(&mut self) {
        let mut excess = self.0.iter().filter(|entry| !entry.manager.applies).count().saturating_sub(MAX_UPDATERS);
        if excess == 0 {
            return;
        }
        let mut updaters: Vec<Entry> = self.0.extract_if(.., |entry| !entry.manager.applies).collect();
        updaters.sort_by_cached_key(|entry| (entry.time.clone(), entry.manager.sort_key()));
        let is_merged = |entry: &Entry| entry.manager.name == OLD_UPDATES && entry.manager.subresource.is_empty();
        // The position of the entry that absorbs the others of its version: an earlier result, or else the oldest.
        let mut targets: HashMap<String, usize> = HashMap::new();
        for entry in updaters.extract_if(.., |entry| is_merged(entry)).collect::<Vec<_>>() {
            targets.insert(entry.manager.api_version.clone(), self.0.len());
            self.0.push(entry);
        }
        let mut absorbed: HashMap<usize, Vec<FieldSet>> = HashMap::new();
        for entry in updaters {
            match targets.get(&entry.manager.api_version).filter(|_| excess > 0) {
                Some(&at) => {
                    let target = &mut self.0[at];
                    target.manager = Manager { name: OLD_UPDATES.into(), subresource: String::new(), ..entry.manager };
                    target.time = entry.time;
                    absorbed.entry(at).or_default().push(entry.fields);
                    excess -= 1;
                }
                None => {
                    targets.insert(entry.manager.api_version.clone(), self.0.len());
                    self.0.push(entry);
                }
            }
        }
        for (at, sets) in absorbed {
            self.0[at].fields.add_all(sets);
        }
    }
}

/// `metadata.managedFields` of an object.
pub fn entries(object: &Value) -> Option<&Value> {
    object.get("metadata")?.get(MEMBER)
}

/// Takes `metadata.managedFields` out of an object.
pub fn take_entries(object: &mut Value) -> Option<Value> {
    object.get_mut("metadata")?.as_object_mut()?.remove(MEMBER)
}

/// Replaces `metadata.managedFields` of an object.
pub fn put_entries(object: &mut Value, list: Option<Value>) {
    match (list, object.as_object_mut()) {
        (Some(list), Some(members)) => {
            let metadata = members.entry("metadata").or_insert(Value::Null);
            if metadata.is_null() || metadata.is_object() {
                metadata[MEMBER] = list;
            }
        }
        _ => drop(take_entries(object)),
    }
}

/// The reason why the entries of an object cannot be read.
pub fn decode_error(object: &Value) -> Option<String> {
    ManagedFields::parse(entries(object)).err()
}

/// Whether a client asks for the removal of all entries.
pub fn is_reset(list: &Value) -> bool {
    matches!(list.as_array().map(Vec::as_slice), Some([Value::Object(entry)]) if entry.is_empty())
}

/// Rewrites an empty list of entries, which normalization would drop, to the other form of a reset. Custom resources
/// have only that one.
pub fn mark_reset(resource: &Resource, object: &mut Value) {
    let is_empty = entries(object).and_then(Value::as_array).is_some_and(Vec::is_empty);
    if is_empty && matches!(resource.object, ObjectType::BuiltIn(_)) {
        put_entries(object, Some(json!([{}])));
    }
}

/// The violations of the limits of entries, which clients and webhooks can write.
pub fn check_entries(object: &Value) -> Errors {
    let mut errors = Errors::default();
    let metadata = Path::ROOT.field("metadata");
    let list = metadata.field(MEMBER);
    for (index, entry) in entries(object).and_then(Value::as_array).into_iter().flatten().enumerate() {
        let path = list.index(index);
        check_manager_name(text(entry, "manager"), &path.field("manager"), &mut errors);
        if text(entry, "subresource").len() > MAX_SUBRESOURCE {
            errors.too_long(&path.field("subresource"), MAX_SUBRESOURCE);
        }
    }
    errors
}

/// Whether a character may be part of a manager's name: no control, format or private character, and no other space
/// than that of ASCII.
pub fn is_printable(character: char) -> bool {
    let is_invisible = matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{e000}'..='\u{f8ff}' | '\u{feff}' | '\u{e0000}'..='\u{e00ff}' | '\u{f0000}'..);
    character == ' ' || !(character.is_control() || character.is_whitespace() || is_invisible)
}

/// Checks the length and the characters of a manager's name.
pub fn check_manager_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    if name.len() > MAX_NAME {
        return errors.too_long(path, MAX_NAME);
    }
    for (at, character) in name.char_indices().filter(|(_, character)| !is_printable(*character)) {
        errors.invalid(path, name, format!("invalid character U+{:04X} (at position {at})", u32::from(character)));
    }
}

/// Restores the entries of the stored object if their times are the only change, so that nothing is written.
pub fn keep_times(old: &Value, new: &mut Value) {
    let (Some(Value::Array(stored)), Some(Value::Array(current))) = (entries(old), entries(new)) else { return };
    let is_same = stored.len() == current.len()
        && equal_except(old, new, "metadata")
        && equal_except(&old["metadata"], &new["metadata"], MEMBER)
        && by_manager(stored).into_iter().zip(by_manager(current)).all(|(old, new)| equal_except(old, new, "time"));
    if is_same {
        put_entries(new, entries(old).cloned());
    }
}

/// Entries in an order that does not depend on their times.
fn by_manager(list: &[Value]) -> Vec<&Value> {
    let mut sorted: Vec<&Value> = list.iter().collect();
    sorted.sort_by_key(|&entry| ["manager", "operation", "apiVersion", "subresource"].map(|name| text(entry, name)));
    sorted
}

fn equal_except(left: &Value, right: &Value, ignored: &str) -> bool {
    let [left, right] = [left, right]
        .map(|value| value.as_object().into_iter().flat_map(Map::iter).filter(move |(name, _)| *name != ignored));
    left.eq(right)
}
