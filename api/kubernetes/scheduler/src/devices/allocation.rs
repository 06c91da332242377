//! Allocations of the scheduler core in the form of the API.

use std::sync::Arc;

use kelson_sched::{Allocation, DeviceRequest, NodeSelectorTerm, Operator, Requirement};
use serde_json::{Value, json};

use crate::devices::view::ResourceClaimView;
use crate::devices::{DeviceObjects, capacity};

impl DeviceObjects {
    /// Returns `status.allocation` of a claim.
    pub fn allocation(&self, view: &ResourceClaimView, allocation: &Allocation) -> Value {
        let results: Vec<Value> = allocation
            .devices
            .iter()
            .enumerate()
            .map(|(at, one)| {
                let mut result = json!({
                    "request": &*one.request, "driver": &*one.driver, "pool": &*one.pool, "device": &*one.device,
                });
                if one.admin {
                    result["adminAccess"] = json!(true);
                }
                if let Some((_, tolerations)) = view.tolerations.iter().find(|(name, _)| *name == one.request) {
                    result["tolerations"] = json!(tolerations);
                }
                if let Some(share) = allocation.shares.get(&at) {
                    result["shareID"] = json!(uuid::Uuid::new_v4().to_string());
                    if !share.is_empty() {
                        result["consumedCapacity"] = capacity::to_json(share).into();
                    }
                }
                if let Some(binding) = allocation.binding.get(&at) {
                    result["bindingConditions"] = json!(binding.required);
                    result["bindingFailureConditions"] = json!(binding.failures);
                }
                result
            })
            .collect();
        let mut value = json!({"devices": {"results": results}});
        let config = self.config(view, allocation);
        if !config.is_empty() {
            value["devices"]["config"] = json!(config);
        }
        if let Some(terms) = &allocation.nodes {
            value["nodeSelector"] = json!({"nodeSelectorTerms": terms.iter().map(selector_term).collect::<Vec<_>>()});
        }
        value
    }

    /// Returns the device configuration: that of the classes, then that of the claim, for the chosen subrequests.
    fn config(&self, view: &ResourceClaimView, allocation: &Allocation) -> Vec<Value> {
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
            let mut entry = one.clone();
            entry["source"] = json!(source);
            // An empty list applies to all requests.
            if names.is_empty() || names.len() == requests.len() {
                entry.as_object_mut().map(|entry| entry.remove("requests"));
            } else {
                entry["requests"] = json!(names);
            }
            config.push(entry);
        };
        for (class, names) in &of_classes {
            let names: Vec<&str> = names.iter().map(|name| &**name).collect();
            for one in self.classes.get(class).iter().flat_map(|view| &view.config) {
                add("FromClass", &names, one);
            }
        }
        for one in &view.config {
            let names: Vec<&str> = one["requests"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            let concerns = |request: &DeviceRequest| {
                names.contains(&&*request.name) || chosen(request).is_some_and(|(name, _)| names.contains(&&*name))
            };
            if names.is_empty() || requests.iter().any(concerns) {
                add("FromClaim", &names, one);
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

fn selector_term(term: &NodeSelectorTerm) -> Value {
    let requirement = |one: &Requirement| {
        let values: Vec<&str> = one.values.iter().map(|value| &**value).collect();
        let mut requirement = json!({"key": &*one.key, "operator": operator(one.operator)});
        if !values.is_empty() {
            requirement["values"] = json!(values);
        }
        requirement
    };
    let mut value = json!({});
    for (name, list) in [("matchExpressions", &term.expressions), ("matchFields", &term.fields)] {
        if !list.is_empty() {
            value[name] = json!(list.iter().map(requirement).collect::<Vec<_>>());
        }
    }
    value
}
