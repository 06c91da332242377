//! The watch cache: one per resource, fed by one store watch, read by every list and watch.
//!
//! Each object is kept as the bytes that clients get, resource version included, never as a parsed tree. Each event is
//! encoded once, and all watchers send the same bytes. One ring has the recent events, which watchers of the whole
//! resource read by cursor. A watcher of a narrower scope (a namespace, one object, the pods of one node) has an inbox,
//! so that an event costs nothing to watchers of other scopes. Both are bounded. A watcher that falls behind the ring
//! gets 410 Expired and lists again; it never blocks the reflector or other watchers. Past states, and objects that
//! have not changed for a while, are compressed.
//!
//! A stored value that cannot be decoded is no deletion. The cache keeps the last state that it could decode for the
//! API server's own use, ends all watches, and reports the key to lists and watches whose range contains it.

mod delta;
mod encoded_events;
mod entry;
mod inbox;
mod objects;
mod pace;
mod packed;
mod packing;
mod past;
mod reflector;
mod ring;
mod signature;
mod turns;
mod urgency;
mod watcher;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kelson_wire::panics;
use kelson_wire::store::{Change, Object, Store};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use tokio::sync::watch;

pub use encoded_events::FRAME;
pub use entry::{Entry, EventKind};
use inbox::Inbox;
use objects::Objects;
pub use pace::Pace;
use packed::Dictionaries;
pub use reflector::run;
pub use ring::Event;
use ring::Ring;
pub use signature::{RequiredTerms, Signature};
pub use urgency::Urgency;
pub use watcher::{PullResult, Start, Watcher};

use crate::cluster::key_prefix::Prefix;
use crate::registry::Resource;
use crate::server::recovery;
use crate::status::{ApiResult, StatusError};

/// How long a consistent read waits for the cache before it goes to the store.
const FRESHNESS_WAIT: Duration = Duration::from_secs(3);
/// Pause between requests for progress. etcd skips those of a watch that is catching up.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Objects whose average size stands for all.
const SIZE_SAMPLE: usize = 16;

/// What a watcher's events are narrowed to before its selector looks at them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    Namespace(Bytes),
    /// The full key.
    Object(Bytes),
    /// The value of the resource's indexed field.
    Field(Bytes),
}

impl Scope {
    /// Which map of channels, and the key in it; `None` for the ring of all events.
    fn channel(&self) -> Option<(usize, &Bytes)> {
        match self {
            Scope::All => None,
            Scope::Namespace(key) => Some((0, key)),
            Scope::Object(key) => Some((1, key)),
            Scope::Field(key) => Some((2, key)),
        }
    }

    /// Whether an object is inside.
    fn contains(&self, entry: &Entry) -> bool {
        match self {
            Scope::All => true,
            Scope::Namespace(namespace) => entry.namespace().as_bytes() == namespace,
            Scope::Object(key) => entry.key == *key,
            Scope::Field(value) => entry.indexed() == Some(&value[..]),
        }
    }

    /// Whether an object is inside before or after a change.
    fn concerns(&self, event: &Event) -> bool {
        self.contains(&event.entry) || event.previous.as_ref().is_some_and(|old| self.contains(old))
    }
}

#[derive(Default)]
struct State {
    objects: Objects,
    /// The keys of the objects by the value of the indexed field.
    by_field: FxHashMap<Box<[u8]>, BTreeSet<Bytes>>,
    /// Keys whose present value cannot be decoded.
    undecodable: BTreeSet<Bytes>,
    /// Every change up to this revision is in `objects`.
    revision: i64,
    /// Events after this revision are in the ring, those up to it are not (or not all).
    oldest: i64,
    /// Grows when the cache had to start anew: watchers of an earlier life are cut.
    life: u64,
    ring: Ring,
    /// The inboxes of each scope, by their addresses. See [`Scope::channel`].
    channels: [FxHashMap<Bytes, FxHashMap<usize, Arc<Inbox>>>; 3],
}

