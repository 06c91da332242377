//! Public keys as JSON Web Keys (RFC 7517).

use rustls::pki_types::alg_id;
use serde_json::{Value, json};

use super::algorithm::{ALGORITHMS, SignatureAlgorithm, integers_from_der, integers_to_der};
use super::compact::{Base64Rules, CompactToken, encode_part};
use super::keys::JwsPublicKey;
use crate::tls::x509::Key;

/// First byte of an uncompressed point. Both coordinates follow.
const UNCOMPRESSED: u8 = 4;

/// A key from the key set of another issuer. It verifies with every algorithm of its kind.
#[non_exhaustive]
pub struct WebKey {
    /// Empty if the key has none.
    pub id: String,
    key: Key,
}

impl WebKey {
    /// `None` for a key that is malformed, or neither RSA nor ECDSA.
    pub fn parse(jwk: &Value) -> Option<WebKey> {
        let text = |name: &str| jwk[name].as_str();
        let bytes = |name: &str| Base64Rules::AllowPadding.decode(text(name)?).ok();

        let (kind, bits) = match text("kty")? {
            "RSA" => (alg_id::RSA_ENCRYPTION, integers_to_der(&bytes("n")?, &bytes("e")?)),
            "EC" => {
                let curve = text("crv")?;
                let algorithm = ALGORITHMS.iter().find(|one| one.curve.is_some_and(|(name, _)| name == curve))?;
                (algorithm.key, [vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat())
            }
            _ => return None,
        };
        let key = Key { algorithm: kind.as_ref().to_vec(), bits };
        Some(WebKey { id: text("kid").unwrap_or_default().into(), key })
    }

    /// Whether this key signed a token with the algorithm of this name. An RSA key needs at least 2048 bits.
    pub fn has_signed(&self, token: &CompactToken<'_>, algorithm: &str) -> bool {
        SignatureAlgorithm::named(algorithm)
            .is_some_and(|named| named.verify(&self.key, token.signed, &token.signature))
    }
}

impl JwsPublicKey {
    /// The key as a JSON Web Key with this id.
    pub fn to_jwk(&self, id: &str) -> Value {
        let name = self.algorithm();
        let bits = &self.key.bits;
        match self.algorithm.curve {
            Some((curve, length)) => {
                let (x, y) = bits.get(1..).unwrap_or_default().split_at_checked(length).unwrap_or_default();
                let [x, y] = [x, y].map(encode_part);
                json!({"use": "sig", "kid": id, "alg": name, "kty": "EC", "crv": curve, "x": x, "y": y})
            }
            None if self.algorithm.key == alg_id::ED25519 => {
                json!({"use": "sig", "kid": id, "alg": name, "kty": "OKP", "crv": "Ed25519", "x": encode_part(bits)})
            }
            None => {
                let (modulus, exponent) = integers_from_der(bits).unwrap_or_default();
                let [modulus, exponent] = [modulus, exponent].map(encode_part);
                json!({"use": "sig", "kid": id, "alg": name, "kty": "RSA", "n": modulus, "e": exponent})
            }
        }
    }
}
