//! What the region's leader knows of one cluster.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use futures_util::future::join_all;
use kelson_clusters::region::ControlPlane;
use kelson_clusters::test_cluster::TestProfile;
use parking_lot::Mutex;
use serde_json::json;

use super::objects;
use crate::agent::protocol::{AgentClient, AgentStatus, Call};
use crate::bucket::Bucket;
use crate::config::ChartValues;
use crate::encoding::Base64;
use crate::names::{self, MAX_MEMBERS, SPEC_KEY};
use crate::namespace::HostNamespace;
use crate::router::directory::Directory;
use crate::router::route::Power;
use crate::spec::ClusterSpec;
use crate::views::SecretView;

/// What all clusters share.
pub struct Environment {
    pub namespace: HostNamespace,
    pub values: ChartValues,
    pub directory: Arc<Directory>,
    /// The address of [`names::WEBHOOK_SERVICE`].
    pub webhook_address: IpAddr,
    /// Encrypts what is in S3.
    pub storage_key: String,
}

impl Environment {
    pub fn bucket(&self, uid: &str) -> Result<Bucket> {
        Bucket::new(&self.values.storage_url, &self.storage_key, uid)
    }
}

pub struct HostedCluster {
    pub uid: String,
    pub environment: Arc<Environment>,
    /// Held while its spec or its objects change.
    pub changing: tokio::sync::Mutex<()>,
    /// Held while its files are copied. It is taken after `changing`.
    pub copying: tokio::sync::Mutex<()>,
    pub state: Mutex<ClusterState>,
}

/// It is lost with the leader, and the next one builds it again.
#[derive(Default)]
pub struct ClusterState {
    spec: Arc<ClusterSpec>,
    /// Of its Secret; 0 while it has none.
    resource_version: i64,
    /// By ordinal, with the address of the pod.
    agents: HashMap<u16, (IpAddr, Arc<AgentClient>)>,
    pub ranges: Option<Vec<String>>,
    pub profile: TestProfile,
    /// What it runs as; `None` while that changes.
    pub started: Option<ControlPlane>,
    /// The digest of the pod template that its StatefulSet has got.
    pub template: Option<String>,
    /// What it has to run as, after a start or a sleep has failed.
    pub interrupted: Option<ControlPlane>,
    pub power: Power,
    pub has_client: bool,
    pub last_use: Option<Instant>,
    /// The list that the spec names.
    pub vms: Option<Arc<str>>,
    /// Lines that no member has got yet.
    pub log_lines: String,
}

/// The agents that respond, by ordinal.
pub type Survey = BTreeMap<u16, AgentStatus>;

impl HostedCluster {
    pub fn new(uid: &str, environment: Arc<Environment>) -> HostedCluster {
        HostedCluster { uid: uid.into(), environment, changing: ().into(), copying: ().into(), state: Mutex::default() }
    }

    pub fn spec(&self) -> Arc<ClusterSpec> {
        self.state.lock().spec.clone()
    }

    pub fn exists(&self) -> bool {
        self.state.lock().resource_version != 0
    }

    pub fn is_started(&self) -> bool {
        self.state.lock().started.is_some()
    }

    /// Ends the repairs, which would start the cluster again.
    pub fn mark_ended(&self) {
        let mut state = self.state.lock();
        state.started = None;
        state.interrupted = None;
    }

    pub fn load(&self, secret: &SecretView) -> Result<()> {
        let spec = ClusterSpec::parse(secret.value(SPEC_KEY)).with_context(|| secret.metadata.name.clone())?;
        self.remember(spec, secret.metadata.revision());
        Ok(())
    }

    fn remember(&self, spec: ClusterSpec, resource_version: i64) {
        let mut state = self.state.lock();
        state.spec = Arc::new(spec);
        state.resource_version = resource_version;
    }

    /// Changes the spec in the Secret. Running agents get it from [`HostedCluster::send_spec`].
    pub async fn change_spec(&self, change: impl FnOnce(&mut ClusterSpec)) -> Result<()> {
        let present = self.spec();
        let mut next = ClusterSpec::clone(&present);
        change(&mut next);
        if next == *present {
            return Ok(());
        }

        let next = next.next_generation();
        let namespace = &self.environment.namespace;
        let name = names::of_cluster(&self.uid);
        let expected = self.state.lock().resource_version;
        let data = json!({SPEC_KEY: Base64(serde_json::to_vec(&next)?)});
        match namespace.put_secret(&name, expected, objects::labels(&self.uid), data).await {
            Ok(version) => self.remember(next, version),
            Err(error) => {
                // This write or an earlier one may have taken place after all.
                namespace.secret(&name).await?.map(|secret| self.load(&secret)).transpose()?;
                bail!("cannot write the Secret {name} of the host: {error}");
            }
        }
        Ok(())
    }

    pub fn agent(&self, ordinal: u16) -> Result<Arc<AgentClient>> {
        let pod = self.environment.directory.pod(&names::of_member(&self.uid, ordinal));
        let pod = pod.filter(|pod| !pod.metadata.is_terminating()).context("it is missing or being deleted")?;
        let address = pod.address().with_context(|| pod.obstacle().to_owned())?;

        let mut state = self.state.lock();
        if let Some((_, agent)) = state.agents.get(&ordinal).filter(|(known, _)| *known == address) {
            return Ok(agent.clone());
        }
        let agent = Arc::new(AgentClient::new(address, &state.spec)?);
        state.agents.insert(ordinal, (address, agent.clone()));
        Ok(agent)
    }

    /// Closes the connections to the agents.
    pub fn forget_agents(&self) {
        self.state.lock().agents.clear();
    }

    pub async fn status(&self, ordinal: u16) -> Result<AgentStatus> {
        let status = async { self.agent(ordinal)?.ask(&Call::Status).await }.await;
        if status.is_err() {
            // The connection may be that to a lost machine.
            self.state.lock().agents.remove(&ordinal);
        }
        status.with_context(|| format!("the pod {} of the host", names::of_member(&self.uid, ordinal)))
    }

    pub async fn survey(&self) -> Survey {
        let statuses = join_all((0..MAX_MEMBERS).map(|ordinal| self.status(ordinal))).await;
        (0..).zip(statuses).filter_map(|(ordinal, status)| Some((ordinal, status.ok()?))).collect()
    }

    /// Gives an agent the spec, after the list of VMs that it names.
    pub async fn send_spec(&self, ordinal: u16) -> Result<()> {
        let agent = self.agent(ordinal)?;
        let spec = self.spec();
        let vms = self.state.lock().vms.clone();
        if let Some(vms) = vms
            && self.status(ordinal).await?.stored_vms != spec.vms
        {
            agent.tell(&Call::StoreVms(vms.to_string())).await?;
        }
        agent.tell(&Call::Apply(Box::new(ClusterSpec::clone(&spec)))).await
    }

    /// The same for all agents at once. One that misses it gets it from the next repair.
    pub async fn broadcast_spec(&self) {
        join_all((0..MAX_MEMBERS).map(|ordinal| self.send_spec(ordinal))).await;
    }
}
