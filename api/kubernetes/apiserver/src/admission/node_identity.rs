//! Keeps a kubelet from taking the name, the addresses or the pod range of another node, which NodeRestriction allows.
//! It runs with [`Config::exclusive_nodes`](crate::Config::exclusive_nodes).

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use kelson_common::cidr;
use kelson_objects::tree::Object;
use kelson_objects::tree::core::Node;
use kelson_tree::Value;

use super::Attributes;
use crate::auth::enrollment::JOINING_GROUP;
use crate::auth::node::node_of;
use crate::object::metadata_text;
use crate::status::ApiResult;

/// The label by which local volumes, and many pods, select one node.
const HOST_NAME: &str = "kubernetes.io/hostname";
/// Annotations with the node's `--external-ip`, and with the address of its NAT, which nodes can share.
const EXTERNAL_ADDRESS: &str = "kelson.dev/external-address";
const NAT_ADDRESS: &str = "kelson.dev/nat-address";

/// Checks a created or updated object in its final form.
///
/// # Errors
/// 403 for what belongs to another node, or could.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let request = attributes.request;
    let resource = attributes.resource();
    let refusal = if resource.is("", "nodes") && node_of(request.user).is_some() {
        check_kubelet(attributes, object).err()
    } else if resource.is("certificates.k8s.io", "certificatesigningrequests") {
        let why = "a join token gets a certificate only with the node's password: use `kelson node join`";
        request.user.is_in(JOINING_GROUP).then(|| why.into())
    } else {
        None
    };
    refusal.map_or(Ok(()), |why| Err(attributes.forbidden(object, why)))
}

fn check_kubelet(attributes: &Attributes<'_>, new: &Value) -> Result<(), String> {
    let old = attributes.old.unwrap_or(&Value::Null);
    check_own_fields(old, new)?;

    let peer = attributes.request.parts.extensions.get::<SocketAddr>().map(SocketAddr::ip);
    let added = added_addresses(old, new, peer);
    // A heartbeat reads no other Node.
    if added.is_empty() {
        return Ok(());
    }

    let core = &attributes.request.cluster.core;
    let allocated = &core.ip_addresses.storage;
    let is_of_service = |address: &&String| allocated.cache.contains(allocated.resource.key("", address).as_bytes());
    if let Some(address) = added.iter().find(is_of_service) {
        return Err(format!("a Service has the address {address}"));
    }

    let entries = core.nodes.storage.entries("");
    let others = entries.into_iter().filter(|entry| entry.name() != metadata_text(new, "name"));
    others.filter_map(|entry| entry.parse()).try_for_each(|other| check_unused(&added, &other))
}

fn check_own_fields(old: &Value, new: &Value) -> Result<(), String> {
    let name = metadata_text(new, "name");
    if !pod_ranges(new).is_subset(&pod_ranges(old)) {
        return Err(format!("node {name:?} is not allowed to choose its podCIDRs"));
    }

    let [label, before] = [new, old].map(|node| Node::of(node).metadata().labels().get(HOST_NAME));
    if label.is_some_and(|label| label != name) && label != before {
        return Err(format!("node {name:?} is not allowed to set the label {HOST_NAME} to another name than its own"));
    }
    Ok(())
}

/// What a node claims anew. The source address of its request proves an annotation: nodes behind one NAT have the same.
fn added_addresses(old: &Value, new: &Value, peer: Option<IpAddr>) -> BTreeSet<String> {
    let peer = peer.map(|peer| peer.to_canonical().to_string());
    let mut added = &reported(new) - &reported(old);
    for name in [EXTERNAL_ADDRESS, NAT_ADDRESS] {
        let address = annotated(new, name);
        if address != annotated(old, name) && address != peer {
            added.extend(address);
        }
    }
    added
}

fn check_unused(added: &BTreeSet<String>, other: &Value) -> Result<(), String> {
    let name = metadata_text(other, "name");
    let mut held = reported(other);
    held.extend(annotated(other, EXTERNAL_ADDRESS));
    held.insert(name.into());
    if let Some(address) = held.intersection(added).next() {
        return Err(format!("the node {name} has the address {address}; if it is gone, delete that Node"));
    }

    for range in pod_ranges(other).into_iter().filter_map(cidr::parse_sloppy) {
        let mut addresses = added.iter().filter_map(|address| address.parse::<IpAddr>().ok());
        if let Some(address) = addresses.find(|address| range.contains(address)) {
            return Err(format!("the address {address} is in the pod range {range} of the node {name}"));
        }
    }
    Ok(())
}

