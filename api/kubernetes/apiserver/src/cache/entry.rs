//! One cached object: the bytes that clients get, and where in them the selectors' values are.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kelson_kinds::nulls::Gaps;
use kelson_kinds::schema::Type;
use kelson_tree::Value;
use kelson_wire::store::Object;
use parking_lot::Mutex;

use super::packed::{Dictionaries, Packed};
use super::signature::Signature;
use super::trees::Trees;
use crate::json_scan;
use crate::protobuf;
use crate::registry::{Field, Resource};

/// What happened to an object, from a watcher's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Added,
    Modified,
    Deleted,
}

impl EventKind {
    /// What precedes the object in an event line.
    pub fn head(self) -> &'static [u8] {
        match self {
            EventKind::Added => b"{\"type\":\"ADDED\",\"object\":",
            EventKind::Modified => b"{\"type\":\"MODIFIED\",\"object\":",
            EventKind::Deleted => b"{\"type\":\"DELETED\",\"object\":",
        }
    }

    /// `ADDED`, `MODIFIED` or `DELETED`.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Added => "ADDED",
            EventKind::Modified => "MODIFIED",
            EventKind::Deleted => "DELETED",
        }
    }
}

/// What ends an event line.
const TAIL: &[u8] = b"}\n";

/// What is looked up in each object beside its selectable fields: [`json_scan::splice_at`] needs the first two.
const FIXED: [&[&str]; 4] =
    [&["metadata"], &["metadata", "resourceVersion"], &["metadata", "labels"], &["metadata", "managedFields"]];

/// What precedes the value of `managedFields` in text without white space.
const MANAGED_FIELDS_KEY: &[u8] = b",\"managedFields\":";

/// A span of the text of [`Entry::line`].
type Span = (u32, u32);

#[derive(Debug)]
enum Line {
    /// With the object as a tree and without its resource version, for a while after this server has written it.
    Plain(Bytes, Mutex<Option<Value>>),
    Packed {
        text: Packed,
        /// Value of the indexed field without its quotes. Whole collections are searched for it.
        indexed: Option<Box<[u8]>>,
    },
}

/// One object at one revision. The line is the whole watch event; the object is a part of it, so both cost one
/// allocation.
#[derive(Debug)]
pub struct Entry {
    /// The store key.
    pub key: Bytes,
    /// Its modification revision.
    pub revision: i64,
    /// The lease of its key, 0 for none.
    pub lease: i64,
    kind: EventKind,
    line: Line,
    digits: Span,
    labels: Span,
    /// The member with the comma before it; empty if it is absent or has another form.
    managed_fields: Span,
    /// Raw values, in the order of [`Resource::fields`]; empty where absent.
    fields: Box<[Span]>,
    /// The labels, and the selectable fields that differ from their defaults.
    pub signature: Signature,
    /// Where namespace and name start in the key; equal for cluster-scoped objects.
    namespace_at: u16,
    name_at: u16,
    /// Position of the indexed field of the resource plus one, 0 for none.
    index: u8,
    /// The object in protobuf, from the first client on that accepts it.
    protobuf: OnceLock<Arc<[u8]>>,
    /// Whether a packed entry keeps `protobuf`. Only present states whose event is in the ring do, which bounds them.
    keeps_protobuf: AtomicBool,
    /// Where the object lacks nulls, from the first client on that gets them in a list or watch.
    gaps: OnceLock<Gaps>,
}

impl Entry {
    /// Encodes a stored object. `None` if its value is no JSON object with metadata.
    pub fn new(resource: &Resource, object: &Object) -> Option<Entry> {
        Entry::with_kind(resource, object, EventKind::Added)
    }

    /// [`Entry::new`] whose line is ready to send as an event of this kind.
    pub fn with_kind(resource: &Resource, object: &Object, kind: EventKind) -> Option<Entry> {
        Entry::of_text(resource, object, kind, &resource.decode_text(protobuf::stored_json(&object.value).ok()?), None)
    }

