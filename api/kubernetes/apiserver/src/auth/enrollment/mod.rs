//! Ties the credentials of a real node to their source, in clusters with Kelson's own roles. Kubernetes has no such
//! tie, and the role `kube-apiserver` has none.
//!
//! | credential | is valid while |
//! |---|---|
//! | a node's certificate and its renewals | its enrollment is: with the join token at first, and then with the Node |
//! | a token that a node has requested, for a pod or for kube-proxy | that enrollment is |
//! | a token of kube-proxy that a join token has requested | the join token is |
//! | a token of kube-proxy from an earlier release | a node of that release remains |
//!
//! No credential gets another one with a longer-lived source.

mod new_tokens;
mod record;
mod source;

pub(crate) use new_tokens::{MAX_DERIVED_SECONDS, bind_token};
pub use record::Enrollment;
pub(crate) use record::{NAMESPACE, UID_PREFIX};
pub(crate) use source::{
    JOINING_GROUP, PROXY_ACCOUNT, PROXY_USER, Reader, SHARED_TOKENS, SOURCE_EXTRA, Source, is_enabled, is_proxy_account,
};
