//! What clients and watches have seen, and the invariants between them:
//!
//! 1. The watch of each member delivers every revision once and in order, also across restarts.
//! 2. All watches deliver the same events for a revision.
//! 3. Every acknowledged write is an event of its revision.
//! 4. Each member has exactly the keys, values and revisions that the events lead to.
//!
//! The ledger holds digests of the live keys and of the events since the last [`Ledger::settle`].

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use anyhow::{Result, bail, ensure};
use rustc_hash::FxBuildHasher;

use super::client::MEMBERS;

/// The revision of an empty store.
const FIRST_REVISION: i64 = 1;

/// A put or deletion of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    revision: i64,
    key: String,
    /// Digest of the value; `None` for a deletion.
    value: Option<u64>,
}

impl Change {
    pub fn new(revision: i64, key: &[u8], value: Option<&[u8]>) -> Change {
        let key = String::from_utf8_lossy(key).into_owned();
        Change { revision, key, value: value.map(|value| FxBuildHasher.hash_one(value)) }
    }
}

#[derive(Default)]
pub struct Ledger {
    /// The last revision of each member's watch.
    pub watched: [i64; MEMBERS],
    events: BTreeMap<i64, Vec<Change>>,
    acknowledged: Vec<Change>,
    /// The last put of each live key, at the settled revision.
    keys: BTreeMap<String, Change>,
}

impl Ledger {
    pub fn new() -> Ledger {
        Ledger { watched: [FIRST_REVISION; MEMBERS], ..Ledger::default() }
    }

    pub fn acknowledge(&mut self, write: Change) {
        self.acknowledged.push(write);
    }

    /// The highest revision that any client has seen.
    pub fn newest(&self) -> i64 {
        self.acknowledged.iter().map(|write| write.revision).chain(self.watched).fold(FIRST_REVISION, i64::max)
    }

    /// Takes the events of one response of a member's watch.
    pub fn observe(&mut self, member: usize, events: &[Change]) -> Result<()> {
        for group in events.chunk_by(|one, next| one.revision == next.revision) {
            let revision = group[0].revision;
            let last = self.watched[member];
            ensure!(revision == last + 1, "the watch of member {member} went from revision {last} to {revision}");
            let first = self.events.entry(revision).or_insert_with(|| group.to_vec());
            ensure!(first == group, "watches differ: member {member} delivered {group:?}, another one {first:?}");
            self.watched[member] = revision;
        }
        Ok(())
    }

    /// Checks the acknowledged writes up to `revision`, returns their number, and applies the events to the keys. All
    /// watches must have reached the revision, and all its acknowledgements must be in the ledger.
    pub fn settle(&mut self, revision: i64) -> Result<u64> {
        let later = self.events.split_off(&(revision + 1));
        let events = std::mem::replace(&mut self.events, later);
        let mut checked = 0;
        for write in self.acknowledged.iter().filter(|write| write.revision <= revision) {
            let found = events.get(&write.revision).map_or(&[][..], Vec::as_slice);
            ensure!(found.contains(write), "an acknowledged write is lost: {write:?}; its revision has {found:?}");
            checked += 1;
        }
        self.acknowledged.retain(|write| write.revision > revision);

        for event in events.into_values().flatten() {
            match event.value {
                Some(_) => self.keys.insert(event.key.clone(), event),
                None => self.keys.remove(&event.key),
            };
        }
        Ok(checked)
    }

    /// Checks all keys of a member at the settled revision, in ascending order.
    pub fn compare(&self, member: usize, listed: &[Change]) -> Result<()> {
        let mut expected = self.keys.values();
        let mut listed = listed.iter();
        loop {
            match (listed.next(), expected.next()) {
                (None, None) => return Ok(()),
                (found, wanted) if found == wanted => {}
                (found, wanted) => bail!("member {member} lists {found:?} where the events lead to {wanted:?}"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::scatter;

    const LAST: i64 = 60;

    /// Everything that clients have seen of one store.
    struct History {
        acknowledged: Vec<Change>,
        watches: [Vec<Change>; MEMBERS],
        listed: Vec<Change>,
    }

    impl History {
        fn correct(seed: u64) -> History {
            let write = |revision: i64| {
                let random = scatter(seed << 32 | revision as u64).to_le_bytes();
                Change::new(revision, &[b'a' + random[0] % 16], (random[1] > 40).then_some(&random[..]))
            };
            let writes: Vec<_> = (2..=LAST).map(write).collect();
            let last: BTreeMap<_, _> = writes.iter().map(|write| (write.key.clone(), write.clone())).collect();
            let listed = last.into_values().filter(|write| write.value.is_some()).collect();
            History { watches: std::array::from_fn(|_| writes.clone()), acknowledged: writes, listed }
        }

        fn check(&self) -> Result<u64> {
            let mut ledger = Ledger::new();
            self.acknowledged.iter().for_each(|write| ledger.acknowledge(write.clone()));
            for (member, events) in self.watches.iter().enumerate() {
                events.chunks(member + 1).try_for_each(|response| ledger.observe(member, response))?;
            }
            let checked = ledger.settle(LAST / 2)? + ledger.settle(LAST)?;
            assert!(ledger.events.is_empty() && ledger.acknowledged.is_empty());
            ledger.compare(0, &self.listed).map(|()| checked)
        }
    }

    #[test]
    fn a_correct_history_passes_and_each_planted_fault_is_found() {
        type Fault = fn(&mut History, usize);
        let faults: [(&str, Fault); 10] = [
            ("went from", |history, at| _ = history.watches[at % MEMBERS].remove(at)),
            ("went from", |history, at| history.watches[1].swap(at, at + 1)),
            ("went from", |history, at| history.watches[0].insert(at, history.acknowledged[at].clone())),
            ("watches differ", |history, at| history.watches[at % MEMBERS][at].value = Some(0)),
            ("is lost", |history, at| history.acknowledged[at].value = Some(0)),
            ("is lost", |history, at| history.watches.iter_mut().for_each(|events| events.truncate(at))),
            ("lists", |history, _| _ = history.listed.pop()),
            ("lists", |history, _| history.listed.push(Change::new(2, b"z", Some(b"")))),
            ("lists", |history, _| history.listed[0].value = Some(0)),
            ("lists", |history, _| history.listed[0].revision -= 1),
        ];
        for seed in 0..50 {
            assert_eq!(History::correct(seed).check().unwrap(), LAST as u64 - 1);
            for (expected, plant) in faults {
                let mut history = History::correct(seed);
                plant(&mut history, seed as usize);
                let error = history.check().expect_err(expected).to_string();
                assert!(error.contains(expected), "seed {seed}: {error}");
            }
        }
    }
}
