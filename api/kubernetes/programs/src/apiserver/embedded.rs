//! kube-apiserver's flags for the API server inside `kelson server`.

use std::net::SocketAddr;

use anyhow::{Result, bail, ensure};
use kelson_kube::FeatureGates;
use kelson_kube::pki::TlsOptions;

use super::flags::FLAGS;
use super::{ProgramName, features, serving, settings, validate};
use crate::flags::embedded;

/// Flags for what the server decides itself. A name that ends with a dash stands for all that begin with it.
const OWNED: &[&str] = &[
    "adopted-version",
    "advertise-address",
    "api-listen",
    "bind-address",
    "cert-dir",
    "client-ca-file",
    "enable-bootstrap-token-auth",
    "encryption-provider-",
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "etcd-prefix",
    "etcd-servers",
    "etcd-servers-overrides",
    "external-hostname",
    "kubeconfig",
    "kubelet-certificate-authority",
    "kubelet-client-",
    "log",
    "logging-format",
    "manage-pki",
    "proxy-client-",
    "requestheader-",
    "secure-port",
    "service-account-key-file",
    "service-account-signing-",
    "service-cluster-ip-range",
    "tls-cert-file",
    "tls-private-key-file",
    "v",
    "version",
];

/// Flags that only an API server in a process of its own has.
const STANDALONE: &[&str] = &["peer-", "tracing-config-file"];

/// Settings of the API server.
pub struct ApiSettings {
    /// Certificates, keys and addresses in it are replaced.
    pub config: kelson_kube::Config,
    pub tls: TlsOptions,
    /// Key exchange groups by their numbers in TLS; empty for all.
    pub key_exchange_groups: Vec<u16>,
}

/// Checks that one flag, as `NAME=VALUE`, may be given and has an effect.
pub fn check_flag(flag: String) -> Result<()> {
    check_flags(&[flag])
}

fn check_flags(flags: &[String]) -> Result<()> {
    let values = embedded::parse(ProgramName::Kelson.into(), flags, |flag| embedded::is_among(flag, OWNED))?;
    match FLAGS.iter().find(|flag| embedded::is_among(flag.name, STANDALONE) && values.is_set(flag.name)) {
        Some(flag) => bail!("{} works only in `kelson apiserver`: remove it", flag.name),
        None => Ok(()),
    }
}

/// The settings of `kelson apiserver` with these flags, each as `NAME=VALUE`.
pub fn api_settings(flags: &[String], advertise: SocketAddr) -> Result<ApiSettings> {
    check_flags(flags)?;
    // The store is in the same process, but the checks require one.
    let flags = [flags, &["etcd-servers=http://127.0.0.1:2379".into()]].concat();
    let values = embedded::parse(ProgramName::Kelson.into(), &flags, |_| false)?;
    validate::check(&values)?;
    Ok(ApiSettings {
        config: settings::config(&values, None, advertise)?,
        tls: serving::tls_options(&values)?,
        key_exchange_groups: serving::key_exchange_groups(&values)?,
    })
}

/// The gates of these flags in a cluster of Kubernetes 1.`minor`.
pub fn api_gates(flags: &[String], minor: u32) -> Result<FeatureGates> {
    let values = embedded::parse(ProgramName::Kelson.into(), flags, |_| false)?;
    let gates = features::gates_in(&values, minor).map_err(anyhow::Error::msg)?;
    ensure!(
        gates.emulated_minor() <= minor,
        "emulated-version is above the cluster's 1.{minor}: use --kubernetes-version"
    );
    Ok(gates)
}
