//! Frames: the unit of a write to a log file. A frame that a crash has torn can be distinguished from a corrupted one.
//!
//! A disk writes sectors of 512 bytes atomically, but in any order. So every sector ends with a tag that is derived
//! from the frame number. A sector without this tag was not written. A frame is
//! `magic (4) | crc of the next fields (4) | crc of the body (4) | length of the body (4) | number (8) | body`, little
//! endian, padded with zeros to the end of its last sector, with the tag in the last four bytes of each sector. Frame
//! numbers increase by one.

use std::{io, os::unix::fs::FileExt};

use kelson_engine::backend::logged::{SECTOR_BYTES, SECTOR_DATA_BYTES};

use super::direct::{self, ALIGNMENT, Buffer};
use crate::storage::fs::File;

pub(super) const SECTOR: usize = SECTOR_BYTES;
/// Bytes of a sector before its tag.
pub(super) const DATA: usize = SECTOR_DATA_BYTES;
const MAGIC: [u8; 4] = *b"klg1";
pub(super) const HEAD: usize = 24;
/// Number of distinct tags. The tag 0 is not used: it marks sectors that were never written.
const TAGS: u64 = u32::MAX as u64;

fn tag(number: u64) -> u32 {
    (number % TAGS) as u32 + 1
}

/// Whether a tag belongs to an earlier frame or to none. Recycled files are full of such tags.
fn is_old(found: u32, number: u64) -> bool {
    let Some(found) = found.checked_sub(1) else { return true };
    let behind = (number % TAGS + TAGS - u64::from(found)) % TAGS;
    behind > 0 && behind < number.min(TAGS / 2)
}

/// Number of sectors of a frame with a body of `length` bytes.
fn sectors(length: usize) -> usize {
    (HEAD + length).div_ceil(DATA)
}

/// A frame under construction. Its memory is reused for the next one.
#[derive(Debug)]
pub(super) struct Frame {
    raw: Buffer,
    tag: [u8; 4],
    number: u64,
    length: usize,
}

impl Default for Frame {
    fn default() -> Self {
        Frame { raw: Buffer::new(ALIGNMENT), tag: [0; 4], number: 0, length: 0 }
    }
}

impl Frame {
    pub(super) fn begin(&mut self, number: u64) {
        self.raw.clear();
        self.tag = tag(number).to_le_bytes();
        self.number = number;
        self.length = 0;
        self.raw.extend_from_slice(&[0; HEAD]);
    }

    /// Appends bytes to the body.
    pub(super) fn push(&mut self, mut bytes: &[u8]) {
        self.length += bytes.len();
        direct::reserve(&mut self.raw, bytes.len() / DATA * SECTOR + SECTOR);
        loop {
            let room = DATA - self.raw.len() % SECTOR;
            let Some((fits, rest)) = bytes.split_at_checked(room) else { break };
            self.raw.extend_from_slice(fits);
            self.raw.extend_from_slice(&self.tag);
            bytes = rest;
        }
        self.raw.extend_from_slice(bytes);
    }

    /// Position of the next byte of the body, relative to the start of the frame and without tags.
    pub(super) fn position(&self) -> usize {
        HEAD + self.length
    }

    /// Size of the frame on disk in bytes if `more` bytes are appended.
    pub(super) fn size_with(&self, more: usize) -> usize {
        sectors(self.length + more) * SECTOR
    }

    /// Completes the frame and returns its bytes. `None` if the body is too long for its length field.
    pub(super) fn finish(&mut self) -> Option<&[u8]> {
        let length = u32::try_from(self.length).ok()?;
        if !self.raw.len().is_multiple_of(SECTOR) {
            let padding = DATA - self.raw.len() % SECTOR;
            self.raw.resize(self.raw.len() + padding, 0);
            self.raw.extend_from_slice(&self.tag);
        }
        let body = body_crc(&self.raw);
        let head = &mut self.raw[..HEAD];
        head[..4].copy_from_slice(&MAGIC);
        head[8..12].copy_from_slice(&body.to_le_bytes());
        head[12..16].copy_from_slice(&length.to_le_bytes());
        head[16..].copy_from_slice(&self.number.to_le_bytes());
        let crc = crc32c::crc32c(&head[8..]);
        head[4..8].copy_from_slice(&crc.to_le_bytes());
        Some(&self.raw)
    }
}

