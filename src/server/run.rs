//! From the flags of `kelson server` to a running server.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use kelson_common::cidr::{self, IpNet};
use kelson_common::umask;
use kelson_kube::KubernetesVersion;
use kelson_node::addresses::{IpFamily, check_node_addresses};
use kelson_node::discovery::ALL_PARTS;
use kelson_node::dns::ClusterDomain;
use kelson_process::{interval, shutdown, store_quota};
use kelson_programs::{apiserver, standalone};
use kelson_server::{
    DataDir, FoundingOptions, JoinTarget, MetricsPorts, NodeFactory, RecordedIdentity, ServerOptions, TokenAlgorithm,
};

use super::component_flags;
use crate::node::{WorkerOptions, read_token};

#[derive(Args)]
pub struct ServerFlags {
    /// Name of the server and of its node [default: the previous value, or the machine's host name].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// URL of a server in the cluster to join. Ignored once this server is a member.
    #[arg(long, value_name = "URL")]
    join: Option<String>,
    /// The output of `kelson server token`, for --join. You can also choose a random token of at least 16 characters,
    /// and pass it to all servers including the first.
    #[arg(long, env = "KELSON_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    token: Option<String>,
    /// File with that token.
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    /// Address at which servers and nodes reach this machine [default: --bind-address, --node-ip, the previous value,
    /// or the default route's address].
    #[arg(long, value_name = "IP")]
    advertise_address: Option<IpAddr>,
    /// Address to listen on. In a cluster with IPv6, the default covers both IP families.
    #[arg(long, default_value = "0.0.0.0", value_name = "IP")]
    bind_address: IpAddr,
    /// Port of the Kubernetes API.
    #[arg(long, default_value_t = 6443, value_name = "PORT")]
    api_port: u16,
    /// Port of the store, for the other servers only.
    #[arg(long, default_value_t = 2380, value_name = "PORT")]
    peer_port: u16,
    /// HTTPS port for the store's metrics, which requires access to /metrics; 0 disables it [default: 10281].
    #[arg(long, value_name = "PORT")]
    store_metrics_port: Option<u16>,
    /// Size at which the store refuses new data, such as 16Gi. Deletions always work. Give all servers the same
    /// value [default: 8Gi].
    #[arg(long, value_name = "SIZE", value_parser = store_quota::parse)]
    store_quota: Option<i64>,
    /// Additional name or address in the API server's certificate, such as that of a load balancer.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    tls_san: Vec<String>,
    /// Kubernetes version, such as 1.35 or v1.35.2. An existing cluster can move to the next minor version [default:
    /// the cluster's current one, or the newest].
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<KubernetesVersion>,
    /// Pod CIDR, which cannot be changed later. For dual-stack, give one per IP family, with the primary first
    /// [default: 10.112.0.0/12; for IPv6 fd00:10:112::/52].
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = range)]
    cluster_cidr: Vec<IpNet>,
    /// Service CIDR, in the same IP families [default: 10.96.0.0/12; for IPv6 fd00:10:96::/112].
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = range)]
    service_cidr: Vec<IpNet>,
    /// Cluster DNS domain, fixed at the first start [default: the cluster's current one, or cluster.local].
    #[arg(long, value_name = "DOMAIN")]
    cluster_domain: Option<ClusterDomain>,
    /// Signing algorithm for service account tokens in a new cluster: ES256 or RS256 [default: ES256].
    #[arg(long, value_name = "NAME")]
    service_account_algorithm: Option<TokenAlgorithm>,
    /// Component to disable cluster-wide, so that you can run your own.
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(ALL_PARTS))]
    disable: Vec<String>,
    /// Validity of server, kubelet and administrator certificates, at least 2m. They are renewed automatically.
    #[arg(long, default_value = "8760h", value_name = "DURATION", value_parser = interval::parse)]
    certificate_lifetime: Duration,
    /// Extra flag for kube-apiserver.
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_apiserver_arg: Vec<String>,
    /// Extra flag for kube-controller-manager.
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_controller_manager_arg: Vec<String>,
    /// Extra flag for kube-scheduler.
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_scheduler_arg: Vec<String>,
    #[command(flatten)]
    backups: super::backup::BackupFlags,
    /// Do not run a node on this machine.
    #[arg(long, conflicts_with = "WorkerOptions")]
    no_node: bool,
    #[command(flatten, next_help_heading = "Node")]
    node: WorkerOptions,
}

