//! Events of watches.

use std::sync::OnceLock;

use bytes::Bytes;

use crate::command::key::KeyValue;
use crate::record::Record;
use crate::{Error, Revision, record};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Put,
    Delete,
}

/// A change of one key. All watchers of the key share it.
#[derive(Debug)]
pub struct Event {
    pub kind: EventKind,
    /// The key after a put. After a deletion, only its name and the revision of the deletion.
    pub kv: KeyValue,
    at: Revision,
    previous: Option<Revision>,
    previous_kv: OnceLock<Option<KeyValue>>,
}

impl Event {
    /// Creates the event of the record at revision `at`.
    pub(crate) fn of(at: Revision, bytes: &Bytes) -> Result<Event, Error> {
        let decoded = Record::decode(bytes)?;
        let kind = if decoded.is_tombstone() { EventKind::Delete } else { EventKind::Put };
        let kv = record::key_value(at, bytes)?;
        Ok(Event { kind, kv, at, previous: decoded.previous, previous_kv: OnceLock::new() })
    }

    /// The previous version of the key. Only known after a watcher with `prev_kv` has polled the event. Also `None` if
    /// the key did not exist or its previous version was compacted.
    pub fn prev_kv(&self) -> Option<&KeyValue> {
        self.previous_kv.get()?.as_ref()
    }

    /// Revision of the change.
    pub fn revision(&self) -> i64 {
        self.at.main
    }

    /// The records that this event makes history: the previous version, and a tombstone itself.
    pub(crate) fn outdated(&self) -> impl Iterator<Item = Revision> {
        self.previous.into_iter().chain((self.kind == EventKind::Delete).then_some(self.at))
    }

    /// Revision of the previous version, if it is not loaded yet.
    pub(crate) fn unresolved(&self) -> Option<Revision> {
        self.previous.filter(|_| self.previous_kv.get().is_none())
    }

    /// Stores the previous version. Only the first call has an effect.
    pub(crate) fn resolve(&self, previous: Option<KeyValue>) {
        // Another watcher may have loaded the same version at the same time.
        let _ = self.previous_kv.set(previous);
    }

    /// Approximate size in memory, in bytes.
    pub(crate) fn cost(&self) -> usize {
        size_of::<Event>() + self.kv.key.len() + self.kv.value.len()
    }
}
