//! The parts of a node that can be switched off.

use crate::discovery::ClusterInfo;

/// How packets reach the pods of other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PodNetwork {
    /// By routes, for nodes in one network segment.
    #[default]
    Routes,
    /// In VXLAN, across routers and NAT.
    Vxlan,
    /// By the user's network plugin, which is configured in `/etc/cni/net.d`.
    External,
}

/// What a node runs beside kubelet and containerd. The default works in every cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeFeatures {
    pub network: PodNetwork,
    /// Whether NetworkPolicies are enforced. That needs the rights of [`AGENT_ROLE`](crate::AGENT_ROLE).
    pub network_policy: bool,
    /// Whether the node keeps the folders of local volumes.
    pub local_storage: bool,
    /// Whether kube-proxy runs.
    pub proxy: bool,
}

impl Default for NodeFeatures {
    fn default() -> NodeFeatures {
        NodeFeatures { network: PodNetwork::Routes, network_policy: false, local_storage: false, proxy: true }
    }
}

impl NodeFeatures {
    /// Those of `kelson server` without `--disable`.
    pub fn all() -> NodeFeatures {
        NodeFeatures::of(&ClusterInfo::default())
    }

    /// Those that a cluster has not switched off. Policies apply to Kelson's own bridge, so they go with the network.
    pub fn of(info: &ClusterInfo) -> NodeFeatures {
        NodeFeatures {
            network: match (info.has("network"), info.has("vxlan")) {
                (true, true) => PodNetwork::Vxlan,
                (true, false) => PodNetwork::Routes,
                (false, _) => PodNetwork::External,
            },
            network_policy: info.has("network") && info.has("network-policy"),
            local_storage: info.has("local-storage"),
            proxy: info.has("kube-proxy"),
        }
    }
}
