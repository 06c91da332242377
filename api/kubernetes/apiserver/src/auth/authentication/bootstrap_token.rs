//! Bootstrap tokens, with which new nodes ask for their certificate: `id.secret`, kept in the Secret
//! `kube-system/bootstrap-token-<id>`.

use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_objects::tree::core::Secret;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;
use sha2::{Digest, Sha256};

use crate::User;
use crate::cluster::ClusterState;

const SECRET_TYPE: &str = "bootstrap.kubernetes.io/token";
/// Group of all bootstrap tokens. Further groups must begin with it and a colon.
const GROUP: &str = "system:bootstrappers";

/// The user of a bootstrap token, if it is one and valid.
pub async fn user(cluster: &ClusterState, token: &str) -> Option<User> {
    let (id, secret) = split(token)?;
    let name = format!("bootstrap-token-{id}");
    let object = cluster.read(&cluster.core.secrets, "kube-system", &name).await.ok()??;
    let object: Secret = serde_json::from_slice(&object).ok()?;
    match groups(&object, id, secret, clock::now()) {
        Ok(groups) => Some(User { name: format!("system:bootstrap:{id}"), groups, ..User::default() }),
        Err(why) => {
            tracing::debug!(secret = name, "a bootstrap token is refused: the secret {why}");
            None
        }
    }
}

/// Takes a token apart: six letters or digits, a dot, sixteen letters or digits.
fn split(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let fits = |part: &str, length| {
        part.len() == length && part.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    (fits(id, 6) && fits(secret, 16)).then_some((id, secret))
}

/// Checks a Secret against the parts of a token and returns the user's groups.
///
/// # Errors
/// What is wrong with the Secret.
fn groups(object: &Secret, id: &str, secret: &str, now: SystemTime) -> Result<Vec<String>, &'static str> {
    if object.metadata().deletion_timestamp().is_some() {
        return Err("is being deleted");
    }
    if object.r#type() != SECRET_TYPE {
        return Err("has another type");
    }
    let data = |key: &str| {
        let encoded = object.data().get(key).unwrap_or("");
        String::from_utf8(STANDARD.decode(encoded).unwrap_or_default()).unwrap_or_default()
    };
    // Comparing hashes takes the same time wherever the secrets differ.
    if Sha256::digest(data("token-secret")) != Sha256::digest(secret) {
        return Err("has another token-secret");
    }
    if data("token-id") != id {
        return Err("has another token-id");
    }
    let expiration = data("expiration");
    if !expiration.is_empty() && timestamp::parse(&expiration).is_none_or(|end| end <= now) {
        return Err("has expired");
    }
    if data("usage-bootstrap-authentication") != "true" {
        return Err("is not for authentication");
    }
    let extra = data("auth-extra-groups");
    let extra = extra.split(',').filter(|_| !extra.is_empty());
    let mut groups = vec![GROUP.to_string()];
    for group in extra {
        if !is_bootstrap_group(group) {
            return Err("names a group that does not begin with system:bootstrappers:");
        }
        groups.push(group.into());
    }
    groups.sort();
    groups.dedup();
    Ok(groups)
}

/// Whether a Secret may put its token into a group: `system:bootstrappers:` and lower-case letters, digits, colons and
/// hyphens, of which the last is a letter or a digit.
fn is_bootstrap_group(group: &str) -> bool {
    let Some(rest) = group.strip_prefix(GROUP).and_then(|rest| rest.strip_prefix(':')) else { return false };
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    rest.len() <= 256
        && rest.bytes().all(|byte| plain(byte) || byte == b':' || byte == b'-')
        && rest.bytes().last().is_some_and(plain)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use kelson_objects::tree::Object;
    use kelson_tree::{Value, json};

    use super::*;

    #[test]
    fn tokens_have_two_parts() {
        assert_eq!(split("abcdef.0123456789abcdef"), Some(("abcdef", "0123456789abcdef")));
        for other in ["abcdef", "abcde.0123456789abcdef", "Abcdef.0123456789abcdef", "abcdef.0123456789abcdef.x", ""] {
            assert_eq!(split(other), None, "{other}");
        }
    }

    #[test]
    fn every_rule_of_the_secret_counts() {
        let encode = |text: &str| json!(STANDARD.encode(text));
        let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let good = json!({"type": SECRET_TYPE, "metadata": {}, "data": {
            "token-id": encode("abcdef"), "token-secret": encode("s"), "usage-bootstrap-authentication": encode("true"),
            "expiration": encode("2030-01-01T00:00:00Z"), "auth-extra-groups": encode("system:bootstrappers:worker"),
        }});
        let check = |object: &Value| groups(Secret::of(object), "abcdef", "s", now);
        assert_eq!(check(&good).unwrap(), ["system:bootstrappers", "system:bootstrappers:worker"]);
        for (key, value) in [
            ("token-id", "fedcba"),
            ("token-secret", "t"),
            ("usage-bootstrap-authentication", "false"),
            ("expiration", "2026-01-01T00:00:00Z"),
            ("expiration", "soon"),
            ("auth-extra-groups", "system:masters"),
            ("auth-extra-groups", "system:bootstrappers:worker,"),
        ] {
            let mut bad = good.clone();
            bad["data"][key] = encode(value);
            assert!(check(&bad).is_err(), "{key}: {value}");
        }
        let mut bad = good;
        bad["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert!(check(&bad).is_err());
    }
}
