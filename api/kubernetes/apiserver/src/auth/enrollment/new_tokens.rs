//! The source of a new token of a service account.

use super::source::{PROXY_USER, Reader, Source, is_enabled, is_proxy_account};
use crate::auth::node::node_of;
use crate::auth::user::User;
use crate::cluster::ClusterState;
use crate::status::{ApiResult, StatusError};

/// Longest life of a token of kube-proxy that a node, a join token or kube-proxy requests.
pub(crate) const MAX_DERIVED_SECONDS: i64 = 365 * 24 * 3600;

/// What a new token gets beside the requested claims.
#[derive(Default)]
pub(crate) struct TokenBinding {
    pub source: Option<Source>,
    /// Name and UID of a Node that it is bound to, as in Kubernetes.
    pub node: Option<(String, String)>,
    /// Whether [`MAX_DERIVED_SECONDS`] applies.
    pub is_derived: bool,
}

/// Decides for a token of the account with this namespace and name. `bound_kind` is the kind of the requested
/// `boundObjectRef`. `is_for_api_server`: whether it has only this server's audiences.
///
/// # Errors
/// 403 if the token could outlive the credential that requests it.
pub(crate) async fn bind_token(
    cluster: &ClusterState,
    requester: &User,
    (namespace, name): (&str, &str),
    bound_kind: Option<&str>,
    is_for_api_server: bool,
) -> ApiResult<TokenBinding> {
    if !is_enabled(cluster) {
        return Ok(TokenBinding::default());
    }

    let own = Source::of(requester);
    let is_node = node_of(requester).is_some();
    if !is_proxy_account(namespace, name) || is_node && bound_kind == Some("Pod") {
        let source = own.filter(|source| is_node && source.can_end(cluster));
        return Ok(TokenBinding { source, ..TokenBinding::default() });
    }
    if own.is_none() && !is_node && requester.name != PROXY_USER {
        return Ok(TokenBinding { source: Some(Source::Request), ..TokenBinding::default() });
    }

    let refusal = |why: &str| StatusError::forbidden(&cluster.core.service_accounts.resource, name, why);
    // Other audiences cannot see the end of the source.
    if bound_kind.is_some() || !is_for_api_server {
        return Err(refusal("this user gets tokens of kube-proxy only without boundObjectRef and audiences"));
    }

    let reader = Reader::stored(cluster);
    let mut binding = TokenBinding { is_derived: true, ..TokenBinding::default() };
    match own {
        Some(Source::JoinToken(token)) => {
            let secret = reader.join_token(&token).await?.ok_or_else(StatusError::unauthorized)?;
            binding.source = Some(Source::JoinToken(format!("{}/{}", secret.name, secret.uid)));
        }
        Some(Source::Node { name, enrollment }) => {
            binding.node = reader.node_uid(&name).await?.map(|uid| (name.clone(), uid));
            let source = Source::Node { name, enrollment };
            if binding.node.is_none() && !source.can_end(cluster) {
                return Err(refusal("the node must register first"));
            }
            binding.source = Some(source);
        }
        // Servers of the earlier release may renew it next.
        Some(Source::Shared) => {}
        Some(Source::Request) | None => {
            return Err(refusal("only the credentials of a node and join tokens get further tokens of kube-proxy"));
        }
    }
    Ok(binding)
}
