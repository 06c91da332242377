//! One run of a node's kubelet, kube-proxy and agents, with one CA and one set of switches.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_common::tasks::Tasks;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Client, Gvr, Kubeconfig};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::annotations::Annotations;
use crate::certificates::KubeletCertificates;
use crate::daemon::{Daemon, last_error};
use crate::discovery::ClusterInfo;
use crate::features::PodNetwork;
use crate::files::{self, NodeLayout, NodeSettings};
use crate::lifecycle::places::Places;
use crate::machine::NodeMachine;
use crate::objects::{EXTERNAL_ADDRESS, NodeView, REAL_LABEL, VOLUME_DIR, VXLAN_PORT};
use crate::overrides::ProgramOverrides;
use crate::password::Claimant;
use crate::programs::NodePrograms;
use crate::{credentials, membership, network, policy, volumes};

/// Time between two looks at the Node while it is not ready.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two messages while the node is not ready.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

pub struct Session<'a> {
    pub programs: &'a NodePrograms,
    pub machine: &'a NodeMachine,
    pub layout: &'a NodeLayout,
    pub settings: NodeSettings,
    pub overrides: &'a ProgramOverrides,
    /// The server and CA that the programs use, and the bootstrap token.
    pub bootstrap: Kubeconfig,
    /// What a cluster of `kelson server` publishes. There the node's password gets the first certificate.
    pub info: Option<&'a ClusterInfo>,
}

/// What the tasks of a session share.
pub struct Agents {
    /// Has kube-proxy's token.
    pub client: Client,
    pub annotations: Annotations,
    nodes: Arc<Informer<NodeView>>,
}

/// Runs `work` until the tasks stop.
pub fn start_loop(tasks: &mut Tasks, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
    let stop = tasks.token();
    tasks.start(name, async move {
        stop.run_until_cancelled(work).await;
        anyhow::Ok(())
    });
}

