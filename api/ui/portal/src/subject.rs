//! The Kubernetes object that a page shows or an action changes.

use kelson_objects::Object;
use kelson_objects::core::{Pod, PodSpec};
use kelson_wire::kube::LabelSelector;
use serde::Deserialize;

use crate::any_object::AnyObject;
use crate::request::Request;
use crate::resource::Resource;

/// The object of a page.
pub struct Subject<'a> {
    pub request: &'a Request,
    pub resource: &'a Resource,
    pub namespace: &'a str,
    pub name: &'a str,
    pub object: AnyObject,
    /// The actions and tabs that need a right which the user has.
    pub allowed: Vec<&'static str>,
}

impl Subject<'_> {
    pub fn url(&self) -> String {
        self.resource.object_url(self.namespace, self.name)
    }

    /// API path.
    pub fn path(&self) -> String {
        self.resource.object(self.namespace, self.name)
    }

    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.resource.is(group, plural)
    }

    pub fn pod(&self) -> &Pod {
        self.object.cast()
    }

    /// The spec of a pod, or that in the template of a workload.
    pub fn pod_spec(&self) -> &PodSpec {
        if self.is_workload() { self.object.spec().template().spec() } else { self.pod().spec() }
    }

    /// Whether it is a pod that has no node yet.
    pub fn is_unplaced(&self) -> bool {
        self.is("", "pods") && self.pod().spec().node_name().is_empty()
    }

    pub fn may(&self, action: &str) -> bool {
        self.allowed.contains(&action)
    }

    /// Which pods of its namespace it has or serves.
    pub fn pod_selector(&self) -> Option<LabelSelector> {
        let selector = self.object.spec().selector();
        let selector = if self.is("", "services") || self.is("", "replicationcontrollers") {
            LabelSelector { match_labels: Deserialize::deserialize(selector).ok()?, ..LabelSelector::default() }
        } else if self.is_workload() || self.is("policy", "poddisruptionbudgets") {
            LabelSelector::deserialize(selector).ok()?
        } else {
            return None;
        };
        (!selector.is_empty()).then_some(selector)
    }

    /// Whether it makes pods from a template.
    pub fn is_workload(&self) -> bool {
        self.object.spec().template().spec().json().is_object()
    }
}
