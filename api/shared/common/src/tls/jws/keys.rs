//! Keys that sign and verify, read from the PEM files that TLS uses as well. Each has one algorithm: a token cannot
//! choose the one that verifies it.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{SigningKey, public_key_to_spki};

use super::algorithm::{ALGORITHMS, SignatureAlgorithm, ecdsa_from_der};
use crate::tls::algorithms::{signing_key, verify_short_rsa};
use crate::tls::error::TlsError;
use crate::tls::local_certificate::private_key;
use crate::tls::pem;
use crate::tls::x509::{Certificate, Key};

/// Names a private key in errors.
const SIGNING_KEY: &str = "signing key";

/// A public key that verifies signatures.
pub struct JwsPublicKey {
    pub(super) algorithm: &'static SignatureAlgorithm,
    pub(super) key: Key,
    /// Whether it is an RSA key of less than 2048 bits that verifies nevertheless, as it does in Go from 1024 bits on.
    is_accepted_short_rsa: bool,
}

impl std::fmt::Debug for JwsPublicKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JwsPublicKey").field("algorithm", &self.algorithm.name).finish_non_exhaustive()
    }
}

impl JwsPublicKey {
    /// Reads all keys of a PEM file: public keys, the keys of certificates, and the public halves of private keys.
    /// `what` names the file in errors.
    ///
    /// # Errors
    /// The file has no key, or one that is neither RSA nor ECDSA.
    pub fn read_all(what: &str, content: &[u8]) -> Result<Vec<JwsPublicKey>, TlsError> {
        let mut keys = Vec::new();
        for block in pem::blocks(content) {
            let key = match block.label.as_str() {
                "PUBLIC KEY" => Key::parse(&block.der),
                "RSA PUBLIC KEY" => Key::parse(&public_key_to_spki(&alg_id::RSA_ENCRYPTION, &block.der)),
                "CERTIFICATE" | "X509 CERTIFICATE" => {
                    let certificate = Certificate::parse(&block.der.into()).map_err(|why| TlsError::new(what, &why))?;
                    Some(certificate.into_key())
                }
                label if label.ends_with("PRIVATE KEY") => {
                    keys.push(JwsPrivateKey::read(what, content)?.public);
                    continue;
                }
                _ => continue,
            };
            let key = key.ok_or_else(|| TlsError::new(what, &"the public key is malformed"))?;
            keys.push(JwsPublicKey::new(what, key)?);
        }
        if keys.is_empty() {
            return Err(TlsError::new(what, &format!("it holds no key: {}", pem::found(content, "pkey"))));
        }
        Ok(keys)
    }

    /// Reads a SubjectPublicKeyInfo in DER. `what` names it in errors.
    ///
    /// # Errors
    /// The key is malformed, or neither RSA nor ECDSA.
    pub fn from_der(what: &str, der: &[u8]) -> Result<JwsPublicKey, TlsError> {
        JwsPublicKey::new(what, Key::parse(der).ok_or_else(|| TlsError::new(what, &"the public key is malformed"))?)
    }

    fn new(what: &str, key: Key) -> Result<JwsPublicKey, TlsError> {
        let algorithm = ALGORITHMS.iter().find(|algorithm| algorithm.fits(&key) && algorithm.key != alg_id::ED25519);
        let Some(algorithm) = algorithm else {
            return Err(TlsError::new(what, &"the key is of a kind that cannot sign tokens: use RSA or ECDSA"));
        };
        let is_accepted_short_rsa = key.rsa_bits().is_some_and(|bits| bits < 2048);
        Ok(JwsPublicKey { algorithm, key, is_accepted_short_rsa })
    }

    /// Reads a SubjectPublicKeyInfo in DER as a key of this algorithm; `None` if it is of another kind. An RSA key
    /// verifies only if it has at least 2048 bits.
    pub fn for_algorithm(der: &[u8], algorithm: &'static SignatureAlgorithm) -> Option<JwsPublicKey> {
        let key = Key::parse(der).filter(|key| algorithm.fits(key))?;
        let has_right_length = match algorithm.curve {
            // An uncompressed point: one byte and two coordinates.
            Some((_, length)) => key.bits.len() == 1 + 2 * length,
            None => algorithm.key != alg_id::ED25519 || key.bits.len() == 32,
        };
        has_right_length.then_some(JwsPublicKey { algorithm, key, is_accepted_short_rsa: false })
    }

