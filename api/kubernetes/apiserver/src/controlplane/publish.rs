//! Writes of the objects that describe the API servers.

use bytes::Bytes;
use kelson_tree::Value;
use kelson_wire::store::Written;

use crate::cluster::{ClusterState, system_fields};
use crate::object::metadata_text;
use crate::registry::{Resource, strategy};
use crate::status::StatusError;
use crate::{Error, field_manager, protobuf};

/// Attempts against another gateway that starts on the same store.
const MAX_ATTEMPTS: usize = 16;

/// Writes an object in the namespace `default` that describes the API servers. Validation is skipped: it refuses
/// loopback addresses, which are correct when the whole cluster runs on one machine.
pub async fn publish(cluster: &ClusterState, resource: &Resource, mut value: Value, what: &str) -> Result<(), Error> {
    let failed =
        |failure: StatusError| Error::Bootstrap { what: what.to_string(), message: failure.message().to_string() };
    system_fields::fill(resource, "default", &mut value).map_err(failed)?;
    strategy::complete(resource, &mut value);
    field_manager::record_bootstrap(resource, &mut value);
    let key = Bytes::from(resource.key("default", metadata_text(&value, "name")));
    for _ in 0..MAX_ATTEMPTS {
        let current = cluster.store.get(key.clone()).await?.object;
        let expected = current.as_ref().map_or(0, |object| object.mod_revision);
        let text = current.and_then(|object| protobuf::stored_json(&object.value).ok());
        if let Some(old) = text.and_then(|text| kelson_tree::parse(&text).ok()) {
            for field in ["uid", "creationTimestamp", "generation"] {
                if let Some(kept) = old["metadata"].get(field) {
                    value["metadata"][field] = kept.clone();
                }
            }
            field_manager::keep_times(&old, &mut value);
            if old == value {
                return Ok(());
            }
        }
        let written = cluster.store.put(key.clone(), value.to_bytes().into(), expected, 0).await?;
        if matches!(written, Written::Done { .. }) {
            return Ok(());
        }
    }
    Err(Error::Bootstrap { what: what.to_string(), message: "others keep writing it".into() })
}
