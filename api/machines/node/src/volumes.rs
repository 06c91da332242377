//! The folders of this node's local volumes. A folder is deleted only while its volume says so, never because the
//! volume is absent: it may be retained, or missing from a restored backup.

use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use kelson_common::shell_words::quote_path;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Client, ListParams};
use kelson_wire::url::label_equals;

use crate::annotations::Annotations;
use crate::changes::Changes;
use crate::lifecycle::tree::delete_unmounted;
use crate::objects::{DELETED_VOLUMES, VOLUME_NODE, VOLUMES, VolumeView};

/// Time after which a failure is tried again.
const RESYNC: Duration = Duration::from_secs(60);
/// Volumes in the annotation. Further ones follow when these are gone.
const MAX_REPORTED: usize = 100;

/// Creates and deletes the folders, and reports the deletions.
pub async fn keep(client: Client, node: String, records: PathBuf, annotations: Annotations) {
    let selector = ListParams { label_selector: label_equals(VOLUME_NODE, &node), ..ListParams::default() };
    let volumes = Informer::<VolumeView>::selected(VOLUMES, selector);
    let changes = Changes::default();
    changes.follow(&volumes);
    let work = async {
        volumes.wait_synced().await;
        loop {
            let all = volumes.all();
            let records = records.clone();
            if let Ok(deleted) = tokio::task::spawn_blocking(move || reconcile(&all, &records)).await {
                annotations.set(DELETED_VOLUMES, Some(deleted.join(",")).filter(|list| !list.is_empty()));
            }
            changes.next(RESYNC).await;
        }
    };
    tokio::join!(volumes.clone().run(client), work);
}

/// Returns the UIDs of the volumes whose data is gone.
fn reconcile(volumes: &[Arc<VolumeView>], records: &Path) -> Vec<String> {
    let mut deleted = Vec::new();
    for volume in volumes {
        let name = &*volume.metadata.name;
        let path = Path::new(&volume.spec.local.path);
        // A label alone must not put any other folder at risk.
        if !name.starts_with("pvc-") || !path.is_absolute() || path.file_name().is_none_or(|last| last != name) {
            continue;
        }
        let record = records.join(name);
        let changed = if volume.is_discarded() { delete(path, &record) } else { create(path, &record) };
        match changed {
            Ok(()) if volume.is_discarded() => deleted.push(volume.metadata.uid.to_string()),
            Ok(()) => {}
            Err(error) => tracing::warn!("the folder {} of a volume: {error:#}", path.display()),
        }
    }
    deleted.sort();
    deleted.truncate(MAX_REPORTED);
    deleted
}

/// Containers of any user can write to the folder. Its parent keeps the users of the machine out.
fn create(path: &Path, record: &Path) -> Result<()> {
    if !path.exists() {
        // A database would take an empty folder for its first start.
        ensure!(
            !record.exists(),
            "it has vanished: mount its disk, or give the pods an empty one with `mkdir -p -m 777 {}`",
            quote_path(path)
        );
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        std::fs::set_permissions(path, Permissions::from_mode(0o777))?;
        kelson_common::file::sync_parent(path)?;
    }
    record.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    Ok(kelson_common::file::update_private(record, "")?)
}

fn delete(path: &Path, record: &Path) -> Result<()> {
    if path.try_exists()? {
        delete_unmounted(path)?;
        ensure!(!path.exists(), "it has a mount, whose data stays: unmount that");
        tracing::warn!("{} is deleted, because the claim of its volume is", path.display());
    } else if let Some(parent) = path.parent().filter(|_| record.exists()) {
        // The data would return with the disk, after its volume was reported as deleted.
        ensure!(
            parent.exists(),
            "its disk is missing: mount it, or give it up with `mkdir -p -m 700 {}`",
            quote_path(parent)
        );
    }
    delete_unmounted(record)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn volume(path: &Path, policy: &str, phase: &str) -> [Arc<VolumeView>; 1] {
        let spec = json!({"persistentVolumeReclaimPolicy": policy, "local": {"path": path}});
        let object = json!({"metadata": {"name": "pvc-1", "uid": "u"}, "spec": spec, "status": {"phase": phase}});
        [Arc::new(serde_json::from_value(object).unwrap())]
    }

    #[test]
    fn a_volume_on_an_absent_disk_is_not_replaced_by_an_empty_one() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a disk/pvc-1");
        let record = root.path().join("records/pvc-1");
        create(&path, &record).unwrap();
        std::fs::rename(root.path().join("a disk"), root.path().join("elsewhere")).unwrap();

        assert!(delete(&path, &record).is_err(), "the data is not deleted yet");
        let message = create(&path, &record).unwrap_err().to_string();
        assert!(!path.exists());
        let remedy = message.split('`').nth(1).unwrap();
        assert!(std::process::Command::new("sh").args(["-c", remedy]).status().unwrap().success());
        create(&path, &record).unwrap();
    }

    #[test]
    fn data_is_deleted_only_for_a_released_volume_that_asks_for_it() {
        let root = tempfile::tempdir().unwrap();
        let reconcile = |volumes: &[Arc<VolumeView>]| reconcile(volumes, &root.path().join("records"));
        let parent = root.path().join("volumes");
        let path = root.path().join("volumes/pvc-1");
        assert!(reconcile(&volume(&path, "Delete", "Pending")).is_empty());
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&parent), mode(&path)), (0o700, 0o777));
        std::fs::write(path.join("data"), "x").unwrap();
        let other_folder = volume(&parent, "Delete", "Released");
        for kept in [volume(&path, "Delete", "Bound"), volume(&path, "Retain", "Released"), other_folder] {
            assert!(reconcile(&kept).is_empty() && path.join("data").exists());
        }
        for _ in 0..2 {
            assert_eq!(reconcile(&volume(&path, "Delete", "Released")), ["u"]);
            assert!(!path.exists());
        }
    }
}
