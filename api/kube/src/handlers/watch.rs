//! Watching a collection.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kelson_schema::features::{self, Feature};
use kelson_wire::kube::{Body, BoxError, OMIT_MANAGED_FIELDS, full};
use rand::Rng;
use serde_json::{Value, json};
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::encode::{Rows, append_metadata};
use crate::cache::{Entry, Event, EventKind, Pace, PullResult, Scope, Start, Watcher};
use crate::protobuf;
use crate::registry::{ObjectType, Served};
use crate::request::negotiation::{Encoding, Form};
use crate::request::query::resource_version;
use crate::request::selector::Selector;
use crate::request::{ApiRequest, list_options};
use crate::status::{ApiResult, StatusError};
use crate::subresources::connect::messages;

/// Changes taken from the ring at a time.
const BATCH: usize = 512;
/// Enough batches for a whole ring.
const PULLS_AFTER_PAUSE: u8 = 32;
/// Existing objects that are looked at before other tasks get a turn.
const INITIAL_BATCH: usize = 4_096;
/// Bytes of events put into one frame.
const FRAME: usize = 256 << 10;
/// Most bytes that are reserved for a frame before its events are known.
const RESERVED: usize = 64 << 10;
/// The users of controller manager and scheduler.
const CONTROL_PLANE: [&str; 2] = ["system:kube-controller-manager", "system:kube-scheduler"];
/// Longest life of a watch.
const MAX_TIMEOUT: Duration = Duration::from_secs(7 * 86_400);

/// A watch that lasts longer gets a bookmark at its end, so that the next one starts at a recent version.
const LAST_BOOKMARK_AFTER: Duration = Duration::from_secs(2);

/// `GET …?watch=true`.
pub async fn watch(request: &ApiRequest<'_>) -> ApiResult<Response<Body>> {
    let resource = request.resource();
    let query = &request.query;
    list_options::check(query, true)?;
    request.accept.check_stream()?;
    let mut selector = Selector::of(&request.target.served, query)?;
    if !request.target.name.is_empty() {
        if !query.fields()?.is_empty() && selector.name() != Some(&request.target.name) {
            return Err(StatusError::bad_request("fieldSelector metadata.name doesn't match requested name"));
        }
        selector = selector.and_name(&request.target.name);
    }
    let initial_events = initial_events(request);
    let version = resource_version(query.get("resourceVersion"))?;
    let store = &*request.cluster.store;
    let cache = request.cache();
    let namespace = match request.target.namespace.as_str() {
        "" if resource.namespaced => selector.namespace().unwrap_or(""),
        namespace => namespace,
    };
    let scope = selector.scope(resource, namespace);
    let is_control_plane = request.internal || CONTROL_PLANE.contains(&request.user.name.as_str());
    let pace = (scope == Scope::All).then(|| Pace::new(is_control_plane, Instant::now()));
    let mut stored = None;
    let start = match (initial_events, version) {
        (None | Some(true), None)
            if let Scope::Object(key) = &scope
                && !request.cluster.stores.is_encrypted(key) =>
        {
            let read = stored.insert(cache.read_through(store, key).await?);
            read.undecodable
                .first()
                .map_or(Ok(Start::After(read.revision)), |key| Err(StatusError::undecodable(key)))?
        }
        (None | Some(true), None) => {
            cache.wait_current(store).await?;
            Start::Initial
        }
        (None, Some(0)) => Start::Initial,
        (Some(true), Some(version)) => {
            cache.wait_for(store, version).await?;
            Start::Initial
        }
        (Some(false), None) => {
            cache.wait_current(store).await?;
            Start::After(cache.revision())
        }
        (Some(false), Some(0)) => Start::After(cache.revision()),
        (None | Some(false), Some(version)) => Start::After(version),
    };
    let prefix = resource.prefix(namespace);
    let (watcher, snapshot) = match cache.open(scope, start, prefix.as_bytes()) {
        Ok((watcher, snapshot)) => (watcher, stored.unwrap_or(snapshot)),
        Err(failure) if failure.code() != StatusCode::GONE => return Err(failure),
        // As kube-apiserver does: once the request is understood, the watch opens, and ends with the reason.
        Err(failure) => {
            return stream_of(request, full(error_event(request.accept.encoding, &failure)));
        }
    };
    request.target.served.prepare(&snapshot.entries).await?;
    let timeout = match query.number("timeoutSeconds")? {
        Some(seconds) if seconds > 0 => Duration::from_secs(seconds.unsigned_abs()),
        _ => request.cluster.config.min_watch_timeout.min(MAX_TIMEOUT).mul_f64(rand::rng().random_range(1.0..2.0)),
    };
    let bookmarks = query.flag("allowWatchBookmarks").then(|| {
        let mut interval = tokio::time::interval(request.cluster.config.bookmark_interval);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        interval.reset();
        interval
    });
    let closing = request.parts.extensions.get::<CancellationToken>().cloned().unwrap_or_default();
    let open = Box::new(Open {
        watcher,
        pace,
        owed_pulls: 0,
        served: request.target.served.clone(),
        namespace: namespace.to_string(),
        selector,
        form: request.accept.form,
        encoding: request.accept.encoding,
        rows: if let Form::Table(version) = request.accept.form { Some(Rows::of(request, version)?) } else { None },
        columns_sent: false,
        omits_managed_fields: request.parts.headers.contains_key(OMIT_MANAGED_FIELDS),
        initial: snapshot.entries.into_iter(),
        initial_end: (initial_events == Some(true) && bookmarks.is_some()).then_some(snapshot.revision),
        after: match start {
            Start::After(revision) => revision,
            Start::Initial => snapshot.revision,
        },
        ends_with_bookmark: bookmarks.is_some() && timeout > LAST_BOOKMARK_AFTER,
        bookmarks,
        deadline: Box::pin(tokio::time::sleep(timeout.min(MAX_TIMEOUT))),
        closing: Box::pin(closing.cancelled_owned()),
        ended: false,
    });
    let frames = stream::unfold(open, |mut open| async move {
        let chunk = open.next().await?;
        Some((Ok::<_, BoxError>(Frame::data(chunk)), open))
    });
    stream_of(request, StreamBody::new(frames).boxed_unsync())
}

