//! Takes a server out of its cluster, and off its machine.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use http::Request;
use kelson_backup::BackupName;
use kelson_node::{delete_entries, delete_unmounted};
use kelson_wire::kube::{Https, Kubeconfig};
use serde::de::IgnoredAny;

use crate::admin::AdminClient;
use crate::data_dir::{DataDir, KEYS, MEMBER};
use crate::protocol::{self, SERVERS_PATH};
use crate::reserve;

/// The entries of a store, and of the folder `pki`.
const STORE: [&str; 7] = ["incoming", "lock", "log", "log-end", "received", "state", "unfinished"];
const PKI: [&str; 4] = ["ca.crt", "kubelet-ca.crt", "store-ca.crt", "store.pem"];

impl DataDir {
    /// Whether the directory has the files of a server, or a rest of them.
    pub fn has_server(&self) -> bool {
        self.path().join(MEMBER).exists() || self.store_identity().exists() || self.imported_ca().exists()
    }

    /// Lets another server remove this running one and its Node. Returns whether there is another server.
    ///
    /// # Errors
    /// None of the others has done it, such as when they would lose their quorum.
    pub async fn leave_cluster(&self) -> Result<bool> {
        let name = self.member()?.context("the server has not joined yet")?.name;
        let mut others = AdminClient(self.clone()).status().await?.servers;
        others.retain(|server| server.name != name);
        if others.is_empty() {
            return Ok(false);
        }

        let mut failure = anyhow!("no other server is ready");
        for other in others.into_iter().filter(|server| server.ready) {
            let config = Kubeconfig { server: other.url, ..Kubeconfig::load(&self.admin_kubeconfig())? };
            let https = Https::new(&config).map_err(anyhow::Error::from_boxed)?;
            let request = Request::delete(format!("{SERVERS_PATH}/{name}")).body(Bytes::new())?;
            match protocol::call::<IgnoredAny>(&https, request).await {
                Ok(_) => return Ok(true),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Deletes the store, the keys and the local backups of a stopped server. Its node and the files of the user stay.
    ///
    /// # Errors
    /// The server runs, or a file cannot be deleted. The call can be repeated.
    pub fn delete_server(&self, keeps_token: bool) -> Result<()> {
        let _lock = self.lock()?;
        delete_entries(&self.store(), |name| STORE.contains(&name))?;
        delete_entries(&self.manifests(), |_| false)?;
        // Backups on another disk stay, and need the token.
        let device = |path: &Path| path.symlink_metadata().ok().filter(|found| found.is_dir()).map(|found| found.dev());
        let is_local = device(&self.backups()) == device(&self.path().canonicalize()?);
        if is_local {
            delete_entries(&self.backups(), |name| BackupName::parse(name).is_some())?;
        }
        if !keeps_token && (is_local || !self.backups().exists()) {
            delete_unmounted(&self.token())?;
        }

        delete_entries(&self.pki(), |name| PKI.contains(&name))?;
        let mut paths = vec![self.admin_kubeconfig(), self.clock(), self.egress_socket(), self.imported_ca()];
        paths.extend([reserve::FILE, KEYS, MEMBER].map(|name| self.path().join(name)));
        paths.iter().try_for_each(|path| delete_unmounted(path))
    }
}
