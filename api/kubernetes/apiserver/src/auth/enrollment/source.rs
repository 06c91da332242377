//! What a credential was derived from, and whether that has ended.

use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_wire::kube::{ObjectMeta, timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::record::{Enrollment, NAMESPACE, Standing, UID_PREFIX};
use crate::auth::node::node_of;
use crate::auth::user::User;
use crate::cluster::ClusterState;
use crate::registry::Served;
use crate::status::{ApiResult, StatusError};

/// Group of the tokens of `kelson node token`.
pub(crate) const JOINING_GROUP: &str = "system:bootstrappers:kelson:nodes";
/// ServiceAccount of kube-proxy and of the agents of nodes, and its user.
pub(crate) const PROXY_ACCOUNT: &str = "kube-proxy";
pub(crate) const PROXY_USER: &str = "system:serviceaccount:kube-system:kube-proxy";
/// Annotation of that account: its tokens without a source have ended.
pub(crate) const SHARED_TOKENS: &str = "kelson.dev/shared-tokens-ended";
/// Key of an extra fact of kube-proxy's user: the source of its token, in JSON.
pub(crate) const SOURCE_EXTRA: &str = "kelson.dev/source";

const CREDENTIAL_EXTRA: &str = "authentication.kubernetes.io/credential-id";
const POD_EXTRA: &str = "authentication.kubernetes.io/pod-name";

/// Whether credentials end with their source.
pub(crate) fn is_enabled(cluster: &ClusterState) -> bool {
    cluster.config.component_roles || cluster.config.exclusive_nodes
}

pub(crate) fn is_proxy_account(namespace: &str, name: &str) -> bool {
    namespace == NAMESPACE && name == PROXY_ACCOUNT
}

/// The source of a credential. Tokens have it as a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    /// The ID of the enrollment is empty for a certificate without one.
    Node { name: String, enrollment: String },
    /// `NAME/UID` of its Secret. An empty UID stands for any.
    JoinToken(String),
    /// All nodes of an earlier release, which share unbound tokens of kube-proxy.
    Shared,
    /// Another user has requested this token of kube-proxy. It is valid as in Kubernetes.
    Request,
}

impl Source {
    /// The source of the credential that a user has presented.
    pub(crate) fn of(user: &User) -> Option<Source> {
        let extra = |key: &str| user.extra.get(key).and_then(|values| values.first());
        if let Some(name) = node_of(user) {
            let has_certificate = extra(CREDENTIAL_EXTRA).is_some_and(|id| id.starts_with("X509SHA256="));
            let enrollment = user.uid.strip_prefix(UID_PREFIX).unwrap_or_default();
            return has_certificate.then(|| Source::Node { name: name.into(), enrollment: enrollment.into() });
        }
        if let Some(id) = user.name.strip_prefix("system:bootstrap:") {
            return user.is_in(JOINING_GROUP).then(|| Source::JoinToken(format!("bootstrap-token-{id}/")));
        }
        if user.name != PROXY_USER {
            return None;
        }

        // Tokens that Secrets hold have no ID.
        let is_unbound = extra(CREDENTIAL_EXTRA).is_some() && extra(POD_EXTRA).is_none();
        match extra(SOURCE_EXTRA) {
            Some(text) => serde_json::from_str(text).ok(),
            None => is_unbound.then_some(Source::Shared),
        }
    }

    /// Whether it can end. A certificate without an enrollment can only where all nodes have a record.
    pub(crate) fn can_end(&self, cluster: &ClusterState) -> bool {
        match self {
            Source::Node { enrollment, .. } if enrollment.is_empty() => cluster.config.exclusive_nodes,
            Source::Request => false,
            _ => is_enabled(cluster),
        }
    }

    /// Asks the store only where the caches say that it has ended, as they may be behind.
    ///
    /// # Errors
    /// Those of the store.
    pub(crate) async fn has_ended(&self, cluster: &ClusterState) -> ApiResult<bool> {
        if !self.can_end(cluster) || self.is_valid(Reader::cached(cluster)).await? {
            return Ok(false);
        }
        Ok(!self.is_valid(Reader::stored(cluster)).await?)
    }