    /// [`Entry::with_kind`] that takes the tree of the object if it is expected.
    pub(super) fn received(resource: &Resource, object: &Object, kind: EventKind, trees: &Trees) -> Option<Entry> {
        let Some(tree) = trees.take_expected(&object.key, &object.value) else {
            return Entry::with_kind(resource, object, kind);
        };
        // The schema of a custom resource may have changed since the write.
        let value = resource.decode_text(object.value.clone());
        let is_unchanged = std::ptr::eq(&*value, &*object.value);
        Entry::of_text(resource, object, kind, &value, is_unchanged.then_some(tree))
    }

    /// `value` is the JSON text that clients get, and that of the `tree`.
    fn of_text(
        resource: &Resource,
        object: &Object,
        kind: EventKind,
        value: &[u8],
        tree: Option<Value>,
    ) -> Option<Entry> {
        let namespace_at = "/registry/".len() + resource.storage.len() + 1;
        let rest = object.key.get(namespace_at..)?;
        let name_at =
            namespace_at + memchr::memchr(b'/', rest).filter(|_| resource.namespaced).map_or(0, |slash| slash + 1);
        // Keys that are no UTF-8 were not written by an API server.
        std::str::from_utf8(rest).ok()?;
        let mut found = vec![0..0; FIXED.len() + resource.fields.len()];
        let key = |path: usize, depth: usize| match FIXED.get(path) {
            Some(keys) => keys.get(depth).copied(),
            None => resource.fields[path - FIXED.len()].path.get(depth).map(String::as_str),
        };
        if let Some(tree) = &tree {
            let selectable = resource.fields.iter().map(|field| tree.locate(&field.path));
            let places = FIXED.iter().map(|path| tree.locate(path)).chain(selectable);
            found.iter_mut().zip(places).for_each(|(found, place)| *found = place.unwrap_or_default());
        } else if !json_scan::find_all(value, 0, &key, &mut found) {
            return None;
        }
        let ([metadata, version, labels, managed], fields) = found.split_first_chunk()?;
        let spliced = json_scan::splice_at(kind.head(), value, (metadata, version), object.mod_revision, TAIL)?;
        let fields = resource.fields.iter().zip(fields);
        let fields: Box<[Span]> =
            fields.map(|(field, found)| span(&spliced.moved(&or_fallback(value, field, found)))).collect();
        let signature = signature_of(resource, &value[labels.clone()], &fields, &spliced.text);
        let index = resource.fields.iter().position(|field| field.indexed).map_or(0, |position| position as u8 + 1);
        let managed = spliced.moved(managed);
        let before_managed = spliced.text.get(..managed.start).and_then(|text| text.strip_suffix(MANAGED_FIELDS_KEY));
        let managed_fields = before_managed.map_or((0, 0), |before| span(&(before.len()..managed.end)));
        Some(Entry {
            // A copy of its own: the store's may be a slice of a much larger buffer, which it would keep alive.
            key: Bytes::copy_from_slice(&object.key),
            revision: object.mod_revision,
            lease: object.lease,
            kind,
            digits: span(&spliced.revision),
            labels: span(&spliced.moved(labels)),
            managed_fields,
            fields,
            signature,
            namespace_at: u16::try_from(namespace_at).ok()?,
            name_at: u16::try_from(name_at).ok()?,
            index,
            line: Line::Plain(spliced.text.into(), Mutex::new(tree)),
            protobuf: OnceLock::new(),
            keeps_protobuf: AtomicBool::new(false),
            gaps: OnceLock::new(),
        })
    }

