//! Allocations of the scheduler core in the form of the API.

use std::sync::Arc;

use kelson_objects::{List, Object, core, resource};
use kelson_sched::{Allocation, DeviceRequest, NodeSelectorTerm, Operator, Requirement};
use serde_json::{Value, json};

use crate::devices::view::ResourceClaimView;
use crate::devices::{DeviceObjects, capacity};

impl DeviceObjects {
    /// Returns `status.allocation` of a claim.
    pub fn allocation(&self, view: &ResourceClaimView, allocation: &Allocation) -> Value {
        let mut object = resource::AllocationResult::from(json!({"devices": {"results": []}}));
        for (at, one) in allocation.devices.iter().enumerate() {
            let mut result = resource::DeviceRequestAllocationResult::from(json!({
                "request": &*one.request, "driver": &*one.driver, "pool": &*one.pool, "device": &*one.device,
            }));
            result.set_admin_access(one.admin.then_some(true));
            if let Some((_, tolerations)) = view.tolerations.iter().find(|(name, _)| *name == one.request) {
                *result.tolerations_mut() = tolerations.clone();
            }
            if let Some(share) = allocation.shares.get(&at) {
                result.set_share_id(uuid::Uuid::new_v4().to_string());
                for consumed in share {
                    result.consumed_capacity_mut().insert(&*consumed.name, capacity::shortest(consumed.amount));
                }
            }
            if let Some(binding) = allocation.binding.get(&at) {
                *result.binding_conditions_mut() = list(&binding.required);
                *result.binding_failure_conditions_mut() = list(&binding.failures);
            }
            object.devices_mut().results_mut().push(result);
        }

        for config in self.config(view, allocation) {
            object.devices_mut().config_mut().push(config);
        }
        if let Some(terms) = &allocation.nodes {
            *object.node_selector_mut().node_selector_terms_mut() = terms.iter().map(selector_term).collect();
        }
        object.into()
    }

    /// Returns the device configuration: that of the classes, then that of the claim, for the chosen subrequests.
    fn config(
        &self,
        view: &ResourceClaimView,
        allocation: &Allocation,
    ) -> Vec<resource::DeviceAllocationConfiguration> {
        let requests = &view.claim.requests;
        let given = |name: &str| allocation.devices.iter().any(|one| *one.request == *name);
        let chosen = |request: &DeviceRequest| {
            let choice = request.choices.iter().find(|choice| given(&request.full_name(choice)))?;
            Some((request.full_name(choice), choice.class.clone()))
        };
        let mut of_classes: Vec<(Arc<str>, Vec<Arc<str>>)> = Vec::new();
        for (name, class) in requests.iter().filter_map(chosen) {
            match of_classes.iter_mut().find(|(have, _)| *have == class) {
                Some((_, names)) => names.push(name),
                None => of_classes.push((class, vec![name])),
            }
        }
        let mut config = Vec::new();
        let mut add = |source: &str, names: &[&str], one: &Value| {
            let mut entry = resource::DeviceAllocationConfiguration::from(one.clone());
            entry.set_source(source);
            // An empty list applies to all requests.
            if names.is_empty() || names.len() == requests.len() {
                entry.json_mut().as_object_mut().map(|entry| entry.remove("requests"));
            } else {
                *entry.requests_mut() = names.iter().copied().collect();
            }
            config.push(entry);
        };
        for (class, names) in &of_classes {
            let names: Vec<&str> = names.iter().map(|name| &**name).collect();
            for one in self.classes.get(class).iter().flat_map(|view| &view.config) {
                add("FromClass", &names, one.json());
            }
        }
        for one in &view.config {
            let names: Vec<&str> = one.requests().iter().collect();
            let concerns = |request: &DeviceRequest| {
                names.contains(&&*request.name) || chosen(request).is_some_and(|(name, _)| names.contains(&&*name))
            };
            if names.is_empty() || requests.iter().any(concerns) {
                add("FromClaim", &names, one.json());
            }
        }
        config
    }
}

fn operator(operator: Operator) -> &'static str {
    match operator {
        Operator::In => "In",
        Operator::NotIn => "NotIn",
        Operator::Exists => "Exists",
        Operator::DoesNotExist => "DoesNotExist",
        Operator::Gt => "Gt",
        Operator::Lt => "Lt",
    }
}

fn list(texts: &[Arc<str>]) -> List<String> {
    texts.iter().map(|text| &**text).collect()
}

fn selector_term(term: &NodeSelectorTerm) -> core::NodeSelectorTerm {
    let requirement = |one: &Requirement| {
        let mut requirement =
            core::NodeSelectorRequirement::from(json!({"key": &*one.key, "operator": operator(one.operator)}));
        if !one.values.is_empty() {
            *requirement.values_mut() = list(&one.values);
        }
        requirement
    };
    let mut object = core::NodeSelectorTerm::from(json!({}));
    term.expressions.iter().for_each(|one| object.match_expressions_mut().push(requirement(one)));
    term.fields.iter().for_each(|one| object.match_fields_mut().push(requirement(one)));
    object
}
