//! The ciphers of the providers, in the layouts that kube-apiserver stores.

use aes::cipher::consts::U12;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit, KeyIvInit, StreamCipher};
use aes::{Aes128, Aes192, Aes256, Block};
use aes_gcm::{AeadInOut, AesGcm};
use poly1305::Poly1305;
use ring::rand::{SecureRandom, SystemRandom};
use ring::{aead, hkdf};
use salsa20::XSalsa20;
use subtle::ConstantTimeEq;

const BLOCK: usize = 16;
const TAG: usize = 16;
const GCM_NONCE: usize = 12;
const SECRETBOX_NONCE: usize = 24;
/// Bytes of a seed, of the random input from which a key is derived, and of that key.
pub(super) const SEED: usize = 32;
const TOO_SHORT: &str = "the stored data was shorter than the required size";
const FORGED: &str = "cipher: message authentication failed";

/// A key with its algorithm. Only GCM binds a value to its key in the store, which is the `context` of the methods.
pub(super) enum Cipher {
    /// Stored: nonce, ciphertext, tag.
    Gcm(Box<aead::LessSafeKey>),
    /// The same with 192 bits, which ring does not have.
    Gcm192(Box<AesGcm<Aes192, U12>>),
    /// Stored: initialization vector, ciphertext with the padding of PKCS #7.
    Cbc(Box<BlockCipher>),
    /// NaCl's XSalsa20 and Poly1305. Stored: nonce, tag, ciphertext.
    Secretbox([u8; 32]),
    /// GCM with a key for each value, derived by HKDF from a seed. Stored: the input of HKDF, then as GCM.
    Derived(Box<hkdf::Prk>),
}

pub(super) enum BlockCipher {
    Bits128(Aes128),
    Bits192(Aes192),
    Bits256(Aes256),
}

pub(super) fn random<const N: usize>() -> Result<[u8; N], &'static str> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| "unable to read sufficient random bytes")?;
    Ok(bytes)
}

impl Cipher {
    /// Each constructor returns `None` for a key of a wrong length.
    pub fn gcm(key: &[u8]) -> Option<Cipher> {
        let algorithm = match key.len() {
            16 => &aead::AES_128_GCM,
            24 => return AesGcm::new_from_slice(key).ok().map(|cipher| Cipher::Gcm192(Box::new(cipher))),
            _ => &aead::AES_256_GCM,
        };
        Some(Cipher::Gcm(Box::new(aead::LessSafeKey::new(aead::UnboundKey::new(algorithm, key).ok()?))))
    }

    pub fn cbc(key: &[u8]) -> Option<Cipher> {
        Some(Cipher::Cbc(Box::new(match key.len() {
            16 => BlockCipher::Bits128(Aes128::new_from_slice(key).ok()?),
            24 => BlockCipher::Bits192(Aes192::new_from_slice(key).ok()?),
            _ => BlockCipher::Bits256(Aes256::new_from_slice(key).ok()?),
        })))
    }

    pub fn secretbox(key: &[u8]) -> Option<Cipher> {
        key.try_into().ok().map(Cipher::Secretbox)
    }