pub fn range(text: &str) -> Result<IpNet, &'static str> {
    let is_routable = |range: &IpNet| match range.addr() {
        IpAddr::V4(_) => true,
        IpAddr::V6(first) => first.segments()[0] != 0 && !first.is_unicast_link_local() && !first.is_multicast(),
    };
    let range = cidr::parse(text.trim()).filter(is_routable).map(|range| range.trunc());
    range.ok_or("expected a range of routable addresses, such as 10.112.0.0/12 or fd00:10:112::/52")
}

impl ServerFlags {
    fn join_target(&self) -> Result<Option<JoinTarget>> {
        match (&self.join, read_token(self.token.as_deref(), self.token_file.as_deref())?) {
            (None, _) => Ok(None),
            (Some(url), Some(token)) if url.starts_with("https://") => {
                Ok(Some(JoinTarget { url: url.clone(), token: kelson_server::parse_server_token(&token)? }))
            }
            (Some(_), Some(_)) => bail!("--join needs a URL such as https://192.0.2.1:6443"),
            (Some(_), None) => bail!("--join needs --token: `kelson server token` prints it on a server"),
        }
    }

    /// The family of this server's address: the cluster's primary one, as far as the data or the flags tell it.
    fn family(&self, recorded: &RecordedIdentity) -> Option<IpFamily> {
        let of_ranges = self.cluster_cidr.first().or(self.service_cidr.first()).map(IpFamily::of_range);
        let of_node = self.node.node_ip.first().copied().map(IpFamily::of);
        let of_url = self.join.as_ref().filter(|url| url.starts_with("https://[")).map(|_| IpFamily::V6);
        recorded.families.first().copied().or(of_ranges).or(of_node).or(of_url)
    }

    /// Refuses to found a cluster that lacks a family of `--node-ip`, because its ranges cannot change later.
    fn check_node_ip(&self, recorded: &RecordedIdentity, advertise: IpAddr) -> Result<()> {
        check_node_addresses(&self.node.node_ip)?;
        let is_founding = recorded.families.is_empty() && self.join.is_none();
        let is_dual_stack = self.cluster_cidr.len().max(self.service_cidr.len()) > 1;
        let has_other_family = self.node.node_ip.iter().any(|address| address.is_ipv4() != advertise.is_ipv4());
        ensure!(
            !is_founding || is_dual_stack || !has_other_family,
            "--node-ip has an IP family that is not in --cluster-cidr: give that flag a range of each family"
        );
        Ok(())
    }

    /// Waits for the address of the last start, unless a flag names one.
    async fn advertised(&self, recorded: &RecordedIdentity) -> IpAddr {
        let bound = Some(self.bind_address).filter(|address| !address.is_unspecified());
        let family = self.family(recorded);
        let of_node = family.and_then(|family| family.find(self.node.node_ip.iter().copied()));
        if let Some(named) = self.advertise_address.or(bound).or(of_node) {
            return named;
        }
        kelson_install::default_address(recorded.address, "--advertise-address", family).await
    }

    /// The API server's flags, with the version for which their gates are checked before the start.
    fn api_flags(&self) -> Vec<String> {
        let flags = &self.kube_apiserver_arg;
        let version = self.kubernetes_version.filter(|_| !flags.iter().any(|flag| flag.contains("emulated-version")));
        flags.iter().cloned().chain(version.map(|version| format!("emulated-version={version}"))).collect()
    }

