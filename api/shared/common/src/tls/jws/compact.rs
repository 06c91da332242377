//! The compact form of a token: header, payload and signature in base64url, with dots between them.

use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, URL_SAFE_NO_PAD};
use base64::{DecodeError, Engine as _};
use ring::hmac;
use serde::de::DeserializeOwned;

use super::keys::{JwsPrivateKey, JwsPublicKey};
use crate::tls::error::TlsError;

/// The spellings of a part that a reader accepts.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Base64Rules {
    /// Only the one that [`encode_part`] writes.
    Canonical,
    /// Also those with `=` at the end.
    AllowPadding,
    /// Also those that differ in the last bits, which have no meaning. Go ignores them.
    AllowTrailingBits,
}

impl Base64Rules {
    /// # Errors
    /// The text is not base64url under these rules.
    pub fn decode(self, part: &str) -> Result<Vec<u8>, DecodeError> {
        const LENIENT: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
        match self {
            Base64Rules::Canonical => URL_SAFE_NO_PAD.decode(part),
            Base64Rules::AllowPadding => URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')),
            Base64Rules::AllowTrailingBits => LENIENT.decode(part),
        }
    }
}

/// A token whose signature has not been checked.
#[non_exhaustive]
pub struct CompactToken<'a> {
    rules: Base64Rules,
    header: &'a str,
    payload: &'a str,
    /// Header and payload, with their dot.
    pub(super) signed: &'a [u8],
    pub(super) signature: Vec<u8>,
}

impl<'a> CompactToken<'a> {
    /// Splits a token. Further dots stay in the payload, which then has no [`CompactToken::claims`].
    pub fn parse(text: &'a str, rules: Base64Rules) -> Option<CompactToken<'a>> {
        let (signed, signature) = text.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        let signature = rules.decode(signature).ok()?;
        Some(CompactToken { rules, header, payload, signed: signed.as_bytes(), signature })
    }

    /// The header; `None` if it is malformed.
    pub fn header<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.rules.decode(self.header).ok()?).ok()
    }

    /// Whether the header is exactly this text.
    pub fn has_header(&self, json: &str) -> bool {
        self.header == encode_part(json.as_bytes())
    }

    /// The payload; `None` if it is malformed.
    pub fn claims<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.rules.decode(self.payload).ok()?).ok()
    }

    /// Whether a key signed the token. The caller compares the algorithm in the header with that of the key.
    pub fn is_signed_by(&self, key: &JwsPublicKey) -> bool {
        key.verify(self.signed, &self.signature)
    }

    /// The same for a shared secret, in constant time.
    pub fn is_signed_with_secret(&self, secret: &hmac::Key) -> bool {
        hmac::verify(secret, self.signed, &self.signature).is_ok()
    }
}

/// One of the three parts of a token.
pub fn encode_part(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn signing_input(header: &str, payload: &str) -> String {
    format!("{}.{}", encode_part(header.as_bytes()), encode_part(payload.as_bytes()))
}

/// A token with this header and payload.
///
/// # Errors
/// As [`JwsPrivateKey::sign`].
pub fn sign_token(key: &JwsPrivateKey, header: &str, payload: &str) -> Result<String, TlsError> {
    let signed = signing_input(header, payload);
    let signature = key.sign(signed.as_bytes())?;
    Ok(format!("{signed}.{}", encode_part(&signature)))
}

/// A token with this header and payload, signed with HMAC.
pub fn sign_token_with_secret(secret: &hmac::Key, header: &str, payload: &str) -> String {
    let signed = signing_input(header, payload);
    let signature = hmac::sign(secret, signed.as_bytes());
    format!("{signed}.{}", encode_part(signature.as_ref()))
}

/// A token without its payload, for a reader that has the payload already (RFC 7515, appendix F).
pub fn detach(token: &str) -> String {
    let mut parts = token.split('.');
    format!("{}..{}", parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default())
}