    /// The last state of an object that was deleted at `revision`, with that as its resource version.
    pub fn deleted(&self, revision: i64) -> Entry {
        let line = self.at_revision(EventKind::Deleted, revision);
        let shift = EventKind::Deleted.head().len() as i64 - self.kind.head().len() as i64;
        // Spans after the digits move further if the new revision has more of them.
        let growth = decimal_length(revision) as i64 - i64::from(self.digits.1 - self.digits.0);
        let moved = |(start, end): Span| {
            if start == end {
                return (0, 0);
            }
            let by = if start > self.digits.0 { shift + growth } else { shift };
            ((i64::from(start) + by) as u32, (i64::from(end) + by) as u32)
        };
        let digits = (i64::from(self.digits.0) + shift) as u32;
        Entry {
            key: self.key.clone(),
            revision,
            kind: EventKind::Deleted,
            labels: moved(self.labels),
            managed_fields: moved(self.managed_fields),
            fields: self.fields.iter().map(|span| moved(*span)).collect(),
            digits: (digits, digits + decimal_length(revision) as u32),
            line: Line::Plain(line, Mutex::new(self.tree())),
            protobuf: OnceLock::new(),
            keeps_protobuf: AtomicBool::new(false),
            gaps: OnceLock::new(),
            ..*self
        }
    }

    /// [`Entry::packed`] for an object that lists may soon ask for. `None` also if a client has it in protobuf.
    pub fn packed_early(&self, dictionaries: &mut Dictionaries) -> Option<Entry> {
        if matches!(self.line, Line::Packed { .. }) || self.protobuf.get().is_some() {
            return None;
        }
        Some(Entry { keeps_protobuf: AtomicBool::new(true), ..self.packed(dictionaries)? })
    }

    /// The same entry in less memory. `None` if it would not become much smaller.
    pub fn packed(&self, dictionaries: &mut Dictionaries) -> Option<Entry> {
        let text = match &self.line {
            Line::Plain(line, _) => dictionaries.pack(&self.key, line)?,
            Line::Packed { text, .. } => {
                self.keeps_protobuf.store(false, Ordering::Relaxed);
                self.protobuf.get().map(|_| text.clone())?
            }
        };
        Some(Entry {
            key: self.key.clone(),
            line: Line::Packed { text, indexed: self.indexed().map(Into::into) },
            fields: self.fields.clone(),
            protobuf: OnceLock::new(),
            keeps_protobuf: AtomicBool::new(false),
            gaps: self.gaps.clone(),
            ..*self
        })
    }

    #[cfg(test)]
    pub fn is_packed(&self) -> bool {
        matches!(self.line, Line::Packed { .. })
    }

    /// The event line of the entry's own kind.
    fn own_line(&self) -> Bytes {
        match &self.line {
            Line::Plain(line, _) => line.clone(),
            Line::Packed { text, .. } => text.unpack(0..text.len()).into(),
        }
    }

    /// The object, with its resource version.
    pub fn object(&self) -> Bytes {
        self.own_line().slice(self.kind.head().len()..self.size() - TAIL.len())
    }

