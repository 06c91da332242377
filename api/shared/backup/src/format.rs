//! The content of a backup file.
//!
//! | bytes | content |
//! |---|---|
//! | 8 | `KELSONB1` |
//! | 32 | random salt |
//! | 16 | tag of an empty chunk, which distinguishes a wrong secret from damage |
//! | 4, then that many | for each chunk: its length (big-endian), and up to 1 MiB, deflated and then encrypted |
//!
//! The cipher is AES-256-GCM, with a key for this file from HKDF-SHA-256. The nonce of a chunk is its number. The last
//! chunk is the only one without content, so chunks cannot be reordered or cut off unnoticed.

use std::io::{self, ErrorKind, Read, Write};

use miniz_oxide::deflate::compress_to_vec;
use miniz_oxide::inflate::decompress_to_vec_with_limit;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};

use crate::error::{BackupError, Result};

const MAGIC: &[u8; 8] = b"KELSONB1";
const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const CHUNK_BYTES: usize = if cfg!(test) { 64 } else { 1 << 20 };
/// Deflate makes random data slightly longer.
const MAX_STORED_BYTES: usize = 2 * CHUNK_BYTES + TAG_BYTES;
/// The fastest level. Free pages and repeated JSON shrink at any level.
const COMPRESSION_LEVEL: u8 = 1;

/// Encrypts or decrypts the chunks of one file, in their order.
struct ChunkCipher {
    key: LessSafeKey,
    chunks: u64,
}

impl ChunkCipher {
    fn new(secret: &str, salt: &[u8]) -> io::Result<ChunkCipher> {
        let extracted = Salt::new(HKDF_SHA256, salt).extract(secret.as_bytes());
        let info = [MAGIC.as_slice()];
        let key = extracted.expand(&info, &AES_256_GCM).map_err(|_| io::Error::other("cannot derive a key"))?;
        Ok(ChunkCipher { key: LessSafeKey::new(UnboundKey::from(key)), chunks: 0 })
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.chunks.to_be_bytes());
        self.chunks += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&mut self, mut chunk: Vec<u8>) -> io::Result<Vec<u8>> {
        let nonce = self.next_nonce();
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut chunk);
        sealed.map(|()| chunk).map_err(|_| io::Error::other("cannot encrypt"))
    }

    fn open<'a>(&mut self, chunk: &'a mut [u8]) -> Option<&'a [u8]> {
        let nonce = self.next_nonce();
        self.key.open_in_place(nonce, Aad::empty(), chunk).ok().map(|content| &*content)
    }
}

/// Writes `content` as a backup file. `secret` must be random, like a key: it is not stretched as a password would be.
///
/// # Errors
/// If reading or writing fails.
pub fn encrypt(mut content: impl Read, mut file: impl Write, secret: &str) -> io::Result<()> {
    let mut salt = [0; SALT_BYTES];
    SystemRandom::new().fill(&mut salt).map_err(|_| io::Error::other("the system has no random numbers"))?;
    let mut cipher = ChunkCipher::new(secret, &salt)?;
    file.write_all(&[MAGIC.as_slice(), &salt, &cipher.seal(Vec::new())?].concat())?;
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        chunk.clear();
        let is_last = content.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? == 0;
        let sealed = cipher.seal(if is_last { Vec::new() } else { compress_to_vec(&chunk, COMPRESSION_LEVEL) })?;
        file.write_all(&(sealed.len() as u32).to_be_bytes())?;
        file.write_all(&sealed)?;
        if is_last {
            return file.flush();
        }
    }
}

/// Writes the content of a backup file. After an error, what was written is incomplete.
///
/// # Errors
/// [`BackupError::WrongSecret`], [`BackupError::Damaged`], or what reading or writing reports.
pub fn decrypt(mut file: impl Read, mut content: impl Write, secret: &str) -> Result<()> {
    let mut read = |length: usize| {
        let mut bytes = vec![0; length];
        match file.read_exact(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(BackupError::Damaged("it is cut off")),
            other => Ok(other.map(|()| bytes)?),
        }
    };
    if read(MAGIC.len())? != MAGIC {
        return Err(BackupError::Damaged("it is not a backup, or is one of a later release"));
    }
    let mut cipher = ChunkCipher::new(secret, &read(SALT_BYTES)?)?;
    cipher.open(&mut read(TAG_BYTES)?).ok_or(BackupError::WrongSecret)?;
    loop {
        let length = read(4)?.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte));
        if length > MAX_STORED_BYTES {
            return Err(BackupError::Damaged("a chunk is too long"));
        }
        let mut sealed = read(length)?;
        let deflated = cipher.open(&mut sealed).ok_or(BackupError::Damaged("a chunk does not match its tag"))?;
        if deflated.is_empty() {
            return Ok(content.flush()?);
        }
        let chunk = decompress_to_vec_with_limit(deflated, 2 * CHUNK_BYTES);
        content.write_all(&chunk.map_err(|_| BackupError::Damaged("a chunk cannot be inflated"))?)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypted(content: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        encrypt(content, &mut file, "secret").unwrap();
        file
    }

    fn decrypted(file: &[u8], secret: &str) -> Result<Vec<u8>> {
        let mut content = Vec::new();
        decrypt(file, &mut content, secret).map(|()| content)
    }

    #[test]
    fn content_of_any_length_returns_only_with_its_secret() {
        for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let content: Vec<u8> = (0..length).map(|index| (index * index) as u8).collect();
            let file = encrypted(&content);
            assert_eq!(decrypted(&file, "secret").unwrap(), content);
            assert!(matches!(decrypted(&file, "Secret"), Err(BackupError::WrongSecret)));
            assert_ne!(file[40..], encrypted(&content)[40..], "each file has its own key");
        }
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_noticed() {
        let file = encrypted(&[7; 2 * CHUNK_BYTES]);
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(decrypted(&changed, "secret").is_err(), "{at}");
            assert!(matches!(decrypted(&file[..at], "secret"), Err(BackupError::Damaged(_))), "{at}");
        }
    }

    #[test]
    fn chunks_cannot_change_places() {
        let mut file = encrypted(&[7; 2 * CHUNK_BYTES]);
        let first = MAGIC.len() + SALT_BYTES + TAG_BYTES;
        let end = file.len() - 4 - TAG_BYTES;
        file[first..end].rotate_left((end - first) / 2);
        assert!(matches!(decrypted(&file, "secret"), Err(BackupError::Damaged("a chunk does not match its tag"))));
    }
}