/// The cache of one resource.
pub struct Cache {
    /// In the version in which objects are stored.
    resource: Arc<Resource>,
    prefix: Bytes,
    /// Errors name keys with this prefix.
    store_prefix: Prefix,
    state: RwLock<State>,
    dictionaries: Mutex<Dictionaries>,
    /// Copy of `State::revision` to wait on; 0 until the first list is complete.
    revision: watch::Sender<i64>,
    /// The revision of the last list or change. Progress of the store alone wakes none of its receivers.
    last_change: watch::Sender<i64>,
    /// Grows with each change of an object.
    changes: AtomicU64,
    /// Copy of the number of objects, to read without the lock.
    count: AtomicUsize,
    /// Copy of the number of undecodable values, to read without the lock.
    undecodable: AtomicUsize,
    /// Size in bytes of the largest object since the last list.
    largest: AtomicUsize,
}

/// Objects at one revision.
#[derive(Default)]
pub struct Snapshot {
    pub revision: i64,
    pub entries: Vec<Arc<Entry>>,
    /// Objects in the range that a limit left out.
    pub remaining: usize,
    /// Keys in the range whose value cannot be decoded. `entries` may have an older state of them.
    pub undecodable: Vec<Bytes>,
}

/// Which objects of a range a snapshot has.
#[derive(Clone, Copy)]
pub enum Selection<'a> {
    /// The first `limit` objects (0: all). `left` is the number of objects in the range, where it is known. Without it
    /// they are counted one by one, which would make the cost of a list in pages quadratic.
    Page { limit: usize, left: Option<usize> },
    /// All objects that may have the terms.
    Candidates(&'a RequiredTerms),
}

/// What a change leaves under its key.
enum NewValue {
    Decoded(Arc<Entry>),
    Undecodable,
    Absent,
}

impl Cache {
    /// An empty cache. [`run`] fills it.
    pub fn new(resource: Arc<Resource>, store_prefix: Prefix) -> Cache {
        Cache {
            prefix: resource.prefix("").into(),
            store_prefix,
            dictionaries: Mutex::new(Dictionaries::of(&resource)),
            resource,
            state: RwLock::default(),
            revision: watch::Sender::new(0),
            last_change: watch::Sender::new(0),
            changes: AtomicU64::new(0),
            count: AtomicUsize::new(0),
            undecodable: AtomicUsize::new(0),
            largest: AtomicUsize::new(0),
        }
    }

    /// The resource cached here.
    pub fn resource(&self) -> &Arc<Resource> {
        &self.resource
    }

    /// The revision up to which the cache knows everything; 0 before the first list.
    pub fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    /// A receiver of the revisions at which objects have changed.
    pub fn revisions(&self) -> watch::Receiver<i64> {
        self.last_change.subscribe()
    }

