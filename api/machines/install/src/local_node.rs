//! The node of `kelson dev --real-node`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use kelson_node::addresses::IpFamily;
use kelson_node::{NodeLayout, NodeMachine, NodePrograms, NodeSettings, RealNode, credentials, dns};
use kelson_wire::kube::{Client, Kubeconfig};

/// A node with real containers in the same process as its cluster.
pub struct LocalNode {
    programs: NodePrograms,
    machine: NodeMachine,
    images: Vec<PathBuf>,
}

impl LocalNode {
    /// Checks that this machine can be a node.
    ///
    /// # Errors
    /// Lists the programs that are missing, and where to get them.
    pub fn new(program_folders: &[PathBuf], images: Vec<PathBuf>) -> Result<LocalNode> {
        let programs = NodePrograms::find(program_folders)?;
        let address = crate::address::machine_address(Some(IpFamily::V4));
        Ok(LocalNode { programs, machine: NodeMachine::new(None, address)?, images })
    }

    /// Address at which pods reach this machine.
    pub fn address(&self) -> IpAddr {
        self.machine.address
    }

    /// Name of the Node.
    pub fn name(&self) -> &str {
        &self.machine.name
    }

    /// Creates the credentials and CoreDNS, and prepares the node. Its containers end with it.
    ///
    /// # Errors
    /// What the API server refuses.
    pub async fn node(self, admin: &Client, server: &str, authority: &str, folder: &Path) -> Result<RealNode> {
        let token = credentials::create_node_token(admin, Duration::from_secs(3600), &self.machine.name).await?;
        // Admission also sees the creation of objects that exist, and a webhook's pod may wait for this node.
        if let Err(error) = dns::create(admin).await {
            tracing::warn!("CoreDNS stays as it is: {error:#}");
        }
        let bootstrap = Kubeconfig {
            server: server.into(),
            certificate_authority: authority.into(),
            token,
            ..Kubeconfig::default()
        };
        let mut settings = NodeSettings::new(dns::DEFAULT_ADDRESS);
        // The disk of a developer's machine is often nearly full, and the cluster does not stay.
        settings.frees_disk = false;
        let layout = NodeLayout { folder: folder.into() };
        let node = RealNode::new(self.programs, self.machine, layout, settings, bootstrap);
        Ok(RealNode { images: self.images, ends_containers: true, ..node })
    }
}