    /// The same without a reference count.
    pub fn object_bytes(&self) -> Cow<'_, [u8]> {
        self.text((self.kind.head().len() as u32, (self.size() - TAIL.len()) as u32))
    }

    /// The object as a tree; `None` if it is too deep for the parser.
    pub fn parse(&self) -> Option<Value> {
        self.versioned_tree().or_else(|| kelson_tree::parse(&self.object_bytes()).ok())
    }

    /// [`Entry::parse`] if that needs no parsing.
    pub fn versioned_tree(&self) -> Option<Value> {
        let mut tree = self.tree()?;
        let version = itoa::Buffer::new().format(self.revision).into();
        tree.get_mut("metadata")?.as_object_mut()?.insert("resourceVersion".into(), version);
        Some(tree)
    }

    /// The object without its resource version, if the entry still has its tree.
    pub fn tree(&self) -> Option<Value> {
        if let Line::Plain(_, tree) = &self.line { tree.lock().clone() } else { None }
    }

    pub(super) fn has_tree(&self) -> bool {
        matches!(&self.line, Line::Plain(_, tree) if tree.lock().is_some())
    }

    pub(super) fn drop_tree(&self) {
        if let Line::Plain(_, tree) = &self.line {
            let _dropped_without_the_lock = tree.lock().take();
        }
    }

    /// The object in protobuf, without `apiVersion` and `kind`. Most packed entries encode it for each call.
    pub fn protobuf(&self, ty: &'static Type) -> Arc<[u8]> {
        let encode = || protobuf::encode::message_of_text(&self.object_bytes(), ty).unwrap_or_default().into();
        match self.line {
            Line::Packed { .. } if !self.keeps_protobuf.load(Ordering::Relaxed) => encode(),
            _ => self.protobuf.get_or_init(encode).clone(),
        }
    }

    /// The gaps of [`Entry::object_bytes`]. All callers name the same type and version.
    pub fn gaps(&self, ty: &Type, minor: u32) -> &Gaps {
        self.gaps.get_or_init(|| Gaps::find(&self.object_bytes(), ty, minor))
    }

    /// The event line for watchers that see this change as an event of `kind`.
    pub fn line(&self, kind: EventKind) -> Bytes {
        let own = self.own_line();
        if kind == self.kind {
            return own;
        }
        [kind.head(), &own[self.kind.head().len()..]].concat().into()
    }

    /// Appends [`Entry::line`], without `managedFields` where the text allows it.
    pub fn append_without_managed_fields(&self, kind: EventKind, to: &mut Vec<u8>) {
        let line = self.text((0, self.size() as u32));
        let start = self.kind.head().len();
        let cut = Some(range(self.managed_fields)).filter(|cut| !cut.is_empty()).unwrap_or(start..start);
        [kind.head(), &line[start..cut.start], &line[cut.end..]].iter().for_each(|part| to.extend_from_slice(part));
    }

    /// The event line of this object as if it had been written at `revision`.
    fn at_revision(&self, kind: EventKind, revision: i64) -> Bytes {
        let own = self.own_line();
        let mut digits = itoa::Buffer::new();
        let start = self.digits.0 as usize;
        let end = self.digits.1 as usize;
        let before = &own[self.kind.head().len()..start];
        [kind.head(), before, digits.format(revision).as_bytes(), &own[end..]].concat().into()
    }

    /// Length of the event line in bytes.
    pub fn size(&self) -> usize {
        match &self.line {
            Line::Plain(line, _) => line.len(),
            Line::Packed { text, .. } => text.len(),
        }
    }

    /// `metadata.namespace`, empty for a cluster-scoped object.
    pub fn namespace(&self) -> &str {
        let end = (self.name_at as usize).saturating_sub(1).max(self.namespace_at as usize);
        std::str::from_utf8(&self.key[self.namespace_at as usize..end]).unwrap_or_default()
    }

    /// `metadata.name`.
    pub fn name(&self) -> &str {
        std::str::from_utf8(&self.key[self.name_at as usize..]).unwrap_or_default()
    }

    /// JSON text of the labels, empty if there are none.
    pub fn labels(&self) -> Cow<'_, [u8]> {
        self.text(self.labels)
    }

    /// JSON text of a selectable field, empty if it is absent.
    pub fn field(&self, number: usize) -> Cow<'_, [u8]> {
        self.fields.get(number).map_or(Cow::Borrowed(&[]), |span| self.text(*span))
    }

    /// The value of the resource's indexed field without its quotes; `None` if it is absent.
    pub fn indexed(&self) -> Option<&[u8]> {
        let line = match &self.line {
            Line::Plain(line, _) => line,
            Line::Packed { indexed, .. } => return indexed.as_deref(),
        };
        let span = self.fields.get(usize::from(self.index).checked_sub(1)?)?;
        json_scan::scalar(&line[range(*span)]).filter(|text| !text.is_empty()).map(str::as_bytes)
    }

    fn text(&self, span: Span) -> Cow<'_, [u8]> {
        match &self.line {
            Line::Plain(line, _) => Cow::Borrowed(&line[range(span)]),
            _ if span.0 == span.1 => Cow::Borrowed(&[]),
            Line::Packed { text, .. } => Cow::Owned(text.unpack(range(span))),
        }
    }
}

