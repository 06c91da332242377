//! A record of how far the log has reached, in a file outside of the log.
//!
//! The log alone cannot show that its end was cut off or that its last file was removed: the rest is a valid log. Nor
//! does a damaged frame tell what it has held. The mark is written after each frame is durable, and before its
//! acknowledgement. It is synced only with a new vote or identity, so its end is a lower bound after a power failure.
//!
//! Its content is `frames (8) | file (8) | length (8) | CRC-32C (4)`, little endian. Then follow `boot (8)`, the
//! records of identity, vote and last entry, each after its `length (1)`, zeros, and a `CRC-32C (4)` of everything.
//! Earlier releases write only the first part, and replace a longer mark. So the second part is never outdated.

use std::{
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kelson_engine::backend::remedy::Cause;

use crate::{
    codec::{self, Body},
    storage::fs::{self, File, OpenOptions},
    types::{LocalVote, LogId},
};

const END_BYTES: usize = 28;
const MARK_BYTES: usize = 128;
/// In place of a boot: the kernel does not tell it; the log is closed.
const UNKNOWN_BOOT: u64 = 0;
const CLOSED: u64 = u64::MAX;

/// The end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// Number of the last frame; 0 for none.
    pub(super) frames: u64,
    /// Number of the file with that frame.
    pub(super) file: u64,
    /// Length of that file in bytes, with its preallocated rest.
    pub(super) length: u64,
}

/// What a log lacks according to its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The last frame is incomplete in a file of the right length, as when a disk loses its cache.
    LastFrame,
    /// A file is shorter or missing, or several frames are.
    Cut,
    /// The mark was deleted, which hides any other loss.
    Unknown,
}

impl LogEnd {
    /// Whether the log had any frame.
    pub(crate) fn has_frames(self) -> bool {
        self.frames > 0
    }

    fn encode(self) -> [u8; END_BYTES] {
        let mut bytes = [0; END_BYTES];
        let (numbers, crc) = bytes.split_at_mut(END_BYTES - 4);
        numbers.copy_from_slice([self.frames, self.file, self.length].map(u64::to_le_bytes).as_flattened());
        crc.copy_from_slice(&crc32c::crc32c(numbers).to_le_bytes());
        bytes
    }

    /// Compares this mark with the end that was `found`. `length` is the present length of the marked file.
    /// `has_unused_rest` is whether unused sectors follow the frames, which shows that no later frame was written.
    pub(super) fn loss(self, found: LogEnd, length: Option<u64>, has_unused_rest: bool) -> Option<Loss> {
        let missing = self.frames.saturating_sub(found.frames);
        let is_shorter = self.has_frames() && found.file <= self.file && length.is_none_or(|now| now < self.length);
        if missing > 1 || is_shorter && (missing > 0 || !has_unused_rest) {
            return Some(Loss::Cut);
        }
        (missing == 1).then_some(Loss::LastFrame)
    }
}

/// What the member has promised with the frames of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(super) identity: Option<Bytes>,
    pub(super) vote: Option<LocalVote>,
    /// The last entry, including purged and lost ones. After a truncation it can be a later one.
    pub(super) last: Option<LogId>,
}

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) end: LogEnd,
    /// `None` from an earlier release.
    pub(super) summary: Option<Summary>,
    /// Whether no later frame was acknowledged: the log was closed, or the page cache has survived.
    pub(crate) is_current: bool,
}

impl Mark {
    /// `None` if the mark is missing or damaged.
    pub(crate) fn read(path: &Path) -> io::Result<Option<Mark>> {
        match fs::read(path) {
            Ok(bytes) => Ok(Mark::decode(bytes.into(), fs::boot_id(path))),
            Err(error) if Cause::of_read(&error) == Cause::Damage => Ok(None),
            Err(error) => Err(named(path, &error)),
        }
    }

    fn decode(bytes: Bytes, present_boot: Option<u64>) -> Option<Mark> {
        let mut body = Body::of(bytes.clone());
        let end = LogEnd { frames: body.u64().ok()?, file: body.u64().ok()?, length: body.u64().ok()? };
        if bytes[..] == end.encode() {
            return Some(Mark { end, summary: None, is_current: false });
        }
        let (content, crc) = bytes.split_at_checked(MARK_BYTES - 4)?;
        if *crc != crc32c::crc32c(content).to_le_bytes() {
            return None;
        }

        body.take(4).ok()?;
        let boot = body.u64().ok()?;
        let mut record = || body.u8().and_then(|length| body.take(length.into())).ok();
        let summary = Summary {
            identity: Some(record()?).filter(|record| !record.is_empty()),
            vote: codec::decode_vote(&record()?).ok(),
            last: codec::decode_log_id(&record()?).ok(),
        };
        Some(Mark { end, summary: Some(summary), is_current: boot == CLOSED || Some(boot) == present_boot })
    }
}

