//! The algorithms of RFC 7518 and RFC 8037, and the form of their signatures.

use ring::hmac;
use rustls::SignatureScheme as Scheme;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};

use crate::tls::x509::Key;
use crate::tls::x509::der::{INTEGER, SEQUENCE, encode, take};

/// An algorithm with a private and a public key.
#[derive(Debug)]
#[non_exhaustive]
pub struct SignatureAlgorithm {
    /// Name in the header of a token.
    pub(super) name: &'static str,
    pub(super) key: AlgorithmIdentifier,
    pub(super) signature: AlgorithmIdentifier,
    pub(super) scheme: Scheme,
    /// For ECDSA: name of the curve, and the length of its integers in bytes.
    pub(super) curve: Option<(&'static str, usize)>,
}

const fn row(
    name: &'static str,
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    scheme: Scheme,
    curve: Option<(&'static str, usize)>,
) -> SignatureAlgorithm {
    SignatureAlgorithm { name, key, signature, scheme, curve }
}

/// The first row for a kind of key is its default.
pub(super) static ALGORITHMS: [SignatureAlgorithm; 10] = [
    row("RS256", alg_id::RSA_ENCRYPTION, alg_id::RSA_PKCS1_SHA256, Scheme::RSA_PKCS1_SHA256, None),
    row("RS384", alg_id::RSA_ENCRYPTION, alg_id::RSA_PKCS1_SHA384, Scheme::RSA_PKCS1_SHA384, None),
    row("RS512", alg_id::RSA_ENCRYPTION, alg_id::RSA_PKCS1_SHA512, Scheme::RSA_PKCS1_SHA512, None),
    row("PS256", alg_id::RSA_ENCRYPTION, alg_id::RSA_PSS_SHA256, Scheme::RSA_PSS_SHA256, None),
    row("PS384", alg_id::RSA_ENCRYPTION, alg_id::RSA_PSS_SHA384, Scheme::RSA_PSS_SHA384, None),
    row("PS512", alg_id::RSA_ENCRYPTION, alg_id::RSA_PSS_SHA512, Scheme::RSA_PSS_SHA512, None),
    row("ES256", alg_id::ECDSA_P256, alg_id::ECDSA_SHA256, Scheme::ECDSA_NISTP256_SHA256, Some(("P-256", 32))),
    row("ES384", alg_id::ECDSA_P384, alg_id::ECDSA_SHA384, Scheme::ECDSA_NISTP384_SHA384, Some(("P-384", 48))),
    row("ES512", alg_id::ECDSA_P521, alg_id::ECDSA_SHA512, Scheme::ECDSA_NISTP521_SHA512, Some(("P-521", 66))),
    row("EdDSA", alg_id::ED25519, alg_id::ED25519, Scheme::ED25519, None),
];

/// The algorithm with a shared secret that has this name.
pub fn hmac_algorithm(name: &str) -> Option<hmac::Algorithm> {
    match name {
        "HS256" => Some(hmac::HMAC_SHA256),
        "HS384" => Some(hmac::HMAC_SHA384),
        "HS512" => Some(hmac::HMAC_SHA512),
        _ => None,
    }
}

impl SignatureAlgorithm {
    /// The algorithm that has this name in the header of a token.
    pub fn named(name: &str) -> Option<&'static SignatureAlgorithm> {
        ALGORITHMS.iter().find(|algorithm| algorithm.name == name)
    }

    /// Whether a key is of this algorithm's kind, which includes the curve.
    pub(super) fn fits(&self, key: &Key) -> bool {
        self.key.as_ref() == key.algorithm
    }

    /// Whether a key of this algorithm's kind signed the message. An RSA key needs 2048 to 8192 bits.
    pub(super) fn verify(&self, key: &Key, message: &[u8], signature: &[u8]) -> bool {
        let signature = match self.curve {
            _ if !self.fits(key) => return false,
            Some((_, length)) if signature.len() != 2 * length => return false,
            Some(_) => &ecdsa_to_der(signature),
            None => signature,
        };

        let verifier = key.verifier(self.signature.as_ref());
        verifier.is_some_and(|verifier| verifier.verify_signature(&key.bits, message, signature).is_ok())
    }
}

/// The two integers of a DER sequence, without leading zeros: an ECDSA signature or an RSA key.
pub(super) fn integers_from_der(mut der: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut sequence = take(&mut der, SEQUENCE)?.content;
    let first = take(&mut sequence, INTEGER)?.content;
    let second = take(&mut sequence, INTEGER)?.content;
    Some((trim(first), trim(second)))
}

/// The reverse of [`integers_from_der`].
pub(super) fn integers_to_der(first: &[u8], second: &[u8]) -> Vec<u8> {
    let integer = |number| match trim(number) {
        number @ [..0x80, ..] => encode(INTEGER, number),
        // An integer whose first bit is set would be negative, and zero has one byte.
        number => encode(INTEGER, &[&[0], number].concat()),
    };
    encode(SEQUENCE, &[integer(first), integer(second)].concat())
}

fn trim(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// Converts an ECDSA signature from DER to two integers of `length` bytes each (RFC 7518, section 3.4).
pub(super) fn ecdsa_from_der(der: &[u8], length: usize) -> Option<Vec<u8>> {
    let (first, second) = integers_from_der(der)?;
    let mut fixed = vec![0; 2 * length];
    for (number, place) in [first, second].into_iter().zip(fixed.chunks_mut(length)) {
        place.get_mut(length.checked_sub(number.len())?..)?.copy_from_slice(number);
    }
    Some(fixed)
}

/// The reverse of [`ecdsa_from_der`].
pub(super) fn ecdsa_to_der(fixed: &[u8]) -> Vec<u8> {
    let (first, second) = fixed.split_at(fixed.len() / 2);
    integers_to_der(first, second)
}