    /// Number of objects. Takes no lock.
    pub fn len(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// An upper bound for the size of an object, in bytes. Takes no lock.
    pub fn largest(&self) -> usize {
        self.largest.load(Ordering::Relaxed)
    }

    /// Number of stored values that cannot be decoded. Takes no lock.
    pub fn undecodable(&self) -> usize {
        self.undecodable.load(Ordering::Acquire)
    }

    /// The error for a key whose value cannot be decoded.
    pub fn decode_error(&self, key: &[u8]) -> StatusError {
        StatusError::undecodable(&self.store_prefix, key)
    }

    /// Checks that the cache has a state, the present or an older one, of each object of a namespace (empty: of all).
    ///
    /// # Errors
    /// 500 for a value that was never decodable.
    pub fn check_known(&self, namespace: &str) -> ApiResult<()> {
        if self.undecodable() == 0 {
            return Ok(());
        }
        let prefix = self.resource.prefix(namespace);
        let state = self.state.read();
        let mut keys = state.undecodable_from(prefix.as_bytes(), prefix.as_bytes());
        keys.find(|key| !state.objects.contains_key(key)).map_or(Ok(()), |key| Err(self.decode_error(key)))
    }

    /// Whether the store has a value under the key, decodable or not.
    pub fn contains(&self, key: &[u8]) -> bool {
        let state = self.state.read();
        state.objects.contains_key(key) || state.undecodable.contains(key)
    }

    /// Checks that [`Cache::get`] has the present state of a key.
    ///
    /// # Errors
    /// 500 if its value cannot be decoded.
    pub fn check_decodable(&self, key: &[u8]) -> ApiResult<()> {
        if self.state.read().undecodable.contains(key) { Err(self.decode_error(key)) } else { Ok(()) }
    }

    /// A number that grows with each change of an object, for values that are computed from the objects. Takes no lock.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Makes a change visible to readers without the lock. The lock is held.
    fn count_change(&self, state: &State) {
        self.count.store(state.objects.len(), Ordering::Release);
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// Revision and time of arrival of the changes in the ring, oldest first.
    pub fn recent_changes(&self) -> Vec<(i64, Instant)> {
        let state = self.state.read();
        let events = state.ring.read(state.ring.after(state.oldest), usize::MAX);
        events.into_iter().flatten().map(|event| (event.revision, event.arrived)).collect()
    }

    /// Open watches.
    pub fn watchers(&self) -> usize {
        let state = self.state.read();
        state.ring.watchers + state.channels.iter().flat_map(FxHashMap::values).map(FxHashMap::len).sum::<usize>()
    }

    /// The watches that look at each change of an object, apart from those that select by the indexed field.
    pub fn watchers_of(&self, namespace: &str, key: &[u8]) -> usize {
        let state = self.state.read();
        let scopes = state.channels.iter().zip([namespace.as_bytes(), key]).filter_map(|(all, name)| all.get(name));
        state.ring.watchers + scopes.map(FxHashMap::len).sum::<usize>()
    }

    /// An estimate of the average size of an object, in bytes.
    pub fn typical_size(&self) -> usize {
        let state = self.state.read();
        let sum: usize = state.objects.range(b"", b"").take(SIZE_SAMPLE).map(|entry| entry.size()).sum();
        sum / state.objects.len().clamp(1, SIZE_SAMPLE)
    }

    /// One object as the cache knows it.
    pub fn get(&self, key: &[u8]) -> Option<Arc<Entry>> {
        self.state.read().objects.get(key).cloned()
    }

    /// Objects whose key starts with `prefix`, from `start` on, at most `limit` (0: all).
    pub fn snapshot(&self, prefix: &[u8], start: &[u8], limit: usize) -> Snapshot {
        self.select(prefix, start, Selection::Page { limit, left: None })
    }

    /// The objects of a scope whose key starts with `prefix`. The cost does not depend on those outside.
    pub fn snapshot_of(&self, scope: &Scope, prefix: &[u8]) -> Snapshot {
        let state = self.state.read();
        let undecodable = state.undecodable_from(prefix, prefix).cloned().collect();
        Snapshot { revision: state.revision, entries: state.in_scope(scope, prefix), remaining: 0, undecodable }
    }

    /// Objects whose key starts with `prefix`, from `start` on.
    pub fn select(&self, prefix: &[u8], start: &[u8], selection: Selection<'_>) -> Snapshot {
        self.select_with(&self.state.read(), Vec::new(), prefix, start, selection)
    }

    /// [`Cache::select`] as of `revision`, if the ring has all later events and they are not too many to undo.
    pub fn select_at(&self, revision: i64, prefix: &[u8], start: &[u8], selection: Selection<'_>) -> Option<Snapshot> {
        let state = self.state.read();
        let cursor = state.ring.after(revision);
        if !(state.oldest..=state.revision).contains(&revision) || state.ring.end() - cursor > ring::MAX_EVENTS as u64 {
            return None;
        }
        let is_inside = |key: &[u8]| key.starts_with(prefix) && key >= start;
        let later = state.ring.read(cursor, usize::MAX)?;
        let replaced = past::replaced(later.filter(|event| is_inside(&event.entry.key)));
        Some(Snapshot { revision, ..self.select_with(&state, replaced, prefix, start, selection) })
    }

    /// Whether the ring has an event after `revision`.
    pub fn has_changed_since(&self, revision: i64) -> bool {
        self.state.read().ring.newest() > revision
    }

    /// [`Cache::select`] with earlier states in the place of some present ones.
    fn select_with(
        &self,
        state: &State,
        replaced: Vec<past::Replaced<'_>>,
        prefix: &[u8],
        start: &[u8],
        selection: Selection<'_>,
    ) -> Snapshot {
        let from = if start.is_empty() { prefix } else { start };
        let total = (start.is_empty() && *prefix == self.prefix).then(|| {
            let existed = replaced.iter().filter(|(_, earlier)| earlier.is_some()).count();
            state.objects.len() + existed - replaced.iter().filter(|(key, _)| state.objects.contains_key(key)).count()
        });
        let mut range = past::restored(state.objects.range(prefix, from), replaced);
        let (entries, left): (Vec<_>, _) = match selection {
            Selection::Page { limit: 0, .. } => (range.by_ref().cloned().collect(), None),
            Selection::Page { limit, left } => (range.by_ref().take(limit).cloned().collect(), left),
            Selection::Candidates(terms) => {
                (range.by_ref().filter(|entry| terms.admit(entry.signature)).cloned().collect(), None)
            }
        };

        let remaining = match (range.next(), left.or(total)) {
            (None, _) => 0,
            (Some(_), Some(left)) => left.saturating_sub(entries.len()).max(1),
            (Some(_), None) => 1 + range.count(),
        };
        let last = entries.last().filter(|_| remaining > 0);
        let in_page = |key: &&Bytes| last.is_none_or(|last| **key <= last.key);
        let undecodable = state.undecodable_from(prefix, from).take_while(in_page).cloned().collect();
        Snapshot { revision: state.revision, entries, remaining, undecodable }
    }

    /// Waits until the cache knows everything up to `revision`.
    ///
    /// # Errors
    /// 504 "Too large resource version" if that does not happen in three seconds.
    pub async fn wait_for(&self, store: &dyn Store, revision: i64) -> ApiResult<()> {
        if self.revision() >= revision {
            return Ok(());
        }
        let mut current = self.revision.subscribe();
        let deadline = tokio::time::Instant::now() + FRESHNESS_WAIT;
        while tokio::time::Instant::now() < deadline {
            // The events of a local store are already on their way; only silence needs an explicit request.
            store.request_progress_of(self.prefix.clone()).await?;
            let reached = current.wait_for(|current| *current >= revision);
            if tokio::time::timeout(PROGRESS_INTERVAL, reached).await.is_ok_and(|reached| reached.is_ok()) {
                return Ok(());
            }
        }
        Err(StatusError::too_large(revision, self.revision()))
    }

    /// Waits until the cache knows everything that the store acknowledged before this request.
    ///
    /// # Errors
    /// Those of [`Cache::wait_for`] and of the store.
    pub async fn wait_current(&self, store: &dyn Store) -> ApiResult<()> {
        // One key that never exists, in the store of this resource: the cheapest linearizable read there is.
        let current = store.get(self.prefix.clone()).await?.revision;
        self.wait_for(store, current).await
    }

    /// One object as the store has it now. Unlike [`Cache::wait_current`], this asks the store for no progress,
    /// which costs a further round trip. It is not for encrypted objects: the cache serves those also while their
    /// provider fails.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn read_through(&self, store: &dyn Store, key: &Bytes) -> ApiResult<Snapshot> {
        let got = store.get(key.clone()).await?;
        let mut snapshot = Snapshot { revision: got.revision, ..Snapshot::default() };
        if let Some(object) = got.object {
            let cached = self.get(key).filter(|entry| entry.revision == object.mod_revision);
            match cached.or_else(|| Entry::new(&self.resource, &object).map(Arc::new)) {
                Some(entry) => snapshot.entries.push(entry),
                None => snapshot.undecodable.push(object.key),
            }
        }
        Ok(snapshot)
    }

    /// Waits for the first list.
    pub async fn wait_ready(&self) {
        // The sender lives in `self`, so the wait can only end with the value.
        let _ = self.revision.subscribe().wait_for(|revision| *revision > 0).await;
    }

    /// Replaces everything: the first list, or the list after history was lost.
    fn reset(&self, revision: i64, mut entries: Vec<Arc<Entry>>, undecodable: BTreeSet<Bytes>) {
        let mut state = self.state.write();
        entries.extend(undecodable.iter().filter_map(|key| state.objects.get(key).cloned()));
        self.largest.store(entries.iter().map(|entry| entry.size()).max().unwrap_or(0), Ordering::Relaxed);
        state.by_field.clear();
        entries.iter().for_each(|entry| state.reindex(None, Some(entry)));
        state.objects = entries.into_iter().collect();
        self.undecodable.store(undecodable.len(), Ordering::Release);
        state.undecodable = undecodable;
        state.revision = revision;
        state.end_watches(revision);
        self.count_change(&state);
        drop(state);
        self.revision.send_replace(revision);
        self.last_change.send_replace(revision);
    }

    /// The entry of a stored object. `None`, and a line in the log, if its value cannot be decoded.
    fn decode(&self, object: &Object, kind: EventKind) -> Option<Entry> {
        let entry = panics::catch(recovery::COMPONENT, || Entry::with_kind(&self.resource, object, kind));
        entry.ok().flatten().or_else(|| {
            tracing::error!(error = self.decode_error(&object.key).message(), "lists with this object fail");
            None
        })
    }

    /// Applies changes in revision order.
    fn apply(&self, changes: Vec<Change>) {
        // Encode before taking the lock: readers wait for pointer moves only.
        let mut reached = 0;
        let mut prepared = Vec::with_capacity(changes.len());
        for change in changes {
            match change {
                Change::Put { object, .. } => {
                    reached = object.mod_revision;
                    let is_new = object.create_revision == object.mod_revision;
                    let kind = if is_new { EventKind::Added } else { EventKind::Modified };
                    match self.decode(&object, kind) {
                        Some(entry) => {
                            if entry.size() > self.largest() {
                                self.largest.store(entry.size(), Ordering::Relaxed);
                            }
                            prepared.push((object.key, reached, NewValue::Decoded(Arc::new(entry))));
                        }
                        None => prepared.push((Bytes::copy_from_slice(&object.key), reached, NewValue::Undecodable)),
                    }
                }
                Change::Delete { key, revision, .. } => {
                    reached = revision;
                    prepared.push((key, revision, NewValue::Absent));
                }
                Change::Progress { revision } => reached = revision,
            }
        }
        let mut published = false;
        let has_changes = !prepared.is_empty();
        let arrived = Instant::now();
        let mut dropped = Vec::new();
        let mut guard = self.state.write();
        let state = &mut *guard;
        for (key, revision, value) in prepared {
            if revision <= state.revision && state.objects.get(&key).is_some_and(|old| old.revision >= revision) {
                continue;
            }
            // No event can describe the step to or from an undecodable value.
            if state.undecodable.remove(&key) || matches!(value, NewValue::Undecodable) {
                state.end_watches(revision);
            }
            let event = match value {
                NewValue::Undecodable => {
                    state.undecodable.insert(key);
                    continue;
                }
                NewValue::Decoded(mut entry) => {
                    let previous = state.objects.insert(&mut entry);
                    state.reindex(previous.as_deref(), Some(&entry));
                    Event { revision, deleted: false, entry, previous, arrived }
                }
                NewValue::Absent => {
                    let Some(previous) = state.objects.remove(&key) else { continue };
                    let entry = Arc::new(previous.deleted(revision));
                    state.reindex(Some(&previous), None);
                    Event { revision, deleted: true, entry, previous: Some(previous), arrived }
                }
            };
            state.publish(Arc::new(event), &mut dropped);
            published = true;
        }
        self.undecodable.store(state.undecodable.len(), Ordering::Release);
        state.revision = state.revision.max(reached);
        let reached = state.revision;
        if published {
            self.count_change(state);
            state.ring.wake();
        }
        drop(guard);
        self.revision.send_if_modified(|current| {
            let grows = *current < reached;
            *current = reached.max(*current);
            grows && self.revision.receiver_count() > 0
        });
        if has_changes && self.last_change.receiver_count() > 0 {
            self.last_change.send_replace(reached);
        }
        self.pack_unchanged(&dropped);
        self.pack_history(arrived);
    }
}

impl State {
    /// Forgets the events up to `revision` and cuts all watchers, whose clients list again.
    fn end_watches(&mut self, revision: i64) {
        self.oldest = revision;
        self.life += 1;
        self.ring.clear();
        self.channels.iter().flat_map(FxHashMap::values).flat_map(FxHashMap::values).for_each(|inbox| inbox.lose());
    }