    /// # Errors
    /// Those of the store.
    pub(crate) async fn is_valid(&self, reader: Reader<'_>) -> ApiResult<bool> {
        match self {
            Source::Node { name, enrollment } => {
                // The Node comes first: a record is tied to its Node before that is deleted.
                let node_uid = reader.node_uid(name).await?;
                reader.admits(name, enrollment, node_uid.as_deref()).await
            }
            Source::JoinToken(token) => reader.has_join_token(token).await,
            Source::Shared => {
                let account = reader.metadata(&reader.cluster.core.service_accounts, PROXY_ACCOUNT).await?;
                Ok(account.is_some_and(|account| !account.annotations.contains_key(SHARED_TOKENS)))
            }
            Source::Request => Ok(true),
        }
    }
}

#[derive(Deserialize)]
struct WithMetadata<T> {
    metadata: T,
}

#[derive(Deserialize)]
struct Uid {
    uid: String,
}

#[derive(Deserialize)]
struct TokenSecret {
    metadata: ObjectMeta,
    data: Option<TokenData>,
}

#[derive(Deserialize)]
struct TokenData {
    expiration: Option<String>,
}

/// Reads Nodes and objects of `kube-system`, all from the caches or all from the store. Errors are those of the store.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    cluster: &'a ClusterState,
    is_cached: bool,
}

impl<'a> Reader<'a> {
    pub fn cached(cluster: &'a ClusterState) -> Reader<'a> {
        Reader { cluster, is_cached: true }
    }

    pub fn stored(cluster: &'a ClusterState) -> Reader<'a> {
        Reader { cluster, is_cached: false }
    }

    async fn read<T: DeserializeOwned>(self, served: &Served, name: &str) -> ApiResult<Option<T>> {
        let namespace = if served.storage.resource.namespaced { NAMESPACE } else { "" };
        let text = match self.is_cached {
            true => served.storage.entry(namespace, name).map(|entry| entry.object()),
            false => self.cluster.read_stored(served, namespace, name).await?,
        };
        text.map(|text| serde_json::from_slice(&text).map_err(StatusError::internal)).transpose()
    }

    pub async fn metadata(self, served: &Served, name: &str) -> ApiResult<Option<ObjectMeta>> {
        Ok(self.read::<WithMetadata<ObjectMeta>>(served, name).await?.map(|object| object.metadata))
    }

    pub async fn node_uid(self, name: &str) -> ApiResult<Option<String>> {
        Ok(self.read::<WithMetadata<Uid>>(&self.cluster.core.nodes, name).await?.map(|node| node.metadata.uid))
    }

    pub async fn enrollment(self, node: &str) -> ApiResult<Option<Enrollment>> {
        let secret = self.metadata(&self.cluster.core.secrets, &Enrollment::secret_name(node)).await?;
        Ok(secret.as_ref().map(Enrollment::of))
    }

    /// Whether a certificate with the enrollment `id` is valid while the Node has this UID, or does not exist.
    pub async fn admits(self, node: &str, id: &str, node_uid: Option<&str>) -> ApiResult<bool> {
        let Some(enrollment) = self.enrollment(node).await? else {
            // An administrator has created this Node and approved its certificate.
            return Ok(id.is_empty() && node_uid.is_some());
        };
        match enrollment.standing(id, node_uid, SystemTime::now()) {
            Standing::Valid => Ok(true),
            Standing::Ended => Ok(false),
            Standing::Joining(token) => self.has_join_token(token).await,
        }
    }

    /// Whether a machine has a valid enrollment under this name.
    pub async fn is_enrolled(self, node: &str) -> ApiResult<bool> {
        let Some(enrollment) = self.enrollment(node).await? else { return Ok(false) };
        Source::Node { name: node.into(), enrollment: enrollment.id }.is_valid(self).await
    }

    /// The Secret of a join token, unless that has expired. `token` is as in [`Source::JoinToken`].
    pub async fn join_token(self, token: &str) -> ApiResult<Option<ObjectMeta>> {
        let (name, uid) = token.split_once('/').unwrap_or_default();
        let Some(TokenSecret { metadata, data }) = self.read(&self.cluster.core.secrets, name).await? else {
            return Ok(None);
        };

        let is_future = |encoded: String| {
            let text = String::from_utf8(STANDARD.decode(encoded).unwrap_or_default()).unwrap_or_default();
            timestamp::parse(&text).is_some_and(|end| end > SystemTime::now())
        };
        let expiration = data.and_then(|data| data.expiration).filter(|encoded| !encoded.is_empty());
        let is_same = uid.is_empty() || *metadata.uid == *uid;
        Ok((is_same && !metadata.is_terminating() && expiration.is_none_or(is_future)).then_some(metadata))
    }

    async fn has_join_token(self, token: &str) -> ApiResult<bool> {
        Ok(self.join_token(token).await?.is_some())
    }
}