    async fn options(&self, data_dir: DataDir, scheduler: kelson_scheduler::Config) -> Result<ServerOptions> {
        let recorded = RecordedIdentity::of(&data_dir);
        let advertise = self.advertised(&recorded).await;
        self.check_node_ip(&recorded, advertise)?;
        let mut disabled = self.disable.clone();
        disabled.sort();
        disabled.dedup();
        let name = self.name.clone().or(recorded.name).unwrap_or_else(|| kelson_install::host_name().to_lowercase());
        let flags = self.node.clone();
        let node_name = name.clone();
        let folder = data_dir.node();
        let node: NodeFactory = Arc::new(move || {
            let worker = flags.clone().worker(Some(&node_name), advertise, folder.clone());
            worker.context("this machine cannot be a node (--no-node runs the server without one)")
        });
        // A member needs no token, and its file may be gone.
        let join = if data_dir.is_member() { self.join_target().unwrap_or(None) } else { self.join_target()? };
        let mut options = ServerOptions {
            backups: self.backups.settings(&data_dir)?,
            data_dir,
            name,
            node: (!self.no_node).then_some(node),
            advertise,
            bind: self.bind_address,
            api_port: self.api_port,
            peer_port: self.peer_port,
            tls_sans: self.tls_san.iter().cloned().chain(self.node.node_ip.iter().map(IpAddr::to_string)).collect(),
            join,
            cluster_cidr: None,
            service_cidr: None,
            disabled,
            certificate_lifetime: self.certificate_lifetime,
            api: apiserver::api_settings(&self.api_flags(), SocketAddr::new(advertise, self.api_port))
                .context("--kube-apiserver-arg")?,
            controllers: standalone::controllers_config(&self.kube_controller_manager_arg)
                .context("--kube-controller-manager-arg")?,
            scheduler,
        };
        let names_issuer = |flag: &String| component_flags::value_of(flag, "service-account-issuer").is_some();
        if !self.kube_apiserver_arg.iter().any(names_issuer) {
            // The server derives it from the cluster's domain.
            options.api.config.authentication.service_account_issuers.clear();
        }
        Ok(options.with_ranges(&self.cluster_cidr, &self.service_cidr))
    }
}

/// Runs until a signal, or until a component fails.
pub async fn run(mut flags: ServerFlags, dir: DataDir) -> Result<()> {
    let stop = shutdown::token()?;
    umask::set_private();
    kelson_allocator::use_small_pages();
    component_flags::take_implied(&mut flags.kube_apiserver_arg).context("--kube-apiserver-arg")?;
    let has_controller_accounts =
        component_flags::take_switch(&mut flags.kube_controller_manager_arg, "use-service-account-credentials")
            .context("--kube-controller-manager-arg")?;
    let mut ports = MetricsPorts::default();
    ports.controllers =
        component_flags::take_port(&mut flags.kube_controller_manager_arg).context("--kube-controller-manager-arg")?;
    ports.scheduler = component_flags::take_port(&mut flags.kube_scheduler_arg).context("--kube-scheduler-arg")?;
    ports.store.port = flags.store_metrics_port;
    let mut founding = FoundingOptions::default();
    founding.cluster_domain = flags.cluster_domain.take();
    founding.token_algorithm = flags.service_account_algorithm;
    if flags.join.is_none() {
        let token = read_token(flags.token.as_deref(), flags.token_file.as_deref());
        let chosen = token.and_then(|token| token.map_or(Ok(()), |token| founding.set_preshared_token(&token)));
        // A member may still have the token with which it joined.
        if !dir.is_member() {
            chosen?;
        }
    }
    let scheduler = standalone::scheduler_config(&flags.kube_scheduler_arg).context("--kube-scheduler-arg")?;
    let Some(options) = stop.run_until_cancelled(flags.options(dir.clone(), scheduler.config)).await else {
        return Ok(());
    };
    let options = options?;
    let url = options.api_url();
    standalone::enable_server_profiling(
        &flags.kube_apiserver_arg,
        &flags.kube_controller_manager_arg,
        &flags.kube_scheduler_arg,
    )?;
    let version = kelson_install::version_options(
        flags.kubernetes_version,
        flags.kube_apiserver_arg,
        flags.kube_controller_manager_arg,
        flags.kube_scheduler_arg,
    )?;
    let version = version.with_scheduler_extensions(scheduler.extensions).with_metrics_ports(ports);
    let version = version.with_founding(founding).with_controller_accounts(has_controller_accounts != Some(false));
    let version = version.with_store_quota(flags.store_quota.unwrap_or(store_quota::DEFAULT_BYTES));
    kelson_server::run_with(options, version, stop, |_server, _tasks| {
        super::log::announce(&url, &dir.admin_kubeconfig());
        if let Err(error) = kelson_store::notify_ready() {
            tracing::warn!(%error, "the service manager cannot be notified");
        }
    })
    .await
}
