//! Objects that each namespace must have: the service account `default`, and the ConfigMap with the certificate
//! authority of the API server. The keys of both controllers are namespace names.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::core;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, Gvr};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::context::{ControllerContext, join};
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::digest;

/// Service account of pods without `spec.serviceAccountName`.
const DEFAULT_ACCOUNT: &str = "default";
/// ConfigMap with the certificate authority of the API server.
const ROOT_CA: &str = "kube-root-ca.crt";
/// Name and value of its annotation.
const DESCRIPTION: (&str, &str) = (
    "kubernetes.io/description",
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the \
     internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes \
     clusters.",
);

/// Creates the service account `default`.
pub(crate) struct DefaultAccounts {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
}

impl DefaultAccounts {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<DefaultAccounts> {
        let this = Arc::new(DefaultAccounts { context: context.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.on_change(&context.namespaces, |this, delta| this.queue.add(delta.latest().metadata.name.clone()));
        this.on_change(&context.service_accounts, |this, delta| {
            let account = &delta.latest().metadata;
            if delta.new.is_none() && &*account.name == DEFAULT_ACCOUNT {
                this.queue.add(account.namespace.clone());
            }
        });
        this
    }
}

queued!(DefaultAccounts, "service account");

impl Controller for DefaultAccounts {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if !is_alive(&self.context, key) || self.context.service_accounts.get(&join(key, DEFAULT_ACCOUNT)).is_some() {
            return Ok(None);
        }
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": DEFAULT_ACCOUNT}});
        settled(self.context.client.create(&Gvr::SERVICE_ACCOUNTS, key, &account).await)
    }
}

/// Writes the ConfigMap with the certificate authority.
pub(crate) struct RootCaPublisher {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    data: StringMap,
    digest: u64,
}

impl RootCaPublisher {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<RootCaPublisher> {
        let data = StringMap::from([("ca.crt".to_string(), context.config.root_ca_pem.clone())]);
        let queue = WorkQueue::new(Duration::ZERO);
        let this = Arc::new(RootCaPublisher { context: context.clone(), queue, digest: digest(&data), data });
        this.on_change(&context.namespaces, |this, delta| this.queue.add(delta.latest().metadata.name.clone()));
        this.on_change(&context.config_maps, |this, delta| {
            let map = delta.latest();
            if &*map.metadata.name == ROOT_CA && (delta.new.is_none() || map.digest != this.digest) {
                this.queue.add(map.metadata.namespace.clone());
            }
        });
        this
    }
}

queued!(RootCaPublisher, "root CA publisher");

impl Controller for RootCaPublisher {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let found = self.context.config_maps.get(&join(key, ROOT_CA));
        if !is_alive(&self.context, key) || found.as_ref().is_some_and(|found| found.digest == self.digest) {
            return Ok(None);
        }
        let client = &self.context.client;
        let mut map: core::ConfigMap = match &found {
            Some(_) => self.context.manager.get(&Gvr::CONFIG_MAPS, key, ROOT_CA).await?,
            None => json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": ROOT_CA}}).into(),
        };
        *map.data_mut() = json!(self.data).into();
        map.metadata_mut().annotations_mut().insert(DESCRIPTION.0, DESCRIPTION.1);
        settled(match found {
            Some(_) => client.update(&Gvr::CONFIG_MAPS, key, ROOT_CA, "", &map).await,
            None => client.create(&Gvr::CONFIG_MAPS, key, &map).await,
        })
    }
}

fn is_alive(context: &ControllerContext, namespace: &str) -> bool {
    context.namespaces.get(namespace).is_some_and(|namespace| !namespace.metadata.is_terminating())
}

/// Ignores errors if the object exists already or the namespace is terminating.
fn settled(written: Result<IgnoredAny, ApiError>) -> Result<Option<Duration>, Error> {
    match written {
        Err(error) if !(error.is_already_exists() || error.is_not_found() || error.is_namespace_terminating()) => {
            Err(error.into())
        }
        _ => Ok(None),
    }
}
