//! LoadBalancer Services on the addresses of nodes.
//!
//! kube-proxy passes packets for the addresses in a Service's status on to its endpoints. Those of nodes arrive there
//! without further help, so this controller only chooses them. A port belongs to one Service in each of its families.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kelson_node::addresses::IpFamily;
use kelson_node::changes::Changes;
use kelson_node::discovery::ClusterInfo;
use kelson_node::objects::{EXTERNAL_ADDRESS, LISTENING_PORTS, NAT_ADDRESS, NodeView, VXLAN_PORT};
use kelson_objects::core::ServiceStatus;
use kelson_objects::json_view;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::{Client, Gvr, ObjectMeta, PatchKind, Recorder};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::host_ports::Pod;
use crate::warnings::Warnings;

const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SERVICE_LABEL: &str = "kubernetes.io/service-name";
/// TCP ports of every node: SSH, kubelet and kube-proxy.
const NODE_PORTS: [u16; 3] = [22, 10_250, 10_256];
const RETRY: Duration = Duration::from_secs(1);
const IDLE: Duration = Duration::from_secs(600);

kelson_node::keyed_views!(Service, EndpointSlice);

#[json_view]
struct Service {
    metadata: ObjectMeta,
    spec: ServiceSpec,
    status: ServiceStatus,
}

#[json_view]
struct ServiceSpec {
    r#type: String,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Vec<String>,
    load_balancer_class: Option<String>,
    #[serde(rename = "loadBalancerIP")]
    load_balancer_ip: String,
    external_traffic_policy: String,
    ports: Vec<ServicePort>,
    selector: StringMap,
}

#[json_view]
struct ServicePort {
    protocol: String,
    port: u16,
}

#[json_view]
struct EndpointSlice {
    metadata: ObjectMeta,
    endpoints: Vec<Endpoint>,
}

#[json_view]
struct Endpoint {
    addresses: Vec<String>,
    node_name: String,
    conditions: EndpointConditions,
}

#[json_view]
struct EndpointConditions {
    ready: Option<bool>,
}

impl Service {
    /// One with a class belongs to another controller.
    fn is_served(&self) -> bool {
        self.spec.r#type == "LoadBalancer" && self.spec.load_balancer_class.is_none()
    }

    /// Those of its cluster IPs, the primary one first. kube-proxy serves no other.
    fn families(&self) -> Vec<IpFamily> {
        self.spec.cluster_ips.iter().filter_map(|ip| ip.parse().ok()).map(IpFamily::of).collect()
    }

    fn selects(&self, pod: &ObjectMeta) -> bool {
        let selector = &self.spec.selector;
        pod.namespace == self.metadata.namespace
            && !selector.is_empty()
            && selector.iter().all(|(key, value)| pod.labels.get(key) == Some(value))
    }

    fn addresses(&self) -> Vec<IpAddr> {
        self.status.load_balancer().ingress().iter().filter_map(|one| one.ip().parse().ok()).collect()
    }
}

impl EndpointSlice {
    fn service(&self) -> Option<String> {
        Some(format!("{}/{}", self.metadata.namespace, self.metadata.labels.get(SERVICE_LABEL)?))
    }
}

/// A use of a port, on one address or on all.
struct Holder {
    name: String,
    address: Option<IpAddr>,
    families: Vec<IpFamily>,
}

/// For each node, by its name: the addresses that Services can have on it, the public one first.
///
/// Admission refuses an address that is in use, but not one that comes into use later or that an earlier release has
/// stored. So those of pods and Services are left out, and an `--external-ip` that is the own address of another node.
fn usable_addresses(nodes: &[Arc<NodeView>], cluster_ips: &HashSet<IpAddr>) -> HashMap<Arc<str>, Vec<IpAddr>> {
    let ranges: Vec<_> = nodes.iter().flat_map(|node| node.pod_ranges()).collect();
    let internal: HashSet<IpAddr> = nodes.iter().flat_map(|node| node.addresses()).collect();
    let is_free = |address: &IpAddr| {
        let is_of_pod = ranges.iter().any(|range| range.contains(address));
        !is_of_pod && !cluster_ips.contains(address)
    };

    let of_node = |node: &NodeView| -> Vec<IpAddr> {
        let external = node.annotation(EXTERNAL_ADDRESS).filter(|address: &IpAddr| !internal.contains(address));
        external.into_iter().chain(node.addresses()).filter(is_free).collect()
    };
    nodes.iter().filter(|node| node.is_real()).map(|node| (node.metadata.name.clone(), of_node(node))).collect()
}

