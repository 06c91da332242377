//! Compresses a value with zstd against a similar, earlier value of the same file: its *dictionary*. The raft log and
//! the segments of the state share this format, so the state can point at a compressed value in the log.
//!
//! These invariants hold:
//!
//! 1. Decoding gives the bytes that were written, or an error.
//! 2. A dictionary is in the file of its values, and has no dictionary itself.
//! 3. A dictionary serves a bounded number of values, which limits what its damage can affect.
//! 4. Random values are stored as they are, and no value grows, except with [`Compression::ALWAYS`].

mod block;
mod cache;
mod compressor;
mod record;
mod sketch;
#[cfg(all(test, not(loom)))]
pub(crate) mod tests;

use std::sync::{Arc, OnceLock};

pub use self::block::DecodeError;
#[cfg(feature = "rocksdb")]
pub(crate) use self::block::Encoding;
pub(crate) use self::block::{Block, StoredValue};
pub(crate) use self::cache::DictionaryCache;
pub use self::compressor::Compressor;
pub use self::record::{Expander, Substitutes, ValueTable};

/// Larger values are not compressed. This bounds what a damaged length can make the decoder allocate.
const MAX_VALUE_BYTES: usize = 16 << 20;

/// Which values are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compression {
    min_bytes: usize,
}

impl Compression {
    /// Compressing a smaller value would take longer than the rest of its write.
    pub const DEFAULT: Compression = Compression::from_bytes(1 << 10);
    /// Every value, even if it grows. This lets tests with small or random values run the codec.
    pub const ALWAYS: Compression = Compression::from_bytes(0);
    /// No value.
    pub const NEVER: Compression = Compression::from_bytes(usize::MAX);

    /// Values of at least `min_bytes` bytes. Zero gives [`Compression::ALWAYS`].
    pub const fn from_bytes(min_bytes: usize) -> Compression {
        Compression { min_bytes }
    }

    /// Whether `bytes` are long enough and do not look random. It reads only a small sample of them.
    pub fn accepts(self, bytes: &[u8]) -> bool {
        bytes.len() >= self.min_bytes.max(1) && (self == Compression::ALWAYS || !sketch::looks_random(bytes))
    }
}

/// The compression of a member's files. It is off until the state has durably recorded a format that earlier releases
/// refuse. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CompressionSwitch(Arc<OnceLock<Compression>>);

impl CompressionSwitch {
    /// [`Compression::NEVER`] while the switch is off.
    pub fn get(&self) -> Compression {
        self.0.get().copied().unwrap_or(Compression::NEVER)
    }

    pub(crate) fn turn_on(&self, compression: Compression) {
        self.0.get_or_init(|| compression);
    }
}

impl From<Compression> for CompressionSwitch {
    fn from(compression: Compression) -> CompressionSwitch {
        let switch = CompressionSwitch::default();
        switch.turn_on(compression);
        switch
    }
}
