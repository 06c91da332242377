//! What the parts of a running server share.

use std::sync::Arc;

use kelson_kube::{Gateway, User};
use kelson_node::discovery::ClusterInfo;
use kelson_raft::{Member, Node};
use kelson_wire::kube::{Client, Https, Transport};
use tokio::sync::watch;

use crate::VERSION;
use crate::backup::BackupHandle;
use crate::credentials::{Credentials, MASTERS};
use crate::health::TaskHealth;
use crate::key_management::applied::AppliedKeys;
use crate::keys::ClusterKeys;
use crate::kubernetes_version::{ComponentFeatures, FeaturesOfMinor};
use crate::monitoring::sources::ComponentMetrics;
use crate::options::ServerOptions;
use crate::records::Records;
use crate::stored_objects::StoredObjects;

/// Group of all authenticated users.
pub const AUTHENTICATED: &str = "system:authenticated";
/// Group of kubelets.
pub const NODES_GROUP: &str = "system:nodes";
/// Label of the nodes of servers.
pub const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// The user as which a server calls its own API.
const SERVER_USER: &str = "kelson:server";

/// A server whose store and API server are open.
pub struct ServerContext {
    pub options: Arc<ServerOptions>,
    pub node: Node,
    pub records: Records,
    pub credentials: watch::Receiver<Arc<Credentials>>,
    pub gateway: Gateway,
    pub objects: StoredObjects,
    pub account_keys: AppliedKeys,
    pub features: ComponentFeatures,
    pub features_of_minor: FeaturesOfMinor,
    pub backups: BackupHandle,
    pub health: TaskHealth,
    pub scheduler: kelson_scheduler::Settings,
    pub scheduler_metrics: Arc<kelson_scheduler::Metrics>,
    pub metrics: ComponentMetrics,
}

impl ServerContext {
    /// The keys that this server has on its disk.
    pub fn keys(&self) -> Arc<ClusterKeys> {
        self.credentials.borrow().keys.clone()
    }

    /// Calls in this process with all rights.
    pub fn transport(&self) -> Arc<dyn Transport> {
        self.gateway.transport(User::new(SERVER_USER, &[MASTERS, AUTHENTICATED]))
    }

    /// A client with [`ServerContext::transport`].
    pub fn admin(&self) -> Client {
        Client::new(self.transport(), "kelson-server")
    }

    /// Calls to the server at `url`, as an administrator.
    pub fn connect(&self, url: &str) -> anyhow::Result<Https> {
        let credentials = self.credentials.borrow().clone();
        credentials.connect(url)
    }

    /// What nodes learn about the cluster.
    pub fn info(&self) -> ClusterInfo {
        let keys = self.keys();
        let voters = self.node.members().into_iter().filter(|member| !member.is_learner);
        let mut servers: Vec<String> = voters.flat_map(|member| member.client_urls).collect();
        servers.sort();
        ClusterInfo {
            cluster_id: keys.cluster_id.clone(),
            servers,
            ca_bundle: keys.bundle(|set| &set.cluster),
            client_signer: keys.signers.cluster.certificate.clone(),
            kubelet_signer: keys.signers.kubelet.certificate.clone(),
            ca_generation: keys.ca_generation,
            cluster_cidr: keys.settings.cluster_cidr.clone(),
            service_cidr: keys.settings.service_cidr.clone(),
            cluster_dns: Some(keys.settings.service_address(10)),
            disabled: keys.settings.disabled.clone(),
            version: VERSION.into(),
            reserved_ports: vec![self.options.peer_port],
        }
    }
}

/// The name of a member in commands and messages. One that has never started has only its ID.
pub fn member_name(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}
