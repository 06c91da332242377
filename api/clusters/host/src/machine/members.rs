//! The running control plane of a cluster: a process for each member, and the port at which clients reach them.
//!
//! Members are replaced one after the other, so that a cluster with several goes on meanwhile. A cluster gets more or
//! fewer members while it runs: the first one keeps the data and changes the store's membership.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use futures_util::future::join_all;
use kelson_clusters::region::{self, ControlPlane};
use kelson_clusters::test_cluster::TestProfile;
use kelson_common::failpoint;
use kelson_wire::kube::Kubeconfig;

use crate::balancer::{Balancer, LiveRanges};
use crate::files::{INTERNAL_KUBECONFIG, NODES_KUBECONFIG, secret_file};
use crate::member_list::{Member, MemberList};
use crate::processes::control_plane::{self, Settings};
use crate::processes::orphans;
use crate::service::Service;
use crate::stores::Stores;

/// The administrator's credentials.
#[derive(Clone)]
pub struct Credentials {
    /// For users, with the cluster's port.
    pub public: Kubeconfig,
    /// For the region itself, with the internal port.
    pub internal: Kubeconfig,
}

/// A member's process with the settings that it has.
struct Running {
    settings: Settings,
    service: Service,
}

impl Running {
    /// Gives the process its settings, and returns when it is ready.
    async fn configure(&self) -> Result<()> {
        self.service.configure(serde_json::to_string(&self.settings)?).await
    }
}

/// Members of one cluster.
pub struct Members {
    folder: PathBuf,
    list: MemberList,
    running: Vec<Running>,
    balancer: Balancer,
    /// Whether the members were stopped for the replacement of the first one, and have not run since.
    is_replacing: bool,
}

impl Members {
    /// Takes the cluster's port, and waits for the end of the members that a crashed region has left. No member runs
    /// yet.
    ///
    /// # Errors
    /// If the port is taken or the folder cannot be used.
    pub async fn open(folder: &Path, profile: &TestProfile, port: u16, ranges: LiveRanges) -> Result<Members> {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot use {}", folder.display()))?;
        let list = MemberList { port, ..MemberList::load(folder)? };
        let address = profile.api_server_address.unwrap_or(Ipv4Addr::LOCALHOST);
        let balancer = Balancer::start_at(address, port, ranges).await?;
        orphans::wait_for_end(folder).await?;
        Ok(Members { folder: folder.to_path_buf(), list, running: Vec::new(), balancer, is_replacing: false })
    }

    /// Runs the members that the cluster is to have, and returns the administrator's credentials once they are ready.
    /// Can be repeated after an error.
    ///
    /// # Errors
    /// If too few members start, with the reason that the first one gave.
    pub async fn run(
        &mut self,
        wanted: &ControlPlane,
        profile: &TestProfile,
        free_port: impl FnMut() -> Result<u16> + Send,
    ) -> Result<Credentials> {
        let port = self.list.port;
        let mut grown = self.list.clone();
        let stores = Stores::of(&self.folder);
        if !self.are_running() && stores.can_replace_first(&grown) {
            // The next one takes over the backups and the changes of the membership.
            let lost = grown.members.remove(0);
            tracing::warn!("{} has no store, so its member is replaced", lost.data(&self.folder).display());
        }
        grown.grow(wanted.members, region::now(), free_port)?;
        if grown != self.list {
            failpoint::check("cluster-members/add")?;
            self.set_list(grown)?;
        }
        let services = control_plane::services(wanted)?;
        control_plane::prepare(&self.folder, wanted, profile).await?;
        let mut credentials = Kubeconfig::load(&self.folder.join("kubeconfig"))?;
        if let Some(address) = profile.api_server_address {
            credentials.server = format!("https://{address}:{port}");
        }
        self.write_internal("kubeconfig", INTERNAL_KUBECONFIG)?;
        self.write_internal("pki/nodesim.kubeconfig", NODES_KUBECONFIG)?;
        let all = self.list.members.clone();
        let (kept, surplus) = all.split_at(wanted.members);
        let settings = |member: &Member| Settings {
            folder: self.folder.clone(),
            id: wanted.id.clone(),
            port,
            version: wanted.version.clone(),
            services,
            real_pod_cidr: wanted.real_pod_cidr.clone(),
            name: member.name.clone(),
            // Those that leave stay as they are until the first member has removed them.
            members: if kept.contains(member) { kept.to_vec() } else { all.clone() },
            has_peers: all.len() > 1,
            issuer: wanted.issuer.clone(),
            reviews: wanted.reviews.clone(),
            rotations: wanted.rotations,
            profile: profile.clone(),
            pod: None,
        };
        let wanted_settings: Vec<Settings> = kept.iter().map(settings).collect();
        let surplus_settings: Vec<Settings> = surplus.iter().map(settings).collect();
        self.direct(kept, "", &credentials)?;
        for settings in &wanted_settings {
            let place = self.running.iter().position(|running| running.settings.name == settings.name);
            if let Some(place) = place.filter(|place| self.running[*place].settings != *settings) {
                // Clients turn to the others first.
                self.direct(kept, &settings.name, &credentials)?;
                self.running.remove(place).service.stop().await;
                failpoint::check("cluster-members/restart")?;
                self.start(std::slice::from_ref(settings), &[]).await?;
                self.direct(kept, "", &credentials)?;
            }
        }
        self.start(&wanted_settings, &surplus_settings).await?;
        self.remove(surplus).await?;

        self.is_replacing = false;
        stores.mark_created();
        if let Err(error) = stores.delete_retired(&self.list) {
            tracing::warn!("an unused store stays until the next start: {error:#}");
        }
        Ok(Credentials { public: credentials, internal: Kubeconfig::load(&self.folder.join(INTERNAL_KUBECONFIG))? })
    }