fn range(span: Span) -> Range<usize> {
    span.0 as usize..span.1 as usize
}

fn span(range: &Range<usize>) -> Span {
    // A value is at most some megabytes: the store refuses more.
    (range.start as u32, range.end as u32)
}

/// Where the value of a selectable field is, `found` being its own place.
fn or_fallback(text: &[u8], field: &Field, found: &Range<usize>) -> Range<usize> {
    if field.fallback.is_empty() || !matches!(&text[found.clone()], b"" | b"\"\"") {
        return found.clone();
    }
    let keys: Vec<&str> = field.fallback.iter().map(String::as_str).collect();
    json_scan::path(text, &keys).unwrap_or_default()
}

/// `labels` is JSON text, and `fields` are spans of `line`.
fn signature_of(resource: &Resource, labels: &[u8], fields: &[Span], line: &[u8]) -> Signature {
    let labels = json_scan::members(labels, 0)
        .filter_map(|(key, value)| Some(Signature::of_label(key, &json_scan::unquoted(&labels[value])?)));
    let fields = resource.fields.iter().zip(fields).enumerate().filter_map(|(number, (field, span))| {
        let value = field.value(&line[range(*span)]);
        (value != field.default).then(|| Signature::of_field(number, &value))
    });
    labels.chain(fields).fold(Signature::default(), Signature::union)
}

