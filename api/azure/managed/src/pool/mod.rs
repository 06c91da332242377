//! The node pools of AKS: their rules, and the names, images and labels of their nodes.

pub(crate) mod distro;
mod limits;
mod node;
mod rules;

pub use kelson_clusters::pool::{
    GATEWAY, NODE_SUBNET, NodePhase, NodeRegistration, NodeSpec, NodeTaint, NodeVm, POLICY_LABEL, PUBLIC_RANGE, Pool,
    PoolMachine, PoolOwner, PoolRecord, PowerState, REAL_LABEL, RealVm, RealVmPlan, SimulatedVm, SizeSpec,
    UpgradeSettings, parse_taint, share_of,
};
pub(crate) use kelson_clusters::pool::{INITIAL_TAINTS, labels, real};
pub(crate) use labels::is_label_name;
pub(crate) use limits::check_new_settings;
pub(crate) use node::{DISK_ZONE_LABEL, labeled_node};
pub use node::{latest_image, node_name, node_options, node_spec};
pub(crate) use rules::{PoolRules, complete_with};
pub use rules::{Surroundings, check_all, check_change, complete, target_version};

/// Size of pools that leave the choice to the service.
pub const DEFAULT_SIZE: &str = "Standard_D4ds_v5";
/// Key of the label and the taint of spot nodes.
pub const SPOT_KEY: &str = "kubernetes.azure.com/scalesetpriority";

pub(crate) const HOST_ENCRYPTION: &str = "enableEncryptionAtHost";

pub(crate) fn asks_for_host_encryption(pool: &Pool) -> bool {
    pool.rest.get(HOST_ENCRYPTION).is_some_and(|is_on| is_on == true)
}
