//! The API version in which a built-in object is stored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kelson_kinds::resources;
use sha2::{Digest, Sha256};

use super::ClusterState;
use crate::json_scan;
use crate::registry::{Resource, builtin};
use crate::status::ApiResult;

impl ClusterState {
    /// The version in which a kind is stored while the served release has it only in beta, because kube-apiserver of
    /// that release cannot read `v1`. Earlier releases of Kelson convert that version if it is in protobuf.
    pub(super) fn beta_storage_version(&self, resource: &Resource) -> Option<&'static str> {
        if resource.strategy.exists_in(self.config.features.emulated_minor()) {
            return None;
        }
        builtin().iter().find(|other| other.is_stored_as(resource)).map(|beta| beta.resource.strategy.api_version)
    }

    /// Whether an object is stored neither in the version of `new` nor in the one that kube-apiserver would write. An
    /// update without a change is then written, which migrations rely on. The watch cache has only converted objects.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn has_outdated_version(&self, resource: &Resource, key: &Bytes, new: &[u8]) -> ApiResult<bool> {
        // The text of a custom resource shows its version, and no other version of these groups is read.
        if resource.codec.is_some() || matches!(resource.group.as_str(), "" | "apps") {
            return Ok(false);
        }
        let Some(object) = self.store.get(key.clone()).await?.object else { return Ok(false) };
        let Some(version) = api_version(&object.value).filter(|old| Some(*old) != api_version(new)) else {
            return Ok(false);
        };

        let hash = STANDARD.encode(&Sha256::digest(format!("{version}/{}", resource.kind))[..8]);
        let minor = self.config.features.emulated_minor();
        Ok(resources::builtin().iter().all(|one| one.storage_version_hash(minor) != Some(hash.as_str())))
    }
}

/// The `apiVersion` of a value in protobuf, JSON or YAML.
fn api_version(stored: &[u8]) -> Option<&str> {
    match stored {
        // It is the first field of the first field. Each has one byte for its key and one for its length.
        [b'k', b'8', b's', 0, _, _, _, length, rest @ ..] => str::from_utf8(rest.get(..usize::from(*length))?).ok(),
        [b'{', ..] => json_scan::scalar(&stored[json_scan::member(stored, 0, "apiVersion")?]),
        _ => str::from_utf8(stored).ok()?.lines().find_map(|line| line.strip_prefix("apiVersion: ")),
    }
}
