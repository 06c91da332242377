//! The status of a CustomResourceDefinition: accepted names, conditions and stored versions.

use std::collections::HashSet;

use kelson_tree::{Map, Value, json};
use kelson_wire::kube::timestamp;

use super::approval::{self, Approval};
use super::{conversion, structure};
use crate::custom::strings;
use crate::validate::error::quote;
use crate::validate::read::{boolean, child, list, text};
use crate::validate::{Errors, Path};

const NAMES_ACCEPTED: &str = "NamesAccepted";
const ESTABLISHED: &str = "Established";
const NON_STRUCTURAL: &str = "NonStructuralSchema";
const APPROVAL: &str = "KubernetesAPIApprovalPolicyConformant";
const INSTALLED: &str = "the initial names have been accepted";

/// The names that the definitions of one group have been given.
#[derive(Debug, Default)]
pub struct UsedNames {
    resources: HashSet<String>,
    kinds: HashSet<String>,
}

impl UsedNames {
    /// Adds the `acceptedNames` of a definition.
    pub fn insert(&mut self, names: &Value) {
        self.resources.extend(["plural", "singular"].map(|field| text(names, field).to_string()));
        self.resources.extend(strings(names.get("shortNames")));
        self.kinds.extend(["kind", "listKind"].map(|field| text(names, field).to_string()));
    }
}

/// Whether a definition has all names that it asks for.
pub fn has_its_names(definition: &Value) -> bool {
    child(child(definition, "spec"), "names") == child(child(definition, "status"), "acceptedNames")
}

/// Whether a definition has this condition with the status `True`.
pub fn is_true(definition: &Value, kind: &str) -> bool {
    condition(definition, kind).is_some_and(|condition| condition["status"] == "True")
}

/// The condition of a type.
pub fn condition<'a>(definition: &'a Value, kind: &str) -> Option<&'a Value> {
    list(child(definition, "status"), "conditions").iter().find(|condition| condition["type"] == kind)
}

/// Accepts each name that is free, and establishes a definition that has all of them. It stays established.
pub fn accept_names(definition: &mut Value, used: &UsedNames) {
    if !has_its_names(definition) {
        let mut accepted = child(child(definition, "status"), "acceptedNames").as_object().cloned().unwrap_or_default();
        let conflict = take_free_names(child(child(definition, "spec"), "names"), &mut accepted, used);
        status_mut(definition).insert("acceptedNames".into(), accepted.into());
        let (reason, message) = conflict.clone().unwrap_or(("NoConflicts", "no conflicts found".into()));
        set_condition(definition, NAMES_ACCEPTED, conflict.is_none(), reason, &message);
        if condition(definition, ESTABLISHED).is_none() {
            set_condition(definition, ESTABLISHED, false, "NotAccepted", "not all names are accepted");
        }
    }
    if is_true(definition, NAMES_ACCEPTED) && !is_true(definition, ESTABLISHED) {
        if conversion::bundle_problem(child(definition, "spec")).is_some() {
            let message = "The conversion webhook CABundle is invalid";
            set_condition(definition, ESTABLISHED, false, "InvalidCABundle", message);
        } else {
            set_condition(definition, ESTABLISHED, true, "InitialNamesAccepted", INSTALLED);
        }
    }
}

/// Returns the reason and the message of the last conflict. Short names are accepted all together or not at all.
fn take_free_names(wanted: &Value, accepted: &mut Map, used: &UsedNames) -> Option<(&'static str, String)> {
    let names =
        |value: Option<&Value>| value.and_then(Value::as_str).map_or_else(|| strings(value), |one| vec![one.into()]);
    let mut conflict = None;
    for (field, used, reason) in [
        ("plural", Some(&used.resources), "PluralConflict"),
        ("singular", Some(&used.resources), "SingularConflict"),
        ("shortNames", Some(&used.resources), "ShortNamesConflict"),
        ("kind", Some(&used.kinds), "KindConflict"),
        ("listKind", Some(&used.kinds), "ListKindConflict"),
        ("categories", None, ""),
    ] {
        let own: HashSet<String> = names(accepted.get(field)).into_iter().collect();
        let is_taken = |name: &String| !own.contains(name) && used.is_some_and(|used| used.contains(name));
        let taken = names(wanted.get(field)).into_iter().filter(is_taken);
        let messages: Vec<String> = taken.map(|name| format!("{} is already in use", quote(&name))).collect();
        match wanted.get(field) {
            _ if !messages.is_empty() => conflict = Some((reason, join_messages(messages))),
            Some(value) => drop(accepted.insert(field.into(), value.clone())),
            None => drop(accepted.remove(field)),
        }
    }
    conflict
}