/// Whether a Service would take the traffic of a program on a node. It keeps an address that it already has, and the
/// program may be its own pod.
fn would_displace(
    service: &Service,
    ports: &[String],
    slices: &[Arc<EndpointSlice>],
    node: &NodeView,
    pods: &[Arc<Pod>],
) -> bool {
    let listening = node.metadata.annotations.get(LISTENING_PORTS).into_iter().flat_map(|list| list.split(','));
    let others = pods.iter().filter(|pod| pod.runs_on(&node.metadata.name) && !service.selects(&pod.metadata));
    let mut taken = listening.map(String::from).chain(others.flat_map(|pod| pod.host_ports()));
    let backends = slices.iter().flat_map(|slice| &slice.endpoints).flat_map(|endpoint| &endpoint.addresses);
    let mut used = backends.filter_map(|address| address.parse::<IpAddr>().ok()).chain(service.addresses());
    taken.any(|port| ports.contains(&port)) && !used.any(|address| node.addresses().any(|own| own == address))
}

/// Hands out ports and addresses, in the order of the requests.
struct Allocator {
    /// Those with a public address first, and those behind a NAT last.
    nodes: Vec<Arc<NodeView>>,
    addresses: HashMap<Arc<str>, Vec<IpAddr>>,
    /// By `PORT/PROTOCOL`.
    holders: HashMap<String, Vec<Holder>>,
    /// The pods with host ports.
    pods: Vec<Arc<Pod>>,
}

impl Allocator {
    fn new(mut nodes: Vec<Arc<NodeView>>, info: &ClusterInfo, cluster_ips: &HashSet<IpAddr>) -> Allocator {
        let addresses = usable_addresses(&nodes, cluster_ips);
        let api = info.servers.iter().filter_map(|url| Some(url.parse::<http::Uri>().ok()?.port_u16().unwrap_or(443)));
        let tcp = api.chain(NODE_PORTS).chain(info.reserved_ports.iter().copied()).map(|port| format!("{port}/TCP"));
        let udp = nodes.iter().filter_map(|node| node.annotation::<u16>(VXLAN_PORT)).map(|port| format!("{port}/UDP"));
        let reserved = |port| {
            (port, vec![Holder { name: "the nodes themselves".into(), address: None, families: IpFamily::BOTH.into() }])
        };
        let holders = tcp.chain(udp).map(reserved).collect();
        nodes.retain(|node| {
            node.is_real() && node.not_ready().is_none() && !node.metadata.labels.contains_key(EXCLUDED)
        });
        nodes.sort_by_key(|node| {
            let has = |name| node.metadata.annotations.contains_key(name);
            (!has(EXTERNAL_ADDRESS), has(NAT_ADDRESS), node.metadata.name.clone())
        });
        Allocator { nodes, addresses, holders, pods: Vec::new() }
    }

