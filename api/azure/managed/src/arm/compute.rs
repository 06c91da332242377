//! `Microsoft.Compute`: VM sizes, what each can do, and how many cores are in use.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::changes::lose_machines;
use super::query;
use super::request::{Reply, Request};
use crate::catalogue::{VmSize, normalize_region};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::region::{OperationKind, Region};

/// `GET .../providers/Microsoft.Compute/<path>`.
///
/// # Errors
/// 404 for any other path.
pub fn get(region: &Region, request: &Request, path: &[&str]) -> ArmResult<Reply> {
    match path {
        ["locations", location, "vmsizes"] => {
            Ok(Reply::list(region.catalogue.sizes_in(location).map(size_document).collect()))
        }
        ["locations", location, "usages"] => Ok(Reply::list(vec![usage(region, location)])),
        ["skus"] => {
            let filter = query::only_value(request, "location").map(|location| normalize_region(&location));
            // One entry stands for all locations with the same sizes: clients read the whole list and filter it.
            let mut alike: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (name, location) in region.catalogue.locations() {
                if filter.as_ref().is_none_or(|wanted| wanted == name) {
                    alike.entry(&location.priced_as).or_default().push(name);
                }
            }
            let skus = alike.iter().flat_map(|(priced_as, locations)| {
                region.catalogue.sizes_in(priced_as).map(move |size| sku_document(size, locations))
            });
            Ok(Reply::list(skus.collect()))
        }
        _ => super::generic::get(region, request),
    }
}

/// Takes a spot VM away, as the service does when it needs the capacity (`az vm simulate-eviction`). A pool that has to
/// keep a least number of nodes gets another one.
///
/// # Errors
/// If there is no such VM, or it is no spot VM.
pub async fn evict(region: &Region, group: &str, name: &str) -> ArmResult<Reply> {
    let mut clusters = region.clusters.list("").into_iter();
    let found = clusters.find_map(|(key, cluster)| {
        let is_here = cluster.node_resource_group().eq_ignore_ascii_case(group);
        let vm = region.vms(&cluster).into_iter().find(|vm| is_here && vm.name.eq_ignore_ascii_case(name))?;
        Some((key, cluster, vm))
    });
    let (key, cluster, vm) =
        found.ok_or_else(|| ArmError::no_resource("Microsoft.Compute/virtualMachines", name, group))?;
    if !cluster.pool(&vm.pool).is_some_and(|record| record.pool.is_spot()) {
        return Err(ArmError::not_allowed_now(format!("{name} is not a spot VM: it is never evicted.")));
    }
    let lose = |cluster: &mut Cluster| lose_machines(region, cluster, &vm.pool, &[&vm.name]);
    region.begin_on_pool(&key, &vm.pool, OperationKind::Autoscale, lose).await?;
    Ok(Reply::empty(204))
}

fn size_document(size: &VmSize) -> Value {
    json!({
        "name": size.name,
        "numberOfCores": size.vcpus,
        "memoryInMB": size.memory_mib,
        "maxDataDiskCount": size.max_data_disks,
        "osDiskSizeInMB": 1_047_552,
        "resourceDiskSizeInMB": size.temp_disk_gib * 1024,
    })
}

fn sku_document(size: &VmSize, locations: &[&str]) -> Value {
    let zones: &[&str] = if size.zones { &["1", "2", "3"] } else { &[] };
    let flag = |value: bool| if value { "True" } else { "False" }.to_owned();
    let capabilities = [
        ("vCPUs", size.vcpus.to_string()),
        ("MemoryGB", (f64::from(u32::try_from(size.memory_mib).unwrap_or(u32::MAX)) / 1024.0).to_string()),
        ("MaxDataDiskCount", size.max_data_disks.to_string()),
        ("MaxResourceVolumeMB", (size.temp_disk_gib * 1024).to_string()),
        ("CpuArchitectureType", if size.arch == "arm64" { "Arm64" } else { "x64" }.into()),
        ("GPUs", size.gpus.to_string()),
        ("PremiumIO", flag(size.premium_storage)),
        ("EphemeralOSDiskSupported", flag(size.ephemeral_os_disk)),
        ("AcceleratedNetworkingEnabled", flag(size.accelerated_networking)),
        ("HyperVGenerations", size.generation.replace('+', ",")),
    ];
    let (tier, short) = size.name.split_once('_').unwrap_or(("Standard", &size.name));
    json!({
        "resourceType": "virtualMachines",
        "name": size.name,
        "tier": tier,
        "size": short,
        "family": size.family,
        "locations": locations,
        "locationInfo": Vec::from_iter(locations.iter().map(|location| json!({"location": location, "zones": zones}))),
        "capabilities": capabilities.map(|(name, value)| json!({"name": name, "value": value})),
        "restrictions": [],
    })
}

fn usage(region: &Region, location: &str) -> Value {
    let clusters = region.clusters.list("");
    let here = clusters.iter().filter(|(_, cluster)| cluster.location == location);
    let used: u64 = here.map(|(_, cluster)| region.counted_cores(&**cluster)).sum();
    json!({
        "unit": "Count", "currentValue": used, "limit": region.config.core_quota,
        "name": {"value": "cores", "localizedValue": "Total Regional vCPUs"},
    })
}
