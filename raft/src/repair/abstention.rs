//! A member whose log has lost entries that it may have acknowledged.
//!
//! It follows any leader, but votes as if it still had its last entry, and starts no election. That ends when its log
//! has reached that entry again. A leader sends the entries. Without one the member collects them from the others, see
//! [`StateRepair::recover_entries`](super::running::StateRepair::recover_entries).

use std::{io, sync::Arc, time::Duration};

use kelson_engine::{Reader, backend::remedy};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{deference::Deference, peer_list::PeerList};
use crate::{
    Config, codec,
    healing::{Repair, count_repair},
    log::{
        self,
        disk::{Disk, LogChange, Meta},
        runs::{Run, StoredEntry, preceding},
        segment::UNKNOWN_INDEX,
    },
    runtime::task::blocking,
    storage::NodeStorage,
    types::{LogId, StoredMembership},
};

/// Interval at which the log is compared with the lost entry.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Most entries of one response to another member. An entry has about 1 MiB at most.
const MAX_ENTRIES: u64 = 32;

/// See the module documentation. It has no effect on a member that has lost nothing.
pub(crate) struct Abstention {
    /// The weaker form, for a member that only may have lost entries.
    pub(crate) deference: Deference,
    disk: Arc<dyn Disk>,
    lost: watch::Sender<Option<LogId>>,
    /// Locked while the record of `lost` is written.
    writing: Mutex<()>,
    /// The members before the loss. The log may have an older membership.
    list: Option<PeerList>,
    /// The entries of the damaged files, from their first use on.
    set_aside: Mutex<Option<Arc<[Run]>>>,
    /// The collected entries, until raft has stopped.
    recovered: Mutex<Option<Run>>,
}

impl Abstention {
    pub(crate) fn open(config: &Config, parts: &NodeStorage) -> io::Result<Abstention> {
        let lost = log::lost(&*parts.disk)?;
        let defers = parts.has_uncertain_end && config.dial.is_some();
        #[cfg(feature = "sim")]
        let defers = defers && !crate::sim::planted(crate::sim::Bug::UncertainLogVotes);
        let abstention = Abstention {
            deference: Deference::new(defers),
            disk: parts.disk.clone(),
            lost: watch::Sender::new(lost),
            writing: Mutex::default(),
            list: lost.and_then(|_| PeerList::read(parts.dir.as_ref()?.path())),
            set_aside: Mutex::default(),
            recovered: Mutex::default(),
        };
        if lost.is_some() && config.force_new_cluster {
            tracing::warn!(
                "the new cluster lacks the entries that this member has lost: acknowledged writes may be lost. The \
                 files *.damaged of {} keep their values until you delete them",
                parts.disk.place()
            );
            abstention.lower(None)?;
        }
        abstention.end_if_caught_up()?;
        if let Some(loss) = abstention.describe() {
            tracing::warn!("{}", remedy::cause(&loss));
        }
        Ok(abstention)
    }

    /// The last entry that this member may have acknowledged, while it lacks it.
    pub(crate) fn lost(&self) -> Option<LogId> {
        *self.lost.borrow()
    }

    pub(crate) fn allows_campaign(&self) -> bool {
        self.lost().is_none() && self.deference.allows_campaign()
    }

    /// Returns when no entry is lost.
    pub(crate) async fn ended(&self) {
        // The sender is a field of `self`, so it is not dropped meanwhile.
        let _ = self.lost.subscribe().wait_for(Option::is_none).await;
    }

    /// The loss and its remedy.
    pub(crate) fn describe(&self) -> Option<String> {
        let lost = self.lost()?;
        let logged = self.disk.bounds().ok().flatten().map(|(_, last)| last + 1);
        let next = logged.or_else(|| log::purged_end(&*self.disk).ok()).unwrap_or(0);
        let (entries, needed) = match lost.index {
            UNKNOWN_INDEX => (format!("its last entries of term {}", lost.leader_id.term), "each voter must answer"),
            index => (format!("entries up to {index}"), "one good copy of each entry is enough"),
        };
        Some(format!(
            "{} has lost {entries} and ends before entry {next}, so acknowledged writes may be lost here. This member \
             votes for no member that lacks them{}start the other members: {needed}. If that is impossible, restore a \
             backup (kelson snapshot restore), or give the entries up: keep a copy of all data directories, start the \
             member whose log ends last with --force-new-cluster, and add the others again",
            self.disk.place(),
            remedy::SEPARATOR
        ))
    }

    fn list(&self) -> Option<&PeerList> {
        self.list.as_ref().filter(|_| self.lost().is_some())
    }

    /// `logged`, or the membership from before the loss if that is newer.
    pub(crate) fn newer_members(&self, logged: &StoredMembership) -> StoredMembership {
        let listed = self.list().map(|list| &list.membership);
        listed.filter(|listed| listed.log_id() > logged.log_id()).unwrap_or(logged).clone()
    }