/// Checksum of everything after the header except tags, including the padding.
fn body_crc(raw: &[u8]) -> u32 {
    let mut from = HEAD;
    raw.as_chunks::<SECTOR>().0.iter().fold(0, |crc, sector| {
        let data = &sector[std::mem::take(&mut from)..DATA];
        crc32c::crc32c_append(crc, data)
    })
}

/// Reads `length` bytes from offset `from` of a file with the sectors `raw`. Offsets do not count tags. `None` if the
/// file is too short.
pub(super) fn data(raw: &[u8], from: usize, length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(length);
    let mut at = from;
    while out.len() < length {
        let start = at / DATA * SECTOR + at % DATA;
        let take = (DATA - at % DATA).min(length - out.len());
        out.extend_from_slice(raw.get(start..start + take)?);
        at += take;
    }
    Some(out)
}

/// Reads `length` bytes of data after `at` bytes of data.
pub(super) fn read_data(file: &File, at: u64, length: usize) -> io::Result<Vec<u8>> {
    let from = (at % DATA as u64) as usize;
    let mut raw = vec![0; (from + length).div_ceil(DATA) * SECTOR];
    file.read_exact_at(&mut raw, offset(at - from as u64))?;
    Ok(data(&raw, from, length).unwrap_or_default())
}

/// Converts an offset without tags to an offset in the file.
pub(super) fn offset(at: u64) -> u64 {
    at / DATA as u64 * SECTOR as u64 + at % DATA as u64
}

/// Result of reading a frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The expected frame, with its body and its size on disk.
    Frame { body: Vec<u8>, size: usize },
    /// The frame is missing or incomplete. `torn` is the size of its remains in bytes.
    End { torn: usize },
}

struct Head {
    crc: u32,
    length: usize,
    number: u64,
}

fn head(raw: &[u8]) -> Option<Head> {
    let (head, _) = raw.split_first_chunk::<HEAD>()?;
    let (words, _) = head.as_chunks::<4>();
    let word = |at: usize| u32::from_le_bytes(words[at]);
    if words[0] != MAGIC || word(1) != crc32c::crc32c(&head[8..]) {
        return None;
    }
    let number = u64::from(word(4)) | u64::from(word(5)) << 32;
    Some(Head { crc: word(2), length: word(3) as usize, number })
}

fn tag_of(sector: &[u8]) -> u32 {
    sector.last_chunk::<4>().map_or(0, |tag| u32::from_le_bytes(*tag))
}

/// Number of the frame at the start of `raw`, if there is one.
pub(super) fn first_number(raw: &[u8]) -> Option<u64> {
    head(raw).map(|head| head.number)
}

/// Whether the first sector of `raw` was written with frame `number`.
pub(super) fn is_part_of(raw: &[u8], number: u64) -> bool {
    raw.get(..SECTOR).is_some_and(|sector| tag_of(sector) == tag(number))
}

