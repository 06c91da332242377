//! Bytes and identifiers as text.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Bytes that JSON has in Base64.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Base64(pub Vec<u8>);

impl From<Base64> for String {
    fn from(bytes: Base64) -> String {
        STANDARD.encode(bytes.0)
    }
}

impl TryFrom<String> for Base64 {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Base64, Self::Error> {
        STANDARD.decode(text).map(Base64)
    }
}

/// The first 160 bits of the SHA-256, which fit into a label.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(&Sha256::digest(bytes)[..20])
}

/// 122 bits of the system's randomness.
pub fn random_id() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

pub fn random_secret() -> String {
    random_id() + &random_id()
}
