//! Replaces the certificates of a cluster, or the key that signs its service account tokens.
//!
//! The files are only removed here: the next start of the control plane makes new ones. Each step can be repeated after
//! a crash, because the count of the rotations is written last.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use bytes::Bytes;
use kelson_managed::cluster::Rotations;
use kelson_wire::store::{ListOptions, Store, Written};

use super::environment::secret_file;

/// File in a cluster's folder with the rotations that have been done.
const DONE: &str = "rotations.json";
/// The signing key before the last rotation. Its tokens stay valid until the next one.
const PREVIOUS_KEY: &str = "pki/sa-previous.key";
/// Key in the store with the count of certificate rotations whose bootstrap tokens are deleted. A restored backup has
/// the count of its time, so its tokens are deleted again.
const TOKENS_DELETED: &str = "/kelson/rotations/bootstrap-tokens";
const BOOTSTRAP_TOKENS: &str = "/registry/secrets/kube-system/bootstrap-token-";

fn unless_absent<T>(result: std::io::Result<T>) -> std::io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The rotations that a cluster has had.
pub fn done(folder: &Path) -> Result<Rotations> {
    let read = || {
        Ok(unless_absent(std::fs::read(folder.join(DONE)))?.map(|text| serde_json::from_slice(&text)).transpose()?)
    };
    let done: Result<Option<Rotations>> = read();
    Ok(done.with_context(|| format!("cannot read {}", folder.join(DONE).display()))?.unwrap_or_default())
}

/// Does the rotations that are still to be done. For new certificates no process of the cluster may run.
pub fn catch_up(folder: &Path, wanted: Rotations) -> Result<()> {
    let done = done(folder)?;
    if done == wanted {
        return Ok(());
    }
    let removed = match done.certificates == wanted.certificates {
        true => std::fs::rename(folder.join("pki/sa.key"), folder.join(PREVIOUS_KEY)),
        false => std::fs::remove_dir_all(folder.join("pki")),
    };
    unless_absent(removed).with_context(|| format!("cannot replace the keys in {}", folder.display()))?;
    secret_file(&folder.join(DONE), &serde_json::to_string(&wanted)?)
}

/// Deletes the bootstrap tokens from before the last rotation of the certificates, because they would get new ones.
/// Each member calls it before it serves.
pub async fn delete_earlier_tokens(store: &dyn Store, rotations: Rotations) -> Result<()> {
    let wanted = rotations.certificates.to_string();
    let key = Bytes::from_static(TOKENS_DELETED.as_bytes());
    loop {
        // The list comes first. While the count is outdated after it, no member has served and made a new token.
        let tokens = store.list(Bytes::from_static(BOOTSTRAP_TOKENS.as_bytes()), ListOptions::default()).await?;
        let count = store.get(key.clone()).await?.object;
        if count.as_ref().map_or(&b"0"[..], |count| &count.value[..]) == wanted.as_bytes() {
            return Ok(());
        }

        let mut is_complete = !tokens.more;
        for token in tokens.objects {
            is_complete &= matches!(store.delete(token.key, token.mod_revision).await?, Written::Done { .. });
        }
        if is_complete {
            store.put(key.clone(), wanted.clone().into(), count.map_or(0, |count| count.mod_revision), 0).await?;
        }
    }
}

/// The signing key before the last rotation, PEM.
pub fn previous_key(folder: &Path) -> Result<Option<String>> {
    unless_absent(std::fs::read_to_string(folder.join(PREVIOUS_KEY))).context("the previous signing key")
}