    /// Brings `by_field` up to date with the change of an object.
    fn reindex(&mut self, old: Option<&Entry>, new: Option<&Entry>) {
        let before = old.and_then(Entry::indexed);
        let now = new.and_then(Entry::indexed);
        if before == now {
            return;
        }
        if let (Some(old), Some(value)) = (old, before)
            && let Some(keys) = self.by_field.get_mut(value)
            && keys.remove(&old.key)
            && keys.is_empty()
        {
            self.by_field.remove(value);
        }
        if let (Some(new), Some(value)) = (new, now) {
            self.by_field.entry(value.into()).or_default().insert(new.key.clone());
        }
    }

    /// The objects of a scope whose key starts with `prefix`, in the order of their keys.
    fn in_scope(&self, scope: &Scope, prefix: &[u8]) -> Vec<Arc<Entry>> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        match scope {
            Scope::Object(key) => self.objects.get(key).cloned().into_iter().collect(),
            Scope::Field(value) => {
                let keys = self.by_field.get(&value[..]).into_iter().flat_map(|keys| keys.range::<[u8], _>(from));
                let keys = keys.take_while(|key| key.starts_with(prefix));
                keys.filter_map(|key| self.objects.get(key)).cloned().collect()
            }
            Scope::All | Scope::Namespace(_) => {
                self.objects.range(prefix, prefix).filter(|entry| scope.contains(entry)).cloned().collect()
            }
        }
    }

