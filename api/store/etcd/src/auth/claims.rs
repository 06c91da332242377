//! The claims of a signed token, and a cache that saves checking its signature for every request.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use serde_json::Value;

/// Most cached tokens. A full cache is emptied, which costs each client one more check of its signature.
const MAX_TOKENS: usize = 4_096;
/// Longest cached token, in bytes. One with RSA of 4,096 bits has about 800.
const MAX_TOKEN_BYTES: usize = 2_048;

#[derive(Clone)]
pub(super) struct Claims {
    pub(super) user: Arc<str>,
    /// Auth revision at which the token was issued.
    pub(super) revision: u64,
    /// Both in seconds since 1970.
    not_before: Option<f64>,
    expiry: Option<f64>,
}

impl Claims {
    /// Returns `None` if a claim has a wrong type, or one of etcd's is missing.
    pub(super) fn parse(claims: &Value) -> Option<Claims> {
        // A missing time and 0 set no limit, as in etcd's JWT library.
        let time = |name: &str| match claims.get(name) {
            None => Some(None),
            Some(time) => Some(Some(time.as_f64()?).filter(|time| *time != 0.0)),
        };
        Some(Claims {
            user: claims.get("username")?.as_str()?.into(),
            revision: claims.get("revision")?.as_f64()? as u64,
            not_before: time("nbf")?,
            expiry: time("exp")?,
        })
    }

    /// `now`: seconds since 1970.
    pub(super) fn are_valid_at(&self, now: u64) -> bool {
        let now = now as f64;
        self.not_before.is_none_or(|start| start <= now) && self.expiry.is_none_or(|expiry| now < expiry)
    }
}

/// Claims by the whole text of their token. An entry depends only on that text and on the key, so it never becomes
/// stale: every request still checks the times and the auth revision. The hash is keyed, because clients choose the
/// text that is compared with the tokens of other users.
#[derive(Default)]
pub(super) struct ClaimsCache(RwLock<HashMap<Box<str>, Claims>>);

impl ClaimsCache {
    /// Refused tokens are not cached, so they cannot displace valid ones.
    pub(super) fn get_or_verify(&self, token: &str, verify: impl FnOnce() -> Option<Claims>) -> Option<Claims> {
        if token.len() > MAX_TOKEN_BYTES {
            return verify();
        }
        if let Some(claims) = self.0.read().unwrap_or_else(PoisonError::into_inner).get(token) {
            return Some(claims.clone());
        }

        let claims = verify()?;
        let mut cached = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if cached.len() >= MAX_TOKENS {
            cached.clear();
        }
        cached.insert(token.into(), claims.clone());
        Some(claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accept() -> Option<Claims> {
        Some(Claims { user: "alice".into(), revision: 1, not_before: None, expiry: None })
    }

    #[test]
    fn a_signature_is_checked_once_and_the_cache_is_bounded() {
        let cache = ClaimsCache::default();
        assert!(cache.get_or_verify("refused", || None).is_none());
        assert!(cache.get_or_verify(&"x".repeat(MAX_TOKEN_BYTES + 1), accept).is_some());
        assert!(cache.0.read().unwrap().is_empty());

        for token in (0..2 * MAX_TOKENS).map(|number| number.to_string()) {
            assert!(cache.get_or_verify(&token, accept).is_some());
            assert!(cache.get_or_verify(&token, || panic!("a second check")).is_some());
            assert!(cache.0.read().unwrap().len() <= MAX_TOKENS);
        }
    }
}
