//! A record of the log whose values are compressed in place:
//! `magic (5) | the record with a block in place of each value | their descriptions | length of these (4)`.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::{Block, Compression, Compressor, DecodeError, DictionaryCache, StoredValue};

/// Other records begin with their version, which is lower than the first of these bytes.
const MAGIC: &[u8] = b"\x03klz1";
const CACHE_BYTES: usize = 2 << 20;

/// Where the values of a stored record are. It is empty for an uncompressed record. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ValueTable(Option<Arc<[StoredValue]>>);

impl ValueTable {
    /// The table of a stored record. It is empty if it is damaged, and [`Expander::expand`] then fails.
    pub fn of(record: &[u8]) -> ValueTable {
        ValueTable(parse(record).map(|(_, values)| values.into()))
    }

    pub(crate) fn values(&self) -> &[StoredValue] {
        self.0.as_deref().unwrap_or_default()
    }

    /// The offset and the stored length in bytes of each dictionary that the values need.
    pub fn dictionaries(&self) -> impl Iterator<Item = (u64, usize)> {
        let blocks = self.values().iter().filter_map(|value| value.dictionary());
        blocks.map(|block| (block.offset, block.stored_length as usize))
    }

    /// Bytes of the stored record before the first byte of the original one.
    pub fn prefix_length(&self) -> u64 {
        if self.0.is_some() { MAGIC.len() as u64 } else { 0 }
    }

    /// The original length of a record that takes `stored_length` bytes.
    pub fn expanded_length(&self, stored_length: usize) -> usize {
        let Some(values) = &self.0 else { return stored_length };
        let original: usize = values.iter().map(|value| value.block.length as usize).sum();
        let stored: usize =
            values.iter().map(|value| value.block.stored_length as usize + value.encoded_length()).sum();
        (stored_length + original).saturating_sub(stored + MAGIC.len() + size_of::<u32>())
    }
}

/// Splits a compressed record into its content and the descriptions of its values.
fn parse(record: &[u8]) -> Option<(&[u8], Vec<StoredValue>)> {
    let (rest, table_length) = record.strip_prefix(MAGIC)?.split_last_chunk()?;
    let (content, mut table) = rest.split_at(rest.len().checked_sub(u32::from_le_bytes(*table_length) as usize)?);
    let mut values = Vec::new();
    while !table.is_empty() {
        values.push(StoredValue::decode(&mut table)?);
    }
    Some((content, values))
}

impl Compressor {
    /// Returns the stored form of the record `head | payload`, which will follow `offset` bytes of data in the file.
    /// `None` if it is stored as it is.
    ///
    /// # Panics
    /// Unless `values` are ascending, disjoint ranges of `payload`.
    pub fn compress_record(
        &mut self,
        compression: Compression,
        [head, payload]: [&[u8]; 2],
        values: &[Range<usize>],
        offset: u64,
    ) -> Option<(Vec<u8>, ValueTable)> {
        let mut out = [MAGIC, head].concat();
        let mut table = Vec::new();
        let mut copied = 0;
        for range in values {
            let before = &payload[copied..range.start];
            let at = offset + (out.len() + before.len()) as u64;
            if let Some((value, stored)) = self.compress(compression, &payload[range.clone()], at) {
                out.extend_from_slice(before);
                out.extend_from_slice(stored);
                table.push(value);
                copied = range.end;
            }
        }
        if table.is_empty() {
            return None;
        }
        out.extend_from_slice(&payload[copied..]);
        let content_end = out.len();
        table.iter().for_each(|value| value.encode(&mut out));
        let table_length = (out.len() - content_end) as u32;
        out.extend_from_slice(&table_length.to_le_bytes());
        Some((out, ValueTable(Some(table.into()))))
    }
}

/// Values from another member that can stand in for damaged dictionaries, by their length and checksum.
#[derive(Debug, Default)]
pub struct Substitutes(FxHashMap<(u32, u32), Bytes>);

impl FromIterator<Bytes> for Substitutes {
    fn from_iter<I: IntoIterator<Item = Bytes>>(values: I) -> Substitutes {
        let keyed = values.into_iter().map(|value| (content_key(Block::plain(&value, 0)), value));
        Substitutes(keyed.collect())
    }
}

fn content_key(block: Block) -> (u32, u32) {
    (block.length, block.checksum)
}

/// Restores records, and remembers their dictionaries for the next ones.
#[derive(Default)]
pub struct Expander<'a> {
    cache: DictionaryCache<CACHE_BYTES>,
    substitutes: Option<&'a Substitutes>,
}

impl<'a> Expander<'a> {
    /// Falls back on `substitutes` for damaged dictionaries. A wrong one fails the checksum of the restored value.
    pub fn with_substitutes(substitutes: &'a Substitutes) -> Expander<'a> {
        Expander { cache: DictionaryCache::default(), substitutes: Some(substitutes) }
    }

    /// Returns the original form of the record that follows `offset` bytes of data in the file with this number. `read`
    /// returns the data of that file at an offset and with a length.
    ///
    /// # Errors
    /// Those of `read`, and [`DecodeError`] as [`io::ErrorKind::InvalidData`].
    pub fn expand(
        &mut self,
        record: Bytes,
        file: u64,
        offset: u64,
        read: &dyn Fn(u64, usize) -> io::Result<Vec<u8>>,
    ) -> io::Result<Bytes> {
        if !record.starts_with(MAGIC) {
            return Ok(record);
        }
        let (mut content, values) = parse(&record).ok_or(DecodeError)?;
        let mut position = offset + MAGIC.len() as u64;
        let mut out = Vec::new();
        for value in values {
            let before = value.block.offset.checked_sub(position).and_then(|length| usize::try_from(length).ok());
            out.extend_from_slice(before.and_then(|length| content.split_off(..length)).ok_or(DecodeError)?);
            let stored = content.split_off(..value.block.stored_length as usize).ok_or(DecodeError)?;
            position = value.block.end();

            let dictionary = match value.dictionary().map(|block| (block, self.cache.get(file, block))) {
                None => Bytes::new(),
                Some((_, Some(cached))) => cached,
                Some((block, None)) => {
                    let stored = read(block.offset, block.stored_length as usize)?;
                    let substitute = || self.substitutes?.0.get(&content_key(block)).cloned();
                    let dictionary = block.expand_dictionary(&stored).or_else(|error| substitute().ok_or(error))?;
                    self.cache.insert(file, block, dictionary)
                }
            };
            value.block.expand(stored, &dictionary, &mut out)?;
        }
        out.reserve_exact(content.len());
        out.extend_from_slice(content);
        Ok(out.into())
    }
}
