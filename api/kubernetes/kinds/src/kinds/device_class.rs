//! DeviceClass: a named selection and configuration of devices.

use kelson_tree::Value;

use super::resource_slice::beta;
use crate::features::Gate;
use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::problems;
use crate::validate::devices::{configurations, selectors};
use crate::validate::resources::is_extended;
use crate::validate::{Errors, Path, format};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy { other_versions: &[beta::v1beta2(V1), beta::v1beta1(V1)], ..V1 };

const V1: Strategy = Strategy {
    generation: Generation::Spec,
    returns_deleted: true,
    name_rule: format::subdomain_in_bytes,
    validate_spec,
    table: Table::new(&[Column::NAME, Column::AGE]),
    gate: Some(Gate::DynamicResourceAllocation),
    ..Strategy::new("resource.k8s.io/v1", "DeviceClass")
};

/// The rules of a DeviceClass.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    selectors(spec, path, errors);
    configurations(spec, path, None, errors);
    if let Some(name) = spec["extendedResourceName"].as_str().filter(|name| !is_extended(name)) {
        problems(name_problems(name), name, &path.field("extendedResourceName"), errors);
    }
}

/// Why a name is not that of an extended resource.
fn name_problems(name: &str) -> Vec<String> {
    if !since(37) {
        return vec!["must be a valid extended resource name".into()];
    }
    let rules = [
        (!name.contains('/'), "a name must be a domain-prefixed path, such as 'example.com/my-prop'"),
        (name.contains("kubernetes.io/"), r#"must not have "kubernetes.io/" domain"#),
        (name.starts_with("requests."), r#"must not have "requests." prefix"#),
    ];
    let broken = rules.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, detail)| detail.to_owned());
    broken.chain(format::qualified_name(&format!("requests.{name}"))).collect()
}
