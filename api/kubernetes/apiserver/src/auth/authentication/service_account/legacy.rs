//! Tokens without an end that are kept in Secrets of the type `kubernetes.io/service-account-token`. The token
//! controller signs them. They are valid as long as the Secret holds them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_objects::json_view;
use kelson_objects::tree::Object;
use kelson_objects::tree::core::{Secret, ServiceAccount};
use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;
use sha2::{Digest, Sha256};

use super::claims::TokenClaims;
use super::outdated::OutdatedToken;
use super::validate::service_account;
use crate::User;
use crate::cluster::ClusterState;

/// The issuer of these tokens, whatever that of others is.
pub const ISSUER: &str = "kubernetes/serviceaccount";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";

/// The Secrets that a service account lists.
#[json_view]
struct ListedSecrets {
    secrets: Vec<Reference>,
}

#[json_view]
struct Reference {
    name: String,
}

/// The user of such a token, and what its requests report about it.
///
/// # Errors
/// Why it is no longer valid.
pub async fn validate(
    cluster: &ClusterState,
    claims: &TokenClaims,
    token: &str,
) -> Result<(User, OutdatedToken), String> {
    let legacy = &claims.legacy;
    let required =
        [("namespace", &legacy.namespace), ("secretName", &legacy.secret), ("serviceAccountName", &legacy.name)];
    for (name, value) in required.into_iter().chain([("serviceAccountUID", &legacy.uid)]) {
        if value.is_empty() {
            return Err(format!("{name} claim is missing"));
        }
    }
    let mut user = service_account(&legacy.namespace, &legacy.name);
    if claims.sub != user.name {
        return Err("sub claim is invalid".into());
    }
    let core = &cluster.core;
    let secret = cluster.read(&core.secrets, &legacy.namespace, &legacy.secret).await.ok().flatten();
    let secret = secret.and_then(|text| serde_json::from_slice::<Secret>(&text).ok());
    let secret = secret.filter(|secret| secret.metadata().deletion_timestamp().is_none());
    let secret = secret.ok_or("Token has been invalidated")?;
    let held = STANDARD.decode(secret.data().get("token").unwrap_or("")).unwrap_or_default();
    // Comparing hashes takes the same time wherever the tokens differ.
    if Sha256::digest(held) != Sha256::digest(token) {
        return Err("Token does not match server's copy".into());
    }
    let account = cluster.read(&core.service_accounts, &legacy.namespace, &legacy.name).await.ok().flatten();
    let listed = account.as_ref().and_then(|text| serde_json::from_slice::<ListedSecrets>(text).ok());
    let is_generated = listed.is_some_and(|listed| listed.secrets.iter().any(|one| one.name == legacy.secret));
    let account = account.and_then(|text| serde_json::from_slice::<ServiceAccount>(&text).ok());
    let account = account.ok_or_else(|| format!("serviceaccounts {:?} not found", legacy.name))?;
    if account.metadata().deletion_timestamp().is_some() {
        return Err(format!("ServiceAccount {}/{} has been deleted", legacy.namespace, legacy.name));
    }
    let uid = account.metadata().uid();
    if uid != legacy.uid {
        return Err(format!("ServiceAccount UID ({uid}) does not match claim ({})", legacy.uid));
    }
    let label = |name: &str| secret.metadata().labels().get(name).unwrap_or("");
    let is_invalid = !label(INVALID_SINCE).is_empty();
    record_use(cluster, claims, label(LAST_USED)).await;
    if is_invalid {
        return Err(format!(
            "the token in secret {}/{} for service account {}/{} has been marked invalid. Use tokens from the \
             TokenRequest API or manually created secret-based tokens, or remove the '{INVALID_SINCE}' label from the \
             secret to temporarily allow use of this token",
            legacy.namespace, legacy.secret, legacy.namespace, legacy.name
        ));
    }
    user.uid = legacy.uid.clone();
    Ok((user, OutdatedToken::Legacy { subject: claims.sub.clone(), secret: legacy.secret.clone(), is_generated }))
}

/// Labels the Secret with the day of its use, so that unused ones can be found.
async fn record_use(cluster: &ClusterState, claims: &TokenClaims, last: &str) {
    let now = timestamp::format(clock::now());
    let today = now.split('T').next().unwrap_or_default();
    if last == today {
        return;
    }
    let set = |object: &mut Value| Secret::of_mut(object).metadata_mut().labels_mut().insert(LAST_USED, today);
    let resource = &cluster.core.secrets.resource;
    let legacy = &claims.legacy;
    if let Err(error) = cluster.change(resource, &legacy.namespace, &legacy.secret, &set).await {
        tracing::warn!(secret = legacy.secret, error = error.message(), "the last use of a token is not recorded");
    }
}
