use kelson_tree::{Value, json};

use super::*;
use crate::schema::{self, Extreme};
use crate::{resources, validate};

fn gates(minor: u32) -> FeatureGates {
    FeatureGates::new(minor, &[].into()).unwrap()
}

/// The versions in which something holds.
fn those_where(holds: impl Fn() -> bool) -> Vec<u32> {
    RELEASES.iter().map(|(minor, _)| *minor).filter(|minor| gates(*minor).sync_scope(&holds)).collect()
}

#[test]
fn a_version_reads_its_own_lines() {
    let read = |minor| lines("a\nb @-34\nc @34-34,36-\nd @e", minor).collect::<String>();
    assert_eq!([33, 34, 35, 37].map(read), ["abd @e", "abcd @e", "ad @e", "acd @e"]);
}

#[test]
fn a_field_is_unknown_in_the_versions_without_it() {
    let ty = schema::kind("", "v1", "Pod").unwrap();
    let knowing = |name: &str| {
        those_where(|| {
            let mut pod = json!({"spec": {name: {}}});
            let unknown = validate::decode(&mut pod, ty).unwrap();
            assert_eq!(unknown.is_empty(), pod["spec"].get(name).is_some());
            unknown.is_empty()
        })
    };
    assert_eq!(knowing("workloadRef"), [35]);
    assert_eq!(knowing("schedulingGroup"), [36, 37]);
}

#[test]
fn a_decoded_object_has_only_fields_of_its_version() {
    for (minor, _) in RELEASES {
        for resource in resources::builtin().iter().filter(|one| one.ty.name != "CustomResourceDefinition") {
            let mut object = schema::sample(resource.ty, Extreme::Largest);
            gates(*minor).sync_scope(|| {
                let announced = validate::unknown_fields(&object, resource.ty);
                assert_eq!(validate::decode(&mut object, resource.ty).unwrap(), announced);
                crate::defaults::apply(&mut object, resource.ty);
                assert_eq!(validate::unknown_fields(&object, resource.ty), [""; 0], "1.{minor} {}", resource.plural);
            });
        }
    }
}

#[test]
fn an_object_keeps_a_stored_field_of_another_version() {
    let ty = schema::kind("", "v1", "Pod").unwrap();
    let old = json!({"spec": {"hostnameOverride": "a"}});
    let unknown = |old: &Value| {
        let mut pod = json!({"spec": {"hostnameOverride": "a", "schedulingGroup": {}}});
        gates(33).sync_scope(|| validate::decode_written(&mut pod, old, ty)).unwrap().unknown
    };
    assert_eq!(unknown(&old), [r#"unknown field "spec.schedulingGroup""#]);
    assert_eq!(unknown(&Value::Null).len(), 2);
}

#[test]
fn a_resource_is_available_in_the_versions_that_had_it() {
    let serving = |version: &str, plural: &str| {
        let resource = resources::builtin().iter().find(|one| one.ty.version() == version && one.plural == plural);
        those_where(|| resource.unwrap().strategy.is_available(&FeatureGates::current()))
    };
    assert_eq!(serving("v1", "clustertrustbundles"), [37]);
    assert_eq!(serving("v1", "resourceclaims"), [34, 35, 36, 37]);
    assert_eq!(serving("v1beta1", "servicecidrs"), [33, 34, 35, 36]);
    assert!(serving("v1beta1", "podgroups").is_empty());
}

#[test]
fn a_function_of_cel_is_allowed_one_version_after_its_addition() {
    let allowing = |source| {
        those_where(|| crate::cel::check(source, &|_| None, crate::cel::Dialect::Base, "", |_| Ok(())).is_ok())
    };
    assert_eq!(allowing("isSemver('1.0.0')"), [34, 35, 36, 37]);
    assert_eq!(allowing("[2, 1].sort()"), [35, 36, 37]);
}

#[test]
fn a_table_has_the_columns_of_its_version() {
    let with_columns = |group, plural, count| {
        those_where(|| {
            let cells = crate::table::row(group, plural, &json!({}), std::time::UNIX_EPOCH);
            assert_eq!(crate::table::columns(group, plural).as_array().unwrap().len(), cells.len());
            cells.len() == count
        })
    };
    assert_eq!(with_columns("", "serviceaccounts", 3), [33, 34]);
    assert_eq!(with_columns("apiextensions.k8s.io", "customresourcedefinitions", 8), [37]);
}
