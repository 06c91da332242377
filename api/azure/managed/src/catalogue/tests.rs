use std::fs;

use super::*;

fn options(max_pods: u32, os: Os, minor: u32) -> NodeOptions {
    NodeOptions { max_pods, os, minor }
}

#[test]
fn the_embedded_files_answer_by_size_and_region() {
    let catalogue = Catalogue::embedded();
    let size = catalogue.size("standard_d4s_V5").unwrap();
    assert_eq!((size.name.as_str(), size.vcpus, size.memory_mib), ("Standard_D4s_v5", 4, 16 << 10));
    assert_eq!(size.ratio, Some(200));
    assert_eq!(catalogue.size("Standard_M8ms").unwrap().memory_mib, 224_000);
    let price = catalogue.price("Standard_D4s_v5", "East US", Os::Linux).unwrap();
    assert_eq!(price.on_demand, 192_000_000);
    assert!(catalogue.price("Standard_D4s_v5", "mars", Os::Linux).is_none());
    assert_eq!(catalogue.sizes_in("northeurope").count(), 687);
    assert_eq!(catalogue.price("Standard_D4s_v5", "East US 2", Os::Linux), Some(price));
    assert!(catalogue.locations().all(|(name, _)| catalogue.sizes_in(name).count() > 100));
    assert_eq!(catalogue.regions().count(), 5);
    assert_eq!(catalogue.closest_size("standard_d4sv5"), Some("Standard_D4s_v5"));
    assert_eq!(DiskSku::kind("premium_lrs").map(DiskSku::name), Some("Premium_LRS"));
}

#[test]
fn the_current_series_have_their_sizes_and_prices() {
    let catalogue = Catalogue::embedded();
    for (name, vcpus, memory_gib, arch, millis_an_hour) in [
        ("D2_v4", 2, 8, "amd64", 96),
        ("D4ads_v6", 4, 16, "amd64", 228),
        ("D16as_v7", 16, 64, "amd64", 726),
        ("D2ps_v6", 2, 8, "arm64", 70),
        ("E4ds_v6", 4, 32, "amd64", 328),
        ("E96as_v5", 96, 672, "amd64", 5424),
        ("F8als_v6", 8, 16, "amd64", 484),
        ("B2s_v2", 2, 8, "amd64", 83),
        ("ND96isr_H200_v5", 96, 1850, "amd64", 84_800),
    ] {
        let size = catalogue.size(&format!("Standard_{name}")).unwrap_or_else(|| panic!("{name} is missing"));
        assert_eq!((size.vcpus, size.memory_mib >> 10, size.arch.as_str()), (vcpus, memory_gib, arch), "{name}");
        let price = catalogue.price(&size.name, "westus2", Os::Linux).unwrap();
        assert_eq!(price.on_demand / 1_000_000, millis_an_hour, "{name}");
    }
}

#[test]
fn a_disk_is_the_smallest_tier_that_fits() {
    let catalogue = Catalogue::embedded();
    let tier = |gib| catalogue.disk(DiskKind::PremiumSsd, "westeurope", gib).map(|disk| disk.tier.as_str());
    assert_eq!((tier(128), tier(129), tier(32_767), tier(32_768)), (Some("P10"), Some("P15"), Some("P80"), None));
    let elsewhere = catalogue.disk(DiskKind::PremiumSsd, "eastus", 128).unwrap();
    assert_eq!((elsewhere.region.as_str(), elsewhere.per_month), ("westeurope", 21_680_000_000));
}

#[test]
fn reservations_are_the_published_ones() {
    let published = [(1, 60), (2, 100), (4, 140), (8, 180), (16, 260), (32, 420), (64, 740)];
    let mut size = Catalogue::embedded().size("Standard_D2s_v5").unwrap().clone();
    for (cores, reserved) in published {
        size.vcpus = cores;
        assert_eq!(size.allocatable(&options(30, Os::Linux, 34)).cpu_millis, u64::from(cores) * 1000 - reserved);
    }
    // 8 GiB: 20 x 30 + 50 is less than a quarter; with 110 pods a quarter is less.
    let memory = |max_pods, os, minor| size.allocatable(&options(max_pods, os, minor)).memory_mib;
    assert_eq!(memory(30, Os::Linux, 29), 8192 - 650 - 100);
    assert_eq!(memory(110, Os::Linux, 29), 8192 - 2048 - 100);
    assert_eq!(memory(30, Os::Windows, 29), 8192 - 650 - 100 - 2048);
    // 25 % of 4 GiB and 20 % of the next 4.
    assert_eq!(memory(30, Os::Linux, 28), 8192 - 1843 - 750);
}

