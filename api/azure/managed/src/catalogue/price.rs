//! Prices of VMs and services: the rows of `data/prices.csv` and `data/services.csv`.

use std::collections::{BTreeMap, HashMap};

use super::error::CatalogueError;
use super::normalize_region;
use super::size::{Os, VmSize};
use super::table::CsvTable;

/// Billionths of a US dollar: a price for an hour or a month.
pub type NanoUsd = i64;

pub const PRICE_COLUMNS: &[&str] = &[
    "name",
    "region",
    "os",
    "usd_per_hour",
    "spot_usd_per_hour",
    "reservation_1y_usd_per_hour",
    "reservation_3y_usd_per_hour",
];

/// Digits behind the decimal mark of a price.
pub const PRICE_DIGITS: u32 = 9;

/// Prices of one size in one region, per hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VmPrice {
    pub on_demand: NanoUsd,
    pub spot: Option<NanoUsd>,
    /// With a reservation for one year, whose whole term is paid.
    pub reserved_1y: Option<NanoUsd>,
    pub reserved_3y: Option<NanoUsd>,
}

/// `is_embedded`: the table may have more sizes than a user's own list of them.
pub fn read_prices(
    table: &CsvTable,
    sizes: &BTreeMap<String, VmSize>,
    is_embedded: bool,
) -> Result<HashMap<(String, String, Os), VmPrice>, CatalogueError> {
    let mut prices = HashMap::new();
    for record in table.records() {
        let name = record.required("name")?;
        if !sizes.contains_key(&name.to_ascii_lowercase()) {
            if is_embedded {
                continue;
            }
            return Err(record.error("name", format!("{name} is not in sizes.csv")));
        }
        let region = normalize_region(record.required("region")?);
        let os = record.required("os")?;
        let os = Os::parse(os).ok_or_else(|| record.error("os", format!("{os:?} is neither linux nor windows")))?;
        let price = |column| record.decimal(column, PRICE_DIGITS);
        let on_demand = price("usd_per_hour")?.ok_or_else(|| record.error("usd_per_hour", "the price is missing"))?;
        let price = VmPrice {
            on_demand,
            spot: price("spot_usd_per_hour")?,
            reserved_1y: price("reservation_1y_usd_per_hour")?,
            reserved_3y: price("reservation_3y_usd_per_hour")?,
        };
        if prices.insert((name.to_ascii_lowercase(), region, os), price).is_some() {
            return Err(record.error("name", format!("{name} is there twice for this region and system")));
        }
    }
    Ok(prices)
}

pub fn read_services(table: &CsvTable) -> Result<BTreeMap<String, NanoUsd>, CatalogueError> {
    let mut services = BTreeMap::new();
    for record in table.records() {
        let price = record.decimal("usd_per_hour", PRICE_DIGITS)?;
        let price = price.ok_or_else(|| record.error("usd_per_hour", "the price is missing"))?;
        services.insert(record.required("name")?.to_owned(), price);
    }
    Ok(services)
}
