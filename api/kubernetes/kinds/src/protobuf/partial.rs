//! `PartialObjectMetadata` and its list, which any kind can be read as.

use std::sync::LazyLock;

use super::transcode::transcode;
use super::writer::nested;
use crate::json_scan;
use crate::schema::{self, Type};

static OBJECT_META: LazyLock<Option<&Type>> = LazyLock::new(|| schema::structure("meta", "ObjectMeta"));
static LIST_META: LazyLock<Option<&Type>> = LazyLock::new(|| schema::structure("meta", "ListMeta"));

/// Appends the fields of one of these two kinds. `None` for other kinds, and if the text is malformed.
pub(super) fn append(api_version: &str, kind: &str, text: &[u8], to: &mut Vec<u8>) -> Option<()> {
    // The two versions of the list have their fields in opposite order.
    let (metadata_number, items_number) = match api_version {
        "meta.k8s.io/v1" => (1, 2),
        "meta.k8s.io/v1beta1" => (2, 1),
        _ => return None,
    };
    match kind {
        "PartialObjectMetadata" => metadata(1, text, (*OBJECT_META)?, to),
        "PartialObjectMetadataList" => {
            metadata(metadata_number, text, (*LIST_META)?, to)?;
            let items = json_scan::value_start(text, 0, "items").unwrap_or(text.len());
            json_scan::elements(text, items)
                .try_for_each(|item| nested(items_number, to, |to| metadata(1, &text[item], (*OBJECT_META)?, to)))
        }
        _ => None,
    }
}

fn metadata(field: u32, object: &[u8], ty: &'static Type, to: &mut Vec<u8>) -> Option<()> {
    let text = json_scan::member(object, 0, "metadata").map_or(&b"{}"[..], |found| &object[found]);
    nested(field, to, |to| transcode(text, ty, to))
}
