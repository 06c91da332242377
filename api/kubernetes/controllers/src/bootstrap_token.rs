//! Bootstrap tokens, with which new nodes join: expired ones are deleted, and the others sign the ConfigMap
//! `kube-public/cluster-info`, so that a node can verify it.
//!
//! The format is described on the page "Authenticating with Bootstrap Tokens" of the Kubernetes documentation.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kelson_common::tls::jws;
use kelson_objects::core::ConfigMap;
use kelson_objects::{Map, Object, json_view};
use kelson_wire::keyed;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ObjectMeta, timestamp};
use ring::hmac;
use serde_json::{Value, json};

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{Seconds, now_seconds, since_epoch};

const TYPE: &str = "type=bootstrap.kubernetes.io/token";
/// Namespace of the tokens.
const NAMESPACE: &str = "kube-system";
/// Prefix of the Secret names. The token ID follows.
const NAME_PREFIX: &str = "bootstrap-token-";
/// Namespace and name of the signed ConfigMap.
const CLUSTER_INFO: (&str, &str) = ("kube-public", "cluster-info");
/// Prefix of the keys with signatures. The token ID follows.
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";

/// Secret with a bootstrap token. It is not `Debug`, so that the token is never logged.
#[json_view]
pub(crate) struct BootstrapToken {
    metadata: ObjectMeta,
    data: StringMap,
}

keyed!(BootstrapToken);

impl BootstrapToken {
    fn get(&self, key: &str) -> String {
        let value = self.data.get(key).and_then(|value| BASE64_STANDARD.decode(value).ok()).unwrap_or_default();
        String::from_utf8(value).unwrap_or_default()
    }

    /// Returns the time at which the token expires. `None` if it does not. An invalid time counts as expired.
    fn expiry(&self) -> Option<Seconds> {
        match self.get("expiration").as_str() {
            "" => None,
            text => Some(timestamp::parse(text).map_or(0, since_epoch)),
        }
    }

    /// Returns ID and secret if the token signs the ConfigMap.
    fn signer(&self, now: Seconds) -> Option<(String, String)> {
        let id = self.get("token-id");
        let secret = self.get("token-secret");
        let is_valid = self.metadata.name.strip_prefix(NAME_PREFIX) == Some(id.as_str())
            && !id.is_empty()
            && !secret.is_empty()
            && self.expiry().is_none_or(|at| at > now)
            && self.get("usage-bootstrap-signing") == "true";
        is_valid.then_some((id, secret))
    }
}

/// Returns a detached JSON Web Signature (RFC 7515, appendix F) of a text.
fn signature(content: &str, id: &str, secret: &str) -> String {
    let header = json!({"alg": "HS256", "kid": id}).to_string();
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    jws::detach(&jws::sign_token_with_secret(&secret, &header, content))
}

/// Returns the changes of the ConfigMap's data as a merge patch. `None` if its signatures are correct.
fn plan(data: &Value, tokens: &[Arc<BootstrapToken>], now: Seconds) -> Option<Value> {
    let content = Map::<String>::of(data).get("kubeconfig")?;
    let mut patch = json!({});
    for (key, _) in data.as_object()?.iter().filter(|(key, _)| key.starts_with(SIGNATURE_PREFIX)) {
        patch[key] = Value::Null;
    }
    for (id, secret) in tokens.iter().filter_map(|token| token.signer(now)) {
        patch[format!("{SIGNATURE_PREFIX}{id}")] = json!(signature(content, &id, &secret));
    }
    let changes = patch.as_object_mut()?;
    changes.retain(|key, value| data.get(key).unwrap_or(&Value::Null) != value);
    (!changes.is_empty()).then_some(patch)
}

/// The two controllers of bootstrap tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenDuty {
    /// Signs the ConfigMap. Its only key is that of the ConfigMap.
    Sign,
    /// Deletes expired tokens. Its keys are those of Secrets.
    Clean,
}

/// One of the controllers.
pub(crate) struct BootstrapTokens {
    context: Arc<ControllerContext>,
    tokens: Arc<Informer<BootstrapToken>>,
    queue: WorkQueue,
}

