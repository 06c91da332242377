//! The format of a database with pointers, which releases without segments must refuse.
//!
//! Its record `format` is `2 | bytes of the values in segments (8, little endian)`. Callers of the backend get whole
//! records, and so they see format 1. That lets a member send its state to one of an earlier release.

use bytes::Bytes;

use crate::backend::Space;
use crate::stored_state::{FORMAT, FORMAT_VERSION};

const WITH_POINTERS: u8 = 2;

pub(super) fn is_key(space: Space, key: &[u8]) -> bool {
    space == Space::Meta && key == FORMAT
}

pub(super) fn encode(value_bytes: u64) -> Bytes {
    [&[WITH_POINTERS][..], &value_bytes.to_le_bytes()].concat().into()
}

/// The bytes of the values in segments; `None` for another format.
pub(super) fn decode(stored: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(stored.strip_prefix(&[WITH_POINTERS])?.try_into().ok()?))
}

/// What callers see in place of a stored value, if that differs.
pub(super) fn translate(space: Space, key: &[u8], stored: &[u8]) -> Option<&'static [u8]> {
    (is_key(space, key) && decode(stored).is_some()).then_some(FORMAT_VERSION)
}
