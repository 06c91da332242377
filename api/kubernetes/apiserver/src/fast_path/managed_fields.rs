//! `managedFields` as JSON text. The entries are half of a pod, and a write changes few of their fields. The others are
//! copied without being parsed.

use std::borrow::Cow;

use kelson_wire::kube::timestamp;
use serde_json::Value;

use super::FastPath;
use super::first_fields::{self, MAX_DEPTH, is_plain, write_member};
use crate::admission::{Attributes, Operation, Steps};
use crate::field_manager::compare::{Changes, compare};
use crate::field_manager::managed::{MAX_UPDATERS, Manager};
use crate::field_manager::set::FieldSet;
use crate::field_manager::{FieldManager, SERVER_FIELDS, entries, keep_times, put_entries, take_entries};
use crate::json_scan;
use crate::key_order::sorted;
use crate::request::ApiRequest;

/// Whether the entries can stay out of the trees of a write, as far as its resource and admission are concerned.
pub(crate) fn stay_text(request: &ApiRequest<'_>, operation: Operation) -> bool {
    if !request.fast_paths.is_on(FastPath::ManagedFields) || request.resource().codec.is_some() {
        return false;
    }

    let attributes = Attributes::new(request, operation, false);
    !Steps::of(&attributes).need_entries(&attributes)
}

/// [`FieldManager::update`] for two objects of a built-in kind without their entries. `stored` is the text of those of
/// `live`. Returns the text of the new entries, if there are any.
pub(crate) fn record(
    request: &ApiRequest<'_>,
    stored: Option<&str>,
    live: Option<&Value>,
    new: &Value,
) -> Option<String> {
    request.fast_paths.count(FastPath::ManagedFields);
    let own = FieldManager::of(request);
    let old = live.map_or_else(|| Cow::Owned(own.empty_object()), Cow::Borrowed);
    let now = timestamp::now();
    if live.is_none()
        && let Some(fields) = first_fields::of_object(&old, &sorted(new), own.ty, own.reset)
        && let Some(text) = first_entries(&own, &fields, &now)
    {
        return (fields != "{}").then_some(text);
    }

    let Changes { written, removed } = compare(&old, new, own.ty);
    let changes = Changes { written: own.without_reset(written), removed: own.without_reset(removed) };
    if let Some(text) = rewrite(&own.manager, stored, changes, &now) {
        return (text != "[]").then_some(text);
    }

    let live = live.map(|live| with_entries(live, stored));
    let mut new = new.clone();
    own.update(live.as_ref(), &mut new);
    take_entries(&mut new).map(|list| sorted(&list).to_string())
}

/// The entries of a new object, from the text of its `fieldsV1`. `None` where [`FieldManager::update`] is needed.
pub(super) fn first_entries(own: &FieldManager<'_>, fields: &str, now: &str) -> Option<String> {
    let manager = Some(own.manager.name.as_str()).filter(|name| is_plain(name))?;
    let subresource = &own.manager.subresource;
    let entry = EntryText { fields: fields.into(), manager, applies: false, subresource, time: Some(now) };
    Some(write_all(&[entry], &own.manager.api_version))
}

/// The entries after a change of one scalar. `None` where [`FieldManager::update`] is needed.
pub(super) fn update_field(own: &FieldManager<'_>, stored: &str, path: &[&str]) -> Option<String> {
    let now = timestamp::now();
    with_new_time(&own.manager, stored, path, &now).or_else(|| {
        let changes = Changes { written: FieldSet::of_field(path), removed: FieldSet::default() };
        rewrite(&own.manager, Some(stored), changes, &now)
    })
}

/// The result of [`rewrite`] if the manager has the only entry, and the field is in it.
fn with_new_time(own: &Manager, stored: &str, path: &[&str], now: &str) -> Option<String> {
    let mut rest = stored.strip_prefix('[')?;
    let entry = EntryText::read(&mut rest, &own.api_version)?;
    let mut node = entry.fields.as_bytes();
    for name in path {
        let is_field = |key: &[u8]| key.strip_prefix(b"f:") == Some(name.as_bytes());
        node = &node[json_scan::members(node, 0).find(|(key, _)| is_field(key))?.1];
    }
    let is_own = !own.applies && entry.identity() == (own.name.as_str(), false, own.subresource.as_str());
    (rest == "]" && node == b"{}" && is_own)
        .then(|| write_all(&[EntryText { time: Some(now), ..entry }], &own.api_version))
}

