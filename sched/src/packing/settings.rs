//! Settings of the plugin `GPUPacking`.

use crate::devices::objects::Device;

/// Settings of the plugin `GPUPacking` in one profile.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PackingSettings {
    pub weight: i64,
    /// Extended resources that are GPUs. `None` for those whose names end with `/gpu`.
    pub resources: Option<Vec<String>>,
    /// DRA drivers whose devices are GPUs. `None` for those whose names begin with `gpu.`.
    pub drivers: Option<Vec<String>>,
    /// New pods of one priority in a batch are placed largest first.
    pub sorts_batches: bool,
}

impl Default for PackingSettings {
    /// The weight is that of the two scores that the plugin replaces.
    fn default() -> PackingSettings {
        PackingSettings { weight: 2, resources: None, drivers: None, sorts_batches: true }
    }
}

impl PackingSettings {
    /// Name of the plugin.
    pub const PLUGIN: &str = "GPUPacking";

    /// Whether an extended resource counts GPUs.
    pub fn is_gpu_resource(&self, name: &str) -> bool {
        self.resources.as_ref().map_or(name.ends_with("/gpu"), |names| names.iter().any(|one| one == name))
    }

    /// Whether a device is a GPU. Partitions, which overlap through shared counters, are not.
    pub fn is_gpu_device(&self, driver: &str, device: &Device) -> bool {
        device.counters.is_empty()
            && self.drivers.as_ref().map_or(driver.starts_with("gpu."), |names| names.iter().any(|one| one == driver))
    }
}