fn encode(end: LogEnd, summary: &Summary, boot: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(MARK_BYTES);
    bytes.extend(end.encode());
    codec::put_u64(&mut bytes, boot);
    let vote = summary.vote.as_ref().map(codec::encode_vote);
    let last = summary.last.as_ref().map(codec::encode_log_id);
    // The three records have at most 73 bytes.
    for record in [summary.identity.as_deref(), vote.as_deref(), last.as_deref()].map(Option::unwrap_or_default) {
        bytes.push(record.len() as u8);
        bytes.extend_from_slice(record);
    }
    bytes.resize(MARK_BYTES - 4, 0);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// The file of the mark.
pub(super) struct EndMark {
    path: PathBuf,
    file: File,
    boot: u64,
    end: LogEnd,
    summary: Summary,
}

impl EndMark {
    /// Takes over the mark of a log that ends at `end`. An earlier mark is replaced on stable storage.
    pub(super) fn open(path: PathBuf, end: LogEnd, summary: Summary) -> io::Result<EndMark> {
        let is_valid = Mark::read(&path)?.is_some();
        let file = OpenOptions::new().write(true).create(true).truncate(!is_valid).open(&path);
        let file = file.map_err(|error| named(&path, &error))?;
        let boot = fs::boot_id(&path).unwrap_or(UNKNOWN_BOOT);
        let mark = EndMark { path, file, boot, end, summary };
        mark.write(boot, is_valid || end.has_frames())?;
        Ok(mark)
    }

    /// Records a durable frame. With `may_sync` a new vote or identity is on stable storage when this returns.
    pub(super) fn advance(&mut self, end: LogEnd, summary: Summary, may_sync: bool) -> io::Result<()> {
        // A vote promises the same before and after a quorum has granted it.
        let candidate = |summary: &Summary| summary.vote.map(|vote| vote.leader_id);
        let is_new_promise =
            candidate(&summary) != candidate(&self.summary) || summary.identity != self.summary.identity;
        (self.end, self.summary) = (end, summary);
        self.write(self.boot, may_sync && is_new_promise)
    }

    /// Records that no frame follows. If a power failure loses this, the mark is only a lower bound.
    pub(super) fn close(&self) -> io::Result<()> {
        self.write(CLOSED, false)
    }

    fn write(&self, boot: u64, sync: bool) -> io::Result<()> {
        let written = self.file.write_all_at(&encode(self.end, &self.summary, boot), 0);
        let synced = written.and_then(|()| if sync { self.file.sync_data() } else { Ok(()) });
        synced.map_err(|error| named(&self.path, &error))
    }
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), Cause::of(error).explain(format!("{}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{codec::Identity, types::LeaderId};

    const MARK: LogEnd = LogEnd { frames: 9, file: 3, length: 4096 };

    fn summary() -> Summary {
        Summary {
            identity: Some(codec::encode_new_identity(Identity { cluster: 1, node: 2 }).into()),
            vote: Some(LocalVote::new(3, 4)),
            last: Some(LogId::new(LeaderId { term: 3, node_id: 4 }, 5)),
        }
    }

    #[test]
    fn a_mark_is_current_until_the_next_boot_unless_its_log_was_closed() {
        for (written, present, is_current) in
            [(7, Some(7), true), (7, Some(8), false), (UNKNOWN_BOOT, None, false), (CLOSED, Some(8), true)]
        {
            let read = Mark::decode(encode(MARK, &summary(), written).into(), present);
            assert_eq!(read, Some(Mark { end: MARK, summary: Some(summary()), is_current }));
        }
    }

    #[test]
    fn a_mark_of_an_earlier_release_is_read_and_a_damaged_one_is_none() {
        let earlier = Mark::decode(MARK.encode().to_vec().into(), None);
        assert_eq!(earlier, Some(Mark { end: MARK, summary: None, is_current: false }));
        for whole in [MARK.encode().to_vec(), encode(MARK, &summary(), CLOSED)] {
            for at in 0..whole.len() {
                let mut flipped = whole.clone();
                flipped[at] ^= 64;
                assert_eq!(Mark::decode(flipped.into(), None), None, "byte {at}");
            }
        }
        assert_eq!(Mark::decode(Bytes::new(), None), None);
    }

    #[test]
    fn a_loss_is_anything_before_the_mark_or_behind_a_cut() {
        for (frames, file, length, has_unused_rest, loss) in [
            (9, 3, Some(4096), false, None),
            (12, 3, Some(4096), true, None),
            (12, 4, None, false, None),
            (9, 3, Some(2048), true, None),
            (12, 3, Some(2048), false, Some(Loss::Cut)),
            (8, 3, Some(4096), true, Some(Loss::LastFrame)),
            (8, 2, Some(4096), true, Some(Loss::LastFrame)),
            (8, 2, None, true, Some(Loss::Cut)),
            (7, 3, Some(4096), true, Some(Loss::Cut)),
        ] {
            let found = LogEnd { frames, file, length: 0 };
            assert_eq!(MARK.loss(found, length, has_unused_rest), loss, "{found:?} {length:?}");
        }
    }
}
