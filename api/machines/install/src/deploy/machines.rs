//! `kelson deploy --self-managed --master`: the masters and agents as services on other machines.
//!
//! Invariants:
//!
//! 1. Nothing changes before all machines have passed their checks. A machine of another cluster never changes.
//! 2. A cluster is founded only if no machine has belonged to one.
//! 3. A master that is ready restarts only while all others are ready.
//! 4. A machine that runs with the model's settings does not restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, ensure};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kelson_common::file::replace_private;
use kelson_common::shell_words::quote_path;
use kelson_common::yaml;
use kelson_objects::kubeconfig;
use kelson_process::output;
use kelson_process::progress::during;
use kelson_server::ClusterStatus;
use kelson_wire::kube::{ApplyOptions, Gvr, Https, Kubeconfig};
use serde_json::json;

use super::model::{ClusterModel, Inventory};
use super::placement::{Invitation, Placement, place, ranges};
use crate::remote::cluster::{API_PATIENCE, ClusterApi, check_servers, is_ready, retry};
use crate::remote::machine::{ClusterLock, check_distinct};
use crate::remote::packages::Packages;
use crate::remote::{CONCURRENCY, step};

const KUBECONFIG_FILE: &str = "admin.kubeconfig";
/// Has the ID of the cluster to which the kubeconfig leads.
const ID_FILE: &str = "cluster-id";
const MANAGER: &str = "kelson-deploy";

struct Deployment<'a> {
    all: &'a [Placement],
    /// The master that invites the other machines. It founds the cluster if there is none.
    seed: &'a Placement,
    cluster_id: String,
    ranges: String,
    lock: ClusterLock,
    api: ClusterApi,
    kubeconfig: PathBuf,
    limit: Duration,
}

/// Deploys over SSH. `folder` gets the kubeconfig. A dry run only prints the plan.
pub async fn on_machines(model: &ClusterModel, inventory: &Inventory, folder: &Path, is_dry: bool) -> Result<()> {
    let mut all = place(model, inventory)?;
    let packages = Packages::read(&inventory.packages)?;
    let lock = all[0].machine.lock().await?;
    let inspections = all.iter_mut().map(async |one| {
        let error = one.inspect(model, &packages).await.err()?;
        Some(format!("{} ({}): {error:#}", one.machine.name, one.machine.ssh.destination))
    });
    let findings = stream::iter(inspections).buffered(CONCURRENCY).filter_map(std::future::ready);
    let findings: Vec<String> = during("checking the machines", findings.collect()).await;
    ensure!(findings.is_empty(), "{}\nnothing was changed", findings.join("\n"));
    check_distinct(all.iter().map(|one| (&one.machine, &one.facts)))?;

    let members = all.iter().filter(|one| one.facts.is_member);
    let seed = members.min_by_key(|one| (one.is_new(), one.needs_repair()));
    let seed = seed.or(all.first().filter(|_| all.iter().all(Placement::is_new)));
    let seed = seed.context("no master has the cluster's data: restore a backup, or `kelson uninstall` on all")?;
    let cluster_id = cluster_id(&all, seed, folder)?;
    print_plan(&all);
    if is_dry {
        return Ok(());
    }

    std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    replace_private(&folder.join(ID_FILE), &cluster_id).with_context(|| folder.display().to_string())?;
    let kubeconfig = folder.join(KUBECONFIG_FILE);
    let file = kubeconfig.clone();
    let api = ClusterApi::new(
        MANAGER,
        Box::new(move || Ok(Arc::new(Https::new(&Kubeconfig::load(&file)?).map_err(anyhow::Error::from_boxed)?))),
    );
    let limit = inventory.ready_timeout;
    let deployment = Deployment { all: &all, seed, cluster_id, ranges: ranges(model), lock, api, kubeconfig, limit };
    let ended = deployment.execute().await;
    ended.map_err(|error| anyhow!("{error:#}\nthe deployment has stopped; the same command continues it"))?;
    println!("{} is ready; reach it with: export KUBECONFIG={}", model.name, quote_path(&deployment.kubeconfig));
    Ok(())
}

/// The ID that the machines share, or a new one. It separates clusters that were made from the same model.
fn cluster_id(all: &[Placement], seed: &Placement, folder: &Path) -> Result<String> {
    let new = || format!("{}-{}", seed.facts.boot_id, UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos());
    let id = seed.facts.cluster.clone().unwrap_or_else(new);
    for one in all {
        let is_same = one.facts.cluster.as_ref().is_none_or(|own| *own == id);
        ensure!(is_same, "{} and {} are of different clusters: check the addresses", seed.host, one.host);
    }

    let is_known = std::fs::read_to_string(folder.join(ID_FILE)).is_ok_and(|known| known == id);
    let file = folder.join(KUBECONFIG_FILE);
    ensure!(is_known || !file.exists(), "{} leads to another cluster: move it, or use --data-dir", file.display());
    Ok(id)
}

fn print_plan(all: &[Placement]) {
    let mut table = output::table(["NAME", "HOST", "TO DO"]);
    for one in all {
        let action = match one.has_settings() {
            true if one.is_current() => "nothing",
            true => "restart",
            false if one.is_new() => "install",
            false => "reconfigure",
        };
        table.add_row([one.machine.name.clone(), one.machine.ssh.destination.to_string(), action.into()]);
    }
    println!("{table}");
}

/// The servers, as one master sees them.
async fn status_at(master: &Placement) -> Result<ClusterStatus> {
    Ok(serde_json::from_str(&master.machine.call(&["kelson", "server", "list", "--output=json"]).await?)?)
}

