//! Kinds of tokens, and etcd's `auth-token` option.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelson_common::duration::GoDuration;

use super::jwt::Jwt;
use super::options::TTL;
use crate::Error;

/// Kind of token. Clones share the keys.
#[derive(Clone, Debug, Default)]
pub enum TokenKind {
    /// Random text that the store keeps until it expires.
    #[default]
    Simple,
    /// Signed text that the store does not keep.
    Jwt(Arc<Jwt>),
    /// No tokens: only certificates identify users (etcd's empty `auth-token`).
    None,
}

impl TokenKind {
    /// Reads etcd's `auth-token`: `simple`, or `jwt,sign-method=M[,pub-key=FILE][,priv-key=FILE][,ttl=DURATION]`.
    /// Methods are RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA, HS256, HS384 and HS512. Key files are
    /// PEM; for HS* the private key is the content of the file. With a public key alone, tokens are verified but not
    /// created. The TTL has Go's format; the default is 5m.
    ///
    /// # Errors
    /// [`Error::Auth`] names the invalid part, and the file if one cannot be used.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut parts = text.split(',');
        let kind = parts.next().unwrap_or_default();
        let mut options = BTreeMap::new();
        for part in parts {
            let pair = part.split_once('=').filter(|(_, value)| !value.contains('='));
            let (name, value) = pair.ok_or_else(|| wrong(format!("{part:?} is not an option")))?;
            if options.insert(name, value).is_some() {
                return Err(wrong(format!("{name} is given twice")));
            }
        }
        match kind {
            "simple" => Ok(TokenKind::Simple),
            "" => Ok(TokenKind::None),
            "jwt" => {
                let ttl = match options.remove("ttl").filter(|ttl| !ttl.is_empty()) {
                    Some(ttl) => duration(ttl).ok_or_else(|| wrong(format!("ttl {ttl:?} is not a duration")))?,
                    None => TTL,
                };
                let read = |file: Option<&str>| match file.filter(|file| !file.is_empty()) {
                    None => Ok(None),
                    Some(file) => {
                        std::fs::read(file).map(Some).map_err(|error| wrong(format!("cannot read {file}: {error}")))
                    }
                };
                let public = read(options.remove("pub-key"))?;
                let private = read(options.remove("priv-key"))?;
                let method = options.remove("sign-method").unwrap_or_default();
                for unknown in options.keys() {
                    tracing::warn!("auth token option {unknown} is not known, and ignored");
                }
                let jwt = Jwt::new(method, public.as_deref(), private.as_deref(), ttl).map_err(wrong)?;
                Ok(TokenKind::Jwt(Arc::new(jwt)))
            }
            other => Err(wrong(format!("{other:?} is not a token type"))),
        }
    }
}

fn wrong(what: String) -> Error {
    Error::Auth(format!("auth: invalid auth options: {what}"))
}

/// Parses a duration in Go's format, such as `1h30m` or `1.5s`. Negative values are refused.
fn duration(text: &str) -> Option<Duration> {
    GoDuration::parse(text).ok()?.non_negative()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, ms) in
            [("5m", 300_000), ("1h30m", 5_400_000), ("1.5s", 1_500), ("20ms", 20), ("0", 0), ("+1s", 1_000)]
        {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "5", "m", "5 m", "-5m", "1e999h", "9999999h", "5x"] {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn kinds() {
        assert!(matches!(TokenKind::parse("simple"), Ok(TokenKind::Simple)));
        assert!(matches!(TokenKind::parse("simple,a=b"), Ok(TokenKind::Simple)));
        assert!(matches!(TokenKind::parse(""), Ok(TokenKind::None)));
        for (text, why) in [
            ("other", "\"other\" is not a token type"),
            ("simple,x", "\"x\" is not an option"),
            ("jwt,a=1,a=2", "a is given twice"),
            ("jwt,ttl=5", "ttl \"5\" is not a duration"),
            ("jwt,pub-key=/nowhere/key.pem", "cannot read /nowhere/key.pem: "),
            ("jwt,sign-method=none", "sign-method \"none\" is not one of "),
            ("jwt,sign-method=HS256", "missing key data"),
        ] {
            let error = TokenKind::parse(text).unwrap_err().to_string();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
