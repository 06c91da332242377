//! A start of `kube-apiserver` that changes nothing: it reads the real files, but has no port and an empty store.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use kelson_kube::{Gateway, User};
use kelson_wire::kube::Client;
use kelson_wire::model::ModelStore;

use super::{ProgramName, certificates, features, settings, validate};
use crate::flags::{commandline, log, warnings};

/// An API server in this process.
#[non_exhaustive]
pub struct ApiTrial {
    /// Flags and gates without effect.
    pub warnings: Vec<String>,
    /// An administrator's client.
    pub client: Client,
    pub store: ModelStore,
}

/// `audit_log` takes the place of `--audit-log-path`.
///
/// # Errors
/// Those with which a real start would end, apart from its port and its store.
pub async fn start(arguments: &[String], audit_log: &Path) -> Result<ApiTrial> {
    let values = commandline::parse(ProgramName::KubeApiserver, arguments).map_err(|mistake| anyhow!("{mistake}"))?;
    let mut warnings = warnings::collect(|| {
        log::warn_of_flags(&values);
        validate::check(&values)
    })?;
    warnings.extend(features::without_effect(&values).iter().map(|value| format!("Flag {value} has no effect here")));

    let address = values.text("advertise-address").parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
    let mut config =
        settings::config(&values, None, SocketAddr::new(address, values.number("secure-port").try_into()?))?;
    // Without this flag, a certificate would be written.
    if values.is_set("tls-cert-file") {
        let identity = certificates::serving_identity(&values, None, &config)?;
        certificates::server_tls(&values, &identity, &config)?;
    }
    config.store_overrides.clear();
    config.audit_webhook = None;
    if let Some(audit) = &mut config.audit {
        audit.log_path = audit_log.into();
    }

    let store = ModelStore::new();
    let gateway = Gateway::start(Arc::new(store.clone()), config).await?;
    let client = Client::new(gateway.transport(User::new("trial", &["system:masters"])), "trial");
    Ok(ApiTrial { warnings, client, store })
}