impl BootstrapTokens {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>, duty: TokenDuty) -> Arc<BootstrapTokens> {
        let this = Arc::new(BootstrapTokens {
            context: context.clone(),
            tokens: context.watch_selected(Gvr::SECRETS, TYPE),
            queue: WorkQueue::new(Duration::ZERO),
        });
        this.on_change(&this.tokens, move |this, delta| {
            let meta = &delta.latest().metadata;
            if &*meta.namespace == NAMESPACE {
                this.queue.add(if duty == TokenDuty::Sign { cluster_info() } else { meta.key().into() });
            }
        });
        this.on_change(&context.config_maps, move |this, delta| {
            let meta = &delta.latest().metadata;
            if duty == TokenDuty::Sign && (&*meta.namespace, &*meta.name) == CLUSTER_INFO && delta.new.is_some() {
                this.queue.add(cluster_info());
            }
        });
        this
    }

    async fn sign(&self) -> Result<(), Error> {
        let client = &self.context.client;
        let (namespace, name) = CLUSTER_INFO;
        if self.context.config_maps.get(&cluster_info()).is_none() {
            return Ok(());
        }
        let map: ConfigMap = client.get(&Gvr::CONFIG_MAPS, namespace, name).await?;
        let mut tokens = self.tokens.all();
        tokens.retain(|token| &*token.metadata.namespace == NAMESPACE);
        if let Some(data) = plan(map.data().json(), &tokens, now_seconds()) {
            let meta: ObjectMeta = serde_json::from_value(map.metadata().json().clone())?;
            let patch = json!({"metadata": {"resourceVersion": meta.resource_version}, "data": data});
            self.context.api(&Gvr::CONFIG_MAPS).patch(&meta, &patch).await?;
        }
        Ok(())
    }
}

fn cluster_info() -> Key {
    crate::context::join(CLUSTER_INFO.0, CLUSTER_INFO.1)
}

queued!(BootstrapTokens, "bootstrap token");

impl Controller for BootstrapTokens {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if *key == cluster_info() {
            return self.sign().await.map(|()| None);
        }
        let Some(token) = self.tokens.get(key) else { return Ok(None) };
        let Some(expiry) = token.expiry() else { return Ok(None) };
        let left = expiry - now_seconds();
        if left > 0 {
            return Ok(Some(Duration::from_secs(left.unsigned_abs())));
        }
        self.context.api(&Gvr::SECRETS).delete_if_unchanged(&token.metadata).await?;
        Ok(None)
    }
}

#[cfg(test)]
pub(crate) fn token_data(id: &str, secret: &str, expiration: &str) -> Value {
    let fields =
        [("token-id", id), ("token-secret", secret), ("expiration", expiration), ("usage-bootstrap-signing", "true")];
    fields.iter().map(|(key, value)| ((*key).to_string(), json!(BASE64_STANDARD.encode(value)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Seconds = 1_800_000_000;

    fn token(name: &str, expiration: &str) -> Arc<BootstrapToken> {
        let text = json!({"metadata": {"name": name}, "data": token_data("abcdef", "0123456789abcdef", expiration)});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    #[test]
    fn valid_tokens_sign_the_kubeconfig() {
        let valid = token("bootstrap-token-abcdef", "");
        let data = json!({"kubeconfig": "text", "jws-kubeconfig-gone": "old"});
        let patch = plan(&data, std::slice::from_ref(&valid), NOW).unwrap();
        assert_eq!(patch["jws-kubeconfig-gone"], Value::Null);
        let signed = patch["jws-kubeconfig-abcdef"].as_str().unwrap();
        assert_eq!(signed, signature("text", "abcdef", "0123456789abcdef"));
        assert_eq!(plan(&json!({"kubeconfig": "text", "jws-kubeconfig-abcdef": signed}), &[valid], NOW), None);
        assert_eq!(plan(&json!({}), &[], NOW), None);
    }

    #[test]
    fn others_do_not() {
        let data = json!({"kubeconfig": "text"});
        for (name, expiration) in [
            ("bootstrap-token-abcdef", "2020-01-01T00:00:00Z"),
            ("bootstrap-token-abcdef", "soon"),
            ("bootstrap-token-other", ""),
        ] {
            assert_eq!(plan(&data, &[token(name, expiration)], NOW), None, "{name} {expiration}");
        }
    }

    #[test]
    fn the_signature_is_that_of_the_documentation() {
        // Header `{"alg":"HS256","kid":"abc123"}`, as the libraries of kubeadm write it.
        let signed = signature("some content", "abc123", "secret");
        assert!(signed.starts_with("eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiYzEyMyJ9.."), "{signed}");
    }
}
