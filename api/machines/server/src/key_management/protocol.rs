//! Requests and responses at [`KEYS_PATH`]. Earlier releases lack the path, so they cannot misread a request.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::keys::TokenAlgorithm;

/// `GET` has the [`KeyStatus`], and `POST` takes a [`KeyChange`].
pub const KEYS_PATH: &str = "/kelson/v1/keys";
/// `GET` has the [`KeyUses`] of the server that is called.
pub const KEY_USES_PATH: &str = "/kelson/v1/key-uses";

/// It has no `Debug`, so that no key can reach a log.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyChange {
    RotateServiceAccountKey,
    RevokeServiceAccountKeys,
    /// A rotation or revocation that also chooses the algorithm, which the two above keep.
    ReplaceServiceAccountKey {
        algorithm: TokenAlgorithm,
        revoke: bool,
    },
    RetireServiceAccountKeys {
        force: bool,
    },
    /// A rotation of the CAs to this custom one with its key, PEM, or to a generated one.
    RotateCa(Option<String>),
    /// Begins a rotation of the token that waits for no backup, or makes the running one such.
    RotateTokenWithoutBackups,
}

/// What one server has seen since its start or the last change of the keys.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyUses {
    pub watched_seconds: u64,
    /// As [`KeyStatus::last_uses`].
    pub last_uses: BTreeMap<String, u64>,
}

/// The keys of a cluster, without any secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct KeyStatus {
    /// The CA of the API and its clients.
    pub ca_subject: String,
    pub ca_is_custom: bool,
    /// The first end among the CAs and their issuers, RFC 3339.
    pub ca_expires: String,
    /// The `kid` of new tokens of service accounts.
    pub signing_key: String,
    /// The `alg` of these tokens. Earlier releases leave it empty.
    pub signing_algorithm: String,
    /// Those of other tokens that are accepted.
    pub verifying_keys: Vec<String>,
    /// What the last change of these keys waits for. It has ended if this is empty.
    pub waits_for: Vec<String>,
    /// The nodes, Secrets and accounts that are known to need an earlier key.
    pub holders: Vec<String>,
    /// Seconds since each account has last presented a token of an earlier key. Each server knows the latest 64 since
    /// its start or the last rotation.
    pub last_uses: BTreeMap<String, u64>,
}
