//! A server token that the administrator chooses before the cluster exists, so that all servers can be provisioned at
//! once.
//!
//! Such a token cannot contain the hash of the CA. A joining server asks for the hash, and both sides prove with an
//! HMAC that they know the token. The client does so first, so an anonymous request gets nothing to test guesses on.

use std::fmt;
use std::num::NonZeroU32;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{HeaderMap, Request};
use kelson_node::discovery::JoinToken;
use kelson_wire::kube::{Https, Kubeconfig};
use ring::{hmac, pbkdf2};
use serde::{Deserialize, Serialize};

use crate::keys::SERVER_CREDENTIAL;
use crate::protocol::{self, JOIN_PATH};

const MIN_LENGTH: usize = 16;
/// The token encrypts backups, and may be less random than a key. These two values can never change.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const SALT: &[u8] = b"kelson:server-token:v1";
/// Starts each derived secret.
const SECRET_PREFIX: &str = "psk-";
const PROOF_HEADER: &str = "kelson-token-proof";
/// What the client signs. The server signs a hexadecimal hash, so neither proof can stand in for the other.
const REQUEST: &str = "request for the CA hash";

/// Reads the output of `kelson server token`, or a pre-shared token, whose `ca_hash` is empty.
///
/// # Errors
/// If the text is neither.
pub fn parse_server_token(text: &str) -> Result<JoinToken> {
    let text = text.trim();
    if text.starts_with("K10") {
        return text.parse();
    }
    ensure!(
        text.len() >= MIN_LENGTH,
        "the token must have at least {MIN_LENGTH} characters: copy the output of `kelson server token`, or generate \
         one for a new cluster with `openssl rand -hex 32`"
    );
    let mut key = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, SALT, text.as_bytes(), &mut key);
    let credential = format!("{SERVER_CREDENTIAL}{SECRET_PREFIX}{}", hex::encode(key));
    Ok(JoinToken { ca_hash: String::new(), credential })
}

/// Whether a secret comes from a pre-shared token. Several clusters can then have it.
pub fn is_preshared(secret: &str) -> bool {
    secret.starts_with(SECRET_PREFIX)
}

/// The secret of a pre-shared token, which `Debug` omits.
#[derive(Clone)]
pub struct PresharedSecret(pub String);

impl fmt::Debug for PresharedSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("PresharedSecret").finish_non_exhaustive()
    }
}

fn sign(secret: &str, text: &str) -> String {
    hex::encode(hmac::sign(&proof_key(secret), text.as_bytes()))
}

fn is_signed(secret: &str, text: &str, proof: &[u8]) -> bool {
    hex::decode(proof).is_ok_and(|tag| hmac::verify(&proof_key(secret), text.as_bytes(), &tag).is_ok())
}

/// Differs from the key that seals the cluster's keys.
fn proof_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, format!("kelson:proof:v1:{secret}").as_bytes())
}

/// The hash of a cluster's CA, signed with the token.
#[derive(Serialize, Deserialize)]
pub struct SignedCaHash {
    hash: String,
    proof: String,
}

impl SignedCaHash {
    /// The response to a request with these headers; `None` if the client does not know the secret.
    pub fn for_request(headers: &HeaderMap, secret: &str, hash: String) -> Option<SignedCaHash> {
        let knows_secret = is_signed(secret, REQUEST, headers.get(PROOF_HEADER)?.as_bytes());
        knows_secret.then(|| SignedCaHash { proof: sign(secret, &hash), hash })
    }

    fn verify(self, secret: &str) -> Option<String> {
        (self.hash != REQUEST && is_signed(secret, &self.hash, self.proof.as_bytes())).then_some(self.hash)
    }
}

/// Asks the server at `url` for the hash of its CA. The secret is not sent.
pub async fn fetch_ca_hash(url: &str, secret: &str) -> Result<String> {
    let mut config = Kubeconfig { server: url.into(), ..Kubeconfig::default() };
    config.options.insecure_skip_tls_verify = true;
    let https = Https::new(&config).map_err(anyhow::Error::from_boxed)?;
    let request = Request::get(format!("{JOIN_PATH}/ca")).header(PROOF_HEADER, sign(secret, REQUEST));
    let signed = protocol::call::<SignedCaHash>(&https, request.body(Bytes::new())?).await;
    let signed = signed.with_context(|| format!("cannot join {url} with a pre-shared token"))?;
    signed.verify(secret).with_context(|| format!("{url} does not know the token: check --join"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_must_know_the_secret() {
        let mut headers = HeaderMap::new();
        assert!(SignedCaHash::for_request(&headers, "right", "ab".into()).is_none());
        headers.insert(PROOF_HEADER, sign("right", REQUEST).parse().unwrap());
        assert!(SignedCaHash::for_request(&headers, "wrong", "ab".into()).is_none());

        let response = || SignedCaHash::for_request(&headers, "right", "ab".into()).unwrap();
        assert_eq!(response().verify("right").as_deref(), Some("ab"));
        assert_eq!(response().verify("wrong"), None);
        assert_eq!(SignedCaHash { hash: "cd".into(), ..response() }.verify("right"), None);
        assert_eq!(SignedCaHash { hash: REQUEST.into(), proof: sign("right", REQUEST) }.verify("right"), None);
    }

    /// The expected value is from Python's `hashlib`.
    #[test]
    fn the_derivation_stays_the_same_so_that_backups_keep_opening() {
        let expected = "server:psk-6f1f0aef4f7e8a22fb93153e37d77d4e51499d5bfba93e0cc95f5807ba8e553c";
        assert_eq!(parse_server_token("0123456789abcdef\n").unwrap().credential, expected);
    }
}
