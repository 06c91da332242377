//! Compaction of the history. It takes effect at once. The space is freed afterwards in small steps that do not delay
//! writes. After a crash the next start continues it.

use crate::backend::Space;
use crate::engine::Engine;
use crate::{Error, Revision};

/// Progress of a compaction.
#[derive(Default)]
pub(crate) struct Compaction {
    from: Vec<u8>,
}

/// Maximum work of one step.
#[derive(Clone, Copy)]
pub(crate) struct Step {
    /// Index entries to visit.
    visits: usize,
    /// Keys to trim.
    keys: usize,
    /// Records to delete.
    records: usize,
}

impl Compaction {
    /// Takes tens of microseconds after an apply.
    pub const DURING_APPLY: Step = Step { visits: 1024, keys: 64, records: 512 };
    /// Takes one to two milliseconds, while there are no writes.
    const IDLE: Step = Step { visits: 8192, keys: 512, records: 1024 };
}

impl Engine {
    /// Continues a compaction for one to two milliseconds. Returns whether work is left. Every [`Engine::apply`] also
    /// does a smaller step.
    ///
    /// # Errors
    /// [`Error::Storage`] as for [`Engine::apply`].
    pub fn compaction_step(&mut self) -> Result<bool, Error> {
        self.check_failed()?;
        if self.compaction_pending() {
            self.run_compaction(Compaction::IDLE);
            self.failed = true;
            self.commit()?;
            self.failed = false;
        }
        Ok(self.compaction_pending())
    }

    /// Whether a compaction has not freed all of its space yet.
    pub fn compaction_pending(&self) -> bool {
        self.compaction.is_some() || !self.dropped.is_empty()
    }

    /// Trims the index up to the published compaction and adds deletions to the current batch. Reads of older revisions
    /// detect that a compaction overtook them.
    pub(crate) fn run_compaction(&mut self, step: Step) {
        if !self.compaction_pending() {
            return;
        }
        // A streamed range cannot detect a compaction, so nothing is freed while one reads a compacted revision.
        if self.shared.pinned_revisions.any_before(self.shared.snapshot.load().compacted) {
            return;
        }
        if let Some(compaction) = &mut self.compaction
            && self.dropped.len() < step.records
        {
            let revision = self.shared.snapshot.load().compacted;
            let mut keys = Vec::new();
            let next = self.tree.find_dead(&compaction.from, revision, step.keys, step.visits, &mut keys);
            for key in keys {
                self.tree.trim(&key, revision, &mut self.dropped);
            }
            match next {
                Some(next) => compaction.from = next,
                None => self.compaction = None,
            }
        }
        self.shared.record_blocks.evict(self.dropped.iter().take(step.records).copied());
        for at in self.dropped.drain(..self.dropped.len().min(step.records)) {
            self.batch.delete(Space::Revisions, &Revision::to_bytes(at));
        }
    }
}
