//! Puts a log together from pieces of several logs.
//!
//! Two logs with an entry of the same ID agree up to that entry, and a leader creates one entry for each index. So the
//! ID of a log's last entry determines the whole log, and it can be followed backwards through any pieces.

use bytes::Bytes;
use openraft::LogIdOptionExt;

use super::disk::LogChange;
use crate::{codec, types::LogId};

/// The record of an entry, with a valid checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredEntry {
    pub(crate) id: LogId,
    pub(crate) record: Bytes,
}

impl StoredEntry {
    pub(crate) fn decode(record: Bytes) -> Option<StoredEntry> {
        Some(StoredEntry { id: codec::decode_entry(&record).ok()?.log_id, record })
    }

    pub(crate) fn put(&self) -> LogChange {
        LogChange::Put { index: self.id.index, record: self.record.clone().into() }
    }
}

/// Consecutive entries that were in one log at the same time.
pub(crate) type Run = Vec<StoredEntry>;

/// The entries of `run` from index `from` to that of `wanted`, if it has `wanted`, or the next entry of its leader.
pub(crate) fn preceding(run: &[StoredEntry], from: u64, wanted: LogId) -> &[StoredEntry] {
    let end = run.partition_point(|entry| entry.id.index <= wanted.index);
    let Some(last) = run[..end].last().filter(|last| last.id.index == wanted.index) else { return &[] };
    let is_same_log = [Some(last), run.get(end)].into_iter().flatten().any(|own| own.id.leader_id == wanted.leader_id);
    if is_same_log { &run[run[..end].partition_point(|entry| entry.id.index < from)..end] } else { &[] }
}

/// The part of a log between a committed entry and its last one, while it is collected from its end.
pub(crate) struct Chain {
    committed: Option<LogId>,
    last: LogId,
    /// Newest first.
    found: Vec<StoredEntry>,
}

impl Chain {
    pub(crate) fn new(committed: Option<LogId>, last: LogId) -> Chain {
        Chain { committed, last, found: Vec::new() }
    }

    /// The index of the newest missing entry, with the leader of the entry after it; see [`preceding`].
    pub(crate) fn wanted(&self) -> Option<LogId> {
        let wanted = match self.found.last() {
            Some(oldest) => LogId::new(oldest.id.leader_id, oldest.id.index.checked_sub(1)?),
            None => self.last,
        };
        (wanted.index >= self.first_index()).then_some(wanted)
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.committed.next_index()
    }

    /// Adds a result of [`preceding`] for [`Chain::wanted`]. Returns whether it had a missing entry.
    pub(crate) fn extend(&mut self, entries: &[StoredEntry]) -> bool {
        let before = self.found.len();
        for entry in entries.iter().rev() {
            if !self.wanted().is_some_and(|wanted| entry.id.index == wanted.index && entry.id <= wanted) {
                break;
            }
            self.found.push(entry.clone());
        }
        self.found.len() > before
    }

    /// Adds what the runs have.
    pub(crate) fn search(&mut self, runs: &[Run]) {
        while let Some(wanted) = self.wanted()
            && runs.iter().any(|run| self.extend(preceding(run, 0, wanted)))
        {}
    }

    /// The entries so far, newest first.
    pub(crate) fn found(&self) -> &[StoredEntry] {
        &self.found
    }

    /// The entries after the committed one, if none is missing.
    pub(crate) fn finish(mut self) -> Option<Run> {
        let is_whole =
            self.wanted().is_none() && self.found.last().is_some_and(|first| Some(first.id) > self.committed);
        self.found.reverse();
        (is_whole && self.found.last().is_some_and(|last| last.id == self.last)).then_some(self.found)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::types::LeaderId;

    fn entry(term: u64, index: usize) -> StoredEntry {
        StoredEntry { id: LogId::new(LeaderId { term, node_id: 1 }, index as u64), record: Bytes::new() }
    }

    /// The logs of successive leaders. Each continues the beginning of an earlier one.
    fn logs(choices: &[(Index, Index, usize)]) -> Vec<Run> {
        let mut logs: Vec<Run> = vec![Vec::new()];
        for (term, (earlier, kept, added)) in (1..).zip(choices) {
            let earlier = earlier.get(&logs);
            let mut log = earlier[..kept.index(earlier.len() + 1)].to_vec();
            log.extend((log.len()..log.len() + added).map(|index| entry(term, index)));
            logs.push(log);
        }
        logs
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn pieces_of_any_logs_give_the_wanted_log_or_none(
            choices in prop::collection::vec((any::<Index>(), any::<Index>(), 1..5_usize), 1..6),
            cuts in prop::collection::vec(any::<[Index; 3]>(), 0..20),
        ) {
            let logs = logs(&choices);
            let wanted = logs.last().unwrap();
            let piece = |[log, from, to]: &[Index; 3]| {
                let log = log.get(&logs);
                let to = to.index(log.len() + 1);
                log[from.index(to + 1)..to].to_vec()
            };
            let mut runs: Vec<Run> = cuts.iter().map(piece).collect();
            let collect = |runs: &[Run]| {
                let mut chain = Chain::new(None, wanted.last().unwrap().id);
                chain.search(runs);
                chain.finish()
            };
            prop_assert!(collect(&runs).is_none_or(|found| found == *wanted));
            runs.extend(wanted.windows(2).chain([&wanted[..1]]).map(<[_]>::to_vec));
            prop_assert_eq!(collect(&runs), Some(wanted.clone()));
        }
    }
}
