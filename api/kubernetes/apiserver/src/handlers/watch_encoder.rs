//! The bytes that a watch sends for objects and their changes.

use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use kelson_wire::kube::OMIT_MANAGED_FIELDS;
use serde_json::{Value, json};

use super::encode::{Rows, append_metadata};
use super::node_view;
use super::nulls::Nulls;
use crate::cache::{Entry, Event, EventKind};
use crate::protobuf;
use crate::registry::{ObjectType, Served};
use crate::request::ApiRequest;
use crate::request::negotiation::{Encoding, Form};
use crate::request::selector::Selector;
use crate::status::{ApiResult, StatusError};

/// Most bytes of a frame with several events. A larger one would leave the processor's cache before it is read, and the
/// allocator would take fresh pages for it.
const MAX_CHUNK: usize = 64 << 10;

/// An event whose object is no cached one.
fn event(encoding: Encoding, kind: &str, object: &Value) -> Bytes {
    if encoding == Encoding::Protobuf
        && let Some(encoded) = protobuf::encode(object)
    {
        return protobuf::encode::event(kind, &encoded).into();
    }
    format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n").into()
}

/// The event that ends a watch which cannot go on.
pub fn error_event(encoding: Encoding, error: &StatusError) -> Bytes {
    event(encoding, "ERROR", &error.to_value())
}

/// Filters and encodes the events of one watch.
pub struct EventEncoder {
    pub served: Arc<Served>,
    /// Empty for all; the scope may be another one (the pods of a node).
    namespace: String,
    selector: Selector,
    form: Form,
    pub encoding: Encoding,
    /// For tables.
    rows: Option<Rows>,
    columns_sent: bool,
    omits_managed_fields: bool,
    nulls: Nulls,
}

impl EventEncoder {
    pub fn new(request: &ApiRequest<'_>, namespace: String, selector: Selector) -> ApiResult<EventEncoder> {
        let omits_managed_fields = request.parts.headers.contains_key(OMIT_MANAGED_FIELDS);
        Ok(EventEncoder {
            served: request.target.served.clone(),
            namespace,
            selector,
            form: request.accept.form,
            encoding: request.accept.encoding,
            rows: if let Form::Table(version) = request.accept.form { Some(Rows::of(request, version)?) } else { None },
            columns_sent: false,
            omits_managed_fields,
            // Kelson's own informers ask for the shortest form.
            nulls: if omits_managed_fields { Nulls::default() } else { Nulls::of(request) },
        })
    }

    /// Whether the bytes of a change depend on nothing but [`EventEncoder::view`].
    pub fn can_share(&self) -> bool {
        matches!(self.form, Form::Object | Form::NodeView) && self.served.is_stored()
    }

    /// A name that is equal for encoders with equal results, as long as they exist.
    pub fn view(&self) -> String {
        let EventEncoder { served, namespace, selector, form, encoding, omits_managed_fields, .. } = self;
        let shape = (form, encoding, omits_managed_fields, self.nulls.are_wanted());
        format!("{:p} {namespace:?} {selector:?} {shape:?}", Arc::as_ptr(served))
    }

    /// Whether events have the objects as they are cached, apart from their nulls.
    fn is_verbatim(&self) -> bool {
        self.form == Form::Object && self.encoding == Encoding::Json && self.served.is_stored()
    }

    fn is_in_namespace(&self, entry: &Entry) -> bool {
        self.namespace.is_empty() || entry.namespace() == self.namespace
    }

    pub fn wants(&self, entry: &Entry) -> ApiResult<bool> {
        Ok(self.is_in_namespace(entry) && self.selector.matches(&self.served, entry)?)
    }

    /// The objects of some changes that the webhook has to convert. Converting them ahead blocks no thread.
    pub fn to_convert(&self, events: &[Arc<Event>]) -> ApiResult<Vec<Arc<Entry>>> {
        let mut entries = Vec::new();
        for event in events.iter().filter(|event| self.is_in_namespace(&event.entry)) {
            if self.selector.needs_conversion() {
                entries.extend(event.previous.iter().chain([&event.entry]).cloned());
            } else if self.wants(&event.entry)? {
                entries.push(event.entry.clone());
            }
        }
        Ok(entries)
    }

    /// Takes about [`MAX_CHUNK`] bytes of changes, and returns what this watcher gets to see of them; empty if that is
    /// nothing.
    pub fn encode(&mut self, events: &mut vec::IntoIter<Arc<Event>>) -> ApiResult<Bytes> {
        let mut chunk = Vec::new();
        while events
            .as_slice()
            .first()
            .is_some_and(|next| chunk.is_empty() || chunk.len() + next.entry.size() <= MAX_CHUNK)
            && let Some(event) = events.next()
        {
            let Some((kind, left)) = self.seen_as(&event)? else { continue };
            let entry = left.as_ref().unwrap_or(&event.entry);
            if chunk.is_empty() {
                let remaining = events.len() + 1;
                // One event goes out as the bytes that every watcher shares.
                if remaining == 1
                    && self.is_verbatim()
                    && !self.omits_managed_fields
                    && self.nulls.gaps(entry).is_none()
                {
                    return Ok(entry.line(kind));
                }
                chunk.reserve((entry.size() * remaining).min(MAX_CHUNK).max(entry.size()));
            }
            self.append(kind, entry, &mut chunk)?;
        }
        Ok(chunk.into())
    }

