//! The cluster that an API model describes.

use std::collections::BTreeMap;

use super::addon::Addon;
use super::network::Network;
use super::pool::Pool;

/// The nodes of the control plane.
#[derive(Clone, Debug, PartialEq)]
pub struct ControlPlane {
    /// 1, 3 or 5.
    pub count: u32,
    pub vm_size: String,
    pub zones: Vec<String>,
}

/// A cluster as the model describes it, with aks-engine's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct Description {
    /// Name and first part of the address.
    pub dns_prefix: String,
    pub location: Option<String>,
    /// Release (`1.24`) or full version.
    pub version: String,
    pub control_plane: ControlPlane,
    pub pools: Vec<Pool>,
    pub network: Network,
    /// Flags by component: `kubelet`, `apiServer`, `controllerManager`, `scheduler`, `cloudControllerManager`.
    pub flags: BTreeMap<&'static str, BTreeMap<String, String>>,
    /// All add-ons with a state, those of the model and the defaults.
    pub addons: Vec<Addon>,
    pub tags: BTreeMap<String, String>,
    /// What is accepted and works differently, or not at all.
    pub notes: Vec<String>,
}
