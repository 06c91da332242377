//! Sorted runs: writes in the order of their keys and revisions, with prefix compression. A write takes about 12 bytes,
//! and the part of its key that differs from the key before.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use crate::command::codec::{Input, blob, number, unsigned};
use crate::history::{Change, WriteInfo};
use crate::tree::common_prefix;
use crate::{Error, Revision};

/// Most writes of a run, and the bytes of keys from which it is full. A run is sorted within the processor's cache.
const RUN_WRITES: usize = if cfg!(test) { 40 } else { 64 << 10 };
const RUN_KEY_BYTES: usize = 8 << 20;
/// Writes of a block. A cursor can begin at each block.
const BLOCK_WRITES: usize = if cfg!(test) { 7 } else { 1024 };
/// Bytes of a key that one pass of the sort compares.
const DIGIT_BYTES: usize = 7;

pub(super) struct Run(Vec<Block>);

struct Block {
    first_key: Vec<u8>,
    writes: Bytes,
}

impl Run {
    /// Keys at equal distances in the run.
    pub fn samples(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|block| &block.first_key[..])
    }

    /// A cursor at the first write whose key is not less than `start`.
    pub fn seek(&self, start: &[u8]) -> Option<Cursor<'_>> {
        let first = self.0.partition_point(|block| block.first_key[..] < *start).saturating_sub(1);
        let mut blocks = self.0[first..].iter();
        let input = Input::new(&blocks.next()?.writes);
        let change = Change::Delete { at: Revision::default() };
        let mut cursor = Cursor { key: Vec::new(), change, input, blocks };
        while cursor.advance() {
            if cursor.key[..] >= *start {
                return Some(cursor);
            }
        }
        None
    }
}

struct UnsortedWrite {
    /// Position in [`RunWriter::keys`].
    key: Range<usize>,
    at: Revision,
    info: WriteInfo,
}

/// Turns writes in the order of their revisions into runs.
#[derive(Default)]
pub(super) struct RunWriter {
    keys: Vec<u8>,
    writes: Vec<UnsortedWrite>,
    runs: Vec<Run>,
}

impl RunWriter {
    pub fn push(&mut self, key: &[u8], at: Revision, info: WriteInfo) {
        self.writes.push(UnsortedWrite { key: self.keys.len()..self.keys.len() + key.len(), at, info });
        self.keys.extend_from_slice(key);
        if self.writes.len() == RUN_WRITES || self.keys.len() >= RUN_KEY_BYTES {
            self.close_run();
        }
    }

    pub fn finish(mut self) -> Vec<Run> {
        self.close_run();
        self.runs
    }

    fn key(&self, index: usize) -> &[u8] {
        &self.keys[self.writes[index].key.clone()]
    }

    fn close_run(&mut self) {
        let mut buffer = Vec::new();
        let blocks = self.sort().chunks(BLOCK_WRITES).map(|order| self.encode(order, &mut buffer)).collect();
        self.runs.push(Run(blocks));
        self.keys.clear();
        self.writes.clear();
    }

    /// The indexes of the writes, stably sorted by key. Keys share long prefixes, so each pass sorts a group by the
    /// digit after its common prefix, and leaves the groups with equal digits to further passes.
    fn sort(&self) -> Vec<usize> {
        let mut order: Vec<(u64, usize)> = (0..self.writes.len()).map(|index| (0, index)).collect();
        let mut groups = vec![(0..order.len(), 0)];
        while let Some((range, equal_bytes)) = groups.pop() {
            let group = &mut order[range.clone()];
            let suffixes = group.iter().map(|(_, index)| &self.key(*index)[equal_bytes..]);
            let prefix = suffixes.reduce(|prefix, suffix| &prefix[..common_prefix(prefix, suffix)]);
            let depth = equal_bytes + prefix.map_or(0, <[u8]>::len);
            group.iter_mut().for_each(|(value, index)| *value = digit(&self.key(*index)[depth..]));
            group.sort_by_key(|(value, _)| *value);

            let mut start = range.start;
            for equal in group.chunk_by(|one, next| one.0 == next.0) {
                let keys_continue = usize::from(equal[0].0 as u8) > DIGIT_BYTES;
                if equal.len() > 1 && keys_continue {
                    groups.push((start..start + equal.len(), depth + DIGIT_BYTES));
                }
                start += equal.len();
            }
        }
        order.into_iter().map(|(_, index)| index).collect()
    }

    fn encode(&self, order: &[usize], out: &mut Vec<u8>) -> Block {
        out.clear();
        let mut before: &[u8] = &[];
        for &index in order {
            let key = self.key(index);
            let shared = common_prefix(before, key);
            unsigned(out, shared as u64);
            blob(out, &key[shared..]);
            before = key;

            let UnsortedWrite { at, info: WriteInfo { create, version, lease, length }, .. } = self.writes[index];
            for field in [at.main, at.sub.into(), at.main.wrapping_sub(create), version, lease, length.into()] {
                number(out, field);
            }
        }
        Block { first_key: self.key(order[0]).to_vec(), writes: Bytes::copy_from_slice(out) }
    }
}

/// The first bytes of a suffix as a number with the same order. The last byte is the length, or one more than
/// [`DIGIT_BYTES`] for all longer suffixes.
fn digit(suffix: &[u8]) -> u64 {
    let bytes = suffix.iter().take(DIGIT_BYTES).enumerate();
    let length = suffix.len().min(DIGIT_BYTES + 1) as u64;
    bytes.fold(length, |digit, (index, byte)| digit | u64::from(*byte) << (8 * (DIGIT_BYTES - index)))
}

/// One write of a run. Cursors are ordered by key and revision.
pub(super) struct Cursor<'a> {
    pub key: Vec<u8>,
    pub change: Change,
    input: Input<'a>,
    blocks: std::slice::Iter<'a, Block>,
}

impl Cursor<'_> {
    /// Moves to the next write. Returns `false` at the end.
    pub fn advance(&mut self) -> bool {
        if self.input.is_empty() {
            let Some(block) = self.blocks.next() else { return false };
            self.input = Input::new(&block.writes);
        }
        self.decode().expect("this process has encoded the block");
        true
    }

    fn decode(&mut self) -> Result<(), Error> {
        let input = &mut self.input;
        self.key.truncate(input.unsigned()? as usize);
        self.key.extend_from_slice(input.slice()?);

        let at = Revision { main: input.number()?, sub: input.unsigned()? as u32 };
        let create = at.main.wrapping_sub(input.number()?);
        let version = input.number()?;
        self.change = Change::Load { at, create, version, lease: input.number()?, length: input.unsigned()? as u32 };
        Ok(())
    }
}

impl Ord for Cursor<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key).then_with(|| self.change.at().cmp(&other.change.at()))
    }
}

impl PartialOrd for Cursor<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor<'_> {}