/// The response with these events, over a WebSocket if the client asks for one.
fn stream_of(request: &ApiRequest<'_>, events: Body) -> ApiResult<Response<Body>> {
    let is_protobuf = request.accept.encoding == Encoding::Protobuf;
    let events = match messages::serve_events(request, events, is_protobuf)? {
        Ok(accepted) => return Ok(accepted),
        Err(events) => events,
    };
    let mut response = Response::new(events);
    let media_type = if is_protobuf { "application/vnd.kubernetes.protobuf;stream=watch" } else { "application/json" };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    Ok(response)
}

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
fn error_event(encoding: Encoding, error: &StatusError) -> Bytes {
    event(encoding, "ERROR", &error.to_value())
}

/// Whether the existing objects come first, if the client says so or asks for no particular version.
fn initial_events(request: &ApiRequest<'_>) -> Option<bool> {
    let query = &request.query;
    let is_default = features::enabled(Feature::WatchList) && matches!(query.get("resourceVersion"), "" | "0");
    if query.has("sendInitialEvents") { Some(query.flag("sendInitialEvents")) } else { is_default.then_some(true) }
}

/// A watch being served.
struct Open {
    watcher: Watcher,
    /// `None` for a narrower scope, whose inbox has little room for waiting changes.
    pace: Option<Pace>,
    /// Pulls that may still follow a pause before the end of the watch is checked.
    owed_pulls: u8,
    served: Arc<Served>,
    /// Empty for all; the scope may be another one (the pods of a node).
    namespace: String,
    selector: Selector,
    form: Form,
    encoding: Encoding,
    /// For tables.
    rows: Option<Rows>,
    columns_sent: bool,
    omits_managed_fields: bool,
    initial: std::vec::IntoIter<Arc<Entry>>,
    /// The revision to announce once the initial events are out.
    initial_end: Option<i64>,
    /// Changes up to this revision are not wanted.
    after: i64,
    bookmarks: Option<Interval>,
    ends_with_bookmark: bool,
    /// These two stay registered from one event to the next.
    deadline: Pin<Box<Sleep>>,
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    ended: bool,
}