impl Deployment<'_> {
    async fn execute(&self) -> Result<()> {
        let due = |is_server: bool| {
            self.all.iter().filter(move |one| one.machine.is_server == is_server && !one.is_current())
        };
        // Members that are down need each other for a quorum, so they start together.
        let is_down = |one: &&Placement| !one.is_new() && one.facts.unit_state.as_deref() != Some("active");
        let (down, mut others): (Vec<_>, Vec<_>) = due(true).partition(is_down);
        self.install_together(&down).await?;
        others.sort_by_key(|one| (!one.facts.is_member, !one.needs_repair()));
        for master in others {
            self.install(master).await?;
        }
        self.fetch_kubeconfig(self.seed).await?;

        let (new, changed): (Vec<_>, Vec<_>) = due(false).partition(|one| one.is_new());
        for some in changed.chunks(1).chain(new.chunks(CONCURRENCY)) {
            self.install_together(some).await?;
        }
        for one in self.all.iter().filter(|one| one.is_current()) {
            self.label(one).await?;
        }
        self.check_all().await
    }

    async fn install_together(&self, some: &[&Placement]) -> Result<()> {
        join_all(some.iter().map(|one| self.install(one))).await.into_iter().collect()
    }

    async fn install(&self, one: &Placement) -> Result<()> {
        let machine = &one.machine;
        let name = &machine.name;
        let kubelet = step(name, "preparing", machine.stage(&one.missing)).await?;
        if machine.is_server && one.facts.unit_state.as_deref() == Some("active") {
            let check = async || check_servers(&status_at(one).await?, |other| other == name);
            step(name, "checking the quorum", retry(self.limit, check)).await?;
        }
        self.lock.check()?;

        let install = async {
            if !one.has_settings() || (machine.is_server && !one.facts.is_member) {
                let files = one.files(self.invite(one).await?.as_ref());
                let mut words = vec!["configure", &one.owner, &self.cluster_id, &self.ranges];
                words.extend(files.iter().flat_map(|(file, text)| [*file, text]));
                machine.call(&words).await?;
            }
            machine.activate(&one.missing).await
        };
        step(name, "installing", install).await?;

        let ready = async {
            if machine.is_server {
                retry(self.limit, async || check_servers(&status_at(one).await?, |other| other != name)).await?;
                self.fetch_kubeconfig(one).await?;
            }
            self.api.wait_for_node(name, kubelet, self.limit).await
        };
        step(name, "waiting until it is ready", machine.watch_start(ready)).await?;
        machine.finish(&one.missing, Some(&one.digest())).await.with_context(|| name.clone())?;
        self.label(one).await
    }

    /// `None` for the founder, and for a master that has joined.
    async fn invite(&self, one: &Placement) -> Result<Option<Invitation>> {
        let seed = &self.seed.machine;
        if one.machine.name == seed.name || (one.facts.is_member && !one.is_new()) {
            return Ok(None);
        }
        let servers = status_at(self.seed).await?.servers;
        let name = &one.machine.name;
        let is_taken = !one.facts.is_unfinished && servers.iter().any(|server| server.name == *name);
        ensure!(one.facts.is_member || !is_taken, "the cluster has another {name}: run `kelson server remove {name}`");

        let server = servers.into_iter().find(|server| server.name == seed.name);
        let url = server.with_context(|| format!("{} is not among its own servers", seed.name))?.url;
        let words: &[&str] = if one.machine.is_server { &["kelson", "server", "token"] } else { &["node_token"] };
        let token = seed.call(words).await?.trim().to_owned();
        ensure!(!token.contains('\n'), "{} has printed no token: see `kelson doctor` there", seed.name);
        Ok(Some(Invitation { url, token }))
    }

    /// Stores the administrator's kubeconfig of a master, with the address at which ssh reaches it.
    async fn fetch_kubeconfig(&self, master: &Placement) -> Result<()> {
        let text = master.machine.call(&["admin_kubeconfig"]).await?;
        let mut config = kubeconfig::Config::from(yaml::to_json(text.as_bytes())?.value);
        let host = &master.host;
        let url = if host.contains(':') { format!("https://[{host}]:6443") } else { format!("https://{host}:6443") };
        for entry in config.clusters_mut().iter_mut() {
            entry.cluster_mut().set_server(url.as_str());
        }
        replace_private(&self.kubeconfig, serde_json::to_string_pretty(&config)? + "\n")
            .with_context(|| format!("cannot write {}", self.kubeconfig.display()))?;

        let reached = retry(API_PATIENCE, async || self.api.status().await).await;
        reached.map(drop).with_context(|| format!("this machine must reach {url}"))
    }

    /// A kubelet sets its labels only once, and may not set all. Those that have left the model are removed.
    async fn label(&self, one: &Placement) -> Result<()> {
        let name = &one.machine.name;
        let apply = async || {
            // With the UID, the request cannot create a Node.
            let node = self.api.node(name).await?;
            let metadata = json!({"name": name, "uid": node.metadata().uid(), "labels": one.labels});
            let applied = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
            let options = ApplyOptions { manager: MANAGER, force: true };
            Ok(self.api.client.apply(&Gvr::NODES.path("", name, ""), options, &applied).await?)
        };
        retry(API_PATIENCE, apply).await.with_context(|| format!("{name}: setting its labels"))
    }

    /// Fails unless all machines of the model are ready, and names those that the cluster has beyond them.
    async fn check_all(&self) -> Result<()> {
        let check = async || {
            let mut nodes = self.api.real_nodes().await?;
            for name in self.all.iter().map(|one| &one.machine.name) {
                let is_up = nodes.remove(name).as_ref().is_some_and(is_ready);
                ensure!(is_up, "{name} is not Ready: run `kelson doctor` there");
            }
            Ok(nodes)
        };
        for name in retry(self.limit, check).await?.keys() {
            eprintln!("{name} is not in the model, and stays until you remove it");
        }
        Ok(())
    }
}
