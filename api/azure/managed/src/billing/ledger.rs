//! Lifetimes of what costs money, and the events that they are made of.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::period::{Period, Timestamp};
use crate::catalogue::{DiskKind, Os};

/// What is billed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "type")]
pub enum Resource {
    /// A VM while it is starting, running, stopping, or stopped without being deallocated.
    Vm { size: String, os: Os, is_spot: bool },
    /// A managed disk as long as it exists, also while its VM is deallocated.
    Disk { kind: DiskKind, gib: u32 },
    /// One of the catalogue's services: a control plane tier, a load balancer, a public address.
    Service { name: String },
}

/// Whose bill it is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Owner {
    pub subscription: String,
    pub resource_group: String,
    pub cluster: String,
    /// Empty for what belongs to the whole cluster.
    pub pool: String,
    pub tags: BTreeMap<String, String>,
}

/// One uninterrupted use of a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lifetime {
    /// Stable: the id of the resource, and for a VM the number of its start. The same use has the same id after a
    /// crash.
    pub id: String,
    pub region: String,
    pub resource: Resource,
    pub owner: Owner,
    pub begin: Timestamp,
    /// `None` while it lasts.
    pub end: Option<Timestamp>,
}

impl Lifetime {
    /// The part within a period. What still lasts counts up to `now`.
    pub fn within(&self, period: &Period, now: Timestamp) -> Period {
        period.overlap(self.begin, self.end.unwrap_or(now).max(self.begin))
    }
}

/// A change to the ledger.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    Begin(Lifetime),
    End { id: String, at: Timestamp },
}

/// All lifetimes. Events may come twice and in any order; the result is the same.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ledger {
    lifetimes: BTreeMap<String, Lifetime>,
    /// Ends whose begin has not been recorded yet.
    ends: BTreeMap<String, Timestamp>,
}

impl Ledger {
    /// Records an event. Of several begins, or ends, of one lifetime the earliest counts. Returns the lifetime if it
    /// changed and has to be stored.
    pub fn record(&mut self, event: Event) -> Option<&Lifetime> {
        let (id, changed) = match event {
            Event::Begin(begun) => {
                let id = begun.id.clone();
                let end = earliest(self.ends.remove(&id), begun.end);
                let known = self.lifetimes.get(&id);
                let end = earliest(end, known.and_then(|known| known.end));
                let first = known.filter(|known| known.begin <= begun.begin).cloned().unwrap_or(begun);
                let lifetime = Lifetime { end, ..first };
                let changed = known != Some(&lifetime);
                self.lifetimes.insert(id.clone(), lifetime);
                (id, changed)
            }
            Event::End { id, at } => {
                let Some(lifetime) = self.lifetimes.get_mut(&id) else {
                    let end = self.ends.entry(id).or_insert(at);
                    *end = at.min(*end);
                    return None;
                };
                let end = earliest(lifetime.end, Some(at));
                let changed = lifetime.end != end;
                lifetime.end = end;
                (id, changed)
            }
        };
        self.lifetimes.get(&id).filter(|_| changed)
    }

    /// All lifetimes, in the order of their ids.
    pub fn lifetimes(&self) -> impl Iterator<Item = &Lifetime> {
        self.lifetimes.values()
    }

    /// Drops lifetimes that ended before a time, when their invoices are closed.
    pub fn forget_before(&mut self, at: Timestamp) {
        self.lifetimes.retain(|_, lifetime| lifetime.end.is_none_or(|end| end >= at));
        self.ends.retain(|_, end| *end >= at);
    }
}

impl FromIterator<Lifetime> for Ledger {
    /// A ledger from what was stored.
    fn from_iter<I: IntoIterator<Item = Lifetime>>(stored: I) -> Ledger {
        let mut ledger = Ledger::default();
        for lifetime in stored {
            ledger.record(Event::Begin(lifetime));
        }
        ledger
    }
}

fn earliest(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}
