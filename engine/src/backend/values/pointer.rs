//! The form of a record in the database: the record itself, or a pointer to its value and then the rest of it.
//!
//! A pointer is `0xff | segment (8) | offset (8) | length (4) | CRC-32 of the value (4)`, little endian.

use bytes::{BufMut, Bytes, BytesMut};

/// No record of the engine begins with this byte. Other data that does gets a pointer to an empty value.
const TAG: u8 = 0xff;

/// The place of a value in a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ValuePointer {
    pub segment: u64,
    /// Bytes of data before the value.
    pub offset: u64,
    pub length: u32,
    pub checksum: u32,
}

impl ValuePointer {
    /// A pointer to `value`, which has less than 4 GiB like every entry of the log.
    pub fn to(value: &[u8], segment: u64, offset: u64) -> ValuePointer {
        ValuePointer { segment, offset, length: value.len() as u32, checksum: crc32fast::hash(value) }
    }

    /// The segment and the offset.
    pub fn location(self) -> (u64, u64) {
        (self.segment, self.offset)
    }

    /// The stored form of the record that begins with `head`. Records share the allocations of `buffer`.
    pub fn encode(self, head: &[u8], buffer: &mut BytesMut) -> Bytes {
        const ALLOCATION_BYTES: usize = 16 << 10;
        let length = 1 + size_of::<ValuePointer>() + head.len();
        if buffer.capacity() < length {
            buffer.reserve(length.max(ALLOCATION_BYTES));
        }

        buffer.put_u8(TAG);
        buffer.put_u64_le(self.segment);
        buffer.put_u64_le(self.offset);
        buffer.put_u32_le(self.length);
        buffer.put_u32_le(self.checksum);
        buffer.put_slice(head);
        buffer.split().freeze()
    }
}

/// Whether `bytes` would be taken for a record with a pointer.
pub(super) fn is_tagged(bytes: &[u8]) -> bool {
    bytes.first() == Some(&TAG)
}

/// Splits a stored record into the part in the database and the pointer to the rest. `None` if it is cut short.
pub(super) fn decode(stored: &[u8]) -> Option<(&[u8], Option<ValuePointer>)> {
    let Some((&TAG, rest)) = stored.split_first() else { return Some((stored, None)) };
    let (segment, rest) = rest.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (checksum, head) = rest.split_first_chunk()?;
    let pointer = ValuePointer {
        segment: u64::from_le_bytes(*segment),
        offset: u64::from_le_bytes(*offset),
        length: u32::from_le_bytes(*length),
        checksum: u32::from_le_bytes(*checksum),
    };
    Some((head, (pointer.length > 0).then_some(pointer)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_a_record_or_a_pointer_or_cut_short(
            stored in vec(prop_oneof![Just(TAG), Just(0), any::<u8>()], 0..40),
        ) {
            let pointer_bytes = 1 + size_of::<ValuePointer>();
            match decode(&stored) {
                None => assert!(is_tagged(&stored) && stored.len() < pointer_bytes),
                Some((head, Some(pointer))) => assert_eq!(pointer.encode(head, &mut BytesMut::new()), stored),
                Some((head, None)) => assert_eq!(head, &stored[if is_tagged(&stored) { pointer_bytes } else { 0 }..]),
            }
        }
    }
}
