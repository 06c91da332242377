//! `Microsoft.Network`: virtual networks and public addresses.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct VirtualNetworkProperties {
    address_space: AddressSpace,
    subnets: List<Subnet>,
}

#[json_object]
pub struct Subnet {
    name: Value,
    properties: AddressSpace,
}

#[json_object]
pub struct AddressSpace {
    address_prefixes: List<String>,
    address_prefix: String,
}

#[json_object]
pub struct PublicIpAddressProperties {
    ip_address: Option<String>,
    dns_settings: PublicIpAddressDnsSettings,
}

#[json_object]
pub struct PublicIpAddressDnsSettings {
    domain_name_label: Option<String>,
    fqdn: String,
}
