//! What kubelets may do. A kubelet is the user `system:node:<name>` in the group `system:nodes`. It may read the
//! Secrets, ConfigMaps, volumes and claims that the pods of its node refer to, and nothing of other nodes.
//!
//! The relations are looked up in the watch caches when a kubelet asks: pods cost nothing, and a new pod counts at
//! once.

mod references;
mod relations;

pub use references::refers_to_anything;

use kelson_kinds::features::{self, Feature, FeatureGates};

use super::rbac::{PolicyRule, node_rules};
use super::request::selected;
use super::{Attributes, Authorizer, Decision, ResourceAttributes, User};
use crate::registry::Catalog;
use kelson_kinds::validate::format::dns_subdomain;
use relations::{Kind, Relations};

const NODE_LEASES: &str = "kube-node-lease";

/// The node whose kubelet a user is. An empty name means that the user does not say which.
pub fn node_of(user: &User) -> Option<&str> {
    user.name.strip_prefix("system:node:").filter(|_| user.is_in("system:nodes"))
}

/// The node that a user name stands for, if it is a valid one.
pub fn node_name(user: &str) -> Option<&str> {
    user.strip_prefix("system:node:").filter(|name| dns_subdomain(name).is_empty())
}

/// Authorizes kubelets.
pub struct NodeAuthorizer {
    relations: Relations,
    /// The rules for resources that are not divided among nodes.
    rules: Vec<PolicyRule>,
}

/// An answer: `Ok` allows, `Err` says why not.
type Answer = Result<(), String>;

fn refuse(why: &str) -> Answer {
    Err(why.to_string())
}

fn selects_node(resource: &ResourceAttributes<'_>, node: &str) -> bool {
    selected(resource.field_selector, "spec.nodeName") == Some(node)
}

impl Authorizer for NodeAuthorizer {
    fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let Some(node) = node_of(attributes.user) else { return Decision::Deny(String::new()) };
        if node.is_empty() {
            return Decision::Deny(format!("unknown node for user {:?}", attributes.user.name));
        }
        let answer = match &attributes.resource {
            Some(resource) => self.resource(node, attributes, resource),
            None => self.by_rules(attributes),
        };
        answer.map_or_else(Decision::Deny, |()| Decision::Allow)
    }
}

impl NodeAuthorizer {
    /// `None` if the catalog lacks a resource that the relations need.
    pub fn new(catalog: &Catalog, gates: &FeatureGates) -> Option<NodeAuthorizer> {
        Some(NodeAuthorizer { relations: Relations::new(catalog)?, rules: node_rules(gates) })
    }

    fn by_rules(&self, attributes: &Attributes<'_>) -> Answer {
        if self.rules.iter().any(|rule| rule.allows(attributes)) { Ok(()) } else { refuse("") }
    }

    fn resource(&self, node: &str, attributes: &Attributes<'_>, resource: &ResourceAttributes<'_>) -> Answer {
        let verb = attributes.verb;
        match (resource.group, resource.resource) {
            ("", "secrets") => self.read(node, Kind::Secret, verb, resource),
            ("", "configmaps") => self.read(node, Kind::ConfigMap, verb, resource),
            ("", "persistentvolumeclaims") if resource.subresource == "status" => match verb {
                "update" | "patch" => self.related(node, Kind::Claim, resource),
                _ => refuse("can only get/update/patch this type"),
            },
            ("", "persistentvolumeclaims") => self.get(node, Kind::Claim, verb, resource),
            ("", "persistentvolumes") => self.get(node, Kind::Volume, verb, resource),
            ("resource.k8s.io", "resourceclaims") => self.get(node, Kind::ResourceClaim, verb, resource),
            ("storage.k8s.io", "volumeattachments") => self.get(node, Kind::Attachment, verb, resource),
            ("", "serviceaccounts") => self.service_account(node, verb, resource),
            ("coordination.k8s.io", "leases") => lease(node, verb, resource),
            ("storage.k8s.io", "csinodes") => csi_node(node, verb, resource),
            ("resource.k8s.io", "resourceslices") => self.slice(node, verb, resource),
            ("certificates.k8s.io", "podcertificaterequests") if features::enabled(Feature::PodCertificateRequest) => {
                self.certificate_request(node, verb, resource)
            }
            ("", "nodes") => own_node(node, verb, resource),
            ("", "pods") => self.pod(node, verb, resource),
            _ => self.by_rules(attributes),
        }
    }

    /// Allows to get a single object that is related to the node.
    fn get(&self, node: &str, kind: Kind, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        if verb != "get" {
            return refuse("can only get individual resources of this type");
        }
        if !resource.subresource.is_empty() {
            return refuse("cannot get subresource");
        }
        self.related(node, kind, resource)
    }