impl Session<'_> {
    pub fn certificates(&self) -> KubeletCertificates {
        KubeletCertificates::new(self.layout, &self.machine.name)
    }

    /// `None` in other clusters than those of `kelson server`.
    pub fn claimant(&self) -> Option<Claimant> {
        self.info.is_some().then(|| Claimant {
            layout: self.layout.clone(),
            machine: self.machine.clone(),
            bootstrap: self.bootstrap.clone(),
        })
    }

    /// Makes the kubelet, which must not run, request a certificate as at its first start.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn discard_credentials(&self) -> Result<()> {
        // It may not exist.
        let _ = std::fs::remove_file(self.layout.kubelet_credentials());
        Ok(self.certificates().discard_client()?)
    }

    fn write_kubeconfig(&self, program: &str, user: &Value) -> Result<()> {
        let config = credentials::kubeconfig(&self.bootstrap.server, &self.bootstrap.certificate_authority, user);
        self.layout.write(&format!("{program}.kubeconfig"), &config.to_string())
    }

    /// Writes the files of kubelet and kube-proxy, which must not run.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write_files(&self) -> Result<()> {
        let layout = self.layout;
        let certificates = self.certificates();
        let with_certificate = |file: &Path| json!({"client-certificate": file, "client-key": file});
        let mut first_user = json!({"token": self.bootstrap.token});
        if !membership::is_known(layout, &self.bootstrap) || self.info.is_some() {
            // The credentials of another cluster, if there are any, would be used before the bootstrap token.
            let _ = std::fs::remove_file(layout.kubelet_credentials());
        }
        if let Some(info) = self.info {
            certificates.put_aside(info)?;
            if certificates.client().exists() {
                self.write_kubeconfig("kubelet", &with_certificate(&certificates.client()))?;
            } else {
                first_user = with_certificate(&certificates.previous());
            }
        }
        self.write_kubeconfig("bootstrap", &first_user)?;
        self.write_kubeconfig("kube-proxy", &json!({"tokenFile": layout.proxy_token()}))?;
        layout.write("ca.crt", &String::from_utf8_lossy(&self.bootstrap.certificate_authority))?;
        let mut kubelet = files::kubelet(layout, self.machine, &self.settings);
        if let unset @ Value::Null = &mut kubelet["resolvConf"] {
            *unset = network::resolver::resolver_file(layout, self.machine.address)?.to_string_lossy().into();
        }
        layout.write("kubelet.json", &kubelet.to_string())?;
        let mut proxy = files::kube_proxy(layout, self.machine, self.settings.features.network);
        for (field, value) in &self.overrides.kube_proxy {
            // A user's field of `conntrack` must leave the others, whose defaults change the machine's kernel.
            match (&mut proxy[field], value) {
                (Value::Object(own), Value::Object(further)) => own.extend(further.clone()),
                (own, _) => *own = value.clone(),
            }
        }
        layout.write("kube-proxy.json", &proxy.to_string())
    }

    /// Starts the agents and the programs, and removes what parts have left that are switched off.
    ///
    /// # Errors
    /// The CA cannot be used.
    pub async fn start(&self, tasks: &mut Tasks) -> Result<Agents> {
        let settings = &self.settings;
        let programs = self.programs;
        let name = &self.machine.name;
        let features = settings.features;
        let mut config = Kubeconfig { token: String::new(), ..self.bootstrap.clone() };
        config.options.token_file = Some(self.layout.proxy_token());
        let client = credentials::client(&config)?;
        let nodes = Informer::<NodeView>::new(Gvr::NODES);
        let annotations = Annotations::default();
        start_loop(tasks, "nodes", nodes.clone().run(client.clone()));
        let annotating = annotations.clone().keep(name.clone(), nodes.clone(), config, self.certificates());
        start_loop(tasks, "annotations", annotating);

        let port = (features.network == PodNetwork::Vxlan).then_some(settings.vxlan_port);
        // The user's folder may be open to all users, and each volume is. The folder between them is private.
        let volume_dir = settings.volume_dir.as_ref().map_or_else(|| self.layout.volumes(), |dir| dir.join("volumes"));
        annotations.set(VXLAN_PORT, port);
        annotations.set(EXTERNAL_ADDRESS, self.machine.further.external.or(settings.external_address.map(Into::into)));
        annotations.set(VOLUME_DIR, features.local_storage.then(|| volume_dir.display()));
        if features.network != PodNetwork::External {
            let masquerades_ipv6 = self.info.is_none_or(|info| info.has("ipv6-masquerade"));
            let layout = self.layout.clone();
            let flushed = Arc::new(Notify::new());
            let families = self.machine.families();
            start_loop(
                tasks,
                "firewall",
                network::flush::watch(programs.clone(), families, layout.clone(), flushed.clone()),
            );
            let routing =
                network::keep(nodes.clone(), name.clone(), port, masquerades_ipv6, programs.clone(), layout, flushed);
            start_loop(tasks, "network", routing);
        }
        if features.local_storage {
            let records = self.layout.volume_records();
            start_loop(tasks, "volumes", volumes::keep(client.clone(), name.clone(), records, annotations.clone()));
        }
        if self.info.is_some_and(|info| info.has("load-balancer")) {
            let further = &self.machine.further;
            let addresses = [Some(self.machine.address), further.second, further.external].into_iter().flatten();
            start_loop(tasks, "listeners", network::listeners::keep(addresses.collect(), annotations.clone()));
        }
        let enforced = CancellationToken::new();
        let mut removed = if port.is_none() { network::remove_vxlan(programs).await } else { Ok(()) };
        if features.network == PodNetwork::External {
            removed = removed.and(network::remove_nat(programs, &self.machine.families()).await);
        }
        if features.network_policy {
            let enforcing = policy::keep(client.clone(), name.clone(), programs.clone(), enforced.clone());
            start_loop(tasks, "policies", enforcing);
        } else {
            removed = removed.and(policy::remove(programs).await);
            enforced.cancel();
        }
        if let Err(error) = removed {
            tracing::info!("rules of an earlier start may remain: {error:#}");
        }

        let claimant = self.claimant();
        if let Some(claimant) = claimant.clone() {
            start_loop(tasks, "name", claimant.keep(nodes.clone()));
        }
        let prepared = async move {
            if let Some(claimant) = claimant {
                claimant.until_certified().await;
            }
            // After a boot the kernel has no rules, and no pod may start before they are back.
            enforced.cancelled().await;
        };
        let must_start = self.overrides.fails_with_programs;
        let kubelet = Daemon { must_start, ..Daemon::new(programs, self.layout, "kubelet", self.kubelet_arguments()) };
        let stop = tasks.token();
        tasks.start("kubelet", async move {
            match stop.run_until_cancelled(prepared).await {
                Some(()) => kubelet.run(stop).await,
                None => Ok(()),
            }
        });
        if features.proxy {
            let config = format!("--config={}", self.layout.config("kube-proxy.json").display());
            let further = self.overrides.kube_proxy_flags.iter().map(|flag| format!("--{flag}"));
            let arguments = std::iter::once(config).chain(further).collect();
            let proxy = Daemon { must_start, ..Daemon::new(programs, self.layout, "kube-proxy", arguments) };
            tasks.start("kube-proxy", proxy.run(tasks.token()));
        } else if must_start && !(self.overrides.kube_proxy.is_empty() && self.overrides.kube_proxy_flags.is_empty()) {
            tracing::warn!("--kube-proxy-arg has no effect, because the cluster has --disable kube-proxy");
        }
        Ok(Agents { client, annotations, nodes })
    }

    fn kubelet_arguments(&self) -> Vec<String> {
        let path = |path: &Path| path.display().to_string();
        let labels: Vec<&str> =
            [REAL_LABEL].into_iter().chain(self.settings.labels.iter().map(String::as_str)).collect();
        let second_address = self.machine.further.second.map(|address| format!(",{address}")).unwrap_or_default();
        let own = [
            ("config", path(&self.layout.config("kubelet.json"))),
            ("bootstrap-kubeconfig", path(&self.layout.config("bootstrap.kubeconfig"))),
            ("kubeconfig", path(&self.layout.kubelet_credentials())),
            ("cert-dir", path(&self.layout.config("certificates"))),
            ("root-dir", path(Places::of(&self.layout.folder).kubelet.path())),
            ("hostname-override", self.machine.name.clone()),
            ("node-ip", format!("{}{second_address}", self.machine.address)),
            ("node-labels", labels.join(",")),
        ];
        let further = self.overrides.kubelet_flags.iter().map(|flag| format!("--{flag}"));
        own.map(|(flag, value)| format!("--{flag}={value}")).into_iter().chain(further).collect()
    }

    /// Waits until the Node is Ready, and says every 30 s why it is not. A Node that waits for the user's network
    /// plugin only has to exist.
    pub async fn until_ready(&self, agents: &Agents) {
        let mut reported = Instant::now();
        loop {
            let reason = match agents.nodes.get(&self.machine.name) {
                None => {
                    "it is not registered; if its token has expired, get another one with `kelson node token`".into()
                }
                Some(node) => match node.not_ready() {
                    Some(reason) if self.settings.features.network != PodNetwork::External => reason.to_string(),
                    _ => return,
                },
            };
            if reported.elapsed() > REPORT_INTERVAL {
                let error = last_error(&self.layout.log("kubelet"));
                tracing::warn!("the node {} is not ready: {reason}{error}", self.machine.name);
                reported = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
