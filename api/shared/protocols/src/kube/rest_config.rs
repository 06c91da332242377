//! All that a client takes from a kubeconfig, including the proxy.

use std::path::Path;

use super::https::Https;
use super::kubeconfig::{self, KubeContext, Kubeconfig, KubeconfigError, Proxies};
use super::transport::BoxError;
use crate::proxy::Proxy;

/// A resolved context. Unlike [`Kubeconfig`] and [`KubeContext`], it can have a `proxy-url`.
#[derive(Clone)]
#[non_exhaustive]
pub struct RestConfig {
    pub config: Kubeconfig,
    /// Namespace of commands that name none.
    pub namespace: String,
    pub proxy: Option<Proxy>,
}

impl From<Kubeconfig> for RestConfig {
    fn from(config: Kubeconfig) -> RestConfig {
        RestConfig { config, namespace: "default".into(), proxy: None }
    }
}

impl RestConfig {
    /// [`Kubeconfig::load`] that accepts `proxy-url`.
    ///
    /// # Errors
    /// The other ones of that function.
    pub fn load(file: &Path) -> Result<RestConfig, KubeconfigError> {
        kubeconfig::load_current(file, Proxies::Accepted).map(RestConfig::new)
    }

    /// [`KubeContext::load`] that accepts `proxy-url`.
    ///
    /// # Errors
    /// The other ones of that function.
    pub fn load_context(files: &[&Path], name: Option<&str>) -> Result<Option<RestConfig>, KubeconfigError> {
        Ok(kubeconfig::load_merged(files, name, Proxies::Accepted)?.map(RestConfig::new))
    }

    fn new((context, proxy): (KubeContext, Option<Proxy>)) -> RestConfig {
        RestConfig { config: context.config, namespace: context.namespace, proxy }
    }

    /// Returns the settings for the same server and proxy without any credentials for the server.
    pub fn anonymous(&self) -> RestConfig {
        RestConfig { config: self.config.anonymous(), ..self.clone() }
    }

    /// A transport with these settings.
    ///
    /// # Errors
    /// Those of [`Https::new`].
    pub fn transport(&self) -> Result<Https, BoxError> {
        Https::through(&self.config, self.proxy.clone())
    }
}