    /// Appends what this watcher gets to see of one change.
    pub fn append_change(&mut self, event: &Event, to: &mut Vec<u8>) -> ApiResult<()> {
        let Some((kind, left)) = self.seen_as(event)? else { return Ok(()) };
        self.append(kind, left.as_ref().unwrap_or(&event.entry), to)
    }

    /// What a change is for this watcher; `None` if it does not see it. An object that leaves the selector comes with
    /// its last state inside, at the revision at which it left.
    fn seen_as(&self, event: &Event) -> ApiResult<Option<(EventKind, Option<Entry>)>> {
        let before = event.previous.as_ref().map_or(Ok(false), |previous| self.wants(previous))?;
        let now = !event.deleted && self.wants(&event.entry)?;
        Ok(match (before, now) {
            (false, true) => Some((EventKind::Added, None)),
            (true, true) => Some((EventKind::Modified, None)),
            (true, false) => {
                let left = event.previous.as_ref().filter(|_| !event.deleted);
                Some((EventKind::Deleted, left.map(|previous| previous.deleted(event.revision))))
            }
            (false, false) => None,
        })
    }

    pub fn append(&mut self, kind: EventKind, entry: &Entry, to: &mut Vec<u8>) -> ApiResult<()> {
        if self.omits_managed_fields && self.is_verbatim() {
            entry.append_without_managed_fields(kind, to);
            return Ok(());
        }
        if self.encoding == Encoding::Protobuf && self.form == Form::Object {
            to.extend_from_slice(&self.protobuf_event(kind, entry)?);
            return Ok(());
        }
        let stored = entry.object_bytes();
        let text = self.served.present(&stored)?;
        let start = to.len();
        if self.encoding == Encoding::Json {
            to.reserve(kind.head().len() + text.len() + 2);
            to.extend_from_slice(kind.head());
        }
        match (self.form, &self.rows) {
            (Form::Metadata(version) | Form::MetadataList(version), _) => append_metadata(&text, version, to),
            (Form::NodeView, _) => node_view::append(&text, to)?,
            (_, Some(rows)) => {
                let metadata = format!("{{\"resourceVersion\":\"{}\"}}", entry.revision);
                to.extend_from_slice(&rows.head(&metadata, !std::mem::replace(&mut self.columns_sent, true)));
                // An object that has no table row is still an event, without the row.
                if rows.append(&text, to).is_err() {
                    tracing::warn!(key = %String::from_utf8_lossy(&entry.key), "an object has no table row");
                }
                to.extend_from_slice(b"]}");
            }
            _ => to.extend_from_slice(&self.nulls.complete(&self.served, entry, &text)),
        }
        if self.encoding == Encoding::Json {
            to.extend_from_slice(b"}\n");
        } else {
            let (object, _) = self.encoding.of_json(to.split_off(start).into());
            to.extend_from_slice(&protobuf::encode::event(kind.name(), &object));
        }
        Ok(())
    }

    fn protobuf_event(&self, kind: EventKind, entry: &Entry) -> ApiResult<Vec<u8>> {
        let resource = &self.served.resource;
        let object = match resource.object {
            ObjectType::BuiltIn(ty) if self.served.is_stored() => {
                let encoded = entry.protobuf(ty);
                let mut object = protobuf::encode::head(&resource.api_version(), &resource.kind, encoded.len());
                object.extend_from_slice(&encoded);
                object
            }
            _ => {
                let encoded = protobuf::encode_text(&self.served.present(&entry.object_bytes())?);
                encoded.ok_or_else(|| self.served.storage.cache.decode_error(&entry.key))?
            }
        };
        Ok(protobuf::encode::event(kind.name(), &object))
    }

    pub fn bookmark(&self, revision: i64, ends_initial: bool) -> Bytes {
        let mut metadata = json!({"resourceVersion": revision.to_string()});
        if ends_initial {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let object = match self.form {
            Form::Object | Form::NodeView => {
                json!({"kind": self.served.resource.kind, "apiVersion": self.served.resource.api_version(), "metadata": metadata})
            }
            Form::Metadata(version) | Form::MetadataList(version) => {
                json!({"kind": "PartialObjectMetadata", "apiVersion": version, "metadata": metadata})
            }
            Form::Table(version) => json!({
                "kind": "Table", "apiVersion": version, "metadata": {"resourceVersion": revision.to_string()},
                "columnDefinitions": [],
                "rows": [{"cells": [], "object": {
                    "kind": "PartialObjectMetadata", "apiVersion": version, "metadata": metadata,
                }}],
            }),
        };
        event(self.encoding, "BOOKMARK", &object)
    }
}
