//! VM sizes, disks and prices: replaceable data files, and look-ups in them.
//!
//! The files in `data/` are compiled in. A folder with files of the same names replaces them one by one
//! ([`Catalogue::load`]). Prices are list prices in US dollars; each row names its public source.

mod decimal;
mod disk;
mod error;
mod location;
mod node;
mod price;
mod size;
mod table;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::LazyLock;

pub use disk::{Disk, DiskKind, DiskSku};
pub use error::CatalogueError;
pub use location::{Location, normalize_region};
pub use node::{Allocatable, NodeOptions, OsDisk, default_max_pods};
pub use price::{NanoUsd, VmPrice};
pub use size::{Os, VmSize};

use crate::error::{ArmError, ArmResult};
use error::unreadable;
use table::CsvTable;

/// Region whose disk prices are used where a region has none of its own.
pub const REFERENCE_REGION: &str = "westeurope";

/// Longest data file, in bytes.
const MAX_FILE: u64 = 64 << 20;

const SIZES: &str = "sizes.csv";
const PRICES: &str = "prices.csv";
const DISKS: &str = "disks.csv";
const RATIOS: &str = "ratios.csv";
const SERVICES: &str = "services.csv";

static EMBEDDED: LazyLock<Catalogue> = LazyLock::new(|| {
    Catalogue::from_files(|_| Err(std::io::ErrorKind::NotFound.into()))
        .unwrap_or_else(|error| panic!("embedded catalogue: {error}"))
});

fn embedded(file: &str) -> &'static [u8] {
    match file {
        SIZES => include_bytes!("../../data/sizes.csv"),
        PRICES => include_bytes!("../../data/prices.csv"),
        DISKS => include_bytes!("../../data/disks.csv"),
        RATIOS => include_bytes!("../../data/ratios.csv"),
        _ => include_bytes!("../../data/services.csv"),
    }
}

/// All sizes, disks and prices.
pub struct Catalogue {
    /// By name in lower case.
    sizes: BTreeMap<String, VmSize>,
    /// By size in lower case, region and operating system.
    prices: HashMap<(String, String, Os), VmPrice>,
    regions: BTreeSet<String>,
    /// The public regions and those with prices, by name.
    locations: BTreeMap<String, Location>,
    disks: Vec<Disk>,
    /// Prices per hour of what is billed besides VMs and disks.
    services: BTreeMap<String, NanoUsd>,
}

