//! Whether what a token names still exists.

use std::time::{SystemTime, UNIX_EPOCH};

use kelson_wire::kube::timestamp;

use super::claims::{BoundObject, TokenClaims};
use crate::auth::enrollment::{SOURCE_EXTRA, Source, is_proxy_account};
use crate::cluster::ClusterState;
use crate::registry::Served;
use crate::{User, json_scan};

/// Seconds by which clocks may differ, and for which a token outlives what it is bound to.
const LEEWAY: i64 = 60;
const INVALIDATED: &str = "service account token has been invalidated";

/// Checks the claims of a token.
///
/// # Errors
/// Why the token is no longer valid.
pub async fn validate(cluster: &ClusterState, claims: &TokenClaims, now: i64) -> Result<(), String> {
    let refuse = |why: &str| Err(why.to_string());
    if claims.exp.is_some_and(|end| now - LEEWAY > end) {
        return refuse("service account token has expired");
    }
    if claims.nbf.is_some_and(|begin| now + LEEWAY < begin) {
        return refuse("service account token is not valid yet");
    }
    if claims.iat.is_some_and(|issued| now + LEEWAY < issued) {
        return refuse("service account token is issued in the future");
    }
    let Some(bound) = &claims.kubernetes else { return refuse("service account token has no service account") };
    let namespace = bound.namespace.as_str();
    let account = &bound.serviceaccount;
    let core = &cluster.core;
    match find(cluster, &core.service_accounts, namespace, account, now).await {
        Found::Alive => {}
        Found::Absent => return Err(format!("serviceaccounts {:?} not found", account.name)),
        Found::Other(uid) => return Err(format!("service account UID ({uid}) does not match claim ({})", account.uid)),
        Found::Deleted => return Err(format!("service account {namespace}/{} has been deleted", account.name)),
    }
    // The node of a pod is for information; the pod is what counts.
    let node = bound.node.as_ref().filter(|_| bound.pod.is_none());
    let others = [
        (&core.secrets, namespace, bound.secret.as_ref(), "secret", "service account secret ref claim"),
        (&core.pods, namespace, bound.pod.as_ref(), "pod", "service account pod ref claim"),
        (&core.nodes, "", node, "node", "service account node ref claim"),
    ];
    for (served, namespace, object, kind, claim) in others {
        let Some(object) = object else { continue };
        match find(cluster, served, namespace, object, now).await {
            Found::Alive => {}
            Found::Absent | Found::Deleted => return refuse(INVALIDATED),
            Found::Other(uid) => return Err(format!("{kind} UID ({uid}) does not match {claim} ({})", object.uid)),
        }
    }

    let is_shared = bound.pod.is_none() && is_proxy_account(namespace, &account.name);
    if let Some(source) = claims.source.as_ref().or(is_shared.then_some(&Source::Shared))
        && Box::pin(source.has_ended(cluster)).await.unwrap_or(true)
    {
        return refuse(INVALIDATED);
    }
    Ok(())
}

/// The user that valid claims describe.
pub fn user(claims: &TokenClaims) -> User {
    let Some(bound) = &claims.kubernetes else { return User::anonymous() };
    let mut user = service_account(&bound.namespace, &bound.serviceaccount.name);
    user.uid = bound.serviceaccount.uid.clone();
    let mut add = |key: &str, value: &str| {
        if !value.is_empty() {
            user.extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value.to_string()]);
        }
    };
    if !claims.jti.is_empty() {
        add("credential-id", &format!("JTI={}", claims.jti));
    }
    for (kind, object) in [("node", &bound.node), ("pod", &bound.pod)] {
        if let Some(object) = object {
            add(&format!("{kind}-name"), &object.name);
            add(&format!("{kind}-uid"), &object.uid);
        }
    }
    if let Some(source) = &claims.source
        && bound.pod.is_none()
        && let Ok(text) = serde_json::to_string(source)
    {
        user.extra.insert(SOURCE_EXTRA.into(), vec![text]);
    }
    user
}

/// A service account as a user.
pub fn service_account(namespace: &str, name: &str) -> User {
    let name = format!("system:serviceaccount:{namespace}:{name}");
    User { name, groups: service_account_groups(namespace), ..User::default() }
}

/// The groups of all service accounts in a namespace.
pub fn service_account_groups(namespace: &str) -> Vec<String> {
    vec!["system:serviceaccounts".into(), format!("system:serviceaccounts:{namespace}")]
}

enum Found {
    Alive,
    Absent,
    /// For longer than the leeway.
    Deleted,
    /// An object with this uid has the name now.
    Other(String),
}

/// Looks an object up. The store is asked where the cache disagrees with the token, as it may be behind.
async fn find(cluster: &ClusterState, served: &Served, namespace: &str, wanted: &BoundObject, now: i64) -> Found {
    if let Some(entry) = served.storage.entry(namespace, &wanted.name)
        && let Found::Alive = compare(&entry.object_bytes(), wanted, now)
    {
        return Found::Alive;
    }
    match cluster.read_stored(served, namespace, &wanted.name).await {
        Ok(Some(object)) => compare(&object, wanted, now),
        _ => Found::Absent,
    }
}

fn compare(object: &[u8], wanted: &BoundObject, now: i64) -> Found {
    let mut uid = None;
    let mut deleted = None;
    let metadata = json_scan::value_start(object, 0, "metadata").unwrap_or(object.len());
    for (key, range) in json_scan::members(object, metadata) {
        let text = || json_scan::scalar(&object[range.clone()]).filter(|text| *text != "null");
        match key {
            b"uid" => uid = uid.or_else(text),
            b"deletionTimestamp" => deleted = deleted.or_else(text),
            _ => {}
        }
    }
    let uid = uid.unwrap_or("");
    if uid != wanted.uid {
        return Found::Other(uid.into());
    }
    let deleted = deleted.and_then(timestamp::parse);
    let seconds = |at: SystemTime| at.duration_since(UNIX_EPOCH).map_or(0, |at| at.as_secs() as i64);
    if deleted.is_some_and(|at| seconds(at) < now - LEEWAY) { Found::Deleted } else { Found::Alive }
}
