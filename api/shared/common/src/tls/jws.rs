//! Keys that sign and verify JSON Web Signatures (RFC 7515), read from the PEM files that TLS uses as well. The key
//! determines the algorithm: a token cannot choose the one that verifies it.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::SignatureScheme;
use rustls::pki_types::{AlgorithmIdentifier, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{SigningKey, public_key_to_spki};
use serde_json::{Value, json};
use x509_parser::asn1_rs::{Any, FromDer, Tag};

use super::algorithms::{signing_key, supported_algorithms};
use super::error::TlsError;
use super::local_certificate::private_key;
use super::pem;
use super::x509::{Certificate, Key};

/// How keys of one kind sign.
struct Algorithm {
    /// Name in the header of a signature.
    name: &'static str,
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    scheme: SignatureScheme,
    /// For ECDSA: name of the curve, and the length of its integers in bytes.
    curve: Option<(&'static str, usize)>,
}

const ALGORITHMS: [Algorithm; 4] = [
    Algorithm {
        name: "RS256",
        key: alg_id::RSA_ENCRYPTION,
        signature: alg_id::RSA_PKCS1_SHA256,
        scheme: SignatureScheme::RSA_PKCS1_SHA256,
        curve: None,
    },
    Algorithm {
        name: "ES256",
        key: alg_id::ECDSA_P256,
        signature: alg_id::ECDSA_SHA256,
        scheme: SignatureScheme::ECDSA_NISTP256_SHA256,
        curve: Some(("P-256", 32)),
    },
    Algorithm {
        name: "ES384",
        key: alg_id::ECDSA_P384,
        signature: alg_id::ECDSA_SHA384,
        scheme: SignatureScheme::ECDSA_NISTP384_SHA384,
        curve: Some(("P-384", 48)),
    },
    Algorithm {
        name: "ES512",
        key: alg_id::ECDSA_P521,
        signature: alg_id::ECDSA_SHA512,
        scheme: SignatureScheme::ECDSA_NISTP521_SHA512,
        curve: Some(("P-521", 66)),
    },
];

/// A public key that verifies signatures.
pub struct JwsPublicKey {
    algorithm: &'static Algorithm,
    key: Key,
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
        let algorithm = ALGORITHMS.iter().find(|algorithm| algorithm.key.as_ref() == key.algorithm);
        match algorithm {
            Some(algorithm) => Ok(JwsPublicKey { algorithm, key }),
            None => Err(TlsError::new(what, &"the key is of a kind that cannot sign tokens: use RSA or ECDSA")),
        }
    }

    /// Name of the signature algorithm: `RS256`, `ES256`, `ES384` or `ES512`.
    pub fn algorithm(&self) -> &'static str {
        self.algorithm.name
    }

    /// The key as SubjectPublicKeyInfo, DER.
    pub fn der(&self) -> SubjectPublicKeyInfoDer<'static> {
        public_key_to_spki(&self.algorithm.key, &self.key.bits)
    }

    /// Whether this key signed the message.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let encoded = match self.algorithm.curve {
            Some((_, length)) if signature.len() == 2 * length => Some(ecdsa_to_der(signature)),
            Some(_) => return false,
            None => None,
        };
        let signature = encoded.as_deref().unwrap_or(signature);
        self.key.verify(self.algorithm.signature, message, signature, &supported_algorithms())
    }

    /// The key as a JSON Web Key (RFC 7517) with this id.
    pub fn to_jwk(&self, id: &str) -> Value {
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let mut jwk = json!({"use": "sig", "kid": id, "alg": self.algorithm.name});
        let parts = match self.algorithm.curve {
            Some((curve, length)) => {
                // An uncompressed point: one byte, then both coordinates.
                let (x, y) = self.key.bits.get(1..).unwrap_or_default().split_at_checked(length).unwrap_or_default();
                [("kty", "EC".into()), ("crv", curve.into()), ("x", encode(x)), ("y", encode(y))].to_vec()
            }
            None => {
                let (modulus, exponent) = integers(&self.key.bits).unwrap_or_default();
                [("kty", "RSA".into()), ("n", encode(modulus)), ("e", encode(exponent))].to_vec()
            }
        };
        for (name, value) in parts {
            jwk[name] = Value::String(value);
        }
        jwk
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

    /// The public half.
    pub fn public(&self) -> &JwsPublicKey {
        &self.public
    }

    /// Signs a message.
    ///
    /// # Errors
    /// The key cannot sign, for example an RSA key that is too short.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, TlsError> {
        const WHAT: &str = "signing key";
        let algorithm = self.public.algorithm;
        let signer = self.key.choose_scheme(&[algorithm.scheme]);
        let signer = signer.ok_or_else(|| TlsError::new(WHAT, &"it does not support its algorithm"))?;
        let signature = signer.sign(message).map_err(|error| TlsError::new(WHAT, &error))?;
        let Some((_, length)) = algorithm.curve else { return Ok(signature) };
        ecdsa_from_der(&signature, length).ok_or_else(|| TlsError::new(WHAT, &"the signature is malformed"))
    }
}

