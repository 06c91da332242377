//! Configuration of a portal.

use std::path::PathBuf;
use std::sync::Arc;

use kelson_wire::kube::{Kubeconfig, Transport};
use tokio::sync::watch;

use crate::explain::Explain;
use crate::prices::Prices;

/// What a portal needs.
pub struct Config {
    /// Name of the cluster, in the header of each page.
    pub cluster: String,
    /// Where users with credentials of their own are signed in: server and certificate authority. The rest is not used.
    /// A portal of a region needs none.
    pub api: Kubeconfig,
    /// The region that the portal is for, in place of one cluster.
    pub region: Option<RegionAccess>,
    /// Why a pod is not placed, node by node. Without it the pages show the scheduler's events alone.
    pub explain: Option<Arc<dyn Explain>>,
    /// What VMs cost. Without it the pages show no costs.
    pub prices: Option<Arc<dyn Prices>>,
    /// Scripts and styles are read from this folder at each request. Only for work on them.
    pub assets: Option<PathBuf>,
}

/// The region of managed clusters that a portal is for.
#[derive(Clone)]
pub struct RegionAccess {
    /// Its Resource Manager API, which checks the token of each request.
    pub api: Arc<dyn Transport>,
    /// Changes with each of the region's records.
    pub changes: watch::Receiver<()>,
}