fn decimal_length(number: i64) -> usize {
    itoa::Buffer::new().format(number).len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;

    fn entry(revision: i64, kind: EventKind) -> Entry {
        let value = r#"{"kind":"Pod","metadata":{"labels":{"app":"web"},"name":"web-0"},"spec":{"nodeName":"n1"}}"#;
        let object = Object {
            key: "/registry/pods/default/web-0".into(),
            value: value.into(),
            mod_revision: revision,
            create_revision: 1,
            lease: 0,
        };
        Entry::with_kind(&registry::find("", "pods"), &object, kind).unwrap()
    }

    #[test]
    fn a_deleted_entry_keeps_its_fields_in_place() {
        for kind in [EventKind::Added, EventKind::Modified] {
            let deleted = entry(9, kind).deleted(12345);
            assert_eq!(*deleted.labels(), *br#"{"app":"web"}"#);
            assert_eq!(deleted.indexed(), Some(&b"n1"[..]));
            assert_eq!(*deleted.field(1), *b"");
            assert_eq!((deleted.namespace(), deleted.name()), ("default", "web-0"));
            let line: kelson_tree::Value = serde_json::from_slice(&deleted.line(EventKind::Deleted)).unwrap();
            assert_eq!(line["type"], "DELETED");
            assert_eq!(line["object"]["metadata"]["resourceVersion"], "12345");
            let again = deleted.deleted(7);
            assert_eq!(*again.labels(), *br#"{"app":"web"}"#);
        }
    }

    #[test]
    fn only_the_managed_fields_of_the_metadata_are_left_out() {
        let fields = r#""managedFields":[{"fieldsV1":{"f:a":{}},"manager":"]}\\"}]"#;
        for (metadata, is_cut) in [
            (fields.to_string(), true),
            (format!(r#""labels":{{"managedFields":"a"}},{fields},"name":"b""#), true),
            (format!(r#""name":"b",{fields},"resourceVersion":"1234567""#), true),
            (format!(r#"{fields},"resourceVersion":"1""#), false),
            (format!(r#""name": "b", {fields}"#), false),
            (r#""name":"b""#.to_string(), true),
        ] {
            let value = format!(r#"{{"kind":"Pod","metadata":{{{metadata}}},"spec":{{"a":1,{fields}}}}}"#).into();
            let key = "/registry/pods/default/b".into();
            let object = Object { key, value, mod_revision: 9, create_revision: 1, lease: 0 };
            let plain = Entry::new(&registry::find("", "pods"), &object).unwrap();
            let mut dictionaries = Dictionaries::default();
            let packed = (0..2).find_map(|_| plain.packed(&mut dictionaries)).unwrap();
            for entry in [plain.deleted(12345), packed, plain] {
                let mut expected: kelson_tree::Value =
                    serde_json::from_slice(&entry.line(EventKind::Modified)).unwrap();
                if is_cut {
                    expected["object"]["metadata"].as_object_mut().unwrap().remove("managedFields");
                }
                let mut line = Vec::new();
                entry.append_without_managed_fields(EventKind::Modified, &mut line);
                assert_eq!(serde_json::from_slice::<kelson_tree::Value>(&line).unwrap(), expected, "{metadata}");
            }
        }
    }

    #[test]
    fn the_line_of_its_own_kind_is_shared() {
        let entry = entry(9, EventKind::Modified);
        assert_eq!(entry.line(EventKind::Modified).as_ptr(), entry.own_line().as_ptr());
        assert!(entry.line(EventKind::Added).starts_with(b"{\"type\":\"ADDED\",\"object\":{\"kind\""));
        assert_eq!(*entry.object(), *entry.object_bytes());
    }

    #[test]
    fn an_entry_that_is_packed_early_keeps_its_protobuf_until_it_is_packed_for_good() {
        let registry::ObjectType::BuiltIn(ty) = registry::find("", "pods").object else { unreachable!() };
        let mut dictionaries = Dictionaries::default();
        let plain = entry(9, EventKind::Added);
        let early = (0..2).find_map(|_| plain.packed_early(&mut dictionaries)).unwrap();
        assert!(early.is_packed() && Arc::ptr_eq(&early.protobuf(ty), &early.protobuf(ty)));
        let late = early.packed(&mut dictionaries).unwrap();
        assert!(!Arc::ptr_eq(&late.protobuf(ty), &late.protobuf(ty)));
        assert_eq!((late.object(), late.protobuf(ty)), (plain.object(), plain.protobuf(ty)));
        assert!(plain.packed_early(&mut dictionaries).is_none(), "a client has it in protobuf");
    }

    #[test]
    fn a_packed_entry_answers_as_before() {
        let mut dictionaries = Dictionaries::default();
        let plain = entry(1, EventKind::Added);
        assert!(plain.packed(&mut dictionaries).is_none(), "the first one is the dictionary");
        for kind in [EventKind::Added, EventKind::Modified] {
            let plain = entry(9, kind);
            let packed = plain.packed(&mut dictionaries).unwrap();
            assert!(packed.is_packed() && packed.packed(&mut dictionaries).is_none());
            let answers = |entry: &Entry| {
                let lines = [EventKind::Added, EventKind::Modified, EventKind::Deleted].map(|kind| entry.line(kind));
                let fields: Vec<_> = (0..entry.fields.len()).map(|field| entry.field(field).into_owned()).collect();
                let last = (entry.deleted(12345).object(), entry.at_revision(EventKind::Deleted, 12345));
                (lines, fields, last, entry.labels().into_owned(), entry.indexed().map(<[u8]>::to_vec))
            };
            assert_eq!(answers(&packed), answers(&plain));
            assert_eq!((packed.object(), packed.size()), (plain.object(), plain.size()));
            assert_eq!(packed.object_bytes(), plain.object_bytes());
            let registry::ObjectType::BuiltIn(ty) = registry::find("", "pods").object else { unreachable!() };
            assert_eq!(packed.protobuf(ty), plain.protobuf(ty));
        }
    }
}
