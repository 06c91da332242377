//! Subsets of Endpoints objects, which `kubectl describe service` and old clients use.

use std::sync::Arc;

use super::routes::{address, families, ports, target};
use crate::view::{EndpointPort, EndpointSubset, Pod, Service, SubsetAddress, SubsetPort};

/// Maximum number of addresses per object. An annotation marks objects without the remaining addresses.
pub(super) const CAPACITY: usize = 1000;

/// Returns the subsets, and whether addresses were omitted.
pub(super) fn subsets(service: &Service, pods: &[Arc<Pod>]) -> (Vec<EndpointSubset>, bool) {
    struct Subset<'a> {
        ports: Vec<EndpointPort>,
        ready: Vec<&'a Pod>,
        not_ready: Vec<&'a Pod>,
    }
    let family = families(service).first().copied().unwrap_or("IPv4");
    let publish = service.spec.publish_not_ready_addresses;
    let mut subsets: Vec<Subset> = Vec::new();
    let mut ready_total = 0;
    let mut total = 0;
    for pod in pods.iter().filter(|pod| (publish || pod.deleted == 0) && address(pod, family).is_some()) {
        let ports = ports(service, pod);
        if ports.is_empty() && !service.spec.ports.is_empty() {
            continue;
        }
        let ready = publish || pod.ready;
        let at = subsets.iter().position(|subset| subset.ports == ports).unwrap_or_else(|| {
            subsets.push(Subset { ports, ready: Vec::new(), not_ready: Vec::new() });
            subsets.len() - 1
        });
        let list = if ready { &mut subsets[at].ready } else { &mut subsets[at].not_ready };
        list.push(pod);
        ready_total += usize::from(ready);
        total += 1;
    }
    let cut = total > CAPACITY;
    // Ready addresses have priority.
    let mut ready_room = CAPACITY;
    let mut other_room = CAPACITY.saturating_sub(ready_total);
    let mut out = Vec::new();
    for mut subset in subsets {
        take(&mut subset.ready, &mut ready_room);
        take(&mut subset.not_ready, &mut other_room);
        if subset.ready.is_empty() && subset.not_ready.is_empty() {
            continue;
        }
        let list = |pods: &[&Pod]| pods.iter().map(|pod| entry(service, pod, family)).collect();
        out.push(EndpointSubset {
            addresses: list(&subset.ready),
            not_ready_addresses: list(&subset.not_ready),
            ports: subset.ports.into_iter().map(port).collect(),
        });
    }
    (out, cut)
}

fn take(pods: &mut Vec<&Pod>, room: &mut usize) {
    pods.truncate(*room);
    *room -= pods.len();
}

fn port(port: EndpointPort) -> SubsetPort {
    let EndpointPort { name, protocol, port, app_protocol } = port;
    SubsetPort { app_protocol, name: Some(name).filter(|name| !name.is_empty()), port, protocol: Some(protocol) }
}

fn entry(service: &Service, pod: &Pod, family: &str) -> SubsetAddress {
    let is_named = !pod.hostname.is_empty() && **pod.subdomain == *service.metadata.name;
    SubsetAddress {
        hostname: is_named.then(|| pod.hostname.as_str().into()),
        ip: address(pod, family).map(Into::into),
        node_name: (!pod.node.is_empty()).then(|| pod.node.as_str().into()),
        target_ref: Some(target(pod)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::routes::tests::{pod, service};
    use super::*;
    use crate::view::{Endpoints, digest};

    #[test]
    fn ready_and_not_ready_are_apart() {
        let (subsets, cut) = subsets(&service(), &[pod(0, true), pod(1, false)]);
        assert!(!cut);
        let stored: Endpoints = serde_json::from_str(&json!({"subsets": subsets}).to_string()).unwrap();
        assert_eq!(stored.digest, digest(&subsets));
        let subsets = json!(subsets);
        assert_eq!(subsets[0]["addresses"][0]["ip"], "10.1.0.0");
        assert_eq!(subsets[0]["notReadyAddresses"][0]["targetRef"]["name"], "web-00001");
        assert_eq!(subsets[0]["ports"][0], json!({"name": "http", "port": 8080, "protocol": "TCP"}));
    }

    #[test]
    fn beyond_a_thousand_ready_ones_are_kept() {
        let pods: Vec<_> = (0..1500).map(|number| pod(number, number >= 600)).collect();
        let (subsets, cut) = subsets(&service(), &pods);
        assert!(cut);
        assert_eq!((subsets[0].addresses.len(), subsets[0].not_ready_addresses.len()), (900, 100));
    }
}
