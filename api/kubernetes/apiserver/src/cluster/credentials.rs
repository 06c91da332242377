//! CAs and client certificates that can be replaced while the gateway runs.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::pki::Identity;
use crate::{Config, KubeletClient};

/// The present credentials; at first those of the [`Config`].
pub(crate) struct Credentials {
    client_ca: ArcSwap<String>,
    proxy_ca: ArcSwap<String>,
    proxy_client: ArcSwap<Option<Identity>>,
    kubelet_client: ArcSwap<Option<KubeletClient>>,
    changes: watch::Sender<()>,
}

impl Credentials {
    pub fn new(config: &Config) -> Credentials {
        let proxy_ca = config.authentication.request_header.as_ref().map(|proxies| proxies.client_ca.clone());
        Credentials {
            client_ca: ArcSwap::from_pointee(config.client_ca.clone()),
            proxy_ca: ArcSwap::from_pointee(proxy_ca.unwrap_or_default()),
            proxy_client: ArcSwap::from_pointee(config.proxy_client.clone()),
            kubelet_client: ArcSwap::from_pointee(config.kubelet_client.clone()),
            changes: watch::Sender::default(),
        }
    }

    /// Reports each replacement.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The CAs of users' certificates, PEM; empty if there are none.
    pub fn client_ca(&self) -> String {
        String::clone(&self.client_ca.load())
    }

    /// The CAs of proxies that name users in headers, PEM; empty if there are none.
    pub fn proxy_ca(&self) -> String {
        String::clone(&self.proxy_ca.load())
    }

    /// The client certificate for aggregated API servers.
    pub fn proxy_client(&self) -> Option<Identity> {
        Option::clone(&self.proxy_client.load())
    }

    /// The credentials for kubelets.
    pub fn kubelet_client(&self) -> Option<KubeletClient> {
        Option::clone(&self.kubelet_client.load())
    }

    pub fn set_client_ca(&self, bundle: &str) {
        self.set(&self.client_ca, bundle.into());
    }

    pub fn set_proxy_ca(&self, bundle: &str) {
        self.set(&self.proxy_ca, bundle.into());
    }

    pub fn set_proxy_client(&self, identity: Identity) {
        self.set(&self.proxy_client, Some(identity));
    }

    pub fn set_kubelet_client(&self, client: KubeletClient) {
        self.set(&self.kubelet_client, Some(client));
    }

    fn set<T>(&self, place: &ArcSwap<T>, value: T) {
        place.store(Arc::new(value));
        self.changes.send_replace(());
    }
}
