//! The parameters that a binding gives its policy.

use std::sync::Arc;

use kelson_kinds::validate::selector_matches;
use kelson_tree::Value;
use kelson_wire::kube::GroupVersion;

use super::super::Attributes;
use super::policy::{Binding, Policy};
use crate::registry::Served;

impl Policy {
    /// The resource of the parameters; `None` if the policy has none.
    ///
    /// # Errors
    /// If it is not served.
    pub fn param_resource(&self, attributes: &Attributes<'_>) -> Result<Option<Arc<Served>>, String> {
        let Some((api_version, kind)) = &self.param_kind else { return Ok(None) };
        let GroupVersion { group, version } = GroupVersion::parse(api_version);
        let catalog = attributes.request.cluster.catalog.load();
        let mut resources =
            catalog.group(group).filter(|entry| entry.version == version).flat_map(|entry| &entry.resources);
        let served = resources.find(|served| served.resource.kind == *kind).cloned();
        served
            .map(Some)
            .ok_or_else(|| format!("failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"))
    }

    /// The parameters of a binding; one null if it has none.
    ///
    /// # Errors
    /// If they cannot be found, and the binding demands them.
    pub fn params(&self, binding: &Binding, attributes: &Attributes<'_>) -> Result<Vec<Value>, String> {
        let Some(served) = self.param_resource(attributes)?.filter(|_| binding.param_ref.is_object()) else {
            return Ok(vec![Value::Null]);
        };
        let reference = &binding.param_ref;
        let text = |field: &str| reference[field].as_str().unwrap_or_default();
        let namespace = match (served.resource.namespaced, text("namespace")) {
            (false, "") => "",
            (false, _) => return Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()),
            (true, "") if attributes.namespace.is_empty() => {
                return Err(
                    "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".into()
                );
            }
            (true, "") => &attributes.namespace,
            (true, namespace) => namespace,
        };
        let storage = &served.storage;
        let entries = match text("name") {
            "" => storage.entries(namespace),
            name => storage.entry(namespace, name).into_iter().collect(),
        };
        let mut params = Vec::new();
        for entry in entries {
            let mut param: Value = entry.parse().unwrap_or_default();
            let selector = &reference["selector"];
            if text("name").is_empty() && selector_matches(selector, &param["metadata"]["labels"]) != Some(true) {
                continue;
            }
            served.to_served(&mut param).map_err(|error| error.to_string())?;
            params.push(param);
        }
        if params.is_empty() && text("parameterNotFoundAction") == "Deny" {
            return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
        }
        Ok(params)
    }
}