    /// Gives up the lost entries after `last`, on stable storage. None of them may be committed.
    pub(super) fn lower(&self, last: Option<LogId>) -> io::Result<()> {
        let _writing = self.writing.lock();
        if last >= self.lost() {
            return Ok(());
        }
        let record = last.as_ref().map(codec::encode_log_id).unwrap_or_default();
        self.disk.write(&[LogChange::Meta { name: Meta::Lost, record }], true)?;
        self.lost.send_replace(last);
        Ok(())
    }

    /// A task that ends the abstention.
    pub(crate) async fn end_when_caught_up(self: Arc<Self>) {
        while self.lost().is_some() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let this = self.clone();
            // A read can overlap with a truncation. A failed write stops the node.
            if let Err(error) = blocking(move || this.end_if_caught_up()).await.flatten() {
                tracing::debug!("the log was not compared with its lost entries: {error}");
            }
        }
    }

    fn end_if_caught_up(&self) -> io::Result<()> {
        if self.lost().is_none() || log::last_id(&*self.disk)? < self.lost() {
            return Ok(());
        }
        self.lower(None)?;
        tracing::info!("the damaged log is repaired: it has every entry again that can be committed");
        count_repair(Repair::Log);
        *self.set_aside.lock() = None;
        self.disk.remove_set_aside()
    }

    /// The last entries that [`preceding`] finds in the log, or else in the damaged files.
    pub(crate) async fn entries(self: &Arc<Self>, from: u64, wanted: LogId) -> io::Result<Run> {
        let this = self.clone();
        blocking(move || this.read_entries(from.max(wanted.index.saturating_sub(MAX_ENTRIES - 1)), wanted)).await?
    }

    fn read_entries(&self, from: u64, wanted: LogId) -> io::Result<Run> {
        // This log can be damaged too.
        let records = self.disk.read(from..wanted.index.saturating_add(2), usize::MAX).unwrap_or_default();
        let decoded: Vec<_> = records.into_iter().map(|(_, record)| StoredEntry::decode(record)).collect();
        let logged: Vec<Run> =
            decoded.split(Option::is_none).map(|run| run.iter().flatten().cloned().collect()).collect();
        let find = |runs: &[Run]| {
            runs.iter().map(|run| preceding(run, from, wanted)).find(|run| !run.is_empty()).map(<[_]>::to_vec)
        };
        if let Some(entries) = find(&logged) {
            return Ok(entries);
        }
        let mut set_aside = self.set_aside.lock();
        if set_aside.is_none() && self.lost().is_some() {
            *set_aside = Some(self.disk.read_set_aside(&[])?.into());
        }
        Ok(set_aside.as_deref().and_then(find).unwrap_or_default())
    }

    /// The index of the first entry that [`Abstention::entries`] has found in the damaged files.
    pub(super) fn first_set_aside(&self) -> Option<u64> {
        self.set_aside.lock().as_deref()?.iter().filter_map(|run| Some(run.first()?.id.index)).min()
    }

    /// Reads the damaged files again, with the dictionaries in `fetched`. Returns whether that gave more entries.
    pub(super) fn decode_with(&self, fetched: &[StoredEntry]) -> io::Result<bool> {
        let count = |runs: &[Run]| runs.iter().map(Vec::len).sum::<usize>();
        let runs = self.disk.read_set_aside(fetched)?;
        let mut set_aside = self.set_aside.lock();
        let has_more = set_aside.as_deref().is_some_and(|known| count(&runs) > count(known));
        if has_more {
            *set_aside = Some(runs.into());
        }
        Ok(has_more)
    }

    /// Keeps the entries from the state up to the lost one, or up to a gap, for [`Abstention::restore_entries`].
    pub(super) fn keep_recovered(&self, entries: Run) {
        *self.recovered.lock() = Some(entries);
    }

    /// Writes the collected entries, unless a leader has sent others meanwhile. raft must have stopped.
    pub(crate) fn restore_entries(&self, state: &Reader) {
        let entries = self.recovered.lock().take().unwrap_or_default();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let restore = || {
            let committed = log::committed(&*self.disk)?.map(|id| id.index).max(state.applied().map(|at| at.index));
            if committed >= Some(first.id.index) || log::last_id(&*self.disk)? >= Some(last.id) {
                return Ok(());
            }
            let changes = [LogChange::Truncate { from: first.id.index }].into_iter();
            self.disk.write(&changes.chain(entries.iter().map(StoredEntry::put)).collect::<Vec<_>>(), true)
        };
        // The next run collects them again.
        if let Err(error) = restore() {
            tracing::warn!("the lost entries are not restored yet: {error}");
        }
    }
}
