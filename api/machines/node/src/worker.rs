//! A node that joins `kelson server` by a URL and a token.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use kelson_wire::kube::Kubeconfig;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::arguments::{self, KubeletArgument, ProxyArgument};
use crate::checks;
use crate::discovery::{self, ClusterInfo, Discovered, JoinToken, SERVER_NAME};
use crate::features::NodeFeatures;
use crate::files::{NodeLayout, NodeSettings};
use crate::machine::NodeMachine;
use crate::membership::Membership;
use crate::node::RealNode;
use crate::overrides::ProgramOverrides;
use crate::programs::NodePrograms;

/// A machine that has passed its checks, and has not joined yet.
pub struct Worker {
    node: RealNode,
    overrides: ProgramOverrides,
}

impl Worker {
    /// Checks what every node needs, and changes nothing.
    ///
    /// # Errors
    /// Names all that the machine lacks, with remedies.
    pub fn new(
        programs: NodePrograms,
        machine: NodeMachine,
        layout: NodeLayout,
        settings: NodeSettings,
        images: Vec<PathBuf>,
    ) -> Result<Worker> {
        // `leave` deletes the folders that the node has in its own, except that of the volumes.
        let is_inside = |dir: &PathBuf| dir.starts_with(&layout.folder) && *dir != layout.folder;
        ensure!(!settings.volume_dir.as_ref().is_some_and(is_inside), "--volume-dir must be outside of the data dir");
        crate::leave::check_unused(&layout)?;
        let mut findings = checks::basics(&programs, &layout.folder);
        let field = "containerRuntimeEndpoint";
        if let Some(endpoint) = &programs.endpoint {
            ensure!(images.is_empty(), "--image cannot import into {endpoint}: use `docker load` or `podman load`");
            ensure!(!settings.kubelet.contains_key(field), "remove {field} from --kubelet-config");
        } else if settings.kubelet.contains_key(field) {
            tracing::warn!("the node cannot stop or remove the pods of {field}: use --container-runtime-endpoint");
        }
        // A node that has run waits for its runtime.
        if !layout.has_node() {
            findings.extend(checks::of_runtime(&programs, &layout.folder));
        }
        findings.push(checks::address(machine.address));
        checks::require(findings)?;
        let images = present_archives(images, &layout)?;
        let node = RealNode { images, ..RealNode::new(programs, machine, layout, settings, Kubeconfig::default()) };
        Ok(Worker { node, overrides: ProgramOverrides::default() })
    }

    /// Gives the kubelet and kube-proxy further flags.
    ///
    /// # Errors
    /// One of the programs refuses its flags.
    pub fn with_arguments(self, kubelet: &[KubeletArgument], proxy: &[ProxyArgument]) -> Result<Worker> {
        arguments::check(&self.node.programs, kubelet, proxy)?;
        Ok(Worker { overrides: arguments::overrides(kubelet, proxy), ..self })
    }

    /// Checks what a cluster without the parts `disabled` needs. [`Worker::run`] does so once it knows them.
    ///
    /// # Errors
    /// Names all that the machine lacks, with remedies.
    pub fn check(&self, disabled: &[String]) -> Result<()> {
        let features = NodeFeatures::of(&ClusterInfo { disabled: disabled.to_vec(), ..ClusterInfo::default() });
        checks::require(checks::of_features(&self.node.programs, &self.node.layout.folder, &features))
    }

    /// Checks that the machine and its flags suit the IP families of a cluster with these pod ranges.
    ///
    /// # Errors
    /// Names what the machine lacks, with its remedy.
    pub async fn check_families(mut self, cluster_cidr: &str, disabled: &[String]) -> Result<()> {
        let info = ClusterInfo { cluster_cidr: cluster_cidr.into(), disabled: disabled.to_vec(), ..Default::default() };
        crate::network::families::adopt(&mut self.node.machine, &self.node.programs, &info, &[]).await
    }

    /// The node, for a cluster whose server, CA and bootstrap token are known. It lacks the flags of
    /// [`Worker::with_arguments`].
    pub fn with_kubeconfig(self, bootstrap: Kubeconfig) -> RealNode {
        RealNode { bootstrap, ..self.node }
    }