/// A copy of an object, with the entries of a text.
pub(crate) fn with_entries(object: &Value, text: Option<&str>) -> Value {
    let mut copy = object.clone();
    if let Some(text) = text {
        put_entries(&mut copy, serde_json::from_str(text).ok());
    }
    copy
}

/// Whether two texts of entries differ only in their times.
pub(crate) fn differ_by_times(stored: &str, written: &str) -> bool {
    let [old, mut new] = [stored, written].map(|text| with_entries(&Value::Object(Default::default()), Some(text)));
    keep_times(&old, &mut new);
    entries(&new) == entries(&old)
}

/// The fields that a write of the status changes.
pub(super) struct StatusChanges(Changes);

impl StatusChanges {
    pub fn between(own: &FieldManager<'_>, old: &Value, new: &Value) -> StatusChanges {
        let Changes { written, removed } = compare(old, new, own.ty.member("status").0);
        StatusChanges(Changes { written: written.under("status"), removed: removed.under("status") })
    }

    /// Adds the differences between two parts of `metadata`.
    pub fn add_metadata(&mut self, own: &FieldManager<'_>, old: &Value, new: &Value) {
        let Changes { written, removed } = compare(old, new, own.ty.member("metadata").0);
        self.0.written.add(written.under("metadata"));
        self.0.removed.add(removed.under("metadata"));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The text of the entries after the changes. `None` where [`FieldManager::update`] is needed.
    pub fn record(self, own: &FieldManager<'_>, stored: &str) -> Option<String> {
        rewrite(&own.manager, Some(stored), self.0, &timestamp::now()).filter(|text| text != "[]")
    }
}

/// An entry whose strings are as they stand between their quotes.
#[derive(Clone)]
struct EntryText<'a> {
    fields: Cow<'a, str>,
    manager: &'a str,
    applies: bool,
    subresource: &'a str,
    time: Option<&'a str>,
}

