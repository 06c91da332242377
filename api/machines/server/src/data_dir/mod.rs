//! The files of a server.

mod backup_record;
pub mod replacement;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kelson_common::file::replace_private;
use kelson_common::shell_words::quote_path;
use kelson_node::{delete_entries, delete_unmounted};
use kelson_raft::{STORE_ENTRIES, STORE_ENTRIES_WITHOUT_DATA};
use rustix::fs::Access;
use serde::{Deserialize, Serialize};

use crate::keys::{ClusterKeys, REPAIR};

/// Free bytes that a new server needs for the first files of the store's log.
const MIN_FREE_BYTES: u64 = 256 << 20;
pub const KEYS: &str = "keys.json";
pub const MEMBER: &str = "member.json";
/// File with the token that opens the backups while a rotation has not made new ones.
pub const PREVIOUS_TOKEN: &str = "previous-server-token";
/// The files beside the store that belong to one membership. The record is the last, since it marks a server.
pub const IDENTITY_FILES: [&str; 10] = [
    "admin.kubeconfig",
    "clock.json",
    "pki/ca.crt",
    "pki/kubelet-ca.crt",
    "pki/store-ca.crt",
    "pki/store.pem",
    PREVIOUS_TOKEN,
    "server-token",
    KEYS,
    MEMBER,
];

/// The data directory of a server. All files in it are for its owner alone.
#[derive(Clone, Debug)]
pub struct DataDir(PathBuf);

/// This server as a member of the store. The directory has data of a cluster exactly if it has this record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct MemberRecord {
    pub id: u64,
    /// ID of the store. A restore changes it.
    pub store_id: u64,
    pub name: String,
    pub peer_url: String,
    /// Whether the server has yet to see its promotion.
    pub is_joining: bool,
    /// Whether the store may have another address than `peer_url`, after a change with an unknown outcome.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_moving: bool,
    /// Whether the address was that of the default route at the last start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_routed: bool,
    /// Whether the store has been opened. It must not be created again then.
    pub has_store: bool,
    /// `--disable` at the last start. Only a change of the flag changes the cluster's setting.
    pub disabled: Vec<String>,
}

impl MemberRecord {
    /// `None` after a restore.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.peer_url.strip_prefix("https://")?.parse().ok()
    }
}

