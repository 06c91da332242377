//! Cheap estimates of whether a value is random, and of how similar two values are.

/// Number of bytes that decide whether a value is random.
const SAMPLE: usize = 64;
/// A sample of random bytes has 57 distinct ones on average, with a standard deviation of 2. One of base64 has 41.
const RANDOM_DISTINCT: usize = 50;
/// From this number on, a second sample decides.
const DOUBTFUL_DISTINCT: usize = 44;

const FEATURES: usize = 64;
/// A sketch covers this many bytes at each end of a value.
const END_BYTES: usize = 32 << 10;
const SUBSTRING: usize = size_of::<u64>();
/// Positions that are searched for anchors at once.
const BLOCK: usize = u64::BITS as usize;
/// The lowest bit of each byte of a word.
const ONES: u64 = u64::from_le_bytes([1; 8]);
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
const ABSENT: u32 = u32::MAX;

/// Whether the bytes seem to be encrypted, compressed or random.
pub(super) fn looks_random(bytes: &[u8]) -> bool {
    let stride = bytes.len() / SAMPLE;
    if stride == 0 {
        return false;
    }
    let distinct = |start: usize| {
        let mut seen = [0_u8; 256];
        for position in 0..SAMPLE {
            seen[usize::from(bytes[start + position * stride])] = 1;
        }
        usize::from(seen.iter().sum::<u8>())
    };
    let first = distinct(0);
    first >= RANDOM_DISTINCT || first >= DOUBTFUL_DISTINCT && distinct(stride / 2) >= RANDOM_DISTINCT
}

fn word_at(bytes: &[u8; BLOCK + SUBSTRING], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
}

/// The *anchors* of a block: about one position in 32, chosen by the three bytes from there on. So equal text has
/// them at the same places wherever it stands. Bit `8 * byte + word` is for the position `8 * word + byte`.
fn anchors(block: &[u8; BLOCK + SUBSTRING]) -> u64 {
    let mut found = 0;
    for word in 0..BLOCK / 8 {
        let [first, second, third] = [0, 1, 2].map(|next| word_at(block, 8 * word + next));
        let mixed = (first ^ (second >> 1) ^ (third >> 2)) & (ONES * 0x1f);
        // The sum sets the highest bit of each byte that is not zero.
        found |= ((!(mixed + ONES * 0x7f) >> 7) & ONES) << word;
    }
    found
}

/// A MinHash of the eight bytes at each anchor: the smallest hash in each of [`FEATURES`] classes.
pub(super) struct Sketch([u32; FEATURES]);

impl Sketch {
    pub fn of(value: &[u8]) -> Sketch {
        let (front, rest) = value.split_at(value.len().min(END_BYTES));
        let back = &rest[rest.len().saturating_sub(END_BYTES)..];
        let mut features = [ABSENT; FEATURES];
        for mut part in [front, back] {
            while let Some(block) = part.first_chunk() {
                let mut found = anchors(block);
                while found != 0 {
                    let bit = found.trailing_zeros() as usize;
                    let hash = word_at(block, 8 * (bit % 8) + bit / 8).wrapping_mul(MULTIPLIER);
                    let feature = (hash >> 32) as u32;
                    let smallest = &mut features[feature as usize % FEATURES];
                    *smallest = feature.min(*smallest);
                    found &= found - 1;
                }
                part = &part[BLOCK..];
            }
        }
        Sketch(features)
    }

    pub fn features(&self) -> impl Iterator<Item = u32> {
        self.0.into_iter().filter(|feature| *feature != ABSENT)
    }

    /// The number of common features, which is proportional to the share of common substrings.
    pub fn similarity(&self, other: &Sketch) -> usize {
        self.0.iter().zip(&other.0).filter(|(own, other)| own == other && **own != ABSENT).count()
    }
}
