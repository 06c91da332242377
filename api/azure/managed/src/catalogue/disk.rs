//! Managed disks: tiers with a price for the whole tier.

use super::error::CatalogueError;
use super::location::normalize_region;
use super::price::{NanoUsd, PRICE_DIGITS};
use super::table::CsvTable;

pub const COLUMNS: &[&str] = &["sku", "tier", "region", "unit", "size_gib", "iops", "throughput_mbps", "usd_per_month"];

/// Kind of a tiered disk. Premium SSD v2 and Ultra disks have no tiers and are not used for node pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum DiskKind {
    PremiumSsd,
    StandardSsd,
    StandardHdd,
}

/// Names of the kinds in the API (`Premium_LRS`).
pub struct DiskSku;

impl DiskSku {
    const NAMES: [(&'static str, DiskKind); 3] = [
        ("Premium_LRS", DiskKind::PremiumSsd),
        ("StandardSSD_LRS", DiskKind::StandardSsd),
        ("Standard_LRS", DiskKind::StandardHdd),
    ];

    /// The kind with this name, in any letter case.
    pub fn kind(name: &str) -> Option<DiskKind> {
        DiskSku::NAMES.into_iter().find_map(|(sku, kind)| sku.eq_ignore_ascii_case(name).then_some(kind))
    }

    /// The name of a kind.
    pub fn name(kind: DiskKind) -> &'static str {
        DiskSku::NAMES.into_iter().find_map(|(sku, named)| (named == kind).then_some(sku)).unwrap_or_default()
    }
}

/// One tier in one region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    pub kind: DiskKind,
    /// `P10`.
    pub tier: String,
    pub region: String,
    pub gib: u32,
    pub iops: u32,
    /// Megabytes per second.
    pub throughput: u32,
    /// For 730 hours of the whole tier, whatever is used of it.
    pub per_month: NanoUsd,
}

pub fn read(table: &CsvTable) -> Result<Vec<Disk>, CatalogueError> {
    let mut disks: Vec<Disk> = Vec::new();
    for record in table.records() {
        let sku = record.required("sku")?;
        // Disks that are billed by size and speed have no tier.
        let Some(kind) = DiskSku::kind(sku).filter(|_| record.text("unit") == "disk") else { continue };
        let number = |column| record.number(column)?.ok_or_else(|| record.error(column, "the value is missing"));
        let price = record.decimal("usd_per_month", PRICE_DIGITS)?;
        let disk = Disk {
            kind,
            tier: record.required("tier")?.into(),
            region: normalize_region(record.required("region")?),
            gib: number("size_gib")?,
            iops: number("iops")?,
            throughput: number("throughput_mbps")?,
            per_month: price.ok_or_else(|| record.error("usd_per_month", "the price is missing"))?,
        };
        if disks.iter().any(|other| other.region == disk.region && other.tier == disk.tier) {
            return Err(record.error("tier", format!("{} is there twice for this region", disk.tier)));
        }
        disks.push(disk);
    }
    Ok(disks)
}
