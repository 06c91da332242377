//! Takes a server out of its cluster, and off its machine.

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::Request;
use kelson_backup::BackupName;
use kelson_common::failpoint;
use kelson_node::{delete_entries, delete_unmounted, is_mount_or_link};
use kelson_raft::{Node, STORE_ENTRIES};
use kelson_wire::kube::{Https, Kubeconfig};
use kelson_wire::url::format_url;
use serde::de::IgnoredAny;

use crate::admin::AdminClient;
use crate::data_dir::replacement::is_replacement;
use crate::data_dir::{DataDir, MEMBER};
use crate::protocol::{self, ClusterStatus, SERVERS_PATH};
use crate::{member, reserve};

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
            let request = Request::delete(format_url!(SERVERS_PATH, "/{}", name)).body(Bytes::new())?;
            match protocol::call::<IgnoredAny>(&https, request).await {
                Ok(_) => return Ok(true),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Checks that no running server needs the vote of this stopped one.
    ///
    /// # Errors
    /// The cluster has one other server, which could not even remove this one afterwards.
    pub async fn check_dispensable(&self) -> Result<()> {
        let Some(other) = Box::pin(self.dependent_server()).await else { return Ok(()) };
        bail!(
            "the server {other} has no quorum without this one, so nothing is deleted: start this server and \
             uninstall it while it runs, or stop {other} and run `kelson server reset` there"
        )
    }

    /// The only other voter, if it runs and still counts this server. A store that does not open has no vote to give.
    async fn dependent_server(&self) -> Option<String> {
        let _lock = self.lock_unchanged().ok()?;
        let record = self.member().ok()?.filter(|record| record.has_store && self.check_store(record).is_ok())?;
        let node = Node::open(member::config(self, &record)).await.ok()?;
        let mut others = node.members();
        node.shutdown().await.ok()?;
        others.retain(|member| !member.is_learner && member.id != record.id);
        let [other] = &others[..] else { return None };

        let admin = Kubeconfig::load(&self.admin_kubeconfig()).ok()?;
        let https = Https::new(&Kubeconfig { server: other.client_urls.first()?.clone(), ..admin }).ok()?;
        let status: ClusterStatus = protocol::get(&https, SERVERS_PATH).await.ok()?;
        let is_counted = status.servers.iter().any(|server| u64::from_str_radix(&server.id, 16) == Ok(record.id));
        is_counted.then(|| other.name.clone())
    }

    /// Deletes the store, the keys and the local backups of a stopped server. Its node and the files of the user stay.
    /// So does the token if there are backups elsewhere.
    ///
    /// # Errors
    /// The server runs, or a file cannot be deleted. The call can be repeated.
    pub fn delete_server(&self, keeps_token: bool) -> Result<()> {
        let _lock = self.lock_unchanged()?;
        let keeps_token = keeps_token || self.has_external_backups();

        failpoint::check("uninstall/delete-store")?;
        delete_entries(&self.store(), |name| STORE_ENTRIES.contains(&name) || is_replacement(name))?;
        delete_entries(&self.manifests(), |_| false)?;

        failpoint::check("uninstall/delete-backups")?;
        if !is_mount_or_link(&self.backups()) {
            delete_entries(&self.backups(), |name| BackupName::parse(name).is_some())?;
        }

        failpoint::check("uninstall/delete-keys")?;
        let paths = [self.egress_socket(), self.imported_ca(), self.path().join(reserve::FILE)];
        paths.iter().try_for_each(|path| delete_unmounted(path))?;
        // With the token, the record leads a restore to the backups.
        if !keeps_token {
            delete_unmounted(&self.backup_record_file())?;
        }
        self.delete_identity(keeps_token)
    }
}