/// The two integers of a DER sequence, without leading zeros.
fn integers(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, sequence) = Any::from_der(der).ok()?;
    let (rest, first) = Any::from_der(sequence.data).ok()?;
    let (_, second) = Any::from_der(rest).ok()?;
    (first.tag() == Tag::Integer && second.tag() == Tag::Integer).then(|| (trim(first.data), trim(second.data)))
}

fn trim(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// Converts an ECDSA signature from DER to two integers of `length` bytes each (RFC 7518, section 3.4).
fn ecdsa_from_der(der: &[u8], length: usize) -> Option<Vec<u8>> {
    let (first, second) = integers(der)?;
    let mut fixed = vec![0; 2 * length];
    for (number, place) in [first, second].into_iter().zip(fixed.chunks_mut(length)) {
        place.get_mut(length.checked_sub(number.len())?..)?.copy_from_slice(number);
    }
    Some(fixed)
}

/// The reverse of [`ecdsa_from_der`].
fn ecdsa_to_der(fixed: &[u8]) -> Vec<u8> {
    let mut body = Vec::with_capacity(fixed.len() + 6);
    for number in fixed.chunks(fixed.len() / 2) {
        let number = trim(number);
        // An integer whose first bit is set would be negative.
        let padding = usize::from(number.first().is_none_or(|byte| byte & 0x80 != 0));
        // At most 67 bytes: the short form of a length.
        body.extend([2, (number.len() + padding) as u8]);
        body.extend(std::iter::repeat_n(0, padding));
        body.extend(number);
    }
    let mut der = vec![0x30];
    if body.len() >= 0x80 {
        der.push(0x81);
    }
    der.push(body.len() as u8);
    der.extend(body);
    der
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The private keys among the files of `openssl`.
    fn keys() -> impl Iterator<Item = (&'static str, JwsPrivateKey)> {
        let cases = include_str!("openssl.txt").split("\n## ").skip(1);
        cases.filter_map(|case| {
            let (name, files) = case.split_once('\n')?;
            JwsPrivateKey::read("key.pem", files.as_bytes()).ok().map(|key| (name, key))
        })
    }

    #[test]
    fn signatures_verify_with_the_public_half_only() {
        let mut algorithms = std::collections::BTreeSet::new();
        for (name, key) in keys() {
            algorithms.insert(key.public().algorithm());
            let signature = key.sign(b"message").unwrap();
            assert!(key.public().verify(b"message", &signature), "{name}");
            assert!(!key.public().verify(b"massage", &signature), "{name}");
            assert!(!key.public().verify(b"message", &signature[1..]), "{name}");
        }
        assert_eq!(algorithms.into_iter().collect::<Vec<_>>(), ["ES256", "ES384", "ES512", "RS256"]);
    }

    #[test]
    fn short_integers_keep_their_place() {
        for length in [32, 66] {
            let mut fixed = vec![0; 2 * length];
            fixed[length - 1] = 0x80;
            fixed[2 * length - 1] = 1;
            assert_eq!(ecdsa_from_der(&ecdsa_to_der(&fixed), length), Some(fixed));
            let full = vec![0xff; 2 * length];
            assert_eq!(ecdsa_from_der(&ecdsa_to_der(&full), length), Some(full));
        }
        assert_eq!(ecdsa_from_der(&ecdsa_to_der(&[0xff; 64]), 31), None);
    }

    #[test]
    fn web_keys_have_the_parts_of_their_kind() {
        for (name, key) in keys() {
            let jwk = key.public().to_jwk("one");
            assert_eq!((&jwk["kid"], &jwk["use"]), (&json!("one"), &json!("sig")));
            let parts: &[&str] = if jwk["kty"] == "RSA" { &["n", "e"] } else { &["crv", "x", "y"] };
            assert!(parts.iter().all(|part| jwk[part].as_str().is_some_and(|text| !text.is_empty())), "{name}: {jwk}");
        }
    }
}
