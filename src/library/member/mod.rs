//! A member of a replicated store.

mod port;
mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use kelson_embedded::Background;
use kelson_etcd::{AutoCompaction, ServerOptions, Serves};
use kelson_raft::{Config, Data};

use super::error::Error;
use super::store::SHUTDOWN_GRACE;
use port::Port;
pub use port::Tls;
use run::{Phase, Plan, Progress};

/// One member of a replicated store with etcd's API v3. The others can run in this process or on other machines.
///
/// The members found their cluster once all of them run. After that, a member that starts without data joins it, and
/// replaces any member that had its peer URL. Dropping a member stops it, and blocks until its ports are closed.
#[derive(Debug)]
#[must_use = "the member stops when it is dropped"]
pub struct Member {
    background: Background,
    endpoint: String,
    progress: Arc<Progress>,
}

impl Member {
    /// Begins the member `name`. `cluster` has the name and the peer URL of each member, including this one.
    pub fn builder(
        name: impl Into<String>,
        cluster: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> MemberBuilder {
        MemberBuilder {
            name: name.into(),
            cluster: cluster.into_iter().map(|(name, url)| (name.into(), url.into())).collect(),
            client_url: None,
            bind_address: None,
            peer_tls: None,
            client_tls: None,
            data_dir: None,
            quota_bytes: 0,
            auto_compaction: AutoCompaction::Off,
        }
    }

    /// The URL for clients.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Blocks until the member has the cluster's data and a vote.
    ///
    /// # Errors
    /// [`Error::NotJoined`] after `timeout`, while the member keeps trying, or the error that has ended it.
    pub fn wait_until_ready(&self, timeout: Duration) -> Result<(), Error> {
        let Progress { phase, changed } = &*self.progress;
        let phase = phase.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = changed.wait_timeout_while(phase, timeout, |phase| matches!(phase, Phase::Joining));
        match &*waited.unwrap_or_else(PoisonError::into_inner).0 {
            Phase::Joining => Err(Error::NotJoined(timeout)),
            Phase::Ready => Ok(()),
            Phase::Failed(reason) => Err(Error::Failed(reason.as_str().into())),
        }
    }

    /// Stops the member as dropping it does, and returns an error if it has failed or was removed from its cluster.
    pub fn stop(mut self) -> Result<(), Error> {
        self.background.stop().map_err(Error::of_server)
    }
}

/// The settings of a [`Member`].
#[derive(Clone, Debug)]
#[must_use]
pub struct MemberBuilder {
    name: String,
    cluster: Vec<(String, String)>,
    client_url: Option<String>,
    bind_address: Option<IpAddr>,
    peer_tls: Option<Tls>,
    client_tls: Option<Tls>,
    data_dir: Option<PathBuf>,
    quota_bytes: i64,
    auto_compaction: AutoCompaction,
}

impl MemberBuilder {
    /// Sets the URL for clients. Port 0 picks a free one. The default is a free port on 127.0.0.1.
    pub fn client_url(self, url: impl Into<String>) -> Self {
        Self { client_url: Some(url.into()), ..self }
    }

    /// Listens on this address, instead of the hosts of the peer URL and of [`MemberBuilder::client_url`].
    pub fn bind_address(self, address: IpAddr) -> Self {
        Self { bind_address: Some(address), ..self }
    }

    /// Uses mutual TLS between members, whose URLs must begin with `https://`. It needs [`Tls::trusted_ca`].
    pub fn peer_tls(self, tls: Tls) -> Self {
        Self { peer_tls: Some(tls), ..self }
    }

    /// Uses TLS for clients.
    pub fn client_tls(self, tls: Tls) -> Self {
        Self { client_tls: Some(tls), ..self }
    }

    /// Keeps the data in this directory instead of in memory. Requires the feature `durable`.
    #[cfg(feature = "durable")]
    pub fn data_dir(self, path: impl Into<PathBuf>) -> Self {
        Self { data_dir: Some(path.into()), ..self }
    }

    /// Refuses writes when the store has this size. The default, 0, means 2 GiB.
    pub fn quota_bytes(self, bytes: u64) -> Self {
        Self { quota_bytes: i64::try_from(bytes).unwrap_or(i64::MAX), ..self }
    }

    /// Compacts the history that is older than this. By default, and with zero, only clients compact.
    pub fn history_retention(self, retention: Duration) -> Self {
        let auto_compaction =
            if retention.is_zero() { AutoCompaction::Off } else { AutoCompaction::Periodic(retention) };
        Self { auto_compaction, ..self }
    }

    /// Opens the ports and any existing data. It does not wait for other members: see [`Member::wait_until_ready`].
    ///
    /// # Errors
    /// [`Error::InvalidSetting`] for a URL, port or certificate that cannot be used, and [`Error::DataDirInUse`].
    pub fn start(self) -> Result<Member, Error> {
        let plan = self.plan()?;
        let endpoint = plan.clients.url.clone();
        let progress = plan.progress.clone();
        let started = Background::start::<()>(async move |started, stop| plan.run(started, stop).await);
        Ok(Member { background: started.map_err(Error::of_server)?.0, endpoint, progress })
    }

    fn plan(self) -> Result<Plan, Error> {
        let by_name: BTreeMap<_, _> = self.cluster.iter().cloned().collect();
        if by_name.values().collect::<BTreeSet<_>>().len() != self.cluster.len() {
            return Err(Error::invalid("builder", "each member needs a name and a peer URL of its own"));
        }
        for url in by_name.values() {
            if port::split(url, self.peer_tls.is_some()).map_err(|why| Error::invalid("builder", why))?.1 == 0 {
                return Err(Error::invalid("builder", format!("{url} needs a fixed port")));
            }
        }
        if self.data_dir.as_ref().is_some_and(|dir| dir.join("member").exists() && !dir.join("state").exists()) {
            let why = "its data is in the folder `member`, as etcd keeps it: convert it with `kelson snapshot restore`";
            return Err(Error::invalid("data_dir", why));
        }
        let unlisted = || Error::invalid("builder", format!("add {:?} to the list of members", self.name));
        let peer_url = by_name.get(&self.name).ok_or_else(unlisted)?;
        let peers = Port::bind(peer_url, self.bind_address, Serves::Peers, self.peer_tls)?;

        let local = if self.client_tls.is_some() { "https://127.0.0.1:0" } else { "http://127.0.0.1:0" };
        let (url, address) = self.client_url.as_deref().map_or((local, None), |url| (url, self.bind_address));
        let clients = Port::bind(url, address, Serves::Everything, self.client_tls)?;

        let mut options = ServerOptions {
            quota_bytes: self.quota_bytes,
            auto_compaction: self.auto_compaction,
            shutdown_grace: SHUTDOWN_GRACE,
            // Any web page could use the JSON gateway on a local port.
            gateway: false,
            ..ServerOptions::default()
        };
        options.auth.client_cert_auth = clients.verifies_clients();
        let config = Config {
            peer_urls: vec![peers.url.clone()],
            client_urls: vec![clients.url.clone()],
            ..Config::new(self.name, self.data_dir.map_or(Data::Memory, Data::Dir))
        };
        let urls = by_name.into_values().collect();
        Ok(Plan { dial: peers.dial()?, config, options, peers, clients, urls, progress: Arc::default() })
    }
}