    /// Allows to get and watch a single object in a namespace that is related to the node.
    fn read(&self, node: &str, kind: Kind, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        if !matches!(verb, "get" | "list" | "watch") {
            return refuse("can only read resources of this type");
        }
        if !resource.subresource.is_empty() {
            return refuse("cannot read subresource");
        }
        if resource.namespace.is_empty() {
            return refuse("can only read namespaced object of this type");
        }
        self.related(node, kind, resource)
    }

    fn related(&self, node: &str, kind: Kind, resource: &ResourceAttributes<'_>) -> Answer {
        if resource.name.is_empty() {
            return refuse("No Object name found");
        }
        if self.relations.exist(node, kind, resource.namespace, resource.name) {
            return Ok(());
        }
        Err(format!("no relationship found between node '{node}' and this object"))
    }

    fn service_account(&self, node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        if verb == "get" && resource.subresource.is_empty() {
            if !features::enabled(Feature::KubeletServiceAccountTokenForCredentialProviders) {
                return refuse("not allowed to get service accounts");
            }
            return self.read(node, Kind::ServiceAccount, verb, resource);
        }
        if verb != "create" || resource.name.is_empty() {
            return refuse("can only create tokens for individual service accounts");
        }
        if resource.subresource != "token" {
            return refuse("can only create token subresource of serviceaccount");
        }
        self.related(node, Kind::ServiceAccount, resource)
    }

    fn slice(&self, node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        if !resource.subresource.is_empty() {
            return refuse("cannot authorize ResourceSlice subresources");
        }
        match verb {
            // Admission compares the node in the object with the user.
            "create" => Ok(()),
            "get" | "update" | "patch" | "delete" => self.related(node, Kind::Slice, resource),
            "watch" | "list" | "deletecollection" if selects_node(resource, node) => Ok(()),
            "watch" | "list" | "deletecollection" => {
                refuse("can only list/watch/deletecollection resourceslices with nodeName field selector")
            }
            _ => refuse(
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, \
                 delete, deletecollection",
            ),
        }
    }

    fn certificate_request(&self, node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        match verb {
            _ if !resource.subresource.is_empty() => {
                refuse("nodes may not access the status subresource of PodCertificateRequests")
            }
            // Admission compares the request with the pod.
            "create" => Ok(()),
            "get" => self.related(node, Kind::CertificateRequest, resource),
            "list" | "watch" if selects_node(resource, node) => Ok(()),
            "list" | "watch" => refuse("can only list/watch podcertificaterequests with nodeName field selector"),
            _ => Err(format!("nodes may not {verb} podcertificaterequests")),
        }
    }

    fn pod(&self, node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
        match (resource.subresource, verb) {
            ("", "get") => self.get(node, Kind::Pod, verb, resource),
            ("", "list" | "watch") if selects_node(resource, node) => Ok(()),
            ("", "list" | "watch") if !resource.name.is_empty() => self.related(node, Kind::Pod, resource),
            ("", "list" | "watch") => refuse("can only list/watch pods with spec.nodeName field selector"),
            // Admission restricts these to pods of the node.
            ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => Ok(()),
            _ => refuse(""),
        }
    }
}

fn lease(node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
    if !matches!(verb, "get" | "create" | "update" | "patch" | "delete") {
        return refuse("can only get, create, update, patch, or delete a node lease");
    }
    if resource.namespace != NODE_LEASES {
        return Err(format!("can only access leases in the {NODE_LEASES:?} system namespace"));
    }
    if verb != "create" && resource.name != node {
        return refuse("can only access node lease with the same name as the requesting node");
    }
    Ok(())
}

fn csi_node(node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
    if !matches!(verb, "get" | "create" | "update" | "patch" | "delete") {
        return refuse("can only get, create, update, patch, or delete a CSINode");
    }
    if !resource.subresource.is_empty() {
        return refuse("cannot authorize CSINode subresources");
    }
    if verb != "create" && resource.name != node {
        return refuse("can only access CSINode with the same name as the requesting node");
    }
    Ok(())
}

fn own_node(node: &str, verb: &str, resource: &ResourceAttributes<'_>) -> Answer {
    match (resource.subresource, verb) {
        // Admission restricts these to the node itself.
        ("", "create" | "update" | "patch") | ("status", "update" | "patch") => Ok(()),
        ("", "get" | "list" | "watch") => match resource.name {
            name if name == node => Ok(()),
            "" => Err(format!("node '{node}' cannot read all nodes, only its own Node object")),
            other => Err(format!("node '{node}' cannot read '{other}', only its own Node object")),
        },
        _ => refuse(""),
    }
}
