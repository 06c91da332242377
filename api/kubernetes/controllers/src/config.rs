//! Settings, with the names of kube-controller-manager's flags.

use std::collections::BTreeMap;
use std::time::Duration;

/// Certificate authority for CertificateSigningRequests.
#[derive(Clone)]
pub struct SigningAuthority {
    /// Certificate in PEM format.
    pub certificate_pem: String,
    /// Private key in PEM format: ECDSA with P-256 or P-384, or RSA.
    pub key_pem: String,
}

impl std::fmt::Debug for SigningAuthority {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The key is a secret.
        formatter.debug_struct("SigningAuthority").finish_non_exhaustive()
    }
}

/// Private key in PEM format. Its debug output does not contain the key.
#[derive(Clone)]
pub struct PrivateKeyPem(pub String);

impl std::fmt::Debug for PrivateKeyPem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PrivateKeyPem").finish_non_exhaustive()
    }
}

/// Settings of the controllers. The defaults are those of kube-controller-manager.
#[derive(Clone, Debug)]
pub struct Config {
    /// PEM certificate of the authority that signed the API server's certificate. It is published in the ConfigMap
    /// `kube-root-ca.crt`. If it is empty, the ConfigMap is not written.
    pub root_ca_pem: String,
    /// Time between two checks of node health.
    pub node_monitor_period: Duration,
    /// Time without a heartbeat after which a node is not ready.
    pub node_monitor_grace_period: Duration,
    /// Time without a first heartbeat after which a new node is not ready.
    pub node_startup_grace_period: Duration,
    /// Nodes per second and zone whose pods are evicted while most nodes of the zone are healthy.
    pub node_eviction_rate: f64,
    /// Nodes per second in a zone with many unhealthy nodes, if it has more than [`Config::large_cluster_size`] nodes.
    /// In smaller zones eviction stops.
    pub secondary_node_eviction_rate: f64,
    /// Share of unhealthy nodes from which a zone counts as disrupted.
    pub unhealthy_zone_threshold: f64,
    /// Number of nodes above which a zone counts as large.
    pub large_cluster_size: usize,
    /// Maximum number of finished pods to keep. The oldest ones are deleted.
    pub terminated_pod_gc_threshold: usize,
    /// Time between two runs of the pod garbage collector.
    pub pod_gc_period: Duration,
    /// Minimum time between two writes for one Service. Changes of its pods in the meantime are combined.
    pub endpoint_updates_batch_period: Duration,
    /// Time between two runs for one HorizontalPodAutoscaler.
    pub horizontal_pod_autoscaler_sync_period: Duration,
    /// Time for which a higher recommendation prevents the removal of pods.
    pub horizontal_pod_autoscaler_downscale_stabilization: Duration,
    /// Share by which a metric can differ from its target without an effect.
    pub horizontal_pod_autoscaler_tolerance: f64,
    /// Time after the start of a pod in which its CPU usage counts only while it is ready.
    pub horizontal_pod_autoscaler_cpu_initialization_period: Duration,
    /// Time after the start of a pod in which a change to not ready counts as part of the start.
    pub horizontal_pod_autoscaler_initial_readiness_delay: Duration,
    /// Authority that signs approved CertificateSigningRequests. Without it they stay without a certificate.
    pub cluster_signing: Option<SigningAuthority>,
    /// Maximum life of signed certificates.
    pub cluster_signing_duration: Duration,
    /// Whether serving certificates of kubelets are approved if they contain only addresses of their node. In
    /// kube-controller-manager an administrator approves them.
    pub approve_kubelet_serving: bool,
    /// Key for the tokens in Secrets of type `kubernetes.io/service-account-token`. Without it no tokens are added.
    pub service_account_key: Option<PrivateKeyPem>,
    /// Whether nodes without `spec.podCIDR` get a part of [`Config::cluster_cidrs`].
    pub allocate_node_cidrs: bool,
    /// Address ranges of all pods, at most one for each address family.
    pub cluster_cidrs: Vec<String>,
    /// Prefix length of the address range of a node, for IPv4 and IPv6.
    pub node_cidr_mask_sizes: (u8, u8),
    /// Address ranges of Services, separated by commas. No node gets a part of them.
    pub service_cidr: Option<String>,
    /// Whether a simulated CSI driver with the default storage class provides volumes. Only for simulated nodes.
    pub simulated_storage: bool,
    /// Provisioners of other storage classes that the simulated driver also serves, such as those of a cloud.
    pub simulated_provisioners: Vec<String>,
    /// Controllers to run, as in `--controllers`: `NAME`, `-NAME`, and `*` for all that are on by default. Unlike in
    /// kube-controller-manager, the default includes the two controllers of bootstrap tokens.
    pub controllers: Vec<String>,
    /// Number of workers by the name of a controller, where it is not the default.
    pub workers: BTreeMap<String, usize>,
    /// Authorities by signer name. They take the place of [`Config::cluster_signing`].
    pub signers: BTreeMap<String, SigningAuthority>,
    /// Time that a node must be missing before its pods are deleted. `None` for two periods, at most 40 s.
    pub pod_gc_quarantine: Option<Duration>,
    /// The feature gate PodDeletionCost: whether a ReplicaSet deletes pods with a lower cost first.
    pub pod_deletion_cost: bool,
    /// The feature gate JobManagedBy: whether Jobs that name another controller are left alone.
    pub job_managed_by: bool,
    /// The feature gate JobPodReplacementPolicy: whether Jobs follow that policy, and count their terminating pods.
    pub job_pod_replacement_policy: bool,
    /// The feature gate ClusterTrustBundle: whether [`Config::root_ca_pem`] is published as such an object.
    pub cluster_trust_bundle: bool,
    /// The feature gate PodCertificateRequest: whether these objects are deleted when they are old.
    pub pod_certificate_request: bool,
    /// The age at which that happens.
    pub pod_certificate_request_lifetime: Duration,
    /// The feature gate StorageVersionMigrator: whether StorageVersionMigrations are carried out.
    pub storage_version_migrator: bool,
    /// Delay after the first failed pod of a Job. It doubles with each further one.
    pub job_pod_failure_backoff: Duration,
    /// Longest such delay.
    pub job_max_pod_failure_backoff: Duration,
    /// Time after which the condition `DisruptionTarget` of a pod that was not deleted becomes false.
    pub stale_pod_disruption_timeout: Duration,
    /// Maximum number of endpoints in an EndpointSlice of a Service with a selector.
    pub max_endpoints_per_slice: usize,
    /// Maximum number of addresses with the same ports that are mirrored from an Endpoints object.
    pub mirroring_max_endpoints_per_subset: usize,
    /// Time between two counts for a ResourceQuota without changes.
    pub resource_quota_sync_period: Duration,
    /// Time without use after which a generated token Secret is invalidated, and after which it is then deleted.
    pub legacy_token_clean_up_period: Duration,
    /// Whether provisioners are asked for new volumes.
    pub dynamic_provisioning: bool,
    /// Whether a volume is detached from a lost node that may still have it mounted, after 6 minutes.
    pub force_detach_on_timeout: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            root_ca_pem: String::new(),
            node_monitor_period: Duration::from_secs(5),
            node_monitor_grace_period: Duration::from_secs(50),
            node_startup_grace_period: Duration::from_secs(60),
            node_eviction_rate: 0.1,
            secondary_node_eviction_rate: 0.01,
            unhealthy_zone_threshold: 0.55,
            large_cluster_size: 50,
            terminated_pod_gc_threshold: 12_500,
            pod_gc_period: Duration::from_secs(20),
            endpoint_updates_batch_period: Duration::from_millis(500),
            horizontal_pod_autoscaler_sync_period: Duration::from_secs(15),
            horizontal_pod_autoscaler_downscale_stabilization: Duration::from_secs(300),
            horizontal_pod_autoscaler_tolerance: 0.1,
            horizontal_pod_autoscaler_cpu_initialization_period: Duration::from_secs(300),
            horizontal_pod_autoscaler_initial_readiness_delay: Duration::from_secs(30),
            cluster_signing: None,
            cluster_signing_duration: Duration::from_secs(365 * 24 * 3600),
            approve_kubelet_serving: false,
            service_account_key: None,
            allocate_node_cidrs: false,
            cluster_cidrs: Vec::new(),
            node_cidr_mask_sizes: (24, 64),
            service_cidr: None,
            simulated_storage: false,
            simulated_provisioners: Vec::new(),
            controllers: ["*", "bootstrap-signer-controller", "token-cleaner-controller"].map(String::from).into(),
            workers: BTreeMap::new(),
            signers: BTreeMap::new(),
            pod_gc_quarantine: None,
            pod_deletion_cost: true,
            job_managed_by: true,
            job_pod_replacement_policy: true,
            cluster_trust_bundle: true,
            pod_certificate_request: true,
            pod_certificate_request_lifetime: Duration::from_secs(15 * 60),
            storage_version_migrator: true,
            job_pod_failure_backoff: Duration::from_secs(10),
            job_max_pod_failure_backoff: Duration::from_secs(600),
            stale_pod_disruption_timeout: Duration::from_secs(120),
            max_endpoints_per_slice: 100,
            mirroring_max_endpoints_per_subset: 1000,
            resource_quota_sync_period: Duration::from_secs(300),
            legacy_token_clean_up_period: Duration::from_secs(365 * 24 * 3600),
            dynamic_provisioning: true,
            force_detach_on_timeout: true,
        }
    }
}
