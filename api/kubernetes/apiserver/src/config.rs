//! What the composition root decides.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kelson_common::cidr::{IpNet, Ipv4Net};
use kelson_generic::audit_webhook::AuditWebhookConfig;
use kelson_generic::authorization::AuthorizationWebhookConfig;
use kelson_generic::config_file::ConfigFile;
use kelson_generic::election::LeadershipTimers;
use kelson_generic::metric_filter::MetricFilter;
use kelson_generic::storage::StoreOverride;
use kelson_kinds::features::FeatureGates;
use tokio_util::sync::CancellationToken;

use crate::KubeletClient;
use crate::audit::AuditConfig;
use crate::auth::{AuthenticationConfig, AuthorizationMode};
use crate::cluster_version::KubernetesVersion;
use crate::pki::Identity;
use crate::registry::{Resource, RuntimeConfig, Served, Storage, builtin, builtin_resources};

/// Groups that the node authorizer and admission read, also in versions without their stable resources.
const ALWAYS_CACHED: [&str; 2] = ["resource.k8s.io", "storage.k8s.io"];

/// Settings of a gateway. [`Config::default`] is what a cluster on one machine wants.
#[derive(Clone, Debug)]
pub struct Config {
    /// Kubernetes release that the gateway presents itself as: major, minor and patch number.
    pub version: (u32, u32, u32),
    /// The feature gates, and the version that is emulated.
    pub features: FeatureGates,
    /// The stable APIs that are withheld from clients, and the beta APIs that are served.
    pub runtime_config: RuntimeConfig,
    /// Prefix of the keys of all objects in the store.
    pub store_prefix: String,
    /// Other stores for single resources.
    pub store_overrides: Vec<StoreOverride>,
    /// Whether all Secrets and ConfigMaps are stored as protobuf. Those with over 1 MiB of JSON always are.
    pub data_as_protobuf: bool,
    /// An EncryptionConfiguration: the objects that are encrypted in the store, and the keys.
    pub encryption: Option<ConfigFile>,
    /// Where clients inside the cluster reach the gateway: its endpoint of the `kubernetes` Service.
    pub advertise: SocketAddr,
    /// First address of the range that Services get their addresses from.
    pub service_network: Ipv4Addr,
    /// Length of that range's prefix, in bits; at most 30.
    pub service_prefix: u8,
    /// Ranges in place of that one, for IPv6: one, or one of each family. The first has the default family.
    pub service_cidrs: Vec<IpNet>,
    /// First and last port of the range for `NodePort` Services.
    pub node_ports: (u16, u16),
    /// How long Events are kept; whole seconds.
    pub event_ttl: Duration,
    /// Whether FlowSchemas and priority levels divide the sum of the next two numbers among the clients. If not, and
    /// for clients in this process, each number holds by itself.
    pub priority_and_fairness: bool,
    /// Reads that may run at a time; watches and logs do not count.
    pub max_reads: usize,
    /// Writes that may run at a time.
    pub max_writes: usize,
    /// Requests that may wait for one of these places; those beyond get 429 at once, these after a quarter of
    /// [`Config::request_timeout`].
    pub max_waiting: usize,
    /// Largest request body, in bytes.
    pub max_body: usize,
    /// A request that takes longer gets 504; watches and logs have no such bound.
    pub request_timeout: Duration,
    /// A watch without `timeoutSeconds` ends after this long, or up to twice as long. No watch lasts more than a week.
    pub min_watch_timeout: Duration,
    /// How long open connections may take to end at shutdown before they are cut.
    pub shutdown_grace: Duration,
    /// Time at shutdown in which requests are still served while `/readyz` fails, so that load balancers notice.
    pub shutdown_delay: Duration,
    /// Header `Strict-Transport-Security` of all responses.
    pub strict_transport_security: Option<http::HeaderValue>,
    /// Whether containers may be privileged.
    pub allows_privileged: bool,
    /// Interval at which the gateway renews its endpoint and restores missing system namespaces and the `kubernetes`
    /// Service.
    pub keep_interval: Duration,
    /// How often the store's history is compacted, up to the state of one interval before; zero: never.
    pub compaction_interval: Duration,
    /// Whether a list at the resource version 0 gets whatever the cache has, in one page. If not, it is a current one.
    pub lists_any_version: bool,
    /// Host name for the identity Lease of this server in `kube-system`. Without one there is no such Lease.
    pub identity_host: Option<String>,
    /// For the feature CoordinatedLeaderElection.
    pub leadership_timers: LeadershipTimers,
    /// Interval of bookmarks on watches that ask for them.
    pub bookmark_interval: Duration,
    /// Admission plugins beside the default ones, by their names in kube-apiserver.
    pub enabled_admission_plugins: Vec<String>,
    /// Default admission plugins that do not run.
    pub disabled_admission_plugins: Vec<String>,
    /// An AdmissionConfiguration: the settings of admission plugins. It is never followed.
    pub admission: Option<ConfigFile>,
    /// Seconds that a pod without a toleration of its own stays on a node that is not ready.
    pub not_ready_toleration_seconds: i64,
    /// Seconds that a pod without a toleration of its own stays on an unreachable node.
    pub unreachable_toleration_seconds: i64,
    /// How kubelets are called when logs are asked for; without it there are no logs.
    pub kubelet_client: Option<KubeletClient>,
    /// The types of a node's addresses at which its kubelet is called, in order of preference.
    pub kubelet_address_types: Vec<String>,
    /// For kubelets that start after the API server, at new addresses: calls to kubelets wait until this is cancelled.
    pub kubelets_started: Option<CancellationToken>,
    /// How users are authenticated.
    pub authentication: AuthenticationConfig,
    /// Authorizers, in the order in which they are asked.
    pub authorization_modes: Vec<AuthorizationMode>,
    /// The server of [`AuthorizationMode::Webhook`].
    pub authorization_webhook: Option<AuthorizationWebhookConfig>,
    /// An AuthorizationConfiguration, in place of the last two settings.
    pub authorization_file: Option<ConfigFile>,
    /// The lines of the policy file of [`AuthorizationMode::Abac`].
    pub authorization_policy: Option<String>,
    /// Whether Kelson's own controllers and simulated nodes have roles and a priority level from the start.
    pub component_roles: bool,
    /// The log of what users do, if there is one.
    pub audit: Option<AuditConfig>,
    /// Whether a request fails if its first event cannot be written to that log.
    pub is_audit_log_strict: bool,
    /// A server that gets the audit events.
    pub audit_webhook: Option<AuditWebhookConfig>,
    /// An EgressSelectorConfiguration: proxies for the connections of the API server. It is never followed.
    pub egress_selector: Option<ConfigFile>,
    /// Limits on what `/metrics` shows.
    pub metric_filter: MetricFilter,
    /// The flags that `/flagz` shows.
    pub flags: BTreeMap<String, String>,
    /// Whether ports of pods are reached through `portForward` of their kubelets: for servers without a route to the
    /// pod network, and for simulated nodes.
    pub pods_through_kubelets: bool,
    /// Whether kubelets are kept from choosing pod ranges and from taking the addresses of other nodes, and the tokens
    /// of `kelson node token` from requesting certificates. The embedding server then issues a node's first one.
    pub exclusive_nodes: bool,
    /// Whether this server has `metrics.k8s.io` itself, with the figures of the kubelets. An APIService for another
    /// server replaces it.
    pub resource_metrics: bool,
    /// Client certificate towards aggregated API servers (`--proxy-client-cert-file`, `--proxy-client-key-file`).
    pub proxy_client: Option<Identity>,
    /// CA of client certificates, PEM (`--client-ca-file`): aggregated API servers accept the same ones.
    pub client_ca: String,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            version: KubernetesVersion::NEWEST.numbers(),
            features: FeatureGates::DEFAULT,
            runtime_config: RuntimeConfig::default(),
            store_prefix: "/registry".into(),
            store_overrides: Vec::new(),
            data_as_protobuf: false,
            encryption: None,
            advertise: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6443),
            service_network: Ipv4Addr::new(10, 96, 0, 0),
            service_prefix: 12,
            service_cidrs: Vec::new(),
            node_ports: (30_000, 32_767),
            event_ttl: Duration::from_secs(3600),
            priority_and_fairness: true,
            max_reads: 400,
            max_writes: 200,
            max_waiting: 4_000,
            max_body: 3 << 20,
            request_timeout: Duration::from_secs(60),
            min_watch_timeout: Duration::from_secs(1800),
            shutdown_grace: Duration::from_secs(5),
            shutdown_delay: Duration::ZERO,
            strict_transport_security: None,
            allows_privileged: true,
            keep_interval: Duration::from_secs(10),
            compaction_interval: Duration::from_secs(300),
            lists_any_version: true,
            identity_host: None,
            leadership_timers: LeadershipTimers::default(),
            bookmark_interval: Duration::from_secs(60),
            enabled_admission_plugins: Vec::new(),
            disabled_admission_plugins: Vec::new(),
            admission: None,
            not_ready_toleration_seconds: 300,
            unreachable_toleration_seconds: 300,
            kubelet_client: None,
            kubelet_address_types: ["InternalIP", "Hostname", "InternalDNS", "ExternalDNS", "ExternalIP"]
                .map(String::from)
                .into(),
            kubelets_started: None,
            authentication: AuthenticationConfig::default(),
            authorization_modes: vec![AuthorizationMode::Node, AuthorizationMode::Rbac],
            authorization_webhook: None,
            authorization_file: None,
            authorization_policy: None,
            component_roles: false,
            audit: None,
            is_audit_log_strict: false,
            audit_webhook: None,
            egress_selector: None,
            metric_filter: MetricFilter::default(),
            flags: BTreeMap::new(),
            pods_through_kubelets: false,
            exclusive_nodes: false,
            resource_metrics: false,
            proxy_client: None,
            client_ca: String::new(),
        }
    }
}

