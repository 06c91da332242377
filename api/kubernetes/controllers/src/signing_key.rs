//! Private keys that sign certificates and service account tokens: ECDSA with P-256, and RSA.

use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RSA_PKCS1_SHA256,
    RsaKeyPair,
};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use yasna::DERWriter;
use yasna::models::ObjectIdentifier;

use crate::error::Error;

const EC_PUBLIC_KEY: &[u64] = &[1, 2, 840, 10045, 2, 1];
const P256: &[u64] = &[1, 2, 840, 10045, 3, 1, 7];
const ECDSA_WITH_SHA256: &[u64] = &[1, 2, 840, 10045, 4, 3, 2];
const RSA_ENCRYPTION: &[u64] = &[1, 2, 840, 113549, 1, 1, 1];
const SHA256_WITH_RSA: &[u64] = &[1, 2, 840, 113549, 1, 1, 11];

/// Private key. It is never logged.
pub(crate) enum SigningKey {
    /// The same key for signatures in certificates (ASN.1) and in tokens (two numbers of fixed length).
    Ecdsa {
        asn1: Box<EcdsaKeyPair>,
        fixed: Box<EcdsaKeyPair>,
    },
    Rsa(Box<RsaKeyPair>),
}

impl SigningKey {
    /// Reads a key in PEM format: PKCS#8, PKCS#1 or SEC 1.
    ///
    /// # Errors
    /// Returns an error if the text has no key, or one of another type. The message does not contain the key.
    pub(crate) fn from_pem(pem: &str) -> Result<SigningKey, Error> {
        let invalid = |reason: &str| Error::Invalid(format!("signing key: {reason}"));
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| invalid("no private key in PEM format"))?;
        let ecdsa = |pkcs8: &[u8]| {
            let random = SystemRandom::new();
            let asn1 = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8, &random).ok()?;
            let fixed = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8, &random).ok()?;
            Some(SigningKey::Ecdsa { asn1: Box::new(asn1), fixed: Box::new(fixed) })
        };
        let read = match &key {
            PrivateKeyDer::Pkcs8(der) => {
                let der = der.secret_pkcs8_der();
                ecdsa(der).or_else(|| RsaKeyPair::from_pkcs8(der).ok().map(|key| SigningKey::Rsa(Box::new(key))))
            }
            PrivateKeyDer::Pkcs1(der) => {
                RsaKeyPair::from_der(der.secret_pkcs1_der()).ok().map(|key| SigningKey::Rsa(Box::new(key)))
            }
            PrivateKeyDer::Sec1(der) => ecdsa(&pkcs8_of_sec1(der.secret_sec1_der())),
            _ => None,
        };
        read.ok_or_else(|| invalid("neither ECDSA with P-256 nor RSA with at least 2048 bits"))
    }

    /// Returns the signature of a certificate.
    pub(crate) fn sign_certificate(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        match self {
            SigningKey::Ecdsa { asn1, .. } => {
                asn1.sign(&SystemRandom::new(), message).map(|signature| signature.as_ref().to_vec()).map_err(failed)
            }
            SigningKey::Rsa(key) => sign_rsa(key, message),
        }
    }

    /// Returns the signature of a JSON Web Token.
    pub(crate) fn sign_token(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        match self {
            SigningKey::Ecdsa { fixed, .. } => {
                fixed.sign(&SystemRandom::new(), message).map(|signature| signature.as_ref().to_vec()).map_err(failed)
            }
            SigningKey::Rsa(key) => sign_rsa(key, message),
        }
    }

    /// Returns the algorithm of [`SigningKey::sign_token`].
    pub(crate) fn token_algorithm(&self) -> &'static str {
        match self {
            SigningKey::Ecdsa { .. } => "ES256",
            SigningKey::Rsa(_) => "RS256",
        }
    }

    /// Writes the algorithm of [`SigningKey::sign_certificate`].
    pub(crate) fn write_certificate_algorithm(&self, writer: DERWriter<'_>) {
        writer.write_sequence(|writer| match self {
            SigningKey::Ecdsa { .. } => writer.next().write_oid(&oid(ECDSA_WITH_SHA256)),
            SigningKey::Rsa(_) => {
                writer.next().write_oid(&oid(SHA256_WITH_RSA));
                writer.next().write_null();
            }
        });
    }

    /// Returns the public key as `SubjectPublicKeyInfo`.
    pub(crate) fn public_key_info(&self) -> Vec<u8> {
        let (algorithm, key) = match self {
            SigningKey::Ecdsa { asn1, .. } => (EC_PUBLIC_KEY, asn1.public_key().as_ref()),
            SigningKey::Rsa(key) => (RSA_ENCRYPTION, key.public_key().as_ref()),
        };
        yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                writer.next().write_sequence(|writer| {
                    writer.next().write_oid(&oid(algorithm));
                    match self {
                        SigningKey::Ecdsa { .. } => writer.next().write_oid(&oid(P256)),
                        SigningKey::Rsa(_) => writer.next().write_null(),
                    }
                });
                writer.next().write_bitvec_bytes(key, key.len() * 8);
            });
        })
    }
}

pub(crate) fn oid(numbers: &[u64]) -> ObjectIdentifier {
    ObjectIdentifier::from_slice(numbers)
}

fn failed<E>(_: E) -> Error {
    Error::Invalid("signing failed: the system has no random numbers".into())
}

fn sign_rsa(key: &RsaKeyPair, message: &[u8]) -> Result<Vec<u8>, Error> {
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature).map_err(failed)?;
    Ok(signature)
}

/// Wraps an `ECPrivateKey` (RFC 5915) with P-256 into PKCS#8 (RFC 5958).
fn pkcs8_of_sec1(key: &[u8]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_u8(0);
            writer.next().write_sequence(|writer| {
                writer.next().write_oid(&oid(EC_PUBLIC_KEY));
                writer.next().write_oid(&oid(P256));
            });
            writer.next().write_bytes(key);
        });
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{KeyPair as Generated, PublicKeyData};
    use ring::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};

    use super::*;

    #[test]
    fn a_generated_key_signs_certificates_and_tokens() {
        let generated = Generated::generate().unwrap();
        let key = SigningKey::from_pem(&generated.serialize_pem()).unwrap();
        assert_eq!(key.public_key_info(), generated.subject_public_key_info());
        let public = generated.public_key_raw();
        let signature = key.sign_certificate(b"text").unwrap();
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, public).verify(b"text", &signature).unwrap();
        let signature = key.sign_token(b"text").unwrap();
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, public).verify(b"text", &signature).unwrap();
        assert_eq!(key.token_algorithm(), "ES256");
    }

    #[test]
    fn other_text_is_refused_without_showing_it() {
        for text in ["", "secret", "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n"] {
            let error = SigningKey::from_pem(text).err().unwrap().to_string();
            assert!(error.starts_with("signing key: ") && !error.contains("secret"), "{error}");
        }
    }
}
