//! What a backend knows of its own damage, and how it looks for more.

use bytes::Bytes;

use super::SpaceKey;
use crate::record::Record;
use crate::{Error, Revision};

/// The damage that a backend has found and that is not repaired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// Number of damaged values. A copy from elsewhere repairs each of them.
    pub values: usize,
    /// The last error of a read of such a value, with its remedy. It names a file, and no key.
    pub value_failure: Option<String>,
    /// Damage that only a whole new state repairs, with its remedy.
    pub lasting: Option<String>,
}

/// A record whose value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedValue {
    /// Key of the record in [`Space::Revisions`](super::Space::Revisions).
    pub(crate) record_key: SpaceKey,
    /// The record up to its value.
    pub(crate) head: Bytes,
    /// Length in bytes and CRC-32 of the value that was written.
    pub(crate) length: u32,
    pub(crate) checksum: u32,
}

impl DamagedValue {
    /// The write that has stored the value. It is the same on all members.
    pub fn revision(&self) -> Revision {
        Revision::from_bytes(&self.record_key).unwrap_or_default()
    }

    /// The key that has or had this value.
    pub fn key(&self) -> &[u8] {
        Record::decode(&self.head).map(|record| record.key).unwrap_or_default()
    }

    /// Whether `record` is the whole record as it was written.
    pub fn is_restored_by(&self, record: &[u8]) -> bool {
        let is_written = |value: &[u8]| value.len() == self.length as usize && crc32fast::hash(value) == self.checksum;
        record.strip_prefix(&self.head[..]).is_some_and(is_written)
    }
}

/// One pass over the files of a backend that verifies their checksums. It holds no segment between two steps.
pub trait Scrub: Send {
    /// Verifies about `bytes` further bytes, and returns their number. `None` at the end of the pass. Damaged values
    /// become [`Damage::values`], and the pass continues.
    ///
    /// # Errors
    /// [`Error::Storage`] for other damage, or if a file cannot be read. The backend has recorded the failure.
    fn step(&mut self, bytes: u64) -> Result<Option<u64>, Error>;
}