    /// Runs the node in such a cluster until `stop`. Sends a message to `ready` when the node is Ready.
    ///
    /// # Errors
    /// Those of [`RealNode::run`].
    pub async fn run_in(
        self,
        bootstrap: Kubeconfig,
        stop: CancellationToken,
        ready: oneshot::Sender<()>,
    ) -> Result<()> {
        RealNode { bootstrap, ..self.node }.run_with(self.overrides, stop, ready).await
    }

    /// Runs the node until `stop`. Sends a message to `ready` when the node is Ready. A node that has joined with this
    /// token before needs neither the server at `url` nor a valid token.
    ///
    /// # Errors
    /// Those of [`RealNode::run`] and of [`discovery::pinned_authority`]. A node that is refused leaves nothing behind.
    pub async fn run(
        self,
        url: String,
        token: JoinToken,
        stop: CancellationToken,
        ready: oneshot::Sender<()>,
    ) -> Result<()> {
        ensure!(
            !token.credential.starts_with("server:"),
            "this token is for servers, and must not be stored on workers; get one with `kelson node token`"
        );
        let is_pinned =
            |authority: &String| JoinToken::new(authority, "").is_some_and(|pin| pin.ca_hash == token.ca_hash);
        let recorded = Membership::load(&self.node.layout).filter(|known| is_pinned(&known.joined_with));
        let Discovered { authority, is_hosted } = match recorded {
            Some(known) => Discovered { authority: known.joined_with, is_hosted: known.is_hosted },
            None => match stop.run_until_cancelled(discovery::discover(&url, &token)).await {
                Some(fetched) => fetched?,
                None => return Ok(()),
            },
        };
        let certificate_authority = authority.into();
        let mut bootstrap =
            Kubeconfig { server: url, certificate_authority, token: token.credential, ..Default::default() };
        if !is_hosted {
            bootstrap.options.tls_server_name = SERVER_NAME.into();
        }
        RealNode { bootstrap, ..self.node }.join(self.overrides, stop, ready).await
    }
}

/// A new node refuses a missing archive. One that has run keeps the images that it imported, and must come back after
/// a reboot also when the archive has been deleted.
fn present_archives(mut archives: Vec<PathBuf>, layout: &NodeLayout) -> Result<Vec<PathBuf>> {
    for missing in archives.extract_if(.., |archive| !archive.is_file()) {
        let problem = format!("--image {}: no such file; correct the path, or remove this setting", missing.display());
        ensure!(layout.has_node(), problem);
        tracing::warn!("{problem}. The node starts with the images that it already has");
    }
    Ok(archives)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_node_refuses_a_missing_archive() {
        let folder = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: folder.path().join("node") };
        let archives = ["deleted.tar", "kept.tar"].map(|name| folder.path().join(name));
        std::fs::write(&archives[1], "").unwrap();

        let error = present_archives(archives.to_vec(), &layout).unwrap_err().to_string();
        assert!(error.contains("deleted.tar: no such file; correct the path"), "{error}");

        std::fs::create_dir_all(layout.config("")).unwrap();
        layout.write("containerd.toml", "").unwrap();
        assert_eq!(present_archives(archives.to_vec(), &layout).unwrap(), archives[1..]);
    }

    #[tokio::test]
    async fn the_token_of_servers_is_refused_before_any_call() {
        let folder = tempfile::tempdir().unwrap();
        let address = "192.0.2.1".parse().unwrap();
        let machine = NodeMachine {
            name: "a".into(),
            address,
            further: Default::default(),
            has_systemd: false,
            can_lower_oom_score: false,
        };
        let layout = NodeLayout { folder: folder.path().join("node") };
        let settings = NodeSettings::new(crate::dns::DEFAULT_ADDRESS);
        let node = RealNode::new(NodePrograms::none(), machine, layout, settings, Kubeconfig::default());
        let worker = Worker { node, overrides: ProgramOverrides::default() };
        let token = JoinToken { ca_hash: "0".repeat(64), credential: "server:secret".into() };
        let running = tokio::spawn(worker.run(String::new(), token, CancellationToken::new(), oneshot::channel().0));
        assert!(running.await.unwrap().unwrap_err().to_string().contains("`kelson node token`"));
        assert!(!folder.path().join("node").exists());
    }
}
