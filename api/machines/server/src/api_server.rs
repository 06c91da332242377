//! The API server's settings, and the replacement of its certificates and keys while it runs.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use kelson_kube::pki::ServerTls;
use kelson_kube::{Config, ConfigFile, FeatureGates, KubeletClient, KubernetesVersion, RequestHeaderConfig};
use kelson_wire::kube::timestamp;
use serde_json::json;

use crate::VERSION;
use crate::context::ServerContext;
use crate::credentials::Credentials;
use crate::key_management::backups;
use crate::keys::KEYS_FORMAT;
use crate::options::ServerOptions;
use crate::records::{RETRY_INTERVAL, ServerReport};

/// The administrator's settings with the cluster's keys and addresses. Without an issuer of tokens, it is the API
/// server's name in the cluster domain.
pub fn config(
    options: &ServerOptions,
    credentials: &Credentials,
    version: KubernetesVersion,
    features: FeatureGates,
) -> Result<Config> {
    let keys = &credentials.keys;
    let mut config = options.api.config.clone().with_service_ranges(&keys.settings.services());
    config.version = version.numbers();
    config.features = features;
    config.advertise = SocketAddr::new(options.advertise, options.api_port);
    config.encryption = Some(ConfigFile::from_text(keys.encryption_config()));
    config.client_ca = keys.bundle(|set| &set.cluster);
    config.kubelet_client = Some(kubelet_client(credentials));
    config.proxy_client = Some(credentials.proxy_client.clone());
    config.pods_through_kubelets = false;
    config.exclusive_nodes = true;
    config.authentication.bootstrap_tokens = true;
    if config.authentication.service_account_issuers.is_empty() {
        config.authentication.service_account_issuers = vec![format!("https://{}", keys.settings.api_name())];
    }
    config.authentication.signing_key = Some(keys.service_account_key.clone());
    config.authentication.service_account_keys = keys.verifying_keys();
    config.authentication.request_header = Some(RequestHeaderConfig::new(&keys.bundle(|set| &set.proxy)));
    if keys.settings.is_enabled("tunnel") {
        ensure!(
            config.egress_selector.is_none(),
            "an egress selector takes the place of the tunnel: add --disable tunnel"
        );
        let transport = json!({"uds": {"udsName": options.data_dir.egress_socket()}});
        let cluster =
            json!({"name": "cluster", "connection": {"proxyProtocol": "HTTPConnect", "transport": transport}});
        let selector = json!({
            "apiVersion": "apiserver.k8s.io/v1beta1", "kind": "EgressSelectorConfiguration", "egressSelections": [cluster],
        });
        config.egress_selector = Some(ConfigFile::from_text(selector.to_string()));
    }
    Ok(config)
}

fn kubelet_client(credentials: &Credentials) -> KubeletClient {
    let authority = credentials.keys.bundle(|set| &set.kubelet);
    KubeletClient { identity: credentials.kubelet_client.clone(), authority }
}

/// TLS of the API port.
pub fn tls(options: &ServerOptions, credentials: &Credentials) -> Result<ServerTls> {
    let api = &options.api;
    let keys = &credentials.keys;
    let clients = keys.bundle(|set| &set.cluster);
    let tls = ServerTls::with_groups(&credentials.serving, &clients, &api.tls, &api.key_exchange_groups)?;
    tls.name_proxy_ca(&keys.bundle(|set| &set.proxy))?;
    Ok(tls)
}

/// Applies each renewal, and then reports it to the leader. Runs until it is dropped.
pub async fn follow(context: Arc<ServerContext>, tls: ServerTls) -> Result<()> {
    let mut renewals = context.credentials.clone();
    loop {
        let credentials = renewals.borrow_and_update().clone();
        apply(&context, &tls, &credentials).await?;
        let report = ServerReport {
            name: context.options.name.clone(),
            generation: credentials.keys.generation,
            version: VERSION.into(),
            certificates_expire: timestamp::format(credentials.expires),
            keeps_enrollments: true,
            keys_format: KEYS_FORMAT,
        };
        let reported = async {
            backups::until_ready_for_next_step(&context, &credentials.keys).await;
            let id = context.node.status().member_id;
            while let Err(error) = context.records.set_report(id, Some(&report)).await {
                tracing::debug!("this server's report is written again: {error:#}");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            std::future::pending().await
        };
        // Without a quorum the report waits, and renewals must not.
        tokio::select! {
            changed = renewals.changed() => changed?,
            failed = context.account_keys.follow(&context.gateway, &context.records) => failed?,
            () = reported => {}
        }
    }
}

async fn apply(context: &ServerContext, tls: &ServerTls, credentials: &Credentials) -> Result<()> {
    let gateway = &context.gateway;
    let keys = &credentials.keys;
    gateway.replace_client_ca(tls, &keys.bundle(|set| &set.cluster))?;
    gateway.replace_proxy_ca(tls, &keys.bundle(|set| &set.proxy))?;
    tls.replace_certificates(&credentials.serving, &context.options.api.tls.named)?;
    gateway.replace_kubelet_client(kubelet_client(credentials))?;
    gateway.replace_proxy_client(credentials.proxy_client.clone())?;
    context.account_keys.update(gateway, &context.records)?;
    Ok(gateway.replace_encryption(&keys.encryption_config()).await?)
}
