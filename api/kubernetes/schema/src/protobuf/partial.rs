//! `PartialObjectMetadata` and its list, which any kind can be read as.

use serde_json::Value;

use super::encode::{bytes, head, message};
use crate::schema;
use crate::validate::read::{list, text};

/// Encodes one of these two kinds; `None` for others.
pub(super) fn encode(object: &Value) -> Option<Vec<u8>> {
    let api_version = text(object, "apiVersion");
    let kind = text(object, "kind");
    // The two versions of the list have their fields in opposite order.
    let (metadata_number, items_number) = match api_version {
        "meta.k8s.io/v1" => (1, 2),
        "meta.k8s.io/v1beta1" => (2, 1),
        _ => return None,
    };
    let object_meta = schema::structure("meta", "ObjectMeta")?;
    let list_meta = schema::structure("meta", "ListMeta")?;
    let partial = |object: &Value| {
        let mut encoded = Vec::new();
        bytes(1, &message(&object["metadata"], object_meta), &mut encoded);
        encoded
    };
    let mut raw = Vec::new();
    match kind {
        "PartialObjectMetadata" => raw = partial(object),
        "PartialObjectMetadataList" => {
            bytes(metadata_number, &message(&object["metadata"], list_meta), &mut raw);
            list(object, "items").iter().for_each(|item| bytes(items_number, &partial(item), &mut raw));
        }
        _ => return None,
    }
    Some([head(api_version, kind, raw.len()), raw].concat())
}
