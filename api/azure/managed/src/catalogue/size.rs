//! VM sizes and their prices.

use std::collections::BTreeMap;

use super::error::CatalogueError;
use super::table::{CsvRecord, CsvTable};

pub const SIZE_COLUMNS: &[&str] = &[
    "name",
    "family",
    "vcpus",
    "memory_gib",
    "temp_disk_gib",
    "max_data_disks",
    "max_nics",
    "network_mbps",
    "accelerated_networking",
    "premium_storage",
    "ephemeral_os_disk",
    "gpus",
    "gpu_model",
    "arch",
    "zones",
    "generation",
];
pub const RATIO_COLUMNS: &[&str] = &["name", "ratio"];

/// Operating system of a VM: it decides on the price, and on what a node reserves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Os {
    #[default]
    Linux,
    Windows,
}

impl Os {
    /// `Linux` or `Windows`, in any letter case.
    pub fn parse(text: &str) -> Option<Os> {
        [("linux", Os::Linux), ("windows", Os::Windows)]
            .into_iter()
            .find_map(|(name, os)| text.eq_ignore_ascii_case(name).then_some(os))
    }
}

/// A VM size, as the public documentation lists it.
#[derive(Clone, Debug, PartialEq)]
pub struct VmSize {
    /// `Standard_D4s_v5`.
    pub name: String,
    /// Quota family; reservations with a ratio are flexible within it.
    pub family: String,
    pub vcpus: u32,
    pub memory_mib: u64,
    /// 0 where the size has no temporary disk, or where its documentation does not say.
    pub temp_disk_gib: u32,
    pub max_data_disks: u32,
    pub max_nics: u32,
    /// Megabits per second, where documented.
    pub network_mbps: Option<u32>,
    pub accelerated_networking: bool,
    pub premium_storage: bool,
    pub ephemeral_os_disk: bool,
    pub gpus: u32,
    pub gpu_model: String,
    /// `amd64` or `arm64`.
    pub arch: String,
    /// Whether the size can be placed in availability zones.
    pub zones: bool,
    /// `V1`, `V2` or `V1+V2`.
    pub generation: String,
    /// Weight within the family for reservations, in hundredths. A size without one matches only itself.
    pub ratio: Option<u32>,
}

pub fn read_sizes(table: &CsvTable) -> Result<BTreeMap<String, VmSize>, CatalogueError> {
    let mut sizes = BTreeMap::new();
    for record in table.records() {
        let size = read_size(&record)?;
        let name = size.name.clone();
        if sizes.insert(name.to_ascii_lowercase(), size).is_some() {
            return Err(record.error("name", format!("{name} is there twice")));
        }
    }
    Ok(sizes)
}

fn read_size(record: &CsvRecord) -> Result<VmSize, CatalogueError> {
    let count = |column| record.number(column).map(Option::unwrap_or_default);
    let positive = |column| match record.number(column)? {
        Some(number @ 1..) => Ok(number),
        _ => Err(record.error(column, "a number above 0 is needed")),
    };
    let hundredths = record.decimal("memory_gib", 2)?.filter(|memory| *memory > 0);
    let memory = hundredths.ok_or_else(|| record.error("memory_gib", "a number above 0 is needed"))?;
    let arch = record.required("arch")?;
    if !["amd64", "arm64"].contains(&arch) {
        return Err(record.error("arch", format!("{arch:?} is neither amd64 nor arm64")));
    }
    Ok(VmSize {
        name: record.required("name")?.into(),
        family: record.required("family")?.into(),
        vcpus: positive("vcpus")?,
        memory_mib: memory.unsigned_abs() * 1024 / 100,
        temp_disk_gib: count("temp_disk_gib")?,
        max_data_disks: count("max_data_disks")?,
        max_nics: count("max_nics")?,
        network_mbps: record.number("network_mbps")?,
        accelerated_networking: record.flag("accelerated_networking")?,
        premium_storage: record.flag("premium_storage")?,
        ephemeral_os_disk: record.flag("ephemeral_os_disk")?,
        gpus: count("gpus")?,
        gpu_model: record.text("gpu_model").into(),
        arch: arch.into(),
        zones: record.flag("zones")?,
        generation: record.text("generation").into(),
        ratio: None,
    })
}

/// Adds the weights of reservations. Names of sizes that the catalogue lacks are allowed: the list is a public one.
pub fn add_ratios(sizes: &mut BTreeMap<String, VmSize>, table: &CsvTable) -> Result<(), CatalogueError> {
    for record in table.records() {
        let name = record.required("name")?.to_ascii_lowercase();
        let ratio = record.decimal("ratio", 2)?.and_then(|ratio| u32::try_from(ratio).ok()).filter(|ratio| *ratio > 0);
        let ratio = ratio.ok_or_else(|| record.error("ratio", "a number above 0 is needed"))?;
        if let Some(size) = sizes.get_mut(&name) {
            size.ratio = Some(ratio);
        }
    }
    Ok(())
}