impl<'a> EntryText<'a> {
    /// Reads an entry of this API version, in the form in which this server writes it, from the start of a text.
    fn read(rest: &mut &'a str, api_version: &str) -> Option<EntryText<'a>> {
        *rest = rest.strip_prefix(r#"{"apiVersion":""#)?.strip_prefix(api_version)?;
        *rest = rest.strip_prefix(r#"","fieldsType":"FieldsV1","fieldsV1":"#)?;
        let fields;
        (fields, *rest) = rest.split_at_checked(json_scan::value_end(rest.as_bytes(), 0)?)?;
        let mut string = |head: &str| {
            let (text, after) = rest.strip_prefix(head)?.split_once('"')?;
            *rest = is_plain(text).then_some(after)?;
            Some(text)
        };
        let manager = string(r#","manager":""#)?;
        let operation = string(r#","operation":""#).filter(|name| matches!(*name, "Apply" | "Update"))?;
        let subresource = string(r#","subresource":""#).unwrap_or_default();
        let time = string(r#","time":""#);
        *rest = rest.strip_prefix('}')?;
        Some(EntryText { fields: fields.into(), manager, applies: operation == "Apply", subresource, time })
    }

    fn identity(&self) -> (&'a str, bool, &'a str) {
        (self.manager, self.applies, self.subresource)
    }

    fn write(&self, api_version: &str, to: &mut String) {
        let operation = if self.applies { "Apply" } else { "Update" };
        to.extend([r#"{"apiVersion":""#, api_version, r#"","fieldsType":"FieldsV1","fieldsV1":"#, &self.fields]);
        to.extend([r#","manager":""#, self.manager, r#"","operation":""#, operation]);
        if !self.subresource.is_empty() {
            to.extend([r#"","subresource":""#, self.subresource]);
        }
        if let Some(time) = self.time {
            to.extend([r#"","time":""#, time]);
        }
        to.push_str("\"}");
    }
}

/// The entries after an update. `None` if they are in another form or version, repeat a manager, or may be merged.
fn rewrite(own: &Manager, stored: Option<&str>, changes: Changes, now: &str) -> Option<String> {
    let mut list: Vec<EntryText<'_>> = Vec::new();
    let mut rest = stored.unwrap_or("]");
    while rest != "]" {
        rest = rest.strip_prefix(if list.is_empty() { '[' } else { ',' })?;
        let entry = EntryText::read(&mut rest, &own.api_version)?;
        if list.len() + 1 >= MAX_UPDATERS || list.iter().any(|other| other.identity() == entry.identity()) {
            return None;
        }
        list.push(entry);
    }
    let Changes { mut written, removed } = changes;
    // These are taken from other entries, and given to none.
    let of_server = SERVER_FIELDS.intersection(&written);
    written.subtract(&of_server);
    if own.applies || !is_plain(&own.name) || written.depth() > MAX_DEPTH {
        return None;
    }
    let identity = (own.name.as_str(), false, own.subresource.as_str());
    if !written.is_empty() && list.iter().all(|entry| entry.identity() != identity) {
        let (manager, applies, subresource) = identity;
        list.push(EntryText { fields: "{}".into(), manager, applies, subresource, time: None });
    }
    for entry in &mut list {
        let given = Some(&written).filter(|written| entry.identity() == identity && !written.is_empty());
        let mut fields = String::with_capacity(entry.fields.len() + 256);
        let delta = Delta { taken: [Some(&written), Some(&of_server), Some(&removed)], given };
        delta.apply(&entry.fields, true, &mut fields)?;
        entry.fields = fields.into();
        entry.time = given.map_or(entry.time, |_| Some(now));
    }
    list.retain(|entry| entry.fields != "{}");
    list.sort_by_key(|entry| (!entry.applies, entry.time, entry.manager, entry.subresource));
    Some(write_all(&list, &own.api_version))
}

fn write_all(list: &[EntryText<'_>], api_version: &str) -> String {
    let mut text = String::with_capacity(list.iter().map(|entry| entry.fields.len() + 192).sum());
    text.push('[');
    for (at, entry) in list.iter().enumerate() {
        text.push_str(if at == 0 { "" } else { "," });
        entry.write(api_version, &mut text);
    }
    text.push(']');
    text
}

/// What a write does to one node of an entry's fields.
struct Delta<'a> {
    taken: [Option<&'a FieldSet>; 3],
    given: Option<&'a FieldSet>,
}

impl Delta<'_> {
    /// Appends the changed node, and returns whether anything is left. `None` if it is no object with sorted keys.
    fn apply(&self, node: &str, is_root: bool, to: &mut String) -> Option<bool> {
        node.strip_prefix('{')?;
        let mut members = json_scan::members(node.as_bytes(), 0).peekable();
        let was_member = members.peek().is_none() || members.next_if(|(key, _)| *key == b".").is_some();
        let stays = was_member && !self.taken.iter().flatten().any(|taken| taken.is_member);
        let is_member = !is_root && (stays || self.given.is_some_and(|given| given.is_member));
        let start = to.len();
        to.push_str(if is_member { r#"{".":{},"# } else { "{" });
        let first = to.len();
        let mut added = self.given.into_iter().flat_map(FieldSet::children).peekable();
        let mut last = Cow::Borrowed(".");
        for (key, range) in members {
            let key = std::str::from_utf8(key).ok()?;
            let element = unescaped(key).filter(|element| *element > last)?;
            while let Some((name, child)) = added.next_if(|(name, _)| name.as_str() < &*element) {
                write_member(name, child, to);
            }
            let below = Delta {
                taken: self.taken.map(|taken| taken?.child(&element)),
                given: added.next_if(|(name, _)| name.as_str() == element).map(|(_, child)| child),
            };
            let before = to.len();
            let child = node.get(range)?;
            to.extend(["\"", key, "\":"]);
            if below.given.is_none() && below.taken.iter().all(Option::is_none) {
                to.extend([child, ","]);
            } else if below.apply(child, false, to)? {
                to.push(',');
            } else {
                to.truncate(before);
            }
            last = element;
        }
        added.for_each(|(name, child)| write_member(name, child, to));
        let has_children = to.len() > first;
        to.truncate(if has_children { to.len() - 1 } else { start + 1 });
        to.push('}');
        Some(has_children || is_member)
    }
}

fn unescaped(key: &str) -> Option<Cow<'_, str>> {
    if key.contains('\\') {
        serde_json::from_str::<String>(&["\"", key, "\""].concat()).ok().map(Cow::Owned)
    } else {
        Some(key.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::field_manager::managed::{Entry, ManagedFields};

    const NOW: &str = "2026-01-02T00:00:00Z";

    fn set() -> impl Strategy<Value = FieldSet> {
        const ELEMENTS: [&str; 7] = ["f:a", "f:a\n", "f:b", "f:é", r#"k:{"name":"x"}"#, r#"v:"\\""#, "f:metadata"];
        let node = Just(FieldSet::LEAF).prop_recursive(3, 12, 3, |inner| {
            let children = prop::collection::vec((prop::sample::select(&ELEMENTS[..]), inner), 0..4);
            (any::<bool>(), children).prop_map(|(is_member, children)| {
                let mut set = FieldSet::default();
                set.is_member = is_member;
                children.into_iter().for_each(|(element, child)| set.attach(|| element.into(), child));
                set
            })
        });
        node.prop_map(|mut root| {
            root.is_member = false;
            root
        })
    }

    fn manager(number: u8) -> Manager {
        let name = format!("m{}", number / 4);
        let subresource = if number & 1 == 0 { "" } else { "status" };
        Manager { name, applies: number & 2 != 0, api_version: "apps/v1".into(), subresource: subresource.into() }
    }

    fn text_of(managed: ManagedFields) -> Option<String> {
        let mut object = json!({});
        managed.write(&mut object);
        entries(&object).map(Value::to_string)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn the_text_changes_as_the_parsed_entries_do(
            stored in prop::collection::btree_map(0..8u8, (set(), 0..4u8), 0..4),
            (written, removed) in (set(), set()),
            own in prop::sample::select(vec![0, 1, 4]),
        ) {
            let entry = |(number, (fields, day))| {
                Entry { manager: manager(number), time: (day > 0).then(|| format!("2026-01-0{day}T00:00:00Z")), fields }
            };
            let mut managed = ManagedFields(stored.into_iter().map(entry).collect());
            let stored = text_of(managed.clone());
            let own = manager(own);
            let mut changes = Changes { written, removed };
            let rewritten = rewrite(&own, stored.as_deref(), changes.clone(), NOW);
            managed.release(&own.api_version, &changes);
            changes.written.subtract(&SERVER_FIELDS);
            managed.assign(&own, changes.written, Some(NOW.into()));
            prop_assert_eq!(rewritten, Some(text_of(managed).unwrap_or_else(|| "[]".into())));
        }

        #[test]
        fn damage_causes_no_panic(fields in set(), written in set(), at: prop::sample::Index, noise in ".{0,2}") {
            let mut text = text_of(ManagedFields(vec![Entry { manager: manager(0), time: None, fields }])).unwrap();
            text.insert_str(text.floor_char_boundary(at.index(text.len())), &noise);
            rewrite(&manager(0), Some(&text), Changes { written, removed: FieldSet::default() }, NOW);
        }
    }

    #[test]
    fn unusual_entries_are_left_to_the_parser() {
        let entry = |version: &str, fields: &str, name: &str| {
            let rest = format!(r#""fieldsV1":{fields},"manager":"{name}","operation":"Update""#);
            format!(r#"{{"apiVersion":"{version}","fieldsType":"FieldsV1",{rest}}}"#)
        };
        let usual = |name: &str| entry("apps/v1", r#"{"f:a":{}}"#, name);
        let is_rewritten = |list: &[String]| {
            rewrite(&manager(0), Some(&format!("[{}]", list.join(","))), Changes::default(), NOW).is_some()
        };
        assert!(is_rewritten(&[usual("a"), usual("b")]));
        for list in [
            vec![],
            vec![usual("a"), usual("a")],
            vec![usual(r#"a\"b"#)],
            vec![entry("apps/v1beta1", "{}", "a")],
            vec![entry("apps/v1", "null", "a")],
            vec![entry("apps/v1", r#"{"f:b":{},"f:a":{}}"#, "a")],
            (0..MAX_UPDATERS).map(|number| usual(&number.to_string())).collect(),
        ] {
            assert!(!is_rewritten(&list), "{list:?}");
        }
    }
}
