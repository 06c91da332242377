//! Secrets with tokens of service accounts. These never expire, and nothing renews them by itself.

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_node::discovery::token_key;
use kelson_objects::core::Secret;
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams, PatchKind};
use serde::de::IgnoredAny;
use serde_json::json;

/// Secrets in one response, each up to 1 MiB.
const PAGE: usize = 64;

pub struct TokenSecret {
    pub namespace: String,
    pub name: String,
    resource_version: String,
    /// The ID of the key that has signed its token.
    pub key: String,
}

pub async fn list(client: &Client) -> Result<Vec<TokenSecret>> {
    let field_selector = "type=kubernetes.io/service-account-token".into();
    let mut params = ListParams { field_selector, limit: PAGE, ..ListParams::default() };
    let mut found = Vec::new();
    loop {
        let page = client.list::<Secret>(&Gvr::SECRETS, "", &params).await?;
        found.extend(page.items.iter().filter_map(|secret| {
            let token = String::from_utf8(STANDARD.decode(secret.data().get("token")?).ok()?).ok()?;
            let metadata = secret.metadata();
            Some(TokenSecret {
                namespace: metadata.namespace().into(),
                name: metadata.name().into(),
                resource_version: metadata.resource_version().into(),
                key: token_key(&token)?,
            })
        }));

        params.continue_token = page.metadata.continue_token;
        if params.continue_token.is_empty() {
            return Ok(found);
        }
    }
}

/// Removes the tokens of all keys but `signing`, so that the token controller writes new ones. A Secret that fails does
/// not hold up the others.
pub async fn renew(client: &Client, signing: &str) -> Result<()> {
    let mut outcome = Ok(());
    for TokenSecret { namespace, name, resource_version, key } in list(client).await? {
        if key == signing {
            continue;
        }

        let patch = json!({"metadata": {"resourceVersion": resource_version}, "data": {"token": null}});
        match client.patch::<IgnoredAny>(&Gvr::SECRETS, &namespace, &name, "", PatchKind::Merge, &patch).await {
            // It is immutable, or a policy protects it.
            Err(error @ ApiError::Status { code: 400 | 403 | 422, .. }) => {
                tracing::warn!("the Secret {namespace}/{name} keeps a token that has ended; create it again: {error}");
            }
            Err(error) if !error.is_not_found() => {
                outcome =
                    outcome.and(Err(error).with_context(|| format!("cannot write the Secret {namespace}/{name}")));
            }
            _ => {}
        }
    }
    outcome
}