impl Open {
    /// The next bytes to send; `None` at the end. An event that cannot be sent ends the watch with an error, and the
    /// client resumes before that event.
    async fn next(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        self.next_chunk().await.unwrap_or_else(|failure| {
            self.ended = true;
            Some(error_event(self.encoding, &failure))
        })
    }

    async fn next_chunk(&mut self) -> ApiResult<Option<Bytes>> {
        while !self.initial.as_slice().is_empty() {
            match self.initial_chunk()? {
                chunk if chunk.is_empty() => tokio::task::yield_now().await,
                chunk => return Ok(Some(chunk.into())),
            }
        }
        if let Some(revision) = self.initial_end.take() {
            return Ok(Some(self.bookmark(revision, true)));
        }
        loop {
            // A watch that always has events never reaches the wait below.
            let now = Instant::now();
            if self.owed_pulls > 0 {
                self.owed_pulls -= 1;
            } else if now >= self.deadline.deadline() || self.served.is_replaced() {
                return Ok(None);
            }
            let reached = match self.watcher.pull(BATCH) {
                PullResult::Events(events) => {
                    if self.served.needs_webhook() {
                        let entries = self.to_convert(&events)?;
                        Box::pin(self.served.prepare(&entries)).await?;
                    }
                    let Some(chunk) = self.encode(&events)? else { continue };
                    if let Some(pace) = &mut self.pace {
                        pace.count(events.len(), self.watcher.ring_watchers(), now);
                    }
                    return Ok(Some(chunk));
                }
                PullResult::Lost => {
                    let message = "too old resource version: the watch fell behind the changes that are kept";
                    return Err(StatusError::expired(message));
                }
                PullResult::Idle(reached) => reached,
            };
            self.owed_pulls = 0;
            let bookmark = async {
                match &mut self.bookmarks {
                    Some(interval) => interval.tick().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = self.watcher.changed() => {}
                _ = bookmark => return Ok(Some(self.bookmark(reached.max(self.after), false))),
                () = &mut self.deadline => {
                    return Ok(self.ends_with_bookmark.then(|| self.bookmark(reached.max(self.after), false)));
                }
                () = &mut self.closing => return Ok(None),
                () = self.served.replaced() => return Ok(None),
            }
            let deadline = self.deadline.deadline();
            if let Some(until) = self.pace.as_ref().and_then(|pace| pace.delay(Instant::now(), deadline)) {
                Box::pin(self.pause(until)).await;
            }
        }
    }

    /// Lets changes collect. They are sent afterwards also if the watch has to end by then.
    async fn pause(&mut self, until: Instant) {
        tokio::select! {
            () = tokio::time::sleep_until(until) => {}
            () = self.watcher.falls_behind() => {}
            () = &mut self.closing => {}
            () = self.served.replaced() => {}
        }
        self.owed_pulls = PULLS_AFTER_PAUSE;
    }

    /// Whether events have the objects as they are cached.
    fn is_verbatim(&self) -> bool {
        self.form == Form::Object && self.encoding == Encoding::Json && self.served.is_stored()
    }

    fn is_in_namespace(&self, entry: &Entry) -> bool {
        self.namespace.is_empty() || entry.namespace() == self.namespace
    }

    fn wants(&self, entry: &Entry) -> ApiResult<bool> {
        Ok(self.is_in_namespace(entry) && self.selector.matches(&self.served, entry)?)
    }

    /// The objects of some changes that the webhook has to convert. Converting them ahead blocks no thread.
    fn to_convert(&self, events: &[Arc<Event>]) -> ApiResult<Vec<Arc<Entry>>> {
        let mut entries = Vec::new();
        for event in events.iter().filter(|event| event.revision > self.after && self.is_in_namespace(&event.entry)) {
            if self.selector.needs_conversion() {
                entries.extend(event.previous.iter().chain([&event.entry]).cloned());
            } else if self.wants(&event.entry)? {
                entries.push(event.entry.clone());
            }
        }
        Ok(entries)
    }

    /// Events for the next existing objects; empty if none of them is wanted.
    fn initial_chunk(&mut self) -> ApiResult<Vec<u8>> {
        let mut chunk = Vec::new();
        for _ in 0..INITIAL_BATCH {
            let Some(entry) = self.initial.next() else { break };
            if self.wants(&entry)? {
                self.append(EventKind::Added, &entry, &mut chunk)?;
            }
            if chunk.len() >= FRAME {
                break;
            }
        }
        Ok(chunk)
    }

    /// What this watcher gets to see of some changes; `None` if that is nothing.
    fn encode(&mut self, events: &[Arc<Event>]) -> ApiResult<Option<Bytes>> {
        let mut chunk = Vec::new();
        for (position, event) in events.iter().enumerate() {
            let Some(kind) = self.kind_of(event)? else { continue };
            let left = match (&event.previous, kind) {
                // It left the selector: its last state inside, at the revision at which it left.
                (Some(previous), EventKind::Deleted) if !event.deleted => Some(previous.deleted(event.revision)),
                _ => None,
            };
            let entry = left.as_ref().unwrap_or(&event.entry);
            if chunk.is_empty() {
                let remaining = events.len() - position;
                // One event goes out as the bytes that every watcher shares.
                if remaining == 1 && self.is_verbatim() && !self.omits_managed_fields {
                    return Ok(Some(entry.line(kind)));
                }
                chunk.reserve((entry.size() * remaining).min(RESERVED));
            }
            self.append(kind, entry, &mut chunk)?;
        }
        Ok((!chunk.is_empty()).then(|| chunk.into()))
    }

    /// What a change is for this watcher; `None` if it does not see it.
    fn kind_of(&self, event: &Event) -> ApiResult<Option<EventKind>> {
        if event.revision <= self.after {
            return Ok(None);
        }
        let before = event.previous.as_ref().map_or(Ok(false), |previous| self.wants(previous))?;
        let now = !event.deleted && self.wants(&event.entry)?;
        Ok(match (before, now) {
            (false, true) => Some(EventKind::Added),
            (true, true) => Some(EventKind::Modified),
            (true, false) => Some(EventKind::Deleted),
            (false, false) => None,
        })
    }

    fn append(&mut self, kind: EventKind, entry: &Entry, to: &mut Vec<u8>) -> ApiResult<()> {
        if self.omits_managed_fields && self.is_verbatim() {
            entry.append_without_managed_fields(kind, to);
            return Ok(());
        }
        if self.encoding == Encoding::Protobuf && self.form == Form::Object {
            to.extend_from_slice(&self.protobuf_event(kind, entry)?);
            return Ok(());
        }
        let stored = entry.object_bytes();
        let (text, start) = (self.served.present(&stored)?, to.len());
        if self.encoding == Encoding::Json {
            to.reserve(kind.head().len() + text.len() + 2);
            to.extend_from_slice(kind.head());
        }
        match (self.form, &self.rows) {
            (Form::Metadata(version) | Form::MetadataList(version), _) => append_metadata(&text, version, to),
            (_, Some(rows)) => {
                let metadata = format!("{{\"resourceVersion\":\"{}\"}}", entry.revision);
                to.extend_from_slice(&rows.head(&metadata, !std::mem::replace(&mut self.columns_sent, true)));
                // An object that has no table row is still an event, without the row.
                if rows.append(&text, to).is_err() {
                    tracing::warn!(key = %String::from_utf8_lossy(&entry.key), "an object has no table row");
                }
                to.extend_from_slice(b"]}");
            }
            _ => to.extend_from_slice(&text),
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
                let undecodable = || StatusError::undecodable(&entry.key);
                let mut object = serde_json::from_slice(&entry.object_bytes()).map_err(|_| undecodable())?;
                self.served.to_served(&mut object)?;
                protobuf::encode(&object).ok_or_else(undecodable)?
            }
        };
        Ok(protobuf::encode::event(kind.name(), &object))
    }

    fn bookmark(&self, revision: i64, ends_initial: bool) -> Bytes {
        let mut metadata = json!({"resourceVersion": revision.to_string()});
        if ends_initial {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let object = match self.form {
            Form::Object => {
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