#[test]
fn the_os_disk_follows_the_size() {
    let catalogue = Catalogue::embedded();
    let disk = |size: &str, gib, ephemeral| catalogue.size(size).unwrap().os_disk(catalogue, "eastus", gib, ephemeral);
    assert_eq!(disk("Standard_D4ds_v5", 0, None), Some(OsDisk::Ephemeral { gib: 150 }));
    let managed = |tier: &str, gib| Some(OsDisk::Managed { kind: DiskKind::PremiumSsd, tier: tier.into(), gib });
    assert_eq!(disk("Standard_D2ds_v5", 0, None), managed("P10", 128));
    assert_eq!(disk("Standard_D8s_v5", 0, None), managed("P15", 256));
    assert_eq!(disk("Standard_D96s_v5", 0, None), managed("P30", 1024));
    assert_eq!(disk("Standard_D4ds_v5", 200, None), managed("P15", 200));
    assert_eq!(disk("Standard_D4ds_v5", 200, Some(true)), None);
    assert_eq!(disk("Standard_D2ds_v5", 60, Some(true)), Some(OsDisk::Ephemeral { gib: 60 }));
}

#[test]
fn a_shorter_list_of_sizes_gets_the_embedded_prices() {
    let folder = tempfile::tempdir().unwrap();
    let sizes: Vec<&str> = std::str::from_utf8(embedded(SIZES)).unwrap().lines().take(4).collect();
    fs::write(folder.path().join(SIZES), sizes.join("\n")).unwrap();
    assert_eq!(Catalogue::load(folder.path()).unwrap().sizes_in("eastus").count(), 3);
}

/// Loads a folder whose `prices.csv` has this text.
fn with_prices(prices: impl AsRef<[u8]>) -> Result<Catalogue, CatalogueError> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(PRICES), prices).unwrap();
    Catalogue::load(folder.path())
}

#[test]
fn a_price_list_is_read_as_spreadsheets_save_it() {
    let plain = "name,region,os,usd_per_hour,spot_usd_per_hour,reservation_1y_usd_per_hour,reservation_3y_usd_per_hour\n\
                 Standard_D4s_v5,eastus,linux,0.5,0.125,,\n";
    let semicolons = plain.replace(',', ";").replace("0.", "0,");
    let utf16: Vec<u8> = [0xff, 0xfe].into_iter().chain(plain.encode_utf16().flat_map(u16::to_le_bytes)).collect();
    for text in [
        plain.as_bytes().to_vec(),
        format!("\u{feff}{}", plain.replace('\n', "\r\n")).into_bytes(),
        format!("Our prices,,,,,,\n\n{plain}\n,,,,,,\n").into_bytes(),
        plain.replace("eastus", "\"East US\"").replace("0.5,", " 0.50 ,").into_bytes(),
        plain.replace(',', "\t").into_bytes(),
        semicolons.into_bytes(),
        utf16,
    ] {
        let shown = String::from_utf8_lossy(&text).into_owned();
        let catalogue = with_prices(text).unwrap_or_else(|error| panic!("{error}\n{shown}"));
        let price = catalogue.price("Standard_D4s_v5", "eastus", Os::Linux).unwrap();
        assert_eq!((price.on_demand, price.spot), (500_000_000, Some(125_000_000)), "{shown}");
        assert_eq!(catalogue.sizes_in("eastus").count(), 1, "{shown}");
    }
}

#[test]
fn a_wrong_file_is_refused_with_line_and_column() {
    let header =
        "name,region,os,usd_per_hour,spot_usd_per_hour,reservation_1y_usd_per_hour,reservation_3y_usd_per_hour";
    let good = "Standard_D4s_v5,eastus,linux,0.5,,,";
    for (text, message) in [
        (
            format!("{header}\n{good}\nStandard_D4s_v5,eastus,windows,free,,,"),
            "prices.csv, line 3, column usd_per_hour: \"free\"",
        ),
        (format!("{header}\n{good}\n{good}"), "prices.csv, line 3, column name: Standard_D4s_v5 is there twice"),
        (
            format!("{header}\nStandard_X,eastus,linux,1,,,"),
            "prices.csv, line 2, column name: Standard_X is not in sizes.csv",
        ),
        (format!("{header}\n\"{good}"), "prices.csv, line 2: the quote that opens here"),
        (format!("{header}\n{good},9"), "prices.csv, line 2: 8 fields, but the header has 7"),
        (header.replace("os,", "") + "\n", "prices.csv, line 1: the column os is missing"),
        ("a,b\n1,2\n".into(), "prices.csv: no header line with the columns name, region"),
    ] {
        let error = with_prices(&text).err().unwrap_or_else(|| panic!("accepted: {text}")).to_string();
        assert!(error.starts_with(message), "{error}\nwanted: {message}");
    }
    let missing = Catalogue::load(std::path::Path::new("/nonexistent")).err().unwrap().to_string();
    assert!(missing.contains("is not a folder"), "{missing}");
}

#[test]
fn the_default_size_can_be_reserved_everywhere() {
    let catalogue = Catalogue::embedded();
    for (location, _) in catalogue.locations() {
        let price = catalogue.price(crate::pool::DEFAULT_SIZE, location, Os::Linux).unwrap();
        assert!(price.reserved_1y.is_some() && price.reserved_3y.is_some(), "{location}");
    }
}
