//! Runs a node with real containers: its configuration, its programs, and their end.

use std::convert::Infallible;
use std::mem::take;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use futures_util::future::BoxFuture;
use kelson_common::file::update_private;
use kelson_common::tasks::Tasks;
use kelson_wire::kube::Kubeconfig;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::certificates::KubeletCertificates;
use crate::daemon::Daemon;
use crate::discovery::{ClusterInfo, SERVER_NAME};
use crate::features::{NodeFeatures, PodNetwork};
use crate::files::{self, NodeLayout, NodeSettings};
use crate::follower::Follower;
use crate::lifecycle::places::Places;
use crate::lifecycle::{power_cut, shutdown};
use crate::machine::NodeMachine;
use crate::membership::{self, Enrolment, Membership};
use crate::overrides::ProgramOverrides;
use crate::password::{Claimant, Refused};
use crate::programs::NodePrograms;
use crate::rejoin::{self, Admission};
use crate::runtime::{ContainerRuntime, external};
use crate::session::{Session, start_loop};
use crate::{balancer, checks, credentials, dns, hosted, image, leave, network, policy, proxy_token, tunnel};

/// A node with real containers on this machine.
pub struct RealNode {
    pub programs: NodePrograms,
    pub machine: NodeMachine,
    pub layout: NodeLayout,
    pub settings: NodeSettings,
    /// Server, CA and bootstrap token.
    pub bootstrap: Kubeconfig,
    /// Archives of images to import.
    pub images: Vec<PathBuf>,
    /// Whether the containers end with the node's programs. Otherwise they run on, and the next start takes them over.
    pub ends_containers: bool,
}

/// The tasks of a node, in the order in which they stop.
#[derive(Default)]
struct NodeTasks {
    session: Tasks,
    /// containerd: the kubelet stops containers through it.
    runtime: Tasks,
    balancer: Tasks,
}

impl RealNode {
    /// A node without further images, whose containers run on after its end.
    pub fn new(
        programs: NodePrograms,
        machine: NodeMachine,
        layout: NodeLayout,
        settings: NodeSettings,
        bootstrap: Kubeconfig,
    ) -> RealNode {
        RealNode { programs, machine, layout, settings, bootstrap, images: Vec::new(), ends_containers: false }
    }

    /// Runs the node until `stop`. Sends a message to `ready` when the node is Ready.
    ///
    /// # Errors
    /// A file cannot be written, a program cannot be started, or the API server refuses the credentials.
    pub async fn run(self, stop: CancellationToken, ready: oneshot::Sender<()>) -> Result<()> {
        self.run_with(ProgramOverrides::default(), stop, ready).await
    }

    /// [`RealNode::run`] with further settings of the programs.
    ///
    /// # Errors
    /// As [`RealNode::run`].
    pub async fn run_with(
        self,
        overrides: ProgramOverrides,
        stop: CancellationToken,
        ready: oneshot::Sender<()>,
    ) -> Result<()> {
        let options = &self.bootstrap.options;
        let has_other_credentials =
            options.token_file.is_some() || options.plugin.is_some() || !options.impersonation.is_empty();
        ensure!(
            !has_other_credentials && !options.insecure_skip_tls_verify && options.tls_server_name.is_empty(),
            "a node joins with a server, its CA and a token only; make such a kubeconfig with `kelson node token`"
        );
        self.join(overrides, stop, ready).await
    }