impl Config {
    /// For a cluster without controllers, as in tests and benchmarks: no plugin runs that depends on one. (The account
    /// of a pod and the taint of a new node are such things.)
    pub fn without_controllers() -> Config {
        let disabled = ["ServiceAccount", "TaintNodesByCondition"].map(String::from);
        Config { disabled_admission_plugins: disabled.into(), ..Config::default() }
    }

    /// Group, version and plural name of each built-in resource that a gateway with these settings serves.
    pub fn builtin_resources(&self) -> Vec<[String; 3]> {
        let served = self.resources(Storage::none);
        let enabled = served.iter().filter(|one| !one.is_disabled).map(|one| &one.resource);
        enabled.map(|one| [&one.group, &one.version, &one.plural].map(String::clone)).collect()
    }

    /// The built-in resources, also the disabled ones. `start` makes the storage of each.
    pub(crate) fn resources(&self, start: impl FnMut(&Arc<Resource>) -> Arc<Storage>) -> Vec<Arc<Served>> {
        let is_released = |resource: &Resource| resource.strategy.exists_in(self.version.1);
        // An emulated version also has the beta versions that were removed since.
        let is_emulated = self.features.emulated_minor() < self.version.1;
        let is_enabled = |resource: &Resource| {
            (is_emulated || is_released(resource)) && self.runtime_config.serves(resource, &self.features)
        };
        // A disabled resource gets a cache if the gateway may read it, or if it stores another version's objects.
        let exists = |resource: &Resource| {
            let is_read = is_released(resource) || ALWAYS_CACHED.contains(&resource.group.as_str());
            let mut versions = builtin().iter().filter(|other| other.is_stored_as(resource));
            is_enabled(resource)
                || is_read && resource.strategy.beta.is_none()
                || versions.any(|other| is_enabled(&other.resource))
        };
        let all = builtin_resources(self.features.emulated_minor(), exists, start).into_iter();
        all.map(|served| if is_enabled(&served.resource) { served } else { served.disabled() }).collect()
    }