/// Reads frame `number` at the start of `raw`, the rest of a file. Only the last frame can be incomplete after a crash,
/// so any other damage affects acknowledged data.
///
/// # Errors
/// Damage that a crash cannot cause: a written sector with wrong content, or a trace of a later frame.
pub(super) fn next(raw: &[u8], number: u64) -> Result<Found, String> {
    let own = tag(number);
    let arrived = |sector: &[u8]| tag_of(sector) == own;
    match head(raw) {
        Some(head) if head.number == number => {
            let size = sectors(head.length) * SECTOR;
            let there = raw.get(..size);
            if let Some(body) = there.filter(|there| body_crc(there) == head.crc) {
                let body = data(body, HEAD, head.length).ok_or("a frame ends early")?;
                return Ok(Found::Frame { body, size });
            }
            if there.is_some_and(|there| there.as_chunks::<SECTOR>().0.iter().all(|sector| arrived(sector))) {
                return Err(format!("frame {number} is damaged"));
            }
        }
        Some(head) if head.number > number => return Err(format!("frame {} is where {number} belongs", head.number)),
        None if raw.len() >= SECTOR && arrived(&raw[..SECTOR]) => {
            return Err(format!("the head of frame {number} is damaged"));
        }
        _ => {}
    }
    let mut torn = 0;
    let mut at = 0;
    for sector in raw.chunks(SECTOR) {
        at += sector.len();
        if sector.len() < SECTOR {
            // A file that was growing can end anywhere.
            torn = at;
        } else if arrived(sector) {
            torn = at;
        } else if !is_old(tag_of(sector), number) {
            return Err(format!("frame {number} is missing and later ones are there"));
        }
    }
    Ok(Found::End { torn })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frame(number: u64, body: &[u8]) -> Vec<u8> {
        let mut frame = Frame::default();
        frame.begin(number);
        // Small parts end at all positions within a sector.
        for piece in body.chunks(37) {
            frame.push(piece);
        }
        assert_eq!(frame.position(), HEAD + body.len());
        frame.finish().unwrap().to_vec()
    }

    fn body(length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn a_frame_reads_back_whatever_its_length() {
        for length in [0, 1, DATA - HEAD - 1, DATA - HEAD, DATA - HEAD + 1, 2 * DATA - HEAD, 5000] {
            let raw = frame(9, &body(length));
            assert_eq!(raw.len(), sectors(length) * SECTOR);
            assert_eq!(next(&raw, 9), Ok(Found::Frame { body: body(length), size: raw.len() }), "{length}");
            assert_eq!(first_number(&raw), Some(9));
        }
    }

    #[test]
    fn tags_go_round_and_know_their_age() {
        for number in [1, 2, 1000, TAGS - 1, TAGS, TAGS + 1, u64::MAX] {
            assert!(tag(number) != 0 && is_old(0, number) && !is_old(tag(number), number));
            assert!(!is_old(tag(number + u64::from(number < u64::MAX)), number));
        }
        assert!(is_old(tag(TAGS - 1), TAGS + 5) && !is_old(tag(TAGS + 5), TAGS - 1));
        assert!(!is_old(77, 5), "there were no so early ones");
    }

    #[test]
    fn a_later_frame_behind_one_that_is_missing_is_damage() {
        let raw = [vec![0; SECTOR], frame(6, &body(700))].concat();
        assert!(next(&raw, 5).unwrap_err().contains("missing"));
        assert!(next(&frame(6, b"x"), 5).unwrap_err().contains("where 5 belongs"));
        let stale = [frame(3, &body(700)), frame(4, b"x")].concat();
        assert_eq!(next(&stale, 5), Ok(Found::End { torn: 0 }));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

        /// Some sectors were written. The others contain zeros or an earlier frame.
        #[test]
        fn a_torn_frame_is_the_end(length in 0..4000_usize, there in prop::collection::vec(any::<bool>(), 9), stale in any::<bool>()) {
            let whole = frame(7, &body(length));
            let mut raw = if stale { frame(3, &vec![9; 4000]) } else { vec![0; 9 * SECTOR] };
            for (at, _) in there.iter().enumerate().filter(|(at, there)| **there && (at + 1) * SECTOR <= whole.len()) {
                raw[at * SECTOR..][..SECTOR].copy_from_slice(&whole[at * SECTOR..][..SECTOR]);
            }
            let last = (0..raw.len() / SECTOR).rev().find(|at| tag_of(&raw[at * SECTOR..][..SECTOR]) == tag(7));
            match next(&raw, 7) {
                // All sectors were written, or the missing ones had the same content before.
                Ok(Found::Frame { body: found, .. }) => prop_assert_eq!(found, body(length)),
                Ok(Found::End { torn }) => prop_assert_eq!(torn, last.map_or(0, |at| (at + 1) * SECTOR)),
                Err(error) => prop_assert!(false, "{}", error),
            }
        }

        #[test]
        fn a_flipped_bit_loses_nothing(length in 0..2000_usize, at in any::<prop::sample::Index>(), bit in 0..8_u32) {
            let mut raw = frame(7, &body(length));
            let at = at.index(raw.len());
            raw[at] ^= 1_u8 << bit;
            let found = next(&raw, 7);
            if at % SECTOR >= DATA {
                prop_assert_eq!(found, Ok(Found::Frame { body: body(length), size: raw.len() }));
            } else {
                prop_assert!(found.is_err(), "{:?}", found);
            }
        }

        #[test]
        fn any_bytes_are_an_end_or_an_error(raw in prop::collection::vec(any::<u8>(), 0..2000)) {
            if let Ok(Found::Frame { .. }) = next(&raw, 1) {
                prop_assert!(false);
            }
        }
    }
}
