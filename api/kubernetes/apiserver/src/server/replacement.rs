//! CAs, client certificates and configuration files that take the place of the first ones while the gateway runs. A
//! replacement that cannot be used changes nothing. Requests that have begun, such as watches, continue.

use kelson_generic::config_file::Reload;

use crate::pki::tls::{load, verifier};
use crate::pki::{Identity, ServerTls, bundles_overlap};
use crate::{Error, Gateway, KubeletClient};

impl Gateway {
    /// Replaces the CAs of users' certificates, PEM, from the next request of each connection that `tls` serves.
    ///
    /// # Errors
    /// If there is no certificate in `bundle`, or every user would be a proxy.
    pub fn replace_client_ca(&self, tls: &ServerTls, bundle: &str) -> Result<(), Error> {
        self.check_separate(bundle, &self.0.cluster.credentials.proxy_ca())?;
        tls.replace_clients(verifier(bundle)?);
        self.0.cluster.credentials.set_client_ca(bundle);
        Ok(())
    }

    /// Replaces the CAs of proxies that name users in headers, PEM, from the next request of each connection.
    ///
    /// # Errors
    /// If there is no certificate in `bundle`, or every user would be a proxy.
    pub fn replace_proxy_ca(&self, tls: &ServerTls, bundle: &str) -> Result<(), Error> {
        self.check_separate(&self.0.cluster.credentials.client_ca(), bundle)?;
        self.0.access.authenticator.replace_proxies(verifier(bundle)?);
        tls.name_proxy_ca(bundle)?;
        self.0.cluster.credentials.set_proxy_ca(bundle);
        Ok(())
    }

    /// Replaces the client certificate for aggregated API servers.
    ///
    /// # Errors
    /// If certificate and key do not go together.
    pub fn replace_proxy_client(&self, identity: Identity) -> Result<(), Error> {
        load(&identity)?;
        self.0.cluster.credentials.set_proxy_client(identity);
        Ok(())
    }

    /// Replaces the private key that signs tokens of service accounts, and the keys that verify them, all PEM. Tokens
    /// of other keys are refused from the next request on. An external signer keeps its priority.
    ///
    /// # Errors
    /// If a key cannot be read, or the API server has started without any.
    pub fn replace_service_account_keys(&self, signing: &str, verifying: &[String]) -> Result<(), Error> {
        let tokens = self.0.access.authenticator.service_accounts.as_ref();
        let missing = || Error::Authentication("there are no service account keys: restart the API server".into());
        tokens.ok_or_else(missing)?.replace_keys(signing, verifying)
    }

    /// The service accounts that were accepted with a token of another key than the signing one since the keys have
    /// changed, each with the time since then. Only the latest 64 are kept.
    pub fn users_of_other_service_account_keys(&self) -> Vec<(String, std::time::Duration)> {
        let tokens = self.0.access.authenticator.service_accounts.as_ref();
        tokens.map(|tokens| tokens.users_of_other_keys()).unwrap_or_default()
    }

    /// Replaces the credentials for kubelets.
    ///
    /// # Errors
    /// If they cannot be used, or with [`Config::pods_through_kubelets`](crate::Config::pods_through_kubelets), whose
    /// routes keep the configured credentials.
    pub fn replace_kubelet_client(&self, client: KubeletClient) -> Result<(), Error> {
        if self.0.cluster.config.pods_through_kubelets {
            return Err(Error::Certificate("pods are reached through kubelets: restart the API server".into()));
        }
        client.check()?;
        self.0.cluster.credentials.set_kubelet_client(client);
        Ok(())
    }

    /// Replaces the text of [`Config::encryption`](crate::Config::encryption).
    ///
    /// # Errors
    /// If it has mistakes, a KMS plugin does not answer, or the gateway began without encryption.
    pub async fn replace_encryption(&self, text: &str) -> Result<(), Error> {
        reload(self.0.cluster.stores.encryption.as_deref(), text).await
    }

    /// Replaces the text of [`AuthenticationConfig::file`](crate::AuthenticationConfig::file).
    ///
    /// # Errors
    /// If it has mistakes, an issuer does not answer, or the gateway began without such a file.
    pub async fn replace_authentication(&self, text: &str) -> Result<(), Error> {
        let has_file = self.0.cluster.config.authentication.file.is_some();
        reload(self.0.access.authenticator.jwt.as_deref().filter(|_| has_file), text).await
    }

    /// Replaces the authorizers by those of an AuthorizationConfiguration.
    ///
    /// # Errors
    /// If it has mistakes, or adds or removes an authorizer that is no webhook.
    pub async fn replace_authorization(&self, text: &str) -> Result<(), Error> {
        reload(Some(&*self.0.access.authorizer), text).await
    }

    fn check_separate(&self, clients: &str, proxies: &str) -> Result<(), Error> {
        let config = self.0.cluster.config.authentication.request_header.as_ref();
        if config.is_some_and(|config| config.allowed_names.is_empty()) && bundles_overlap(clients, proxies) {
            let why = "the CAs of clients and of proxies overlap: separate them, or name the allowed proxies";
            return Err(Error::Authentication(why.into()));
        }
        Ok(())
    }
}

async fn reload(target: Option<&impl Reload>, text: &str) -> Result<(), Error> {
    let absent = || Error::Configuration("the API server began without such a file: restart it with one".into());
    target.ok_or_else(absent)?.reload(text).await.map_err(|error| Error::Configuration(error.to_string()))
}