    /// These settings with other ranges of Service addresses: one, or one of each family.
    #[must_use]
    pub fn with_service_ranges(self, ranges: &[IpNet]) -> Config {
        match ranges {
            [IpNet::V4(range)] => {
                let service_network = range.addr();
                Config { service_network, service_prefix: range.prefix_len(), service_cidrs: Vec::new(), ..self }
            }
            _ => Config { service_cidrs: ranges.to_vec(), ..self },
        }
    }

    /// The ranges of the default ServiceCIDR. There is at least one, and the first has the default family.
    pub fn service_ranges(&self) -> Vec<IpNet> {
        if !self.service_cidrs.is_empty() {
            return self.service_cidrs.iter().map(IpNet::trunc).collect();
        }
        vec![Ipv4Net::new_assert(self.service_network, self.service_prefix.min(30)).trunc().into()]
    }

    /// The address of the `kubernetes` Service: the first one of the first range.
    pub fn kubernetes_service_ip(&self) -> IpAddr {
        match self.service_ranges()[0].network() {
            IpAddr::V4(network) => IpAddr::V4((u32::from(network) | 1).into()),
            IpAddr::V6(network) => IpAddr::V6((u128::from(network) | 1).into()),
        }
    }

    /// The first address of [`Config::service_network`].
    pub fn first_service_ip(&self) -> Ipv4Addr {
        (u32::from(Ipv4Net::new_assert(self.service_network, self.service_prefix.min(30)).network()) | 1).into()
    }
}
