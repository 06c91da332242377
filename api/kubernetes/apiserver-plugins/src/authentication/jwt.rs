//! ID tokens, and the key sets that verify them.

use kelson_common::tls::jws::{Base64Rules, CompactToken, WebKey};
use kelson_objects::{Map, json_object};
use serde_json::Value;

/// The algorithms that tokens may be signed with. None has a shared secret.
pub(super) const ALGORITHMS: [&str; 9] =
    ["ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512"];
/// Keys of one provider that are read.
const MAX_KEYS: usize = 256;

#[json_object]
struct Header {
    alg: String,
    kid: String,
    crit: Value,
}

/// The claims with a fixed meaning. The configuration names others.
#[json_object]
pub(super) struct IdClaims {
    iss: String,
    /// One string or several.
    aud: Value,
    /// This time and the next are numbers, which some providers quote.
    exp: Value,
    nbf: Value,
    jti: String,
    /// The name of the source of each distributed claim.
    #[json("_claim_names")]
    claim_names: Map<String>,
    #[json("_claim_sources")]
    claim_sources: Map<ClaimSource>,
}

#[json_object]
pub(super) struct ClaimSource {
    endpoint: String,
    #[json("access_token")]
    access_token: String,
}

#[json_object]
struct KeySet {
    keys: Value,
}

/// A token whose signature has not been checked.
pub(super) struct Jwt<'a> {
    header: Header,
    pub claims: IdClaims,
    compact: CompactToken<'a>,
}

impl Jwt<'_> {
    pub fn parse(token: &str) -> Option<Jwt<'_>> {
        let compact = CompactToken::parse(token, Base64Rules::AllowPadding)?;
        let header = Value::Object(compact.header()?).into();
        let claims = Value::Object(compact.claims()?).into();
        Some(Jwt { header, claims, compact })
    }

    pub fn issuer(&self) -> &str {
        match self.claims.iss() {
            // Google leaves out the scheme.
            "accounts.google.com" => "https://accounts.google.com",
            issuer => issuer,
        }
    }

    pub fn algorithm(&self) -> &str {
        self.header.alg()
    }

    /// Whether one of the keys signed it. A token with critical extensions is refused, as none is known.
    pub fn is_signed_by(&self, keys: &[WebKey]) -> bool {
        let id = self.header.kid();
        let mut candidates = keys.iter().filter(|key| id.is_empty() || key.id == id);
        self.header.crit().is_null() && candidates.any(|key| key.has_signed(&self.compact, self.algorithm()))
    }
}

/// The RSA and ECDSA keys of a key set; `None` if it is none.
pub(super) fn parse_key_set(text: &[u8]) -> Option<Vec<WebKey>> {
    let set: KeySet = serde_json::from_slice(text).ok()?;
    Some(set.keys().as_array()?.iter().filter_map(WebKey::parse).take(MAX_KEYS).collect())
}
