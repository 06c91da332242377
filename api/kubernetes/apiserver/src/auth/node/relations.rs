//! Whether an object is related to a node: object <- pod <- node, or Secret <- volume <- claim <- pod <- node.

use std::sync::Arc;

use kelson_tree::Value;

use super::references::{Reference, refers, refers_to_volume_secret};
use crate::cache::{Cache, Entry, Scope};
use crate::registry::Catalog;

/// Marks pods that a kubelet has made itself. They give their node no rights.
const MIRROR: &str = "kubernetes.io/config.mirror";

/// Kinds of objects that nodes are related to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Attachment,
    CertificateRequest,
    Claim,
    ConfigMap,
    Pod,
    ResourceClaim,
    Secret,
    ServiceAccount,
    Slice,
    Volume,
}

/// The caches in which relations are looked up.
pub struct Relations {
    pods: Arc<Cache>,
    volumes: Arc<Cache>,
    attachments: Arc<Cache>,
    slices: Arc<Cache>,
    /// `None` unless PodCertificateRequests are served.
    certificate_requests: Option<Arc<Cache>>,
}

impl Relations {
    /// `None` if the catalog lacks one of the resources.
    pub fn new(catalog: &Catalog) -> Option<Relations> {
        let cache = |group, plural| Some(catalog.find(group, "v1", plural)?.storage.cache.clone());
        let requests = catalog.find("certificates.k8s.io", "v1beta1", "podcertificaterequests");
        Some(Relations {
            pods: cache("", "pods")?,
            volumes: cache("", "persistentvolumes")?,
            attachments: cache("storage.k8s.io", "volumeattachments")?,
            slices: cache("resource.k8s.io", "resourceslices")?,
            certificate_requests: requests.map(|served| served.storage.cache.clone()),
        })
    }

    /// Whether the object is related to the node.
    pub fn exist(&self, node: &str, kind: Kind, namespace: &str, name: &str) -> bool {
        let is_cluster_scoped = matches!(kind, Kind::Attachment | Kind::Slice | Kind::Volume);
        if is_cluster_scoped != namespace.is_empty() {
            return false;
        }
        // The indexed field of these kinds is the node.
        let is_on_node = |cache: &Cache| {
            let entry = cache.get(cache.resource().key(namespace, name).as_bytes());
            entry.is_some_and(|entry| entry.indexed() == Some(node.as_bytes()))
        };
        match kind {
            Kind::Attachment => names_node(&self.attachments, name, node),
            Kind::Slice => names_node(&self.slices, name, node),
            Kind::Pod => is_on_node(&self.pods),
            Kind::CertificateRequest => self.certificate_requests.as_deref().is_some_and(is_on_node),
            Kind::Volume => read(&self.volumes, name).is_some_and(|volume| self.uses_volume(node, &volume)),
            Kind::Secret => {
                self.pods_refer(node, Reference::Secret, namespace, name) || self.volume_secret(node, namespace, name)
            }
            Kind::ConfigMap => self.pods_refer(node, Reference::ConfigMap, namespace, name),
            Kind::Claim => self.pods_refer(node, Reference::Claim, namespace, name),
            Kind::ResourceClaim => self.pods_refer(node, Reference::ResourceClaim, namespace, name),
            Kind::ServiceAccount => self.pods_refer(node, Reference::ServiceAccount, namespace, name),
        }
    }

    /// Whether a pod of the node refers to an object in its namespace.
    fn pods_refer(&self, node: &str, reference: Reference, namespace: &str, name: &str) -> bool {
        let prefix = self.pods.resource().prefix(namespace);
        let pods = self.pods.snapshot_of(&Scope::Field(node.to_owned().into()), prefix.as_bytes()).entries;
        pods.iter().any(|entry| {
            let Some(pod) = entry.parse() else { return false };
            pod["metadata"]["annotations"].get(MIRROR).is_none() && refers(&pod, reference, name)
        })
    }

    /// Whether a pod of the node uses the claim that a volume is bound to.
    fn uses_volume(&self, node: &str, volume: &Value) -> bool {
        let claim = |field: &str| volume["spec"]["claimRef"][field].as_str().unwrap_or("");
        let namespace = claim("namespace");
        let name = claim("name");
        // An empty namespace would stand for the pods of all namespaces.
        !namespace.is_empty() && !name.is_empty() && self.pods_refer(node, Reference::Claim, namespace, name)
    }

    /// Whether a volume that the node uses needs the Secret.
    fn volume_secret(&self, node: &str, namespace: &str, name: &str) -> bool {
        let quoted = format!("{name:?}");
        let mentions = |entry: &&Arc<Entry>| memchr::memmem::find(&entry.object_bytes(), quoted.as_bytes()).is_some();
        let volumes = self.volumes.snapshot(b"", b"", 0).entries;
        volumes.iter().filter(mentions).any(|entry| {
            let Some(volume) = entry.parse() else { return false };
            refers_to_volume_secret(&volume, namespace, name) && self.uses_volume(node, &volume)
        })
    }
}

fn read(cache: &Cache, name: &str) -> Option<Value> {
    cache.get(cache.resource().key("", name).as_bytes())?.parse()
}

fn names_node(cache: &Cache, name: &str, node: &str) -> bool {
    read(cache, name).is_some_and(|object| object["spec"]["nodeName"] == node)
}
