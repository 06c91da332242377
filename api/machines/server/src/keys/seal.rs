//! The keys as the store has them: encrypted with AES-256-GCM under the secret of the server token.
//!
//! The value is [`PREFIX`], a nonce of 12 bytes, and the encrypted JSON form with its tag. The secret has 256 random
//! bits or is already stretched, so a single HMAC derives the key.

use anyhow::{Context, Result, anyhow};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use super::cluster_keys::ClusterKeys;
use super::random::random;

const PREFIX: &[u8] = b"kelson:keys:v1:";

fn sealing_key(secret: &str) -> Result<LessSafeKey> {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), PREFIX);
    UnboundKey::new(&AES_256_GCM, derived.as_ref()).map(LessSafeKey::new).map_err(|_| anyhow!("a key has a wrong size"))
}

impl ClusterKeys {
    /// The value for the store.
    pub fn seal(&self) -> Result<Vec<u8>> {
        let nonce = random::<NONCE_LEN>()?;
        let mut text = serde_json::to_vec(self)?;
        sealing_key(self.token_secret())?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(PREFIX), &mut text)
            .map_err(|_| anyhow!("the cluster's keys are too large"))?;
        Ok([PREFIX, &nonce, &text].concat())
    }

    /// Reads a value of the store with the secret of a token.
    pub fn unseal(sealed: &[u8], secret: &str) -> Result<ClusterKeys> {
        let parts = sealed.strip_prefix(PREFIX).and_then(<[u8]>::split_first_chunk::<NONCE_LEN>);
        let (nonce, text) = parts.context("the cluster's keys are damaged, or of a newer release")?;
        let mut text = text.to_vec();
        let opened =
            sealing_key(secret)?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(PREFIX), &mut text);
        ClusterKeys::decode(opened.map_err(|_| anyhow!("the token does not open the cluster's keys"))?)
    }

    /// Reads a later value of the store with the secrets that these keys know.
    pub fn unseal_next(&self, sealed: &[u8]) -> Result<ClusterKeys> {
        let first = ClusterKeys::unseal(sealed, self.token_secret());
        self.token_secrets[1..].iter().fold(first, |found, other| found.or_else(|_| ClusterKeys::unseal(sealed, other)))
    }
}