fn pod_ranges(node: &Value) -> BTreeSet<&str> {
    let spec = Node::of(node).spec();
    spec.pod_cidrs().iter().chain([spec.pod_cidr()]).filter(|range| !range.is_empty()).collect()
}

/// The one spelling of an address or a host name. Go's programs read `192.0.02.1` as an address.
fn canonical(text: &str) -> String {
    match cidr::parse_ip_sloppy(text) {
        Some(address) => address.to_canonical().to_string(),
        None => text.trim_end_matches('.').to_ascii_lowercase(),
    }
}

/// Addresses and host names of all types. A serving certificate can have any of them.
fn reported(node: &Value) -> BTreeSet<String> {
    let listed = node["status"]["addresses"].as_array().into_iter().flatten();
    listed.filter_map(|entry| entry["address"].as_str()).map(canonical).collect()
}

fn annotated(node: &Value, name: &str) -> Option<String> {
    Node::of(node).metadata().annotations().get(name).map(canonical)
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    fn node(name: &str, addresses: &[&str]) -> Value {
        let addresses: Vec<Value> = addresses.iter().map(|address| json!({"address": address})).collect();
        json!({"metadata": {"name": name}, "status": {"addresses": addresses}})
    }

    fn check_against_a(old: &Value, new: &Value, peer: Option<&str>) -> Result<(), String> {
        let mut other = node("a", &["192.0.2.1", "a"]);
        other["spec"] = json!({"podCIDRs": ["10.112.0.0/24"]});
        other["metadata"]["annotations"] = json!({EXTERNAL_ADDRESS: "198.51.100.1", NAT_ADDRESS: "203.0.113.1"});
        check_unused(&added_addresses(old, new, peer.map(|peer| peer.parse().unwrap())), &other)
    }

    #[test]
    fn a_node_gets_no_address_of_another_one_and_keeps_those_that_it_has() {
        let check = |old: &Value, new: &[&str]| check_against_a(old, &node("b", new), None);
        assert_eq!(check(&Value::Null, &["192.0.2.2", "192.0.2.3"]), Ok(()));
        let stored = node("b", &["192.0.2.2", "b"]);
        for taken in ["192.0.2.1", "::ffff:192.0.2.1", "192.0.02.1", "A.", "198.51.100.1"] {
            assert!(check(&stored, &["192.0.2.2", taken]).unwrap_err().starts_with("the node a has"), "{taken}");
        }
        assert!(check(&stored, &["10.112.0.7"]).unwrap_err().contains("pod range"));
        assert_eq!(check(&node("b", &["192.0.2.1"]), &["192.0.2.1", "b"]), Ok(()));
    }

    #[test]
    fn an_annotation_names_an_address_of_another_node_only_if_the_request_comes_from_there() {
        for name in [EXTERNAL_ADDRESS, NAT_ADDRESS] {
            let annotated = |address: &str| json!({"metadata": {"annotations": {name: address}}});
            for taken in ["192.0.2.1", "198.51.100.1", "10.112.0.7"] {
                assert!(check_against_a(&Value::Null, &annotated(taken), Some("192.0.2.2")).is_err(), "{taken}");
                assert_eq!(check_against_a(&Value::Null, &annotated(taken), Some(taken)), Ok(()));
                assert_eq!(check_against_a(&annotated(taken), &annotated(taken), None), Ok(()));
            }
            assert_eq!(check_against_a(&Value::Null, &annotated("203.0.113.1"), None), Ok(()));
        }
    }

    #[test]
    fn a_node_does_not_choose_its_pod_range() {
        let check = |old: &Value, spec: &Value| check_own_fields(old, &json!({"spec": spec})).is_ok();
        for spec in [json!({"podCIDRs": ["10.112.0.0/24"]}), json!({"podCIDR": "10.112.0.0/24"})] {
            assert!(!check(&Value::Null, &spec) && check(&json!({"spec": spec}), &spec));
        }
        assert!(check(&Value::Null, &json!({"podCIDR": "", "podCIDRs": []})));
    }
}