    /// All that can refuse the node comes before the first change of the machine.
    ///
    /// Boxed, so that only this crate compiles it.
    #[inline(never)]
    pub(crate) fn join(
        mut self,
        overrides: ProgramOverrides,
        stop: CancellationToken,
        ready: oneshot::Sender<()>,
    ) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let layout = &self.layout;
            let certificates = KubeletCertificates::new(layout, &self.machine.name);
            let enrolled = stop.run_until_cancelled(membership::enrol(layout, &self.bootstrap, &certificates)).await;
            let Some(Enrolment { mut proxy_token, membership }) = enrolled.transpose()? else { return Ok(()) };
            let held = layout.folder.exists().then(|| layout.lock()).transpose()?;
            self.machine.further.second = self.machine.further.second.or(overrides.ipv6_address.map(IpAddr::V6));
            if let Some(Membership { info, .. }) = &membership {
                let recorded = layout.recorded_addresses();
                let adopting = network::families::adopt(&mut self.machine, &self.programs, info, &recorded);
                let Some(()) = stop.run_until_cancelled(adopting).await.transpose()? else { return Ok(()) };
            }
            if let Some(domain) = membership.as_ref().and_then(|membership| membership.cluster_domain.as_deref()) {
                let own = self.settings.kubelet.entry("clusterDomain").or_insert_with(|| domain.into());
                ensure!(
                    *own == domain,
                    "the cluster has the domain {domain}: remove clusterDomain from --kubelet-config"
                );
            }
            // VMs and `kelson dev` choose the features of their nodes themselves.
            if membership.is_none() && self.is_permanent() && self.settings.features == NodeFeatures::default() {
                let client = credentials::client(&Kubeconfig { token: proxy_token.clone(), ..self.bootstrap.clone() })?;
                let checked = stop.run_until_cancelled(policy::is_permitted(&client)).await;
                let Some(is_permitted) = checked.transpose()? else { return Ok(()) };
                self.settings.features.network_policy = is_permitted;
                if !is_permitted {
                    tracing::warn!(
                        "this node does not enforce NetworkPolicies: let the ServiceAccount kube-system/kube-proxy \
                         list and watch networkpolicies, pods and namespaces, and restart the node"
                    );
                }
            }
            let settings = self.settings_in(membership.as_ref().map(|membership| &membership.info));
            if settings.features != NodeFeatures::default() || self.programs.endpoint.is_some() {
                checks::require(checks::of_features(&self.programs, &layout.folder, &settings.features))?;
            }
            let mut tasks = NodeTasks::default();
            let mut follower = None;
            if let Some(membership) = membership {
                let port = self.settings.balancer_port;
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
                let listener = listener
                    .with_context(|| format!("cannot listen on port {port}; choose another --balancer-port"))?;
                follower = Some((Follower::new(membership, layout, &self.bootstrap.server), listener));
            }
            layout.create()?;
            let is_new_folder = held.is_none();
            let _held = held.map_or_else(|| layout.lock(), Ok)?;
            if follower.is_some() && Membership::load(layout).is_none() {
                let claimed = stop.run_until_cancelled(self.claim_name(is_new_folder)).await;
                let Some(()) = claimed.transpose()? else { return Ok(()) };
                // kube-proxy must not begin with a token that ends with the join token.
                let own = stop.run_until_cancelled(proxy_token::request(&self.bootstrap, Some(&certificates), None));
                if let Ok(Some(Ok(token))) = tokio::time::timeout(proxy_token::TIMEOUT, own).await {
                    proxy_token = token.text;
                }
            }
            layout.write_proxy_token(&proxy_token)?;
            let places = Places::of(&layout.folder);
            // A temporary node leaves nothing outside of its folder.
            if self.ends_containers {
                places.resume()?
            } else {
                places.adopt()?
            }
            power_cut::recover(layout)?;
            certificates.recover()?;
            let is_hosted = follower.as_ref().is_some_and(|(follower, _)| follower.membership.is_hosted);
            let mut listeners = if is_hosted { hosted::listen(&self.programs).await? } else { Vec::new() };
            let follower = follower.map(|(follower, listener)| {
                listeners.push(listener);
                start_loop(&mut tasks.balancer, "balancer", balancer::serve(listeners, follower.servers.subscribe()));
                follower
            });
            let ended =
                stop.run_until_cancelled(self.serve(&overrides, follower, &mut tasks, ready)).await.unwrap_or(Ok(()));
            let stopped = tasks.session.stop().await.map_err(Into::into);
            if stop.is_cancelled() && shutdown::has_begun().await {
                shutdown::stop_node(layout, &self.machine.name).await;
            }
            let cleaned = if self.ends_containers { leave::clean(&self.programs, layout).await } else { Ok(()) };
            let rest = tasks.runtime.stop().await.and(tasks.balancer.stop().await);
            ended.and(stopped).and(cleaned).and(rest.map_err(Into::into))
        })
    }

    /// After another failure than a refusal the name may be bound, so the folder keeps the password.
    async fn claim_name(&self, is_new_folder: bool) -> Result<()> {
        let bootstrap = self.bootstrap.clone();
        let claimant = Claimant { layout: self.layout.clone(), machine: self.machine.clone(), bootstrap };
        let claimed = claimant.fetch_certificate().await;
        if is_new_folder && claimed.as_ref().is_err_and(anyhow::Error::is::<Refused>) {
            // The refusal is the error that counts.
            let _ = std::fs::remove_dir_all(&self.layout.folder);
        }
        claimed
    }

    /// The settings, with those that a cluster of `kelson server` has for all of its nodes.
    fn settings_in(&self, info: Option<&ClusterInfo>) -> NodeSettings {
        let mut settings = self.settings.clone();
        if let Some(endpoint) = &self.programs.endpoint {
            settings.kubelet.insert("containerRuntimeEndpoint".into(), endpoint.to_string().into());
        }
        if let Some(info) = info {
            settings.features = NodeFeatures::of(info);
            if let Some(address) = info.cluster_dns.filter(|_| settings.cluster_dns == dns::DEFAULT_ADDRESS) {
                settings.set_cluster_dns(address);
            }
        }
        settings
    }

    fn session<'a>(&'a self, overrides: &'a ProgramOverrides, info: Option<&'a ClusterInfo>) -> Session<'a> {
        let bootstrap = match info {
            Some(info) => Kubeconfig {
                server: format!("https://{SERVER_NAME}:{}", self.settings.balancer_port),
                certificate_authority: info.ca_bundle.clone().into(),
                token: self.bootstrap.token.clone(),
                ..Kubeconfig::default()
            },
            None => self.bootstrap.clone(),
        };
        let RealNode { programs, machine, layout, .. } = self;
        Session { programs, machine, layout, settings: self.settings_in(info), overrides, bootstrap, info }
    }

    /// Runs one session after the other, until a program fails for good.
    async fn serve(
        &self,
        overrides: &ProgramOverrides,
        mut follower: Option<Follower>,
        tasks: &mut NodeTasks,
        ready: oneshot::Sender<()>,
    ) -> Result<()> {
        network::prepare(&self.machine.families())?;
        self.layout.record_addresses(&self.machine);
        if let Some(follower) = &follower {
            follower.membership.save(&self.layout)?;
        }
        let mut ready = Some(ready);
        let mut network = None;
        let mut admission = None;
        loop {
            take(&mut tasks.session).stop().await?;
            let info = follower.as_ref().map(|follower| follower.membership.info.clone());
            let mut session = self.session(overrides, info.as_ref());
            if admission.take_if(|admission| *admission == Admission::JoinsAgain).is_some() {
                tracing::warn!("the node's certificate has ended; it joins again with its token");
                session.discard_credentials()?;
            }
            session.write_files()?;
            let wanted = session.settings.features.network;
            if network.replace(wanted) != Some(wanted) {
                self.start_runtime(wanted, overrides, &mut tasks.runtime).await?;
            }
            if let Some(endpoint) = &self.programs.endpoint
                && endpoint.may_be_docker().await
            {
                external::keep_images(&mut session.settings.kubelet, &overrides.kubelet_flags);
                session.write_files()?;
            }
            let agents = session.start(&mut tasks.session).await?;
            let certificates = session.certificates();
            if let Some(follower) = follower.as_ref().filter(|follower| follower.membership.info.has("tunnel")) {
                let servers = follower.servers.subscribe();
                let tunnels = tunnel::agent::keep(servers, certificates.clone(), agents.annotations.clone());
                start_loop(&mut tasks.session, "tunnels", tunnels);
            }
            let announce = async {
                session.until_ready(&agents).await;
                // The receiver may not wait for it.
                let _ = ready.take().map(|ready| ready.send(()));
                std::future::pending::<Infallible>().await
            };
            let renewing = proxy_token::keep(&self.layout, &session.bootstrap, &certificates, &agents.annotations);
            let refused = async {
                if admission.is_none() {
                    let claimant = session.claimant();
                    let name = &self.machine.name;
                    admission =
                        Some(rejoin::until_admitted(name, &session.bootstrap, &certificates, claimant.as_ref()).await);
                }
                if admission == Some(Admission::Registered) {
                    std::future::pending::<()>().await;
                }
            };
            let outdated = async {
                let Some(follower) = &mut follower else { return std::future::pending().await };
                follower.until_outdated(&session, &agents).await;
            };
            tokio::select! {
                () = outdated => {}
                () = refused => {}
                never = announce => match never {},
                never = renewing => match never {},
                failure = tasks.session.failed() => return Err(failure.into()),
                failure = tasks.runtime.failed() => return Err(failure.into()),
                failure = tasks.balancer.failed() => return Err(failure.into()),
            }
        }
    }

    /// Starts containerd, in place of an earlier one, and imports the images.
    async fn start_runtime(&self, network: PodNetwork, overrides: &ProgramOverrides, tasks: &mut Tasks) -> Result<()> {
        take(tasks).stop().await?;
        let programs = &self.programs;
        let layout = &self.layout;
        let mtu = match network {
            PodNetwork::Vxlan => Some(network::pod_mtu(programs, self.machine.address).await),
            _ => None,
        };
        layout.write("network.template", &files::network(layout, mtu, &self.machine.families()))?;
        files::refresh_network(layout, &[])?;
        if let Some(endpoint) = &programs.endpoint {
            return external::attach(endpoint, layout, network).await;
        }
        let config =
            files::containerd(layout, &self.machine, &programs.network, network, overrides.has_standard_runtime);
        layout.write("containerd.toml", &(config + if self.is_permanent() { files::DURABLE_IMAGES } else { "" }))?;
        power_cut::discard_partial_imports(&files::containerd_root(layout, overrides.has_standard_runtime))?;
        tasks.start("containerd", Daemon::containerd(programs, layout).run(tasks.token()));
        tokio::select! {
            imported = self.import_images() => imported,
            failure = tasks.failed() => Err(failure.into()),
        }
    }

    async fn import_images(&self) -> Result<()> {
        let runtime = ContainerRuntime::new(&self.programs, &self.layout);
        runtime.started().await?;
        let before = runtime.call(&["images", "list", "--quiet"]).await?;
        let packed = self.layout.folder.join("pause.tar");
        update_private(&packed, image::pause()?)?;
        runtime.import(&packed).await?;
        for archive in &self.images {
            runtime.import(archive).await.with_context(|| archive.display().to_string())?;
        }
        let server = self.programs.path("kubelet").with_file_name("coredns");
        if server.is_file() && !runtime.has_image(dns::image()).await? {
            let packed = self.layout.folder.join("coredns.tar");
            let files = vec![format!("{}=/coredns", server.display())];
            let spec = image::ImageSpec { name: dns::image().into(), files, busybox: None, arguments: Vec::new() };
            std::fs::write(&packed, tokio::task::spawn_blocking(move || image::archive(&spec)).await??)?;
            runtime.import(&packed).await?;
            std::fs::remove_file(packed)?;
        }
        if self.is_permanent() && runtime.call(&["images", "list", "--quiet"]).await? != before {
            let images = std::fs::File::open(self.layout.folder.join("containerd"))?;
            tokio::task::spawn_blocking(move || rustix::fs::syncfs(images)).await??;
        }
        Ok(())
    }

    /// Whether the node's images must outlast a power cut. VMs and `kelson dev` share the disk, and do not wait.
    fn is_permanent(&self) -> bool {
        self.settings.frees_disk
    }
}