    /// Stops all members if the first one has lost its store, because it keeps the backups and changes the membership.
    /// Returns whether [`Members::run`] must follow, which gives its place to the next one.
    pub(super) async fn stop_for_replacement(&mut self) -> bool {
        if self.are_running() && Stores::of(&self.folder).can_replace_first(&self.list) {
            self.is_replacing = true;
            self.end_processes().await;
        }
        self.is_replacing
    }

    /// Copies a kubeconfig of the cluster, with the internal port in place of the cluster's.
    fn write_internal(&self, from: &str, to: &str) -> Result<()> {
        let from = self.folder.join(from);
        let text = std::fs::read_to_string(&from).with_context(|| format!("cannot read {}", from.display()))?;
        let url = |port: u16| format!("https://127.0.0.1:{port}");
        secret_file(&self.folder.join(to), &text.replace(&url(self.list.port), &url(self.balancer.internal_port())))
    }

    /// Sends clients to these members, but for the one called `except` where there are others.
    fn direct(&self, members: &[Member], except: &str, credentials: &Kubeconfig) -> Result<()> {
        let is_used = |member: &&Member| members.len() == 1 || member.name != except;
        self.balancer.set(members.iter().filter(is_used).map(|member| member.api), credentials)
    }

    /// Starts those that do not run, at the same time, because their stores need each other. Most of `wanted` must
    /// become ready; the others are started again in the background. `surplus` only helps them.
    async fn start(&mut self, wanted: &[Settings], surplus: &[Settings]) -> Result<()> {
        let is_running = |settings: &Settings| self.running.iter().any(|other| other.settings.name == settings.name);
        let new = |settings: &Settings| Running { settings: settings.clone(), service: self.service(settings) };
        let started: Vec<Running> = wanted.iter().filter(|settings| !is_running(settings)).map(new).collect();
        let helping: Vec<Running> = surplus.iter().filter(|settings| !is_running(settings)).map(new).collect();
        let results = {
            let helped = async {
                join_all(helping.iter().map(Running::configure)).await;
                std::future::pending().await
            };
            tokio::select! {
                results = join_all(started.iter().map(Running::configure)) => results,
                results = helped => results,
            }
        };
        self.running.extend(helping);
        let mut failures = results.into_iter().filter_map(Result::err);
        if let Some(first) = failures.next() {
            if (failures.count() + 1) * 2 >= wanted.len() {
                // A member that has received the whole state restarts, and would wait a minute for the stopped leader.
                join_all(started.into_iter().map(|running| running.service.kill())).await;
                return Err(first);
            }
            tracing::warn!("a member of a control plane is started again: {first:#}");
        }
        self.running.extend(started);
        Ok(())
    }

    fn service(&self, settings: &Settings) -> Service {
        let place = self.list.members.iter().position(|member| member.name == settings.name).unwrap_or_default();
        Service::new(vec!["cloud-control-plane".into()], self.folder.join(log_file(place)))
    }

    /// Ends members that are no longer in the store's membership, and retires their stores.
    async fn remove(&mut self, members: &[Member]) -> Result<()> {
        if members.is_empty() {
            return Ok(());
        }
        for member in members {
            if let Some(place) = self.running.iter().position(|running| running.settings.name == member.name) {
                // There is nothing to end in order: its store is out of the cluster.
                self.running.remove(place).service.kill().await;
            }
        }
        Stores::of(&self.folder).retire(members)?;

        failpoint::check("cluster-members/remove")?;
        let mut shrunk = self.list.clone();
        shrunk.members.retain(|member| !members.contains(member));
        self.set_list(shrunk)
    }

    /// The file comes first. A member that is only in memory would join the store, and be missing after a restart.
    fn set_list(&mut self, list: MemberList) -> Result<()> {
        list.save(&self.folder)?;
        self.list = list;
        Ok(())
    }

    /// Whether any member has a process.
    pub fn are_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// The cluster's ports.
    pub fn balancer(&self) -> &Balancer {
        &self.balancer
    }

    /// Returns the response of the first member, which keeps the backups, to a request.
    ///
    /// # Errors
    /// If that member does not run.
    pub async fn request(&self, line: String) -> Result<String> {
        let is_first = |running: &&Running| running.settings.is_first().unwrap_or(false);
        self.running.iter().find(is_first).context("the control plane is not running")?.service.request(line).await
    }

    /// Ends all members in order. The ports stay open for the next [`Members::run`].
    pub async fn end_processes(&mut self) {
        join_all(self.running.drain(..).map(|running| running.service.stop())).await;
    }
}

/// Name of the file that the member at a place of the list logs to.
fn log_file(place: usize) -> String {
    if place == 0 { "control-plane.log".into() } else { format!("control-plane-{place}.log") }
}
