//! What the objects of a cluster say about its settings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::cidr::{self, IpNet};
use kelson_node::discovery::token_key;
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use serde_json::Value;

use crate::stored_objects::KUBE_SYSTEM;

const IS_DEFAULT_CLASS: &str = "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";

#[derive(Default)]
pub struct ClusterFacts {
    /// kubeadm's ClusterConfiguration, YAML.
    pub kubeadm: Option<String>,
    /// The CAs whose clients the API server has accepted, PEM.
    pub client_cas: Option<String>,
    /// The IDs of the keys that signed the tokens in Secrets, each with one such Secret as `NAMESPACE/NAME`.
    pub token_signers: BTreeMap<String, String>,
    /// The cluster domain that CoreDNS serves.
    pub dns_domain: Option<String>,
    /// Those of the default ServiceCIDR, which exists from Kubernetes 1.33.
    pub service_ranges: Vec<IpNet>,
    /// Of the Service `kubernetes`.
    pub api_address: Option<IpAddr>,
    pub nodes: usize,
    /// The ranges of pods that the Nodes have.
    pub node_ranges: Vec<IpNet>,
    /// The parts of `--disable` for which the cluster has something of its own.
    foreign_parts: BTreeSet<&'static str>,
    /// Those that a server has installed before an export. Disabling them would delete their objects.
    installed_parts: BTreeSet<&'static str>,
}

fn text<'a>(object: &'a Value, pointer: &str) -> Option<&'a str> {
    object.pointer(pointer)?.as_str()
}

fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn ranges(object: &Value, pointer: &str) -> Vec<IpNet> {
    items(object, pointer).iter().filter_map(Value::as_str).filter_map(cidr::parse).collect()
}

fn is_network_plugin(daemon_set: &Value) -> bool {
    let volumes = items(daemon_set, "/spec/template/spec/volumes");
    volumes.iter().filter_map(|volume| text(volume, "/hostPath/path")).any(|path| path.contains("/cni/net.d"))
}

/// The ID of the key that signed the token in a service account's Secret. Very old tokens have none.
fn token_signer(secret: &Value) -> Option<String> {
    text(secret, "/type").filter(|name| *name == "kubernetes.io/service-account-token")?;
    let token = STANDARD.decode(text(secret, "/data/token")?).ok()?;
    token_key(&String::from_utf8_lossy(&token)).filter(|id| !id.is_empty())
}

/// The first forward zone of the `kubernetes` plugin in a Corefile.
fn served_domain(corefile: &str) -> Option<String> {
    let zones = corefile.lines().find_map(|line| line.trim_start().strip_prefix("kubernetes "))?;
    let mut names = zones.split_whitespace().map(|zone| zone.trim_end_matches('.'));
    names
        .find(|name| name.starts_with(char::is_alphabetic) && name.rsplit('.').next() != Some("arpa"))
        .map(String::from)
}

impl ClusterFacts {
    /// `resource` is a name such as `daemonsets.apps`.
    pub fn add(&mut self, resource: &str, object: &Value) {
        let metadata = PartialObjectMetadata::of(object).metadata();
        match (resource, metadata.namespace(), metadata.name()) {
            ("configmaps", KUBE_SYSTEM, "kubeadm-config") => {
                self.kubeadm = text(object, "/data/ClusterConfiguration").map(String::from);
            }
            ("configmaps", KUBE_SYSTEM, "extension-apiserver-authentication") => {
                self.client_cas = text(object, "/data/client-ca-file").map(String::from);
            }
            ("configmaps", KUBE_SYSTEM, "coredns") => {
                self.dns_domain = text(object, "/data/Corefile").and_then(served_domain);
            }
            ("secrets", namespace, name) => {
                self.token_signers.extend(token_signer(object).map(|id| (id, format!("{namespace}/{name}"))));
            }
            ("servicecidrs.networking.k8s.io", _, "kubernetes") => self.service_ranges = ranges(object, "/spec/cidrs"),
            ("services", "default", "kubernetes") => {
                self.api_address = text(object, "/spec/clusterIP").and_then(|address| address.parse().ok());
            }
            ("nodes", ..) => {
                self.nodes += 1;
                self.node_ranges.extend(ranges(object, "/spec/podCIDRs"));
            }
            ("services" | "deployments.apps", KUBE_SYSTEM, "kube-dns" | "coredns") => self.add_part("dns", object),
            ("services", ..) if !items(object, "/status/loadBalancer/ingress").is_empty() => {
                self.add_part("load-balancer", object);
            }
            ("daemonsets.apps", KUBE_SYSTEM, "kube-proxy") => self.foreign_parts.extend(["kube-proxy"]),
            ("daemonsets.apps", ..) if is_network_plugin(object) => self.foreign_parts.extend(["network"]),
            ("storageclasses.storage.k8s.io", _, name)
                if name == "local-path" || text(object, IS_DEFAULT_CLASS) == Some("true") =>
            {
                self.add_part("local-storage", object);
            }
            _ => {}
        }
    }

    fn add_part(&mut self, part: &'static str, object: &Value) {
        let mut managers = items(object, "/metadata/managedFields").iter().filter_map(|entry| text(entry, "/manager"));
        if managers.any(|manager| manager.starts_with("kelson-")) {
            self.installed_parts.insert(part);
        } else {
            self.foreign_parts.insert(part);
        }
    }

    /// The parts of a server that would overwrite, or compete with, what the cluster has.
    pub fn competing_parts(&self) -> impl Iterator<Item = &'static str> {
        self.foreign_parts.difference(&self.installed_parts).copied()
    }
}
