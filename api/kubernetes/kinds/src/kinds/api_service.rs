//! APIService: a group and version of the API, and the Service that has it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_tree::{Map, Value, json};
use kelson_wire::kube::timestamp;

use crate::defaults::edit::copy_metadata;
use crate::strategy::Strategy;
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};
use crate::validate::check::{present, problems, supported, within};
use crate::validate::read::{boolean, child, list, text};
use crate::validate::{Errors, Path, format, meta};

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("apiregistration.k8s.io/apiservices"),
    conditional_updates: true,
    prepare_create,
    prepare_status: |api, old| copy_metadata(api, old, &["annotations", "finalizers", "labels", "ownerReferences"]),
    name_rule: NAME_RULE,
    allows_any_finalizer: true,
    validate,
    validate_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("apiregistration.k8s.io/v1", "APIService")
};

/// The core group has an empty name: its object is `v1.`.
const NAME_RULE: meta::NameRule = format::path_segment;

const MAX_GROUP_PRIORITY: i64 = 20_000;

const MAX_VERSION_PRIORITY: i64 = 1_000;

fn prepare_create(service: &mut Map) {
    if service.get("spec").is_none_or(|spec| spec.get("service").is_none()) {
        service.insert("status".into(), local_availability());
    }
}

/// Status of the APIService of an API that this server has itself.
pub fn local_availability() -> Value {
    json!({"conditions": [{
        "type": "Available", "status": "True", "reason": "Local",
        "message": "Local APIServices are always available", "lastTransitionTime": timestamp::now(),
    }]})
}

/// The rules of an APIService.
fn validate(object: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let group = text(spec, "group");
    let version = text(spec, "version");
    let name = text(child(object, "metadata"), "name");
    let wanted = format!("{version}.{group}");
    if !name.is_empty() && name != wanted && format::path_segment(name).is_empty() {
        let why = format!("must be `spec.version+\".\"+spec.group`: {wanted:?}");
        errors.invalid(&Path::ROOT.field("metadata").field("name"), name, why);
    }
    let path = Path::ROOT.field("spec");
    match group {
        "" if version != "v1" => {
            errors.required(&path.field("group"), "only v1 may have an empty group and it better be legacy kube");
        }
        "" => {}
        group => problems(format::dns_subdomain(group), group, &path.field("group"), errors),
    }
    problems(format::dns_1035_label(version), version, &path.field("version"), errors);
    for (name, max) in [("groupPriorityMinimum", MAX_GROUP_PRIORITY), ("versionPriority", MAX_VERSION_PRIORITY)] {
        within(spec, name, 1..=max, &format!("must be positive and less than {max}"), &path, errors);
    }
    let bundle = STANDARD.decode(text(spec, "caBundle")).map_or(0, |bundle| bundle.len());
    let is_insecure = boolean(spec, "insecureSkipTLSVerify");
    let insecure_path = path.field("insecureSkipTLSVerify");
    let service = child(spec, "service");
    if service.is_null() {
        if bundle > 0 {
            let why = "local APIServices may not have a caBundle";
            errors.invalid(&path.field("caBundle"), format!("{bundle} bytes"), why);
        }
        if is_insecure {
            errors.invalid(&insecure_path, true, "local APIServices may not have insecureSkipTLSVerify");
        }
        return;
    }
    let service_path = path.field("service");
    present(service, "namespace", &service_path, errors);
    present(service, "name", &service_path, errors);
    let why = "port is not valid: must be between 1 and 65535, inclusive";
    within(service, "port", 1..=65_535, why, &service_path, errors);
    if is_insecure && bundle > 0 {
        errors.invalid(&insecure_path, true, "may not be true if caBundle is present");
    }
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (condition, path) in path.field("conditions").items(list(status, "conditions")) {
        supported(condition, "status", &["True", "False", "Unknown"], &path, errors);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Service").with(|row| match row.object.pointer("/spec/service") {
        Some(Value::Object(_)) => row.join(&["/spec/service/namespace", "/spec/service/name"], "/"),
        _ => "Local".into(),
    }),
    Column::string("Available").with(|row| availability(row).into()),
    Column::AGE,
];

/// The condition `Available` of an APIService, with the reason if it is not true.
fn availability(row: &Row<'_>) -> String {
    match row.condition("Available") {
        None => "Unknown".into(),
        Some(condition) if condition["status"] == "True" => "True".into(),
        Some(condition) => match text_at(condition, "/reason") {
            "" => text(condition, "status").into(),
            reason => format!("{} ({reason})", text(condition, "status")),
        },
    }
}
