//! IPAddress: an address that an object, usually a Service, has allocated.

use kelson_tree::Value;

use crate::strategy::{Beta, Revalidation, Strategy};
use crate::table::row::text_at;
use crate::table::{Column, Row, Table};
use crate::validate::check::{maybe, named};
use crate::validate::internal::immutable;
use crate::validate::read::child;
use crate::validate::{Errors, Path, format, meta};

pub(crate) const STRATEGY: Strategy =
    Strategy { other_versions: &[V1.in_beta("networking.k8s.io/v1beta1", BETA)], ..V1 };

const BETA: Beta = Beta::new(31, 34);

const V1: Strategy = Strategy {
    name_rule: format::ip_address,
    validate_spec,
    revalidation: Revalidation::Always,
    validate_update,
    table: Table::new(&[Column::NAME, Column::string("ParentRef").with(parent_cell)]),
    ..Strategy::new("networking.k8s.io/v1", "IPAddress")
};

/// The rules of an IPAddress.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("parentRef");
    let Some(parent) = spec.get("parentRef") else { return errors.required(&path, "") };
    maybe(parent, "group", format::dns_subdomain, &path, errors);
    named(parent, "resource", format::path_segment, &path, errors);
    named(parent, "name", format::path_segment, &path, errors);
    maybe(parent, "namespace", format::path_segment, &path, errors);
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    if object["metadata"]["generateName"] != old["metadata"]["generateName"] {
        meta::generate_name(&object["metadata"], format::ip_address, &Path::ROOT.field("metadata"), errors);
    }
    let path = Path::ROOT.field("spec");
    immutable(child(object, "spec"), child(old, "spec"), "parentRef", "networking/ParentReference", &path, errors);
}

fn parent_cell(row: &Row<'_>) -> Value {
    let Some(parent) = row.object.pointer("/spec/parentRef") else { return "<none>".into() };
    let group = text_at(parent, "/group");
    let namespace = text_at(parent, "/namespace");
    let group = if group.is_empty() { String::new() } else { format!(".{group}") };
    let namespace = if namespace.is_empty() { String::new() } else { format!("/{namespace}") };
    let resource = format!("{}{group}", text_at(parent, "/resource")).to_lowercase();
    format!("{resource}{namespace}/{}", text_at(parent, "/name")).into()
}
