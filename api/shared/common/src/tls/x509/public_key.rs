//! Public keys and the contents of certificates, for the validation of API objects that hold them.

use rustls::pki_types::alg_id;

use super::{Certificate, Key, SubjectAltNames};
use crate::tls::algorithms::verify_pss_any_salt;

/// A public key of any kind.
#[derive(Debug, PartialEq, Eq)]
pub struct PublicKey(Key);

/// The algorithm of a [`PublicKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAlgorithm {
    Ed25519,
    /// With P-256, P-384 or P-521.
    Ecdsa,
    /// With the length of the modulus in bits.
    Rsa(usize),
    Other,
}

impl PublicKey {
    /// `der`: a SubjectPublicKeyInfo.
    pub fn parse(der: &[u8]) -> Option<PublicKey> {
        Key::parse(der).map(PublicKey)
    }

    pub fn algorithm(&self) -> KeyAlgorithm {
        let curves = [alg_id::ECDSA_P256, alg_id::ECDSA_P384, alg_id::ECDSA_P521];
        match self.0.rsa_bits() {
            Some(bits) => KeyAlgorithm::Rsa(bits),
            None if alg_id::ED25519.as_ref() == self.0.algorithm => KeyAlgorithm::Ed25519,
            None if curves.iter().any(|curve| curve.as_ref() == self.0.algorithm) => KeyAlgorithm::Ecdsa,
            None => KeyAlgorithm::Other,
        }
    }

    /// Whether this key signed a message: with Ed25519, or with SHA-256 and ECDSA (DER) or RSA-PSS.
    pub fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let algorithm = match self.algorithm() {
            KeyAlgorithm::Ed25519 => alg_id::ED25519,
            KeyAlgorithm::Ecdsa => alg_id::ECDSA_SHA256,
            KeyAlgorithm::Rsa(_) => return verify_pss_any_salt(&self.0.bits, message, signature),
            KeyAlgorithm::Other => return false,
        };
        self.0.verify(algorithm, message, signature)
    }
}

/// What a certificate says. Its signature is not checked.
#[derive(Debug)]
pub struct CertificateContents {
    pub key: PublicKey,
    pub names: SubjectAltNames,
    pub is_authority: bool,
    /// Start and end of its validity, in seconds since 1970.
    pub not_before: i64,
    pub not_after: i64,
}

impl CertificateContents {
    /// # Errors
    /// The invalid field of a malformed certificate.
    pub fn parse(der: &[u8]) -> Result<CertificateContents, String> {
        let Certificate { key, names, authority, not_before, not_after, .. } = Certificate::parse(&der.into())?;
        let is_authority = authority.is_some_and(|constraints| constraints.is_authority);
        Ok(CertificateContents { key: PublicKey(key), names, is_authority, not_before, not_after })
    }
}
