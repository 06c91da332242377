//! What the administrator decides about one server.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kelson_common::cidr::{self, Ipv4Net};
use kelson_kube::pki::TlsOptions;
use kelson_node::Worker;
use kelson_node::discovery::JoinToken;
pub(crate) use kelson_node::is_node_name as is_server_name;

use crate::backup::BackupSettings;
use crate::data_dir::DataDir;
use crate::keys::ClusterSettings;

/// Checks this machine, and makes its node. It is called for each start of the node.
pub type NodeFactory = Arc<dyn Fn() -> Result<Worker> + Send + Sync>;

const DEFAULT_PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 112, 0, 0), 12);
const DEFAULT_SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 12);
/// Bounds of the life of certificates. Kubelets need some time to notice a new one, and a CA lives for ten years.
const MIN_LIFETIME: Duration = Duration::from_secs(120);
const MAX_LIFETIME: Duration = Duration::from_secs(5 * 365 * 24 * 3600);

/// Settings of one server.
pub struct ServerOptions {
    pub data_dir: DataDir,
    /// Name of the server, and of its node.
    pub name: String,
    /// Where other machines reach this one.
    pub advertise: IpAddr,
    pub bind: IpAddr,
    pub api_port: u16,
    /// Port of the store for other servers.
    pub peer_port: u16,
    /// Further names and addresses in the API server's certificate.
    pub tls_sans: Vec<String>,
    /// The cluster to join. Without it a server that has no data founds a cluster.
    pub join: Option<JoinTarget>,
    /// Addresses of pods; `None` for those of the cluster, or the default.
    pub cluster_cidr: Option<Ipv4Net>,
    /// Addresses of Services; `None` for those of the cluster, or the default.
    pub service_cidr: Option<Ipv4Net>,
    /// Some of [`ALL_PARTS`](kelson_node::discovery::ALL_PARTS), sorted.
    pub disabled: Vec<String>,
    /// Life of this server's certificates, and longest life of those that its controllers sign.
    pub certificate_lifetime: Duration,
    /// `None` for a server without a node.
    pub node: Option<NodeFactory>,
    pub backups: BackupSettings,
    pub api: ApiSettings,
    /// Certificates, keys and address ranges in it are replaced.
    pub controllers: kelson_controllers::Config,
    pub scheduler: kelson_scheduler::Config,
}

/// Settings of the API server.
pub struct ApiSettings {
    /// Certificates, keys and addresses in it are replaced.
    pub config: kelson_kube::Config,
    pub tls: TlsOptions,
    /// Key exchange groups by their numbers in TLS; empty for all.
    pub key_exchange_groups: Vec<u16>,
}

/// A server of an existing cluster, and the token for it.
pub struct JoinTarget {
    pub url: String,
    pub token: JoinToken,
}

impl ServerOptions {
    /// URL of this API server for other machines.
    pub fn api_url(&self) -> String {
        format!("https://{}", SocketAddr::new(self.advertise, self.api_port))
    }

    /// URL of this API server for programs on this machine.
    pub(crate) fn local_url(&self) -> String {
        let address = if self.bind.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { self.bind };
        format!("https://{}", SocketAddr::new(address, self.api_port))
    }

    pub(crate) fn peer_address(&self) -> SocketAddr {
        SocketAddr::new(self.advertise, self.peer_port)
    }

    pub(crate) fn check(&self) -> Result<()> {
        ensure!(
            is_server_name(&self.name),
            "{:?} cannot be the name of a server: choose another with --name",
            self.name
        );
        ensure!(!self.advertise.is_unspecified(), "--advertise-address must be one address that others reach");
        ensure!(
            self.api_port != self.peer_port && self.api_port != 0 && self.peer_port != 0,
            "--api-port and --peer-port must differ, and must not be 0"
        );
        ensure!(
            (MIN_LIFETIME..=MAX_LIFETIME).contains(&self.certificate_lifetime),
            "--certificate-lifetime must be between 2m and 43800h"
        );
        let is_host = |name: &str| name.parse::<IpAddr>().is_ok() || is_server_name(name.trim_start_matches("*."));
        for name in &self.tls_sans {
            ensure!(is_host(name), "--tls-san {name} is neither an address nor a host name in lower case");
        }
        Ok(())
    }

    /// The settings of a cluster that this server founds.
    pub(crate) fn new_settings(&self) -> Result<ClusterSettings> {
        let pods = self.cluster_cidr.unwrap_or(DEFAULT_PODS);
        let services = self.service_cidr.unwrap_or(DEFAULT_SERVICES);
        ensure!(
            !pods.contains(&services) && !services.contains(&pods),
            "the ranges of pods ({pods}) and Services ({services}) overlap: change --cluster-cidr or --service-cidr"
        );
        let node_prefix = self.controllers.node_cidr_mask_sizes.0;
        ensure!(
            pods.prefix_len() <= node_prefix,
            "--cluster-cidr must have room for a node: use /{node_prefix} or less"
        );
        ensure!(services.prefix_len() <= 28, "--service-cidr must have 16 addresses: use /28 or less");
        for (range, flag) in [(pods, "--cluster-cidr"), (services, "--service-cidr")] {
            let is_inside = matches!(self.advertise, IpAddr::V4(own) if range.contains(&own));
            ensure!(!is_inside, "this machine's address {} is in {range}: change {flag}", self.advertise);
        }
        let disabled = self.disabled.clone();
        Ok(ClusterSettings { cluster_cidr: pods.to_string(), service_cidr: services.to_string(), disabled })
    }

    /// The settings that the flags name. The others are empty.
    pub(crate) fn named_settings(&self) -> ClusterSettings {
        let text = |range: Option<Ipv4Net>| range.map(|range| range.to_string()).unwrap_or_default();
        let disabled = self.disabled.clone();
        ClusterSettings { cluster_cidr: text(self.cluster_cidr), service_cidr: text(self.service_cidr), disabled }
    }
}

impl ClusterSettings {
    /// The range of Service addresses.
    pub fn services(&self) -> Ipv4Net {
        cidr::parse_ipv4(&self.service_cidr).unwrap_or(DEFAULT_SERVICES)
    }

    /// An address of that range: 1 is the API server's, 10 that of DNS.
    pub fn service_address(&self, number: u32) -> IpAddr {
        Ipv4Addr::from(u32::from(self.services().network()) | number).into()
    }
}
