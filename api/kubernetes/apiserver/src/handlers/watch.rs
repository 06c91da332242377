//! Watching a collection.

use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::StatusCode;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kelson_kinds::features::{self, Feature};
use kelson_wire::clock;
use kelson_wire::kube::{Body, BoxError, full};
use rand::RngExt;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::watch_encoder::{EventEncoder, error_event};
use crate::cache::{Entry, Event, EventKind, Pace, PullResult, Scope, Snapshot, Start, Urgency, Watcher};
use crate::request::negotiation::Encoding;
use crate::request::query::resource_version;
use crate::request::selector::Selector;
use crate::request::{ApiRequest, list_options};
use crate::status::{Answer, ApiResult, StatusError, response_with};
use crate::subresources::connect::messages;

/// Changes taken from the ring at a time.
const BATCH: usize = 512;
/// Enough batches for a whole ring.
const PULLS_AFTER_PAUSE: u8 = 32;
/// Existing objects that are looked at before other tasks get a turn.
const INITIAL_BATCH: usize = 4_096;
/// Bytes of events put into one frame.
const FRAME: usize = 256 << 10;
/// The users of controller manager and scheduler. All work waits for their watches, so these never wait for a turn.
const CONTROL_PLANE: [&str; 2] = ["system:kube-controller-manager", "system:kube-scheduler"];
/// Longest life of a watch.
const MAX_TIMEOUT: Duration = Duration::from_secs(7 * 86_400);

/// A watch that lasts longer gets a bookmark at its end, so that the next one starts at a recent version.
const LAST_BOOKMARK_AFTER: Duration = Duration::from_secs(2);