    /// The undecodable keys that start with `prefix`, from `from` on.
    fn undecodable_from<'a>(&'a self, prefix: &'a [u8], from: &'a [u8]) -> impl Iterator<Item = &'a Bytes> {
        let keys = self.undecodable.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        keys.take_while(move |key| key.starts_with(prefix))
    }

    fn publish(&mut self, event: Arc<Event>, dropped: &mut Vec<Arc<Event>>) {
        let cursor = self.ring.end();
        self.ring.push(event.clone(), self.objects.len(), dropped);
        if let Some(dropped) = dropped.last() {
            // The ring may have been cleared since that event was dropped.
            self.oldest = self.oldest.max(dropped.revision);
        }
        if self.channels.iter().all(FxHashMap::is_empty) {
            return;
        }
        let entry = &event.entry;
        let previous = event.previous.as_ref();
        let send = |map: usize, key: &[u8]| {
            let inboxes = self.channels[map].get(key).into_iter().flat_map(FxHashMap::values);
            inboxes.for_each(|inbox| inbox.push(&event, cursor));
        };
        send(0, entry.namespace().as_bytes());
        send(1, &entry.key);
        let value = entry.indexed();
        let before = previous.and_then(|previous| previous.indexed());
        if let Some(value) = value {
            send(2, value);
        }
        // An object that leaves a value is an event for watchers of that value.
        if let Some(before) = before.filter(|before| value != Some(*before)) {
            send(2, before);
        }
    }
}

#[cfg(test)]
mod tests;