    /// The addresses of a Service, or why it gets none.
    fn allocate(&mut self, service: &Service, slices: &[Arc<EndpointSlice>]) -> Result<Vec<IpAddr>, String> {
        let spec = &service.spec;
        let requested = Some(&spec.load_balancer_ip).filter(|text| !text.is_empty());
        let requested =
            requested.map(|text| text.parse().map_err(|_| format!("loadBalancerIP {text:?} is not an address")));
        let requested: Option<IpAddr> = requested.transpose()?;
        let ports: Vec<String> = spec.ports.iter().map(|port| format!("{}/{}", port.port, port.protocol)).collect();
        let families = service.families();
        if let Some(wanted) = requested.filter(|wanted| !families.contains(&IpFamily::of(*wanted))) {
            return Err(format!("loadBalancerIP {wanted} is in none of the Service's ipFamilies"));
        }
        // All addresses of a node lead to the same ports.
        let of_node = |node: &NodeView| self.addresses.get(&node.metadata.name).into_iter().flatten().copied();
        let is_requested = |node: &NodeView| requested.is_none_or(|wanted| of_node(node).any(|own| own == wanted));
        let nodes: Vec<&NodeView> = self.nodes.iter().map(|node| &**node).filter(|node| is_requested(node)).collect();
        let address = match (requested, nodes.first()) {
            (Some(wanted), None) => return Err(format!("loadBalancerIP {wanted} is not the address of a Ready node")),
            (Some(_), Some(node)) => node.address(),
            (None, _) => None,
        };
        for port in &ports {
            let overlaps = |holder: &&Holder| {
                holder.families.iter().any(|family| families.contains(family))
                    && holder.address.zip(address).is_none_or(|(one, other)| one == other)
            };
            if let Some(holder) = self.holders.get(port).into_iter().flatten().find(overlaps) {
                return Err(format!("port {port} is in use by {}; choose another one", holder.name));
            }
        }
        let (occupied, nodes): (Vec<&NodeView>, Vec<&NodeView>) =
            nodes.into_iter().partition(|node| would_displace(service, &ports, slices, node, &self.pods));
        if let Some(node) = occupied.first().filter(|_| nodes.is_empty()) {
            let name = &node.metadata.name;
            let ports = ports.join(" or ");
            return Err(format!("a program or pod on the node {name} has {ports}; stop it, or choose another port"));
        }
        for port in ports {
            let name = format!("the Service {}", service.metadata.key());
            self.holders.entry(port).or_default().push(Holder { name, address, families: families.clone() });
        }
        let has_endpoint = |node: &NodeView| {
            let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
            endpoints.any(|one| one.node_name == *node.metadata.name && one.conditions.ready != Some(false))
        };
        let serving = nodes.into_iter().filter(|node| spec.external_traffic_policy != "Local" || has_endpoint(node));
        let mut addresses = Vec::new();
        for address in serving.flat_map(of_node) {
            if families.contains(&IpFamily::of(address)) && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses.sort_by_key(|address| Some(&IpFamily::of(*address)) != families.first());
        Ok(addresses)
    }
}

/// Keeps the status of all LoadBalancer Services.
pub async fn run(client: &Client, nodes: &Informer<NodeView>, info: &ClusterInfo) {
    let services = Informer::<Service>::new(Gvr::SERVICES);
    let slices = Informer::<EndpointSlice>::new(Gvr::ENDPOINT_SLICES);
    let served = services.index(|service| service.is_served().then_some(()));
    let slices_of = slices.index(EndpointSlice::service);
    let changes = Changes::default();
    changes.follow(nodes);
    changes.follow(&services);
    let marker = changes.clone();
    let known = services.clone();
    slices.on_change(move |delta| {
        let service = delta.latest().service().and_then(|key| known.get(&key));
        if service.is_some_and(|service| service.is_served()) {
            marker.mark();
        }
    });
    let pods = Informer::<Pod>::new(Gvr::PODS);
    let with_host_ports = pods.index(|pod| pod.host_ports().next().map(drop));
    let marker = changes.clone();
    pods.on_change(move |delta| {
        if delta.latest().host_ports().next().is_some() {
            marker.mark();
        }
    });
    // Pods are watched only from the first LoadBalancer Service on.
    let needs_pods = CancellationToken::new();
    let watch_pods = async {
        needs_pods.cancelled().await;
        pods.clone().run(client.clone()).await;
    };
    let work = async {
        tokio::join!(nodes.wait_synced(), services.wait_synced(), slices.wait_synced());
        let mut warnings = Warnings::new(Recorder::new(client.clone(), "service-controller", 5), Gvr::SERVICES);
        loop {
            // A Service that has addresses keeps its ports.
            let rank = |one: &Service| {
                (one.addresses().is_empty(), one.metadata.creation_timestamp.clone(), one.metadata.key())
            };
            let ordered: BTreeMap<_, _> =
                served.get(&()).into_iter().map(|service| (rank(&service), service)).collect();
            if !ordered.is_empty() {
                needs_pods.cancel();
                pods.wait_synced().await;
            }
            let all = services.all();
            let cluster_ips =
                all.iter().flat_map(|one| &one.spec.cluster_ips).filter_map(|ip| ip.parse().ok()).collect();
            let mut allocator = Allocator::new(nodes.all(), info, &cluster_ips);
            allocator.pods.extend(with_host_ports.get(&()));
            let mut has_failed = false;
            for service in ordered.into_values() {
                let allocated = allocator.allocate(&service, &slices_of.get(&service.metadata.key()));
                let addresses = allocated.unwrap_or_else(|reason| {
                    warnings.warn(&service.metadata, "SyncLoadBalancerFailed", reason);
                    Vec::new()
                });
                has_failed |= addresses != service.addresses() && !write(client, &service, &addresses).await;
            }
            warnings.end_run();
            changes.next(if has_failed { RETRY } else { IDLE }).await;
        }
    };
    tokio::join!(services.clone().run(client.clone()), slices.clone().run(client.clone()), watch_pods, work);
}

/// Returns whether the status is written.
async fn write(client: &Client, service: &Service, addresses: &[IpAddr]) -> bool {
    let meta = &service.metadata;
    let ingress: Vec<Value> = addresses.iter().map(|address| json!({"ip": address, "ipMode": "VIP"})).collect();
    let patch = json!({
        "metadata": {"resourceVersion": meta.resource_version},
        "status": {"loadBalancer": {"ingress": Some(ingress).filter(|ingress| !ingress.is_empty())}},
    });
    let written = client.patch_status(&Gvr::SERVICES, &meta.namespace, &meta.name, PatchKind::Merge, &patch).await;
    written.inspect_err(|error| tracing::debug!(service = meta.key(), %error, "status not written")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `external` is the `--external-ip` of node 3.
    fn allocator(external: &str) -> Allocator {
        let node = |number: u8, ready: &str, annotations: Value| {
            let status = json!({
                "addresses": [
                    {"type": "InternalIP", "address": format!("192.0.2.{number}")},
                    {"type": "InternalIP", "address": format!("2001:db8::{number}")},
                ],
                "conditions": [{"type": "Ready", "status": ready}],
            });
            let labels = json!({"kelson.dev/containers": "real"});
            let metadata = json!({"name": number.to_string(), "labels": labels, "annotations": annotations});
            let spec = json!({"podCIDRs": [format!("10.112.{number}.0/24")]});
            Arc::new(serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status})).unwrap())
        };
        let nodes = vec![
            node(1, "True", json!({NAT_ADDRESS: "203.0.113.1", VXLAN_PORT: "8472"})),
            node(2, "True", json!({})),
            node(3, "True", json!({EXTERNAL_ADDRESS: external})),
            node(4, "Unknown", json!({})),
        ];
        let info = ClusterInfo { servers: vec!["https://192.0.2.2:6443".into()], ..Default::default() };
        Allocator::new(nodes, &info, &HashSet::from(["10.96.0.1".parse().unwrap()]))
    }

    /// The addresses for a Service with a ready endpoint on node 2 and another one on node 1, or the refusal.
    fn outcome(allocator: &mut Allocator, port: &str, mut spec: Value) -> String {
        let (number, protocol) = port.split_once('/').unwrap();
        spec.as_object_mut().unwrap().entry("clusterIPs").or_insert(json!(["10.96.0.9"]));
        spec["ports"] = json!([{"port": number.parse::<u16>().unwrap(), "protocol": protocol}]);
        let service =
            serde_json::from_value(json!({"metadata": {"namespace": "a", "name": "b"}, "spec": spec})).unwrap();
        let slice = json!({"endpoints": [{"nodeName": "2"}, {"nodeName": "1", "conditions": {"ready": false}}]});
        let allocated = allocator.allocate(&service, &[Arc::new(serde_json::from_value(slice).unwrap())]);
        allocated.map_or_else(|reason| reason, |addresses| format!("{addresses:?}"))
    }

    #[test]
    fn a_stored_annotation_gives_no_address_of_another_node_a_pod_or_a_service() {
        for taken in ["192.0.2.2", "192.0.2.4", "10.112.1.7", "10.96.0.1"] {
            assert_eq!(outcome(&mut allocator(taken), "80/TCP", json!({})), "[192.0.2.3, 192.0.2.2, 192.0.2.1]");
        }
        let pinned = json!({"loadBalancerIP": "192.0.2.2"});
        assert_eq!(outcome(&mut allocator("192.0.2.2"), "80/TCP", pinned), "[192.0.2.2]");
    }

    #[test]
    fn a_port_belongs_to_one_service_on_the_ready_nodes() {
        let mut allocator = allocator("198.51.100.3");
        let all = "[198.51.100.3, 192.0.2.3, 192.0.2.2, 192.0.2.1]";
        let at = |address: &str| json!({"loadBalancerIP": address});
        let dual = json!({"clusterIPs": ["fd00::9", "10.96.0.9"], "loadBalancerIP": "192.0.2.2"});
        for (port, spec, expected) in [
            ("80/TCP", json!({}), all),
            ("80/UDP", json!({}), all),
            ("80/TCP", at("192.0.2.2"), "port 80/TCP is in use by the Service a/b"),
            ("81/TCP", json!({"externalTrafficPolicy": "Local"}), "[192.0.2.2]"),
            ("82/TCP", at("192.0.2.2"), "[192.0.2.2]"),
            ("82/TCP", at("198.51.100.3"), "[198.51.100.3, 192.0.2.3]"),
            ("82/TCP", at("192.0.2.3"), "port 82/TCP is in use"),
            ("83/TCP", at("192.0.2.4"), "loadBalancerIP 192.0.2.4 is not the address of a Ready node"),
            ("80/TCP", json!({"clusterIPs": ["fd00::9"]}), "[2001:db8::3, 2001:db8::2, 2001:db8::1]"),
            ("81/TCP", dual.clone(), "port 81/TCP is in use"),
            ("84/TCP", dual, "[2001:db8::2, 192.0.2.2]"),
            ("85/TCP", at("2001:db8::2"), "loadBalancerIP 2001:db8::2 is in none"),
            ("22/TCP", json!({"clusterIPs": ["fd00::9"]}), "port 22/TCP is in use by the nodes themselves"),
            ("6443/TCP", json!({}), "port 6443/TCP is in use by the nodes themselves"),
            ("22/TCP", json!({}), "port 22/TCP is in use by the nodes themselves"),
            ("8472/UDP", json!({}), "port 8472/UDP is in use by the nodes themselves"),
        ] {
            let outcome = outcome(&mut allocator, port, spec);
            assert!(outcome.starts_with(expected), "{port}: {outcome}");
        }
    }
}
