//! JSON Web Tokens in their compact form, and the JSON Web Keys that verify them.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use kelson_common::tls::JwsPublicKey;
use ring::signature::{self, RsaPublicKeyComponents};
use rustls::pki_types::alg_id;
use serde_json::Value;

/// The algorithms that tokens may be signed with. None has a shared secret.
pub(super) const ALGORITHMS: [&str; 9] =
    ["ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512"];
/// Keys of one provider that are read.
const MAX_KEYS: usize = 256;

/// A token whose signature has not been checked.
pub(super) struct Jwt<'a> {
    header: Value,
    pub claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

fn decode(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()
}

impl Jwt<'_> {
    pub fn parse(token: &str) -> Option<Jwt<'_>> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part: &str| serde_json::from_slice(&decode(part)?).ok().map(Value::Object);
        Some(Jwt { header: object(header)?, claims: object(claims)?, signed, signature: decode(signature)? })
    }

    pub fn issuer(&self) -> &str {
        match self.claims["iss"].as_str().unwrap_or_default() {
            // Google leaves out the scheme.
            "accounts.google.com" => "https://accounts.google.com",
            issuer => issuer,
        }
    }

    pub fn algorithm(&self) -> &str {
        self.header["alg"].as_str().unwrap_or_default()
    }

    /// Whether one of the keys signed it. A token with critical extensions is refused, as none is known.
    pub fn is_signed_by(&self, keys: &[Jwk]) -> bool {
        let id = self.header["kid"].as_str().unwrap_or_default();
        let mut candidates = keys.iter().filter(|key| id.is_empty() || key.id == id);
        self.header["crit"].is_null() && candidates.any(|key| key.verifies(self))
    }
}

/// A public key of a provider.
pub(super) struct Jwk {
    id: String,
    key: PublicKey,
}

enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Ecdsa(JwsPublicKey),
}

impl Jwk {
    /// The RSA and ECDSA keys of a key set; `None` if it is none.
    pub fn parse_set(text: &[u8]) -> Option<Vec<Jwk>> {
        let set: Value = serde_json::from_slice(text).ok()?;
        Some(set["keys"].as_array()?.iter().filter_map(Jwk::parse).take(MAX_KEYS).collect())
    }

    fn parse(key: &Value) -> Option<Jwk> {
        let bytes = |name: &str| decode(key[name].as_str()?);
        let number = |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let curve = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => None,
            ("EC", Some("P-256")) => Some(alg_id::ECDSA_P256),
            ("EC", Some("P-384")) => Some(alg_id::ECDSA_P384),
            ("EC", Some("P-521")) => Some(alg_id::ECDSA_P521),
            _ => return None,
        };
        let public = match curve {
            None => PublicKey::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            Some(curve) => {
                // An uncompressed point begins with 4.
                let der = rustls::sign::public_key_to_spki(&curve, [vec![4], bytes("x")?, bytes("y")?].concat());
                let pem = format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", STANDARD.encode(der));
                PublicKey::Ecdsa(JwsPublicKey::read_all("key", pem.as_bytes()).ok()?.pop()?)
            }
        };
        Some(Jwk { id: key["kid"].as_str().unwrap_or_default().into(), key: public })
    }

    fn verifies(&self, token: &Jwt<'_>) -> bool {
        let message = token.signed.as_bytes();
        let signature = &token.signature;
        let key = match &self.key {
            PublicKey::Ecdsa(key) => return key.algorithm() == token.algorithm() && key.verify(message, signature),
            PublicKey::Rsa(key) => key,
        };
        let parameters = match token.algorithm() {
            "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
            "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
            "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
            "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
            "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
            "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
            _ => return false,
        };
        key.verify(parameters, message, signature).is_ok()
    }
}
