//! Finds damage, and repairs values with copies from elsewhere.

use std::sync::Arc;

use bytes::Bytes;

use super::decision::{DecisionCheck, needs_values};
use super::reader::Reader;
use crate::backend::{Damage, DamagedValue, Scrub};
use crate::snapshot::RecordSource;
use crate::{Command, Error, Revision};

impl Reader {
    /// The damage that is known and not repaired. Takes microseconds.
    pub fn damage(&self) -> Damage {
        self.shared.backend.damage()
    }

    /// Begins a pass that verifies the files of the state. `None` if it has none.
    pub fn scrub(&self) -> Option<Box<dyn Scrub>> {
        Arc::clone(&self.shared.backend).scrub()
    }

    /// Up to `limit` of the known damaged values that follow `after`, in the order of their revisions.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails.
    pub fn damaged_values(&self, after: Option<&DamagedValue>, limit: usize) -> Result<Vec<DamagedValue>, Error> {
        self.shared.backend.damaged_values(after, limit)
    }

    /// Whether a damaged value is the present one of its key, and not history.
    pub fn is_current(&self, value: &DamagedValue) -> bool {
        let snapshot = self.shared.snapshot.load_full();
        snapshot.tree.get(value.key()).is_some_and(|entry| entry.newest().at == value.revision())
    }

    /// The whole record of a write, from a cache or the backend. `None` if it is compacted or not applied yet.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails or the value is damaged.
    pub fn whole_record(&self, at: Revision) -> Result<Option<Bytes>, Error> {
        self.shared.record(at)
    }

    /// Stores whole records in place of damaged ones, durably, and returns their number. Copies that differ from what
    /// was written are ignored. The call waits for the disk.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails.
    pub fn repair(&self, copies: &[(DamagedValue, Bytes)]) -> Result<usize, Error> {
        self.shared.backend.repair(copies)
    }

    /// Reads the values on which the effect of a command can depend. A command that fails this check must not get into
    /// the log: no member may be able to apply it.
    ///
    /// # Errors
    /// [`Error::Storage`] if one of them cannot be read.
    pub fn check_decidable(&self, command: &Command) -> Result<(), Error> {
        if !needs_values(command) {
            return Ok(());
        }
        let snapshot = self.shared.snapshot.load_full();
        DecisionCheck { tree: &snapshot.tree, auth: &self.auth(), shared: &self.shared }.command(command)
    }
}