impl Catalogue {
    /// The catalogue that is compiled in.
    pub fn embedded() -> &'static Catalogue {
        &EMBEDDED
    }

    /// Reads `sizes.csv`, `prices.csv`, `disks.csv`, `ratios.csv` and `services.csv` from a folder; a missing file is
    /// the embedded one.
    ///
    /// # Errors
    /// The file, line and column of the first value that cannot be used.
    pub fn load(folder: &Path) -> Result<Catalogue, CatalogueError> {
        if !folder.is_dir() {
            return Err(unreadable(&folder.display().to_string(), None, "is not a folder".into()));
        }
        Catalogue::from_files(|name| {
            let path = folder.join(name);
            let is_too_long = std::fs::metadata(&path).is_ok_and(|metadata| metadata.len() > MAX_FILE);
            if is_too_long {
                return Err(std::io::Error::other(format!("longer than {} MiB", MAX_FILE >> 20)));
            }
            std::fs::read(&path)
        })
    }

    /// Reads the data files from anywhere. One that is not found is the embedded one.
    ///
    /// # Errors
    /// As [`Catalogue::load`].
    pub fn from_files(file: impl Fn(&str) -> std::io::Result<Vec<u8>>) -> Result<Catalogue, CatalogueError> {
        Catalogue::read(&file)
    }

    /// Not generic, so that it is compiled once.
    fn read(file: &dyn Fn(&str) -> std::io::Result<Vec<u8>>) -> Result<Catalogue, CatalogueError> {
        let content = |name: &'static str| match file(name) {
            Ok(content) => Ok(content),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(embedded(name).to_vec()),
            Err(error) => Err(unreadable(name, None, error.to_string())),
        };

        let mut sizes = size::read_sizes(&CsvTable::read(SIZES, &content(SIZES)?, size::SIZE_COLUMNS)?)?;
        let ratios = CsvTable::read(RATIOS, &content(RATIOS)?, size::RATIO_COLUMNS)?;
        size::add_ratios(&mut sizes, &ratios)?;
        let prices = content(PRICES)?;
        let is_embedded = prices == embedded(PRICES);
        let prices = price::read_prices(&CsvTable::read(PRICES, &prices, price::PRICE_COLUMNS)?, &sizes, is_embedded)?;

        let regions: BTreeSet<String> = prices.keys().map(|(_, region, _)| region.clone()).collect();
        let mut locations: BTreeMap<String, Location> = location::public().collect();
        for region in &regions {
            let display_name = locations.get(region).map_or(region, |known| &known.display_name).clone();
            locations.insert(region.clone(), Location { display_name, priced_as: region.clone() });
        }

        let disks = disk::read(&CsvTable::read(DISKS, &content(DISKS)?, disk::COLUMNS)?)?;
        let services =
            price::read_services(&CsvTable::read(SERVICES, &content(SERVICES)?, &["name", "usd_per_hour"])?)?;
        Ok(Catalogue { sizes, prices, regions, locations, disks, services })
    }

    /// Regions with prices, in alphabetical order.
    pub fn regions(&self) -> impl Iterator<Item = &str> {
        self.regions.iter().map(String::as_str)
    }

    /// All regions in which resources can be, in the order of their names.
    pub fn locations(&self) -> impl Iterator<Item = (&str, &Location)> {
        self.locations.iter().map(|(name, location)| (name.as_str(), location))
    }

    /// Refuses an unknown location for a resource of the type `kind`.
    pub(crate) fn check_location(&self, name: &str, kind: &str) -> ArmResult<()> {
        if self.locations.contains_key(name) {
            return Ok(());
        }
        let known: Vec<&str> = self.locations().map(|(name, _)| name).collect();
        let message = format!(
            "The provided location '{name}' is not available for resource type '{kind}'. List of available regions for \
             the resource type is '{}'.",
            known.join(",")
        );
        Err(ArmError::bad("LocationNotAvailableForResourceType", message))
    }

    fn priced_as(&self, region: &str) -> String {
        let region = normalize_region(region);
        self.locations.get(&region).map_or(region, |location| location.priced_as.clone())
    }

    /// The size with this name, in any letter case.
    pub fn size(&self, name: &str) -> Option<&VmSize> {
        self.sizes.get(&name.to_ascii_lowercase())
    }

    /// The size whose name is nearest to a mistyped one.
    pub fn closest_size(&self, name: &str) -> Option<&str> {
        let names = || self.sizes.values().map(|size| size.name.as_str());
        // Many sizes are one letter apart, so one that differs only in underscores comes first.
        let letters = name.replace('_', "");
        let same = names().find(|known| known.replace('_', "").eq_ignore_ascii_case(&letters));
        same.or_else(|| kelson_common::text::closest(name, names()))
    }

    /// All sizes, in the order of their names.
    pub fn all_sizes(&self) -> impl Iterator<Item = &VmSize> {
        self.sizes.values()
    }

    /// Sizes that a region offers: those with a Linux price there.
    pub fn sizes_in(&self, region: &str) -> impl Iterator<Item = &VmSize> {
        let region = self.priced_as(region);
        self.sizes.iter().filter_map(move |(name, size)| {
            self.prices.contains_key(&(name.clone(), region.clone(), Os::Linux)).then_some(size)
        })
    }

    /// Prices of a size in a region.
    pub fn price(&self, size: &str, region: &str, os: Os) -> Option<&VmPrice> {
        self.prices.get(&(size.to_ascii_lowercase(), self.priced_as(region), os))
    }

    /// The smallest disk of a kind that holds `gib`. Prices are those of [`REFERENCE_REGION`] where a region has none.
    pub fn disk(&self, kind: DiskKind, region: &str, gib: u32) -> Option<&Disk> {
        let region = normalize_region(region);
        let smallest = |region: &str| {
            let fitting =
                self.disks.iter().filter(|disk| disk.kind == kind && disk.region == region && disk.gib >= gib);
            fitting.min_by_key(|disk| disk.gib)
        };
        smallest(&region).or_else(|| smallest(REFERENCE_REGION))
    }

    /// Price per hour of a service: a control plane tier, a load balancer, a public address.
    pub fn service(&self, name: &str) -> Option<NanoUsd> {
        self.services.get(name).copied()
    }

    /// A disk by its tier (`P10`), with prices as in [`Catalogue::disk`].
    pub fn disk_tier(&self, tier: &str, region: &str) -> Option<&Disk> {
        let region = normalize_region(region);
        let find =
            |region: &str| self.disks.iter().find(|disk| disk.region == region && disk.tier.eq_ignore_ascii_case(tier));
        find(&region).or_else(|| find(REFERENCE_REGION))
    }
}

#[cfg(test)]
mod tests;