    /// Name of the signature algorithm. Unless one was chosen, it is `RS256`, `ES256`, `ES384` or `ES512`.
    pub fn algorithm(&self) -> &'static str {
        self.algorithm.name
    }

    /// The key as SubjectPublicKeyInfo, DER.
    pub fn der(&self) -> SubjectPublicKeyInfoDer<'static> {
        public_key_to_spki(&self.algorithm.key, &self.key.bits)
    }

    /// SHA-256 of [`JwsPublicKey::der`] in base64url. It names the key in tokens without revealing it.
    pub fn fingerprint(&self) -> String {
        URL_SAFE_NO_PAD.encode(digest(&SHA256, &self.der()))
    }

    /// Whether this key signed the message.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        if self.is_accepted_short_rsa {
            return verify_short_rsa(self.algorithm.signature, &self.key.bits, message, signature).is_ok();
        }
        self.algorithm.verify(&self.key, message, signature)
    }
}

/// A private key that signs.
pub struct JwsPrivateKey {
    key: Arc<dyn SigningKey>,
    public: JwsPublicKey,
}

impl std::fmt::Debug for JwsPrivateKey {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JwsPrivateKey").field("public", &self.public).finish_non_exhaustive()
    }
}

impl JwsPrivateKey {
    /// Reads the first private key of a PEM file. `what` names the file in errors.
    ///
    /// # Errors
    /// The file has no private key, or one that is neither RSA nor ECDSA.
    pub fn read(what: &str, content: &[u8]) -> Result<JwsPrivateKey, TlsError> {
        let der = private_key(content).map_err(|why| TlsError::new(what, &why))?;
        let key = signing_key(&der).map_err(|error| TlsError::new(what, &error))?;
        let public = key.public_key().and_then(|public| Key::parse(&public));
        let public = public.ok_or_else(|| TlsError::new(what, &"the private key has no public half"))?;
        Ok(JwsPrivateKey { public: JwsPublicKey::new(what, public)?, key })
    }

    /// Reads a key that signs with this algorithm; `None` if it is of another kind.
    ///
    /// # Errors
    /// The key is malformed, or none of these: RSA with 2048 to 4096 bits, P-256, P-384, Ed25519.
    pub fn for_algorithm(
        der: &PrivateKeyDer<'_>,
        algorithm: &'static SignatureAlgorithm,
    ) -> Result<Option<JwsPrivateKey>, rustls::Error> {
        let key = rustls::crypto::ring::sign::any_supported_type(der)?;
        let public = key.public_key().and_then(|public| JwsPublicKey::for_algorithm(&public, algorithm));
        Ok(public.map(|public| JwsPrivateKey { key, public }))
    }

    /// The public half.
    pub fn public(&self) -> &JwsPublicKey {
        &self.public
    }

    /// Signs a message.
    ///
    /// # Errors
    /// The key cannot sign, for example an RSA key that is too short.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let signature = self.sign_for_certificate(message)?;
        let Some((_, length)) = self.public.algorithm.curve else { return Ok(signature) };
        ecdsa_from_der(&signature, length).ok_or_else(|| TlsError::new(SIGNING_KEY, &"the signature is malformed"))
    }

    /// The same in the form of X.509, which has the integers of ECDSA in DER.
    ///
    /// # Errors
    /// As [`JwsPrivateKey::sign`].
    pub fn sign_for_certificate(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        let signer = self.key.choose_scheme(&[self.public.algorithm.scheme]);
        let signer = signer.ok_or_else(|| TlsError::new(SIGNING_KEY, &"it does not support its algorithm"))?;
        signer.sign(message).map_err(|error| TlsError::new(SIGNING_KEY, &error))
    }
}