/// `GET …?watch=true`. With a `past` state, the watch begins with its objects and goes on from its revision.
pub async fn watch(request: &ApiRequest<'_>, past: Option<Box<Snapshot>>) -> Answer {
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
    let pace = (scope == Scope::All).then(|| Pace::new(Instant::now()));
    let mut stored = past.map(|past| *past);
    let start = match (initial_events, version) {
        _ if let Some(past) = &stored => Start::After(past.revision),
        (None | Some(true), None)
            if let Scope::Object(key) = &scope
                && !request.cluster.stores.is_encrypted(key) =>
        {
            let read = stored.insert(cache.read_through(store, key).await?);
            read.undecodable.first().map_or(Ok(Start::After(read.revision)), |key| Err(cache.decode_error(key)))?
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
    let (mut watcher, snapshot) = match cache.open(scope, start, prefix.as_bytes()) {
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
    let encoder = EventEncoder::new(request, namespace.to_string(), selector)?;
    if pace.is_some() && encoder.can_share() {
        watcher.join_view(&encoder.view());
    }
    let open = Box::new(Open {
        watcher,
        encoder,
        pace,
        urgency: request.cluster.urgency.clone(),
        is_control_plane,
        owed_pulls: 0,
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
fn stream_of(request: &ApiRequest<'_>, events: Body) -> Answer {
    let is_protobuf = request.accept.encoding == Encoding::Protobuf;
    let events = match messages::serve_events(request, events, is_protobuf)? {
        Ok(accepted) => return Ok(accepted),
        Err(events) => events,
    };
    let media_type = if is_protobuf { "application/vnd.kubernetes.protobuf;stream=watch" } else { "application/json" };
    Ok(response_with(StatusCode::OK, media_type, events))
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
    encoder: EventEncoder,
    /// `None` for a narrower scope, whose changes are sent at once.
    pace: Option<Pace>,
    urgency: Arc<Urgency>,
    is_control_plane: bool,
    /// Pulls that may still follow a pause before the end of the watch is checked.
    owed_pulls: u8,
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
            Some(error_event(self.encoder.encoding, &failure))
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
            return Ok(Some(self.encoder.bookmark(revision, true)));
        }
        loop {
            // A watch that always has events never reaches the wait below.
            let now = Instant::now();
            if self.owed_pulls > 0 {
                self.owed_pulls -= 1;
            } else if now >= self.deadline.deadline() || self.encoder.served.is_replaced() {
                return Ok(None);
            }
            let (chunk, changes) = match self.pull_shared() {
                Some(shared) => shared,
                None => match self.watcher.pull(BATCH) {
                    PullResult::Events(events) => (self.encode(&events).await?, events.len()),
                    PullResult::Lost => {
                        let message = "too old resource version: the watch fell behind the changes that are kept";
                        return Err(StatusError::expired(message));
                    }
                    PullResult::Idle(reached) => match self.wait(reached.max(self.after)).await {
                        ControlFlow::Continue(()) => continue,
                        ControlFlow::Break(bookmark) => return Ok(bookmark),
                    },
                },
            };
            if !chunk.is_empty() {
                self.pace.iter_mut().for_each(|pace| pace.count(changes, now));
                return Ok(Some(chunk));
            }
        }
    }

    /// The next changes and their number, if many watches send the same bytes for them.
    fn pull_shared(&mut self) -> Option<(Bytes, usize)> {
        if !self.encoder.can_share() {
            return None;
        }
        self.watcher.pull_encoded(self.after, BATCH, |event, to| self.encoder.append_change(event, to))
    }

    async fn encode(&mut self, events: &[Arc<Event>]) -> ApiResult<Bytes> {
        let events = &events[events.partition_point(|event| event.revision <= self.after)..];
        if self.encoder.served.needs_webhook() {
            let entries = self.encoder.to_convert(events)?;
            Box::pin(self.encoder.served.prepare(&entries)).await?;
        }
        self.encoder.encode(events)
    }

    /// Waits until the next changes are due. It breaks with a bookmark for the revision `reached`, or with `None`
    /// at the end of the watch.
    async fn wait(&mut self, reached: i64) -> ControlFlow<Option<Bytes>> {
        self.owed_pulls = 0;
        let takes_turns = !self.is_control_plane && self.watcher.is_one_of_many() && !clock::is_held();
        let changed = async { if takes_turns { self.watcher.turn().await } else { self.watcher.changed().await } };
        let bookmark = async {
            match &mut self.bookmarks {
                Some(interval) => interval.tick().await,
                None => std::future::pending().await,
            }
        };
        let next = tokio::select! {
            biased;
            () = changed => ControlFlow::Continue(()),
            _ = bookmark => return ControlFlow::Break(Some(self.encoder.bookmark(reached, false))),
            () = &mut self.deadline => {
                ControlFlow::Break(self.ends_with_bookmark.then(|| self.encoder.bookmark(reached, false)))
            }
            () = &mut self.closing => ControlFlow::Break(None),
            () = self.encoder.served.replaced() => ControlFlow::Break(None),
        };
        if takes_turns && (next.is_continue() || self.watcher.is_behind()) {
            // Changes that have waited for a turn are sent also if the watch has to end.
            self.owed_pulls = PULLS_AFTER_PAUSE;
            return ControlFlow::Continue(());
        }
        let deadline = self.deadline.deadline();
        let pace = self.pace.as_ref().filter(|_| !takes_turns && next.is_continue() && !clock::is_held());
        if let Some(until) = pace.and_then(|pace| pace.delay(Instant::now(), deadline)) {
            Box::pin(self.pause(until)).await;
        }
        next
    }

    /// Lets changes collect. They are sent afterwards also if the watch has to end by then.
    async fn pause(&mut self, until: Instant) {
        tokio::select! {
            () = tokio::time::sleep_until(until) => {}
            () = self.urgency.wait(Instant::now()) => {}
            () = self.watcher.falls_behind() => {}
            () = &mut self.closing => {}
            () = self.encoder.served.replaced() => {}
        }
        self.owed_pulls = PULLS_AFTER_PAUSE;
    }

    /// Events for the next existing objects; empty if none of them is wanted.
    fn initial_chunk(&mut self) -> ApiResult<Vec<u8>> {
        let mut chunk = Vec::new();
        for _ in 0..INITIAL_BATCH {
            let Some(entry) = self.initial.next() else { break };
            if self.encoder.wants(&entry)? {
                self.encoder.append(EventKind::Added, &entry, &mut chunk)?;
            }
            if chunk.len() >= FRAME {
                break;
            }
        }
        Ok(chunk)
    }
}
