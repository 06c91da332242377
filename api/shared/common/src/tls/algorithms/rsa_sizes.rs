//! RSA keys of the sizes that Go accepts and `ring` does not: it verifies with 2048 to 8192 bits and signs with 2048 to
//! 4096 bits. Go accepts 1024 to 8192 bits.

use std::sync::Arc;

use rsa::pkcs1::{DecodeRsaPrivateKey as _, DecodeRsaPublicKey as _, EncodeRsaPublicKey as _};
use rsa::pkcs8::DecodePrivateKey as _;
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::signature::Verifier as _;
use rsa::traits::PublicKeyParts as _;
use rsa::{PrivateKey, PublicKey, pss};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

/// Verifies RSA-PSS with SHA-256 and a salt of any length. Go's default is the longest one.
pub(in crate::tls) fn verify_pss_any_salt(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let (Ok(key), Ok(signature)) = (PublicKey::from_pkcs1_der(public_key), pss::Signature::try_from(signature)) else {
        return false;
    };
    pss::VerifyingKey::<Sha256>::new_with_auto_salt_len(key).verify(message, &signature).is_ok()
}

/// Verifies a signature with a key of less than 2048 bits.
///
/// # Errors
/// The signature is invalid, or the key has less than 1024 bits.
pub(in crate::tls) fn verify_short_rsa(
    algorithm: AlgorithmIdentifier,
    public_key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), InvalidSignature> {
    let key = PublicKey::from_pkcs1_der(public_key).map_err(|_| InvalidSignature)?;
    let result = match algorithm {
        alg_id::RSA_PSS_SHA256 => key.pss_verify::<Sha256>(message, signature),
        alg_id::RSA_PSS_SHA384 => key.pss_verify::<Sha384>(message, signature),
        alg_id::RSA_PSS_SHA512 => key.pss_verify::<Sha512>(message, signature),
        alg_id::RSA_PKCS1_SHA256 => key.pkcs1v15_verify::<Sha256>(message, signature),
        alg_id::RSA_PKCS1_SHA384 => key.pkcs1v15_verify::<Sha384>(message, signature),
        alg_id::RSA_PKCS1_SHA512 => key.pkcs1v15_verify::<Sha512>(message, signature),
        _ => return Err(InvalidSignature),
    };
    result.map_err(|_| InvalidSignature)
}

/// Signature schemes in order of preference, with the minimum length of a key in bytes. PSS needs space for the hash, a
/// salt of the same length and two bytes (RFC 8017, section 9.1.1).
const SCHEMES: [(SignatureScheme, usize); 6] = [
    (SignatureScheme::RSA_PSS_SHA256, 2 * 32 + 2),
    (SignatureScheme::RSA_PSS_SHA384, 2 * 48 + 2),
    (SignatureScheme::RSA_PSS_SHA512, 2 * 64 + 2),
    (SignatureScheme::RSA_PKCS1_SHA256, 0),
    (SignatureScheme::RSA_PKCS1_SHA384, 0),
    (SignatureScheme::RSA_PKCS1_SHA512, 0),
];

/// A private key.
#[derive(Debug)]
pub(super) struct RsaSigningKey(Arc<PrivateKey>);

impl RsaSigningKey {
    /// `der`: PKCS #8 or PKCS #1.
    pub fn from_der(der: &[u8]) -> Option<RsaSigningKey> {
        let key = PrivateKey::from_pkcs8_der(der).ok().or_else(|| PrivateKey::from_pkcs1_der(der).ok())?;
        let is_supported = (PublicKey::MIN_SIZE..=PublicKey::MAX_SIZE).contains(&(8 * key.size()));
        is_supported.then(|| RsaSigningKey(Arc::new(key)))
    }
}

impl SigningKey for RsaSigningKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let fits = |(scheme, bytes): &&(SignatureScheme, usize)| offered.contains(scheme) && self.0.size() >= *bytes;
        let (scheme, _) = SCHEMES.iter().find(fits)?;
        Some(Box::new(RsaSigner { key: self.0.clone(), scheme: *scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let key = self.0.to_public_key().to_pkcs1_der().ok()?;
        Some(public_key_to_spki(&alg_id::RSA_ENCRYPTION, key.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct RsaSigner {
    key: Arc<PrivateKey>,
    scheme: SignatureScheme,
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = match self.scheme {
            SignatureScheme::RSA_PSS_SHA256 => self.key.pss_sign::<Sha256>(message),
            SignatureScheme::RSA_PSS_SHA384 => self.key.pss_sign::<Sha384>(message),
            SignatureScheme::RSA_PSS_SHA512 => self.key.pss_sign::<Sha512>(message),
            SignatureScheme::RSA_PKCS1_SHA256 => self.key.pkcs1v15_sign::<Sha256>(message),
            SignatureScheme::RSA_PKCS1_SHA384 => self.key.pkcs1v15_sign::<Sha384>(message),
            _ => self.key.pkcs1v15_sign::<Sha512>(message),
        };
        signature.map_err(|error| Error::General(error.to_string()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
