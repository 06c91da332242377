//! Takes a server out of its cluster, and off its machine.

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use http::Request;
use kelson_node::delete_unmounted;
use kelson_wire::kube::{Https, Kubeconfig};
use serde::de::IgnoredAny;

use crate::admin::AdminClient;
use crate::data_dir::{DataDir, KEYS, MEMBER};
use crate::protocol::{self, SERVERS_PATH};
use crate::reserve;

impl DataDir {
    /// Whether the directory has the files of a server, or a rest of them.
    pub fn has_server(&self) -> bool {
        self.path().join(MEMBER).exists() || self.token().exists()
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

    /// Deletes the store, the keys and the manifests of a stopped server. Its node, its backups and other files stay.
    ///
    /// # Errors
    /// The server runs, or a file cannot be deleted. The call can be repeated.
    pub fn delete_server(&self) -> Result<()> {
        let _lock = self.lock()?;
        // The store may have a disk of its own.
        let stored = std::fs::read_dir(self.store()).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut paths: Vec<_> = stored.filter(|path| !path.ends_with("lost+found")).collect();
        paths.extend([self.store(), self.manifests(), self.pki(), self.admin_kubeconfig(), self.clock()]);
        paths.extend([self.egress_socket(), self.token()]);
        paths.extend([reserve::FILE, KEYS, MEMBER].map(|name| self.path().join(name)));
        paths.iter().try_for_each(|path| delete_unmounted(path))
    }
}
