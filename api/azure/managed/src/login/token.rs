//! Signed tokens: they need no memory, and are valid after a restart.

use kelson_common::tls::jws::{Base64Rules, CompactToken, encode_part, sign_token_with_secret};
use kelson_objects::json_object;
use ring::hmac;
use serde_json::Value;

/// The claims of an access token that the region reads.
#[json_object]
pub struct Claims {
    aud: String,
    /// Object id of the principal.
    oid: Option<String>,
    /// In seconds since 1970.
    exp: u64,
}

/// What a token is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Access,
    Refresh,
}

fn signature(key: &hmac::Key, kind: Kind, expires: &str) -> String {
    encode_part(hmac::sign(key, format!("{kind:?}.{expires}").as_bytes()).as_ref())
}

/// Header of an access token. It differs from that of an ID token, which has the same key and opens nothing.
const ACCESS_HEADER: &str = r#"{"alg":"HS256","typ":"at+jwt"}"#;
const ID_HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// A token that is valid until `expires`, in seconds since 1970.
pub fn sign(key: &hmac::Key, kind: Kind, expires: u64) -> String {
    format!("{expires}.{}", signature(key, kind, &expires.to_string()))
}

/// Checks a token.
///
/// # Errors
/// What is wrong with it.
pub fn verify(key: &hmac::Key, kind: Kind, token: &str, now: u64) -> Result<(), &'static str> {
    let (expires, signature) = token.split_once('.').ok_or("is malformed")?;
    let signature = Base64Rules::Canonical.decode(signature).map_err(|_| "is malformed")?;
    let signed = format!("{kind:?}.{expires}");
    hmac::verify(key, signed.as_bytes(), &signature).map_err(|_| "is not from this region")?;
    if expires.parse::<u64>().is_ok_and(|expires| now < expires) { Ok(()) } else { Err("has expired") }
}

/// Checks an access token, and returns its claims: null for one of [`sign`], which is no JSON Web Token.
///
/// # Errors
/// What is wrong with it.
pub fn verify_access(key: &hmac::Key, token: &str, now: u64) -> Result<Claims, &'static str> {
    let Some(token) = CompactToken::parse(token, Base64Rules::Canonical) else {
        return verify(key, Kind::Access, token, now).map(|()| Claims::default());
    };
    if !token.is_signed_with_secret(key) {
        return Err("is not from this region");
    }
    if !token.has_header(ACCESS_HEADER) {
        return Err("is not an access token");
    }

    let claims: Claims = token.claims().ok_or("is malformed")?;
    if now < claims.exp() { Ok(claims) } else { Err("has expired") }
}

/// An ID token with these claims.
pub fn id(key: &hmac::Key, claims: &Value) -> String {
    sign_token_with_secret(key, ID_HEADER, &claims.to_string())
}

/// An access token with these claims, `exp` among them. Some clients read their own identity from it.
pub fn access(key: &hmac::Key, claims: &Value) -> String {
    sign_token_with_secret(key, ACCESS_HEADER, &claims.to_string())
}
