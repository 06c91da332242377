//! OpenID Connect discovery: with these two documents others can verify tokens of service accounts.

use std::net::SocketAddr;
use std::time::Duration;

use http::{HeaderValue, Response, StatusCode, header};
use kelson_generic::authentication::VerifyingKey;
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, full};

use crate::auth::AuthenticationConfig;
use crate::status::response_with;

/// The documents.
pub struct Discovery {
    issuer: String,
    /// Empty: below the address of this API server.
    jwks_uri: String,
    algorithms: Vec<&'static str>,
    keys: Vec<Value>,
    /// Time for which clients may keep the documents.
    max_age: Duration,
}

impl Discovery {
    /// `None` if the issuer cannot be an address of these documents.
    pub fn new(config: &AuthenticationConfig, keys: &[VerifyingKey], max_age: Duration) -> Option<Discovery> {
        let issuer = config.service_account_issuers.first()?.clone();
        if !issuer.starts_with("https://") || issuer.contains(['?', '#']) {
            return None;
        }
        let mut algorithms = Vec::new();
        let mut webkeys = Vec::new();
        for VerifyingKey { id, key, .. } in keys.iter().filter(|key| key.is_published) {
            algorithms.push(key.algorithm());
            webkeys.push(key.to_jwk(id).into());
        }
        algorithms.sort_unstable();
        algorithms.dedup();
        Some(Discovery { issuer, jwks_uri: config.jwks_uri.clone(), algorithms, keys: webkeys, max_age })
    }

    /// `/.well-known/openid-configuration`, for an API server that clients reach at `address`.
    pub fn configuration(&self, address: SocketAddr) -> Response<Body> {
        let own = || format!("https://{address}/openid/v1/jwks");
        let jwks_uri = if self.jwks_uri.is_empty() { own() } else { self.jwks_uri.clone() };
        let document = json!({
            "issuer": self.issuer,
            "jwks_uri": jwks_uri,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": self.algorithms,
        });
        self.respond(&document, "application/json")
    }

    /// `/openid/v1/jwks`.
    pub fn keys(&self) -> Response<Body> {
        self.respond(&json!({"keys": self.keys}), "application/jwk-set+json")
    }

    fn respond(&self, document: &Value, media: &'static str) -> Response<Body> {
        let mut response = response_with(StatusCode::OK, media, full(document.to_string()));
        if let Ok(caching) = HeaderValue::try_from(format!("public, max-age={}", self.max_age.as_secs())) {
            response.headers_mut().insert(header::CACHE_CONTROL, caching);
        }
        response
    }
}
