//! RoleBinding: grants a role in one namespace. ClusterRoleBindings have the same rules.

use kelson_tree::{Map, Value};

use crate::defaults::edit::map_text;
use crate::strategy::Strategy;
use crate::table::{Column, Row, Table};
use crate::validate::check::{among, maybe, named, present};
use crate::validate::read::{child, list, text};
use crate::validate::{Errors, Path, format};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    defaults: &[("Subject", default_subject)],
    name_rule: format::path_segment,
    validate,
    validate_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("rbac.authorization.k8s.io/v1", "RoleBinding")
};

const GROUP: &str = "rbac.authorization.k8s.io";

/// The group of a user or group in a role binding.
fn default_subject(subject: &mut Map) {
    if matches!(map_text(subject, "kind"), "User" | "Group") && map_text(subject, "apiGroup").is_empty() {
        subject.insert("apiGroup".into(), "rbac.authorization.k8s.io".into());
    }
}

/// The rules of a RoleBinding or ClusterRoleBinding.
pub(super) fn validate(object: &Value, errors: &mut Errors) {
    let namespaced = !text(child(object, "metadata"), "namespace").is_empty();
    let role = child(object, "roleRef");
    let path = Path::ROOT.field("roleRef");
    among(role, "apiGroup", &[GROUP], &path, errors);
    let kinds: &[&str] = if namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] };
    among(role, "kind", kinds, &path, errors);
    named(role, "name", format::path_segment, &path, errors);
    for (subject, path) in Path::ROOT.field("subjects").items(list(object, "subjects")) {
        present(subject, "name", &path, errors);
        match text(subject, "kind") {
            "ServiceAccount" => {
                maybe(subject, "name", format::dns_subdomain, &path, errors);
                among(subject, "apiGroup", &[""], &path, errors);
                // In a RoleBinding the default is its own namespace.
                if !namespaced && text(subject, "namespace").is_empty() {
                    errors.required(&path.field("namespace"), "");
                }
            }
            "User" | "Group" => among(subject, "apiGroup", &[GROUP], &path, errors),
            kind => errors.not_supported(&path.field("kind"), kind, &["ServiceAccount", "User", "Group"]),
        }
    }
}

/// What an update may not change.
pub(super) fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    if object.get("roleRef") != old.get("roleRef") {
        let detail = if since(37) { "field is immutable" } else { "cannot change roleRef" };
        errors.invalid_internal(&Path::ROOT.field("roleRef"), child(object, "roleRef"), "rbac/RoleRef", detail);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Role").with(|row| row.join(&["/roleRef/kind", "/roleRef/name"], "/")),
    Column::AGE,
    Column::string("Users").wide().with(|row| subjects_cell(row, "User")),
    Column::string("Groups").wide().with(|row| subjects_cell(row, "Group")),
    Column::string("ServiceAccounts").wide().with(|row| subjects_cell(row, "ServiceAccount")),
];

fn subjects_cell(row: &Row<'_>, kind: &str) -> Value {
    let subjects = row.list("/subjects").iter().filter(|subject| subject["kind"] == kind);
    let name = |subject: &Value| match kind {
        "ServiceAccount" => format!("{}/{}", text(subject, "namespace"), text(subject, "name")),
        _ => text(subject, "name").to_owned(),
    };
    subjects.map(name).collect::<Vec<_>>().join(", ").into()
}
