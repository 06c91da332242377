//! Verifies signatures of certificates and of handshakes.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{AlgorithmIdentifier, SignatureVerificationAlgorithm, alg_id};
use rustls::{CertificateError, DigitallySignedStruct, PeerMisbehaved, SignatureScheme};

use super::{Certificate, Key, reason};
use crate::tls::algorithms::{supported_algorithms, verify_short_rsa};

/// Identifiers of signatures with SHA-1 or MD5, which can be forged (`openssl … -sha1`).
const WEAK: &[&[u8]] = &[
    &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x05],
    &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x04],
    &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01],
];

impl Certificate {
    /// Checks that `parent` signed this certificate.
    pub(super) fn check_signature(&self, parent: &Certificate) -> Result<(), CertificateError> {
        let signature = &self.signature_algorithm;
        let key = &parent.key;
        let Some(algorithm) = key.verifier(signature) else {
            let name = &self.name;
            let by = &parent.name;
            if WEAK.iter().any(|weak| signature.get(2..).is_some_and(|id| id.starts_with(weak))) {
                return Err(reason(format!(
                    "the signature of \"{name}\" uses SHA-1 or MD5: sign it again with -sha256"
                )));
            }
            return Err(reason(format!(
                "the signature of \"{name}\" by \"{by}\" is of a kind that is not supported: use RSA, Ed25519, or ECDSA \
                 with P-256, P-384 or P-521 and SHA-256"
            )));
        };
        check(algorithm, key, &self.signed, &self.signature, &parent.name)
    }
}

fn check(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &Key,
    signed: &[u8],
    signature: &[u8],
    name: &str,
) -> Result<(), CertificateError> {
    let bits = key.rsa_bits();
    let result = match bits {
        Some(..2048) => verify_short_rsa(algorithm.signature_alg_id(), &key.bits, signed, signature),
        _ => algorithm.verify_signature(&key.bits, signed, signature),
    };
    result.map_err(|_| match bits {
        Some(bits @ ..1024) => reason(format!("the RSA key of \"{name}\" has {bits} bits: make one of at least 2048")),
        _ => CertificateError::BadSignature,
    })
}

impl Key {
    /// The implementation that checks signatures of this key with the encoded algorithm.
    pub fn verifier(&self, signature_algorithm: &[u8]) -> Option<&'static dyn SignatureVerificationAlgorithm> {
        supported_algorithms().all.iter().copied().find(|one| {
            one.signature_alg_id().as_ref() == signature_algorithm && one.public_key_alg_id().as_ref() == self.algorithm
        })
    }

    /// Whether this key signed a message with an algorithm.
    pub fn verify(&self, signature_algorithm: AlgorithmIdentifier, message: &[u8], signature: &[u8]) -> bool {
        let fitting = self.verifier(signature_algorithm.as_ref());
        fitting.is_some_and(|algorithm| check(algorithm, self, message, signature, "").is_ok())
    }

    /// Explains why this kind of key is not supported, if that is the case.
    pub fn unsupported(&self) -> Option<String> {
        let others = [alg_id::ECDSA_P256, alg_id::ECDSA_P384, alg_id::ECDSA_P521, alg_id::ED25519];
        match self.rsa_bits() {
            Some(1024..=8192) => None,
            Some(bits) => Some(format!("the RSA key has {bits} bits: make one of 2048 to 8192")),
            None if others.iter().any(|algorithm| algorithm.as_ref() == self.algorithm) => None,
            None => Some("the key is of a kind that is not supported: use RSA, P-256, P-384, P-521 or Ed25519".into()),
        }
    }

    /// Length of an RSA modulus in bits; `None` for other keys.
    pub fn rsa_bits(&self) -> Option<usize> {
        use x509_parser::asn1_rs::{Any, FromDer};
        if self.algorithm != alg_id::RSA_ENCRYPTION.as_ref() {
            return None;
        }
        let (_, sequence) = Any::from_der(&self.bits).ok()?;
        let (_, modulus) = Any::from_der(sequence.data).ok()?;
        let start = modulus.data.iter().position(|byte| *byte != 0)?;
        let digits = &modulus.data[start..];
        Some(8 * digits.len() - digits[0].leading_zeros() as usize)
    }
}

/// Checks the handshake signature of the certificate's owner.
///
/// # Errors
/// The signature is invalid, or its scheme was not offered.
pub(crate) fn verify_handshake(
    message: &[u8],
    certificate: &Certificate,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let strange = || rustls::Error::from(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme);
    let pkcs1 =
        [SignatureScheme::RSA_PKCS1_SHA256, SignatureScheme::RSA_PKCS1_SHA384, SignatureScheme::RSA_PKCS1_SHA512];
    if is_tls13 && pkcs1.contains(&signed.scheme) {
        return Err(strange());
    }
    let schemes = supported_algorithms().mapping;
    let (_, algorithms) = schemes.iter().find(|(scheme, _)| *scheme == signed.scheme).ok_or_else(strange)?;
    // A TLS 1.3 scheme includes the curve, which the first algorithm has.
    let algorithms = if is_tls13 { &algorithms[..1] } else { algorithms };
    let key = certificate.key();
    let fitting = algorithms.iter().find(|algorithm| algorithm.public_key_alg_id().as_ref() == key.algorithm);
    let algorithm = fitting.ok_or_else(strange)?;
    check(*algorithm, key, message, signed.signature(), &certificate.name)?;
    Ok(HandshakeSignatureValid::assertion())
}
