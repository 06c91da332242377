//! VolumeAttachment: the attachment of a volume to a node.

use kelson_tree::Value;

use super::persistent_volume;
use crate::defaults::edit::keep_metadata;
use crate::strategy::Strategy;
use crate::table::{Column, Table};
use crate::validate::check::{between, formatted, problems};
use crate::validate::internal::immutable;
use crate::validate::read::{child, map, text};
use crate::validate::storage::driver_name;
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    conditional_updates: true,
    returns_deleted: true,
    prepare_status: keep_metadata,
    validate_spec,
    validate_update,
    validate_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("storage.k8s.io/v1", "VolumeAttachment")
};

/// The rules of a VolumeAttachment.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    const EXACTLY_ONE: &str = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    driver_name(text(spec, "attacher"), &path.field("attacher"), errors);
    formatted(spec, "nodeName", format::dns_subdomain, path, errors);
    let source = child(spec, "source");
    let path = path.field("source");
    let name = source["persistentVolumeName"].as_str();
    let name_path = path.field("persistentVolumeName");
    match (name, source.get("inlineVolumeSpec")) {
        (None, None) => errors.required(&path, EXACTLY_ONE),
        (Some(_), Some(_)) => errors.forbidden(&path, EXACTLY_ONE),
        (Some(""), None) => errors.required(&name_path, "must specify non empty persistentVolumeName"),
        (None, Some(inline)) => persistent_volume::validate_inline(inline, &path.field("inlineVolumeSpec"), errors),
        (Some(_), None) => {}
    }
    if let Some(name) = name {
        problems(format::dns_subdomain(name), name, &name_path, errors);
    }
}

fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    immutable(object, old, "spec", "storage/VolumeAttachmentSpec", &Path::ROOT, errors);
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    /// Most bytes of all metadata, and of the message of an error. Upstream's messages name the first for both.
    const MAX_METADATA: usize = 256 << 10;
    const MAX_MESSAGE: usize = 1024;
    let metadata = map(status, "attachmentMetadata").into_iter().flatten();
    if metadata.map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum::<usize>() > MAX_METADATA {
        errors.too_long(&path.field("attachmentMetadata"), MAX_METADATA);
    }
    for name in ["attachError", "detachError"] {
        let error = child(status, name);
        let path = path.field(name);
        if text(error, "message").len() > MAX_MESSAGE {
            errors.too_long(&path.field("message"), MAX_METADATA);
        }
        between(error, "errorCode", 0..=i64::from(i32::MAX), &path, errors);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::name("Attacher").with(|row| row.text("/spec/attacher")),
    Column::string("PV").with(|row| row.text("/spec/source/persistentVolumeName")),
    Column::string("Node").with(|row| row.text("/spec/nodeName")),
    Column::boolean("Attached").with(|row| row.flag("/status/attached").into()),
    Column::AGE,
];
