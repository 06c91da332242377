//! The actual history: every entry that any member has applied, and its effect.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use kelson_engine::{Event, EventKind};

/// Digits of the largest number.
const DIGITS: usize = 20;

/// The number in a value. Large values have leading zeros.
pub fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(&value[value.len().saturating_sub(DIGITS)..]).ok()?.parse().ok()
}

/// A change of a key, as watchers receive it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: String,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    pub create: i64,
    pub version: i64,
    pub lease: i64,
}

impl Change {
    pub fn of(event: &Event) -> Change {
        let kv = &event.kv;
        let value = (event.kind == EventKind::Put).then(|| kv.value.clone());
        let create = kv.create_revision;
        let version = kv.version;
        let lease = kv.lease;
        Change { key: String::from_utf8_lossy(&kv.key).into_owned(), value, create, version, lease }
    }

    /// The written number.
    pub fn number(&self) -> Option<u64> {
        number(self.value.as_ref()?)
    }
}

/// All changes of one revision.
#[derive(Clone, Debug)]
pub struct Step {
    pub changes: Vec<Change>,
    /// Simulated time at which a member first applied the revision.
    pub at: Duration,
    pub tick: u64,
}

/// An entry that a member has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub term: u64,
    pub node: u64,
    /// Revision of the store after the entry.
    pub revision: i64,
    /// Hash of the state after the entry, if a member has computed it.
    pub hash: Option<u64>,
}

/// See the module documentation.
#[derive(Default)]
pub struct Truth {
    pub entries: BTreeMap<u64, Entry>,
    pub steps: BTreeMap<i64, Step>,
}

/// A key at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    pub value: Bytes,
    pub create: i64,
    pub modified: i64,
    pub version: i64,
    pub lease: i64,
}

/// All keys at one revision.
pub type State = BTreeMap<String, Held>;

/// Applies the changes of one revision.
pub fn advance(state: &mut State, revision: i64, step: &Step) {
    for change in &step.changes {
        match &change.value {
            None => _ = state.remove(&change.key),
            Some(value) => {
                let Change { create, version, lease, .. } = *change;
                let held = Held { value: value.clone(), create, modified: revision, version, lease };
                state.insert(change.key.clone(), held);
            }
        }
    }
}

impl Truth {
    /// The latest revision. A new store has revision 1.
    pub fn revision(&self) -> i64 {
        self.steps.last_key_value().map_or(1, |(revision, _)| *revision)
    }

    /// The entry that created a revision, with its index.
    pub fn entry_of(&self, revision: i64) -> Option<(u64, &Entry)> {
        self.entries.iter().find(|(_, entry)| entry.revision >= revision).map(|(index, entry)| (*index, entry))
    }

    /// The revision at which this number was written to the key, with its changes.
    pub fn written(&self, key: &str, number: u64) -> Option<(i64, &Step)> {
        // Searched from the end, because most lookups follow soon after the write.
        let mut steps = self.steps.iter().rev();
        steps
            .find(|(_, step)| step.changes.iter().any(|change| change.key == key && change.number() == Some(number)))
            .map(|(revision, step)| (*revision, step))
    }
}
