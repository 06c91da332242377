//! The interface through which the portal reads list prices.

/// Billionths of a US dollar.
pub type NanoUsd = i64;

/// A VM size with its list prices for an hour with Linux.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VmSize {
    pub name: String,
    pub vcpus: u32,
    pub memory_mib: u64,
    pub gpus: u32,
    /// `amd64` or `arm64`.
    pub arch: String,
    pub on_demand: NanoUsd,
    pub spot: Option<NanoUsd>,
    /// With a reservation for one year, and for three.
    pub reserved_1y: Option<NanoUsd>,
    pub reserved_3y: Option<NanoUsd>,
}

/// A node, as far as its price depends on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeKind<'a> {
    pub size: &'a str,
    pub location: &'a str,
    pub is_windows: bool,
    pub is_spot: bool,
}

/// List prices of VMs and control planes.
pub trait Prices: Send + Sync {
    /// Names of the locations that have prices.
    fn locations(&self) -> Vec<String>;
    /// The sizes of a location.
    fn sizes(&self, location: &str) -> Vec<VmSize>;
    /// A node with its OS disk, for a month of 730 hours. `None` if there is no price.
    fn node(&self, kind: NodeKind) -> Option<NanoUsd>;
    /// A control plane for such a month, by tier: `Free`, `Standard`, `Premium`.
    fn control_plane(&self, tier: &str) -> Option<NanoUsd>;
}
