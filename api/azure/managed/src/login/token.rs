//! Signed tokens: they need no memory, and are valid after a restart.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::Value;

/// What a token is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Access,
    Refresh,
}

fn signature(key: &hmac::Key, kind: Kind, expires: &str) -> String {
    URL_SAFE_NO_PAD.encode(hmac::sign(key, format!("{kind:?}.{expires}").as_bytes()))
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
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| "is malformed")?;
    let signed = format!("{kind:?}.{expires}");
    hmac::verify(key, signed.as_bytes(), &signature).map_err(|_| "is not from this region")?;
    if expires.parse::<u64>().is_ok_and(|expires| now < expires) { Ok(()) } else { Err("has expired") }
}

/// Checks an access token, and returns its claims: null for one of [`sign`], which is no JSON Web Token.
///
/// # Errors
/// What is wrong with it.
pub fn verify_access(key: &hmac::Key, token: &str, now: u64) -> Result<Value, &'static str> {
    let Some((signed, signature)) = token.rsplit_once('.').filter(|(signed, _)| signed.contains('.')) else {
        return verify(key, Kind::Access, token, now).map(|()| Value::Null);
    };
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| "is malformed")?;
    hmac::verify(key, signed.as_bytes(), &signature).map_err(|_| "is not from this region")?;
    let (header, claims) = signed.split_once('.').ok_or("is malformed")?;
    if header != URL_SAFE_NO_PAD.encode(ACCESS_HEADER) {
        return Err("is no access token");
    }
    let claims = URL_SAFE_NO_PAD.decode(claims).map_err(|_| "is malformed")?;
    let claims: Value = serde_json::from_slice(&claims).map_err(|_| "is malformed")?;
    if claims["exp"].as_u64().is_some_and(|expires| now < expires) { Ok(claims) } else { Err("has expired") }
}

fn jwt(key: &hmac::Key, header: &str, claims: &Value) -> String {
    let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims.to_string()));
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(key, signed.as_bytes()));
    format!("{signed}.{signature}")
}

/// An ID token with these claims.
pub fn id(key: &hmac::Key, claims: &Value) -> String {
    jwt(key, ID_HEADER, claims)
}

/// An access token with these claims, `exp` among them. Some clients read their own identity from it.
pub fn access(key: &hmac::Key, claims: &Value) -> String {
    jwt(key, ACCESS_HEADER, claims)
}
