//! A start of `kube-apiserver` that changes nothing: it reads the real files, but has no port, no network, and a store
//! in memory.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow};
pub use kelson_generic::egress::ProxyVariables;
use kelson_generic::egress::Routing;
use kelson_kube::{Config, Gateway, User};
use kelson_wire::kube::Client;
use kelson_wire::model::ModelStore;

use super::{ProgramName, certificates, features, settings, validate};
use crate::flags::values::FlagValues;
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

/// Checks the flags without their files. Returns warnings about flags and gates without effect.
pub fn check_flags(arguments: &[String]) -> Result<Vec<String>> {
    let values = parse(arguments)?;
    let mut warnings = warnings::collect(|| {
        log::warn_of_flags(&values);
        validate::check(&values)
    })?;
    warnings.extend(features::without_effect(&values).iter().map(|value| format!("Flag {value} has no effect here")));
    Ok(warnings)
}

/// `audit_log` takes the place of `--audit-log-path`.
///
/// # Errors
/// Those with which a real start would end, apart from its port and its store.
pub async fn start(arguments: &[String], audit_log: &Path) -> Result<ApiTrial> {
    let warnings = check_flags(arguments)?;
    let values = parse(arguments)?;
    let mut config = config(&values)?;
    // Without this flag, a certificate would be written.
    if values.is_set("tls-cert-file") {
        let identity = certificates::serving_identity(&values, None, &config)?;
        certificates::server_tls(&values, &identity, &config)?;
    }
    if let Some(audit) = &mut config.audit {
        audit.log_path = audit_log.into();
    }
    let options = settings::options(&values, config.advertise)?;
    let store = ModelStore::new();
    let gateway =
        Routing::Isolated.scope(Gateway::start_with_options(Arc::new(store.clone()), config, options)).await?;
    let client = Client::new(gateway.transport(User::new("trial", &["system:masters"])), "trial");
    Ok(ApiTrial { warnings, client, store })
}

pub(crate) fn parse(arguments: &[String]) -> Result<FlagValues> {
    commandline::parse(ProgramName::KubeApiserver, arguments).map_err(|mistake| anyhow!("{mistake}"))
}

/// The settings without further stores and without the audit webhook.
pub(crate) fn config(values: &FlagValues) -> Result<Config> {
    let address = values.text("advertise-address").parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
    let mut config =
        settings::config(values, None, SocketAddr::new(address, values.number("secure-port").try_into()?))?;
    config.store_overrides.clear();
    config.audit_webhook = None;
    Ok(config)
}