/// Several errors in one text, as kube-apiserver writes them.
pub fn join_messages(mut messages: Vec<String>) -> String {
    let mut seen = HashSet::new();
    messages.retain(|message| seen.insert(message.clone()));
    if messages.len() == 1 { messages.concat() } else { format!("[{}]", messages.join(", ")) }
}

/// The annotation that [`report_approval`] reads.
pub fn approval_annotation(definition: &Value) -> &str {
    approval::annotation(definition)
}

/// Sets the condition about the approval, in the groups that need one.
pub fn report_approval(definition: &mut Value) {
    if approval::is_protected(definition) {
        let annotation = approval::annotation(definition);
        let approval = Approval::of(annotation);
        let message = approval.message(annotation);
        set_condition(definition, APPROVAL, approval == Approval::Approved, approval.reason(), &message);
    }
}

/// Sets or removes the condition about schemas that are not structural. New definitions are refused for that, unless
/// they keep `preserveUnknownFields` from the removed version `v1beta1`.
pub fn report_structure(definition: &mut Value) {
    let spec = child(definition, "spec");
    let mut errors = Errors::default();
    let path = Path::ROOT.field("spec");
    if boolean(spec, "preserveUnknownFields") {
        errors.invalid(&path.field("preserveUnknownFields"), true, "must be false");
    }
    let path = path.field("versions");
    for (at, version) in list(spec, "versions").iter().enumerate() {
        let Some(schema) = child(version, "schema").get("openAPIV3Schema") else { continue };
        if let Some(why) = structure::unsupported(schema) {
            let message = format!("failed to check validation schema for version {}: {why}", text(version, "name"));
            return write_condition(definition, NON_STRUCTURAL, "Unknown", "StructuralError", &message);
        }
        structure::check(schema, &path.index(at).field("schema.openAPIV3Schema"), &mut errors);
    }
    if !errors.0.is_empty() {
        let message = join_messages(errors.0.iter().map(ToString::to_string).collect());
        set_condition(definition, NON_STRUCTURAL, true, "Violations", &message);
    } else if let Some(Value::Array(conditions)) = definition.pointer_mut("/status/conditions") {
        conditions.retain(|condition| condition["type"] != NON_STRUCTURAL);
    }
}

/// The status of a definition, which is added if it is absent.
fn status_mut(definition: &mut Value) -> &mut Map {
    if !definition.is_object() {
        *definition = json!({});
    }
    let status = &mut definition["status"];
    loop {
        match status {
            Value::Object(status) => return status,
            _ => *status = json!({}),
        }
    }
}

/// Adds the version in which objects are stored from now on to those in which they may be stored.
pub(super) fn record_storage_version(definition: &mut Map) {
    let versions = definition.get("spec").map_or(&[][..], |spec| list(spec, "versions"));
    let Some(storage) = versions.iter().find(|version| boolean(version, "storage")) else { return };
    let name = text(storage, "name").to_string();
    let Value::Object(status) = definition.entry("status").or_insert_with(|| json!({})) else { return };
    let mut stored = strings(status.get("storedVersions"));
    if !stored.contains(&name) {
        stored.push(name);
    }
    status.insert("storedVersions".into(), stored.into());
}

/// Sets a condition of a definition. Its transition time changes with its status.
pub fn set_condition(definition: &mut Value, kind: &str, is_true: bool, reason: &str, message: &str) {
    write_condition(definition, kind, if is_true { "True" } else { "False" }, reason, message);
}

fn write_condition(definition: &mut Value, kind: &str, status: &str, reason: &str, message: &str) {
    let since = condition(definition, kind).filter(|old| old["status"] == status);
    let since = since.and_then(|old| old["lastTransitionTime"].as_str()).map_or_else(timestamp::now, String::from);
    let new =
        json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": since});
    let mut conditions = list(child(definition, "status"), "conditions").to_vec();
    match conditions.iter_mut().find(|old| old["type"] == kind) {
        Some(old) => *old = new,
        None => conditions.push(new),
    }
    status_mut(definition).insert("conditions".into(), conditions.into());
}