impl DataDir {
    pub fn new(path: impl Into<PathBuf>) -> DataDir {
        DataDir(path.into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The data directory of the store member.
    pub fn store(&self) -> PathBuf {
        self.0.join("store")
    }

    /// The administrator's kubeconfig, which is written again at each renewal.
    pub fn admin_kubeconfig(&self) -> PathBuf {
        self.0.join("admin.kubeconfig")
    }

    /// The file with the token for servers.
    pub fn token(&self) -> PathBuf {
        self.0.join("server-token")
    }

    pub fn backups(&self) -> PathBuf {
        self.0.join("backups")
    }

    pub fn manifests(&self) -> PathBuf {
        self.0.join("manifests")
    }

    /// The folder of the local node.
    pub fn node(&self) -> PathBuf {
        self.0.join("node")
    }

    /// The socket through which the API server reaches nodes and pods.
    pub(crate) fn egress_socket(&self) -> PathBuf {
        self.0.join("egress.sock")
    }

    /// The CAs of store members, PEM.
    pub(crate) fn store_bundle(&self) -> PathBuf {
        self.pki().join("store-ca.crt")
    }

    /// Certificate and key of the store member. One file has both, so that they are replaced together.
    pub(crate) fn store_identity(&self) -> PathBuf {
        self.pki().join("store.pem")
    }

    /// The state of the clock that decides when the CAs are rotated.
    pub(crate) fn clock(&self) -> PathBuf {
        self.0.join("clock.json")
    }

    pub(crate) fn pki(&self) -> PathBuf {
        self.0.join("pki")
    }

    /// A subcommand of `kelson server` for this directory, as a shell takes it.
    pub fn command(&self, arguments: &str) -> String {
        format!("kelson server {arguments} --data-dir {}", quote_path(&self.0))
    }

    /// [`DataDir::lock_unchanged`], which also completes an interrupted restore.
    pub(crate) fn lock(&self) -> Result<File> {
        let lock = self.lock_unchanged()?;
        self.resume_replacement()?;
        Ok(lock)
    }

    /// Creates the directory, and keeps other processes out until the result is dropped.
    pub(crate) fn lock_unchanged(&self) -> Result<File> {
        let shown = self.0.display();
        let handle = create_private(&self.0).and_then(|()| File::open(&self.0));
        let handle =
            handle.with_context(|| format!("cannot use {shown} (run as root, or change it with --data-dir)"))?;
        match handle.try_lock() {
            Err(fs::TryLockError::WouldBlock) => bail!("another server uses {shown}: stop it, or change --data-dir"),
            // Some file systems have no locks. The store has a lock of its own.
            Ok(()) | Err(fs::TryLockError::Error(_)) => Ok(handle),
        }
    }

    /// Whether `store/` has files of a store. One that cannot be read may have some.
    fn has_store(&self) -> bool {
        let mut with_data = STORE_ENTRIES.iter().copied().filter(|name| !STORE_ENTRIES_WITHOUT_DATA.contains(name));
        with_data.any(|name| self.store().join(name).try_exists().unwrap_or(true))
    }

    fn check_store_link(&self) -> Result<()> {
        let store = self.store();
        ensure!(store.exists() || !store.is_symlink(), "{} links to a missing folder: mount its disk", store.display());
        Ok(())
    }

    /// Checks that the server's files can be replaced or deleted.
    ///
    /// # Errors
    /// A folder is read-only.
    pub fn check_writable(&self) -> Result<()> {
        for folder in [self.0.clone(), self.store(), self.pki()].iter().filter(|folder| folder.exists()) {
            let access = rustix::fs::access(folder, Access::WRITE_OK);
            access.with_context(|| format!("cannot write in {}, and nothing is changed", folder.display()))?;
        }
        Ok(())
    }

    /// Checks that a new member can begin here.
    pub(crate) fn check_unused(&self) -> Result<()> {
        let shown = self.0.display();
        self.check_store_link()?;
        ensure!(
            !self.has_store(),
            "{shown} has a store without {MEMBER}: repeat the restore, or delete {}",
            self.store().display()
        );
        let free = free_bytes(&self.0).with_context(|| format!("cannot use {shown}"))?;
        ensure!(
            free >= MIN_FREE_BYTES,
            "{shown} has {} MiB free, and a server needs {} MiB: free some space, or change --data-dir",
            free >> 20,
            MIN_FREE_BYTES >> 20
        );
        Ok(())
    }

    /// Checks that a new cluster would replace no token. It may be the only key to the backups.
    pub(crate) fn check_no_token(&self) -> Result<()> {
        ensure!(
            !self.token().exists(),
            "{} has the token of an earlier cluster: add --join, or run `{}`; for a new, empty \
             cluster, move {} away",
            self.0.display(),
            self.command("restore"),
            self.token().display()
        );
        Ok(())
    }

    /// Checks that a member has its store. An empty one would serve an empty cluster to nodes that trust it.
    pub(crate) fn check_store(&self, record: &MemberRecord) -> Result<()> {
        ensure!(
            !record.has_store || self.has_store(),
            "{} is missing or empty: mount its disk; or run `kelson server remove {}` on another server (if there is \
             only one, stop it for `kelson server reset`), delete {MEMBER} here, and use --join; or, without other \
             servers, run `{}`",
            self.store().display(),
            record.name,
            self.command("restore --replace")
        );
        Ok(())
    }

    /// Whether a server has founded or joined a cluster here.
    pub fn is_member(&self) -> bool {
        self.0.join(MEMBER).exists()
    }

    pub(crate) fn member(&self) -> Result<Option<MemberRecord>> {
        let path = self.0.join(MEMBER);
        let read = || match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => anyhow::Ok(Some(serde_json::from_slice(&text?)?)),
        };
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    pub(crate) fn save_member(&self, member: &MemberRecord) -> Result<()> {
        write(&self.0.join(MEMBER), &serde_json::to_string(member)?)
    }

    /// The copy of the cluster's keys, which the store member needs before it can read the store.
    pub(crate) fn keys(&self) -> Result<ClusterKeys> {
        let path = self.0.join(KEYS);
        let read = || -> Result<ClusterKeys> {
            let keys = ClusterKeys::decode(&fs::read(&path)?)?;
            ensure!(keys.are_intact(), "a CA is damaged");
            Ok(keys)
        };
        read().with_context(|| format!("cannot read {} ({REPAIR}, or copy it from another server)", path.display()))
    }

    pub(crate) fn save_keys(&self, keys: &ClusterKeys) -> Result<()> {
        write(&self.0.join(KEYS), &serde_json::to_string(keys)?)
    }

    /// Deletes the membership and all keys. Manifests and the node stay, and so do backups with their token.
    pub(crate) fn forget_cluster(&self) -> Result<()> {
        // The record goes after the store, which could not be opened without it, and before the keys that it needs.
        delete_entries(&self.store(), |name| STORE_ENTRIES.contains(&name))?;
        delete_unmounted(&self.0.join(MEMBER))?;
        self.delete_identity(self.has_backups())
    }

    pub(crate) fn delete_identity(&self, keeps_token: bool) -> Result<()> {
        let mut names = IDENTITY_FILES.into_iter().filter(|name| !(keeps_token && name.ends_with("server-token")));
        names.try_for_each(|name| delete_unmounted(&self.0.join(name)))?;
        // A folder with other files stays.
        let _ = fs::remove_dir(self.pki());
        Ok(())
    }
}

pub(crate) fn free_bytes(folder: &Path) -> std::io::Result<u64> {
    let space = rustix::fs::statvfs(folder)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

fn create_private(folder: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Replaces a private file, unless it has this text already.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    if fs::read(path).is_ok_and(|present| present == text.as_bytes()) {
        return Ok(());
    }
    let written = path.parent().map_or(Ok(()), create_private).and_then(|()| replace_private(path, text));
    written.map_err(|error| {
        let remedy = if error.kind() == ErrorKind::StorageFull { "; free some space on that disk" } else { "" };
        anyhow!("cannot write {}: {error}{remedy}", path.display())
    })
}