    pub fn derived(seed: &[u8]) -> Option<Cipher> {
        (seed.len() >= SEED).then(|| Cipher::Derived(Box::new(hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, seed))))
    }

    /// Appends the stored form of `plain` to `out`.
    pub fn seal(&self, plain: &[u8], context: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
        const TOO_LONG: &str = "the value is too long for the cipher";
        out.reserve(plain.len() + 2 * SEED);
        let mut append = |head: &[u8]| {
            out.extend_from_slice(head);
            out.extend_from_slice(plain);
            out.len() - plain.len()
        };
        match self {
            Cipher::Gcm(key) => {
                let nonce = random::<GCM_NONCE>()?;
                let start = append(&nonce);
                let nonce = aead::Nonce::assume_unique_for_key(nonce);
                let tag = key.seal_in_place_separate_tag(nonce, aead::Aad::from(context), &mut out[start..]);
                out.extend_from_slice(tag.map_err(|_| TOO_LONG)?.as_ref());
            }
            Cipher::Gcm192(key) => {
                let nonce = random::<GCM_NONCE>()?;
                let start = append(&nonce);
                let tag = key.encrypt_inout_detached(&nonce.into(), context, (&mut out[start..]).into());
                out.extend_from_slice(&tag.map_err(|_| TOO_LONG)?);
            }
            Cipher::Cbc(key) => {
                let mut previous = random::<BLOCK>()?;
                let start = append(&previous);
                let padding = BLOCK - plain.len() % BLOCK;
                out.resize(out.len() + padding, padding as u8);
                for block in out[start..].as_chunks_mut::<BLOCK>().0 {
                    previous = key.encrypt(xor(*block, &previous));
                    *block = previous;
                }
            }
            Cipher::Secretbox(key) => {
                let nonce = random::<SECRETBOX_NONCE>()?;
                let start = append(&[&nonce[..], &[0; TAG]].concat());
                let (mut stream, authenticator) = secretbox(key, &nonce);
                stream.apply_keystream(&mut out[start..]);
                let tag = authenticator.compute_unpadded(&out[start..]);
                out[start - TAG..start].copy_from_slice(&tag);
            }
            Cipher::Derived(seed) => {
                let input = random::<SEED>()?;
                out.extend_from_slice(&input);
                derive(seed, &input)?.seal(plain, context, out)?;
            }
        }
        Ok(())
    }

    /// The reverse of [`Cipher::seal`].
    pub fn open(&self, stored: &[u8], context: &[u8]) -> Result<Vec<u8>, &'static str> {
        match self {
            Cipher::Gcm(key) => {
                let (nonce, sealed) = stored.split_first_chunk::<GCM_NONCE>().ok_or(TOO_SHORT)?;
                let nonce = aead::Nonce::assume_unique_for_key(*nonce);
                let mut plain = sealed.to_vec();
                let length = key.open_in_place(nonce, aead::Aad::from(context), &mut plain).map_err(|_| FORGED)?.len();
                plain.truncate(length);
                Ok(plain)
            }
            Cipher::Gcm192(key) => {
                let (nonce, sealed) = stored.split_first_chunk::<GCM_NONCE>().ok_or(TOO_SHORT)?;
                let (sealed, tag) = sealed.split_last_chunk::<TAG>().ok_or(FORGED)?;
                let mut plain = sealed.to_vec();
                let opened = key.decrypt_inout_detached(nonce.into(), context, plain.as_mut_slice().into(), tag.into());
                opened.map(|()| plain).map_err(|_| FORGED)
            }
            Cipher::Cbc(key) => {
                let (blocks @ [_, ..], rest) = stored.as_chunks::<BLOCK>() else { return Err(TOO_SHORT) };
                if !rest.is_empty() {
                    return Err("the stored data is not a multiple of the block size");
                }
                let mut plain = Vec::with_capacity(stored.len());
                for pair in blocks.windows(2) {
                    plain.extend_from_slice(&xor(key.decrypt(pair[1]), &pair[0]));
                }
                let padding = plain.last().copied().filter(|padding| (1..=plain.len()).contains(&(*padding).into()));
                let padding = padding.ok_or("invalid PKCS7 data (empty or not padded)")?;
                let is_padded = plain.drain(plain.len() - usize::from(padding)..).all(|byte| byte == padding);
                if is_padded { Ok(plain) } else { Err("invalid padding on input") }
            }
            Cipher::Secretbox(key) => {
                let (nonce, sealed) = stored.split_first_chunk::<SECRETBOX_NONCE>().ok_or(TOO_SHORT)?;
                let (tag, sealed) = sealed.split_first_chunk::<TAG>().ok_or(TOO_SHORT)?;
                let (mut stream, authenticator) = secretbox(key, nonce);
                if !bool::from(authenticator.compute_unpadded(sealed).as_slice().ct_eq(tag)) {
                    return Err(FORGED);
                }
                let mut plain = sealed.to_vec();
                stream.apply_keystream(&mut plain);
                Ok(plain)
            }
            Cipher::Derived(seed) => {
                let (input, sealed) = stored.split_first_chunk::<SEED>().ok_or(TOO_SHORT)?;
                derive(seed, input)?.open(sealed, context)
            }
        }
    }
}

impl BlockCipher {
    fn encrypt(&self, block: [u8; BLOCK]) -> [u8; BLOCK] {
        let mut block = Block::from(block);
        match self {
            BlockCipher::Bits128(key) => key.encrypt_block(&mut block),
            BlockCipher::Bits192(key) => key.encrypt_block(&mut block),
            BlockCipher::Bits256(key) => key.encrypt_block(&mut block),
        }
        block.into()
    }

    fn decrypt(&self, block: [u8; BLOCK]) -> [u8; BLOCK] {
        let mut block = Block::from(block);
        match self {
            BlockCipher::Bits128(key) => key.decrypt_block(&mut block),
            BlockCipher::Bits192(key) => key.decrypt_block(&mut block),
            BlockCipher::Bits256(key) => key.decrypt_block(&mut block),
        }
        block.into()
    }
}

fn xor(one: [u8; BLOCK], other: &[u8; BLOCK]) -> [u8; BLOCK] {
    (u128::from_ne_bytes(one) ^ u128::from_ne_bytes(*other)).to_ne_bytes()
}

/// The key stream for a message, and its authenticator, whose key is the beginning of the stream.
fn secretbox(key: &[u8; 32], nonce: &[u8; SECRETBOX_NONCE]) -> (XSalsa20, Poly1305) {
    let mut stream = XSalsa20::new(key.into(), nonce.into());
    let mut one_time_key = [0; 32];
    stream.apply_keystream(&mut one_time_key);
    (stream, Poly1305::new(&one_time_key.into()))
}

fn derive(seed: &hkdf::Prk, input: &[u8]) -> Result<Cipher, &'static str> {
    let input = [input];
    let key = seed.expand(&input, &aead::AES_256_GCM).map_err(|_| "failed to derive a key from the seed")?;
    Ok(Cipher::Gcm(Box::new(aead::LessSafeKey::new(key.into()))))
}
