//! The settings that the first server chooses for its cluster, beside the address ranges.

use anyhow::{Result, ensure};
use kelson_node::dns::ClusterDomain;

use crate::keys::{ClusterKeys, SERVER_CREDENTIAL, TokenAlgorithm};
use crate::preshared_token::{PresharedSecret, parse_server_token};

/// What flags name. `None` stands for the cluster's setting, or the default.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FoundingOptions {
    /// The DNS domain of Services, which cannot change later.
    pub cluster_domain: Option<ClusterDomain>,
    /// The algorithm of the first service account key. A rotation can change it.
    pub token_algorithm: Option<TokenAlgorithm>,
    secret: Option<PresharedSecret>,
}

impl FoundingOptions {
    /// Sets the server token of a new cluster.
    ///
    /// # Errors
    /// If the token is too short, or belongs to an existing cluster.
    pub fn set_preshared_token(&mut self, text: &str) -> Result<()> {
        let token = parse_server_token(text)?;
        ensure!(token.ca_hash.is_empty(), "this --token needs --join, because it belongs to an existing cluster");
        self.secret = token.credential.strip_prefix(SERVER_CREDENTIAL).map(|secret| PresharedSecret(secret.into()));
        Ok(())
    }

    /// The keys of a new cluster with these settings.
    pub(crate) async fn apply(&self, mut keys: ClusterKeys) -> Result<ClusterKeys> {
        if let Some(secret) = &self.secret {
            keys = keys.with_token_secret(&secret.0);
        }
        if let Some(domain) = &self.cluster_domain {
            keys = keys.with_cluster_domain(domain.as_str());
        }
        if let Some(algorithm) = self.token_algorithm.filter(|wanted| *wanted != keys.token_algorithm()) {
            keys = keys.with_account_keys(&algorithm.generate_key().await?, &[])?;
        }
        Ok(keys)
    }

    /// Refuses another domain than that of the cluster.
    pub(crate) fn check(&self, keys: &ClusterKeys) -> Result<()> {
        let own = keys.settings.domain();
        ensure!(
            self.cluster_domain.as_ref().is_none_or(|named| named.as_str() == own),
            "the cluster has --cluster-domain {own}, which cannot change: omit the flag"
        );
        Ok(())
    }

    /// Another token or algorithm does not prevent a start, because flags stay in configuration files after a rotation.
    pub(crate) fn warn_of_differences(&self, keys: &ClusterKeys) {
        if self.secret.as_ref().is_some_and(|secret| secret.0 != keys.token_secret()) {
            tracing::warn!(
                "--token is not this cluster's token, and does not open its backups: save the output of `kelson \
                 server token`, and remove the flag"
            );
        }
        let own = keys.token_algorithm();
        if let Some(named) = self.token_algorithm.filter(|named| *named != own) {
            tracing::warn!(
                "the cluster signs tokens with {own}, and --service-account-algorithm is only for a new one: run \
                 `kelson server rotate service-account-key --algorithm {named}`, or remove the flag"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::keys::ClusterSettings;

    fn naming(domain: &str) -> FoundingOptions {
        FoundingOptions { cluster_domain: Some(domain.parse().unwrap()), ..FoundingOptions::default() }
    }

    #[tokio::test]
    async fn a_domain_is_fixed_and_only_another_than_the_default_keeps_older_releases_out() {
        let plain = ClusterKeys::generate(ClusterSettings::default(), SystemTime::now()).unwrap();
        assert!(naming("cluster.local").apply(plain.clone()).await.unwrap() == plain);
        assert!(!serde_json::to_string(&plain).unwrap().contains("clusterDomain"));

        let founded = naming("corp.test").apply(plain.clone()).await.unwrap();
        let rotated = founded.revoke_account_keys(TokenAlgorithm::Es256.generate_key().await.unwrap());
        let stored = ClusterKeys::decode(&serde_json::to_vec(&rotated).unwrap()).unwrap();
        assert_eq!((stored.settings.domain(), stored.format()), ("corp.test", 3));

        assert!(naming("corp.test").check(&stored).is_ok() && FoundingOptions::default().check(&stored).is_ok());
        assert!(naming("cluster.local").check(&stored).unwrap_err().to_string().contains("corp.test, which cannot"));
        assert!(naming("corp.test").check(&plain).is_err());
    }
}
