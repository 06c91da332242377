//! Reads from the store that is followed.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_wire::pb::etcdserverpb::{
    AuthStatusRequest, AuthStatusResponse, AuthenticateRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    RangeRequest, RangeResponse,
};
use kelson_wire::remote::{RemoteOptions, Transfer, TransferError};

use crate::change::AuthVersion;
use crate::connection;
use crate::download::download;
use crate::error::{Error, Result, unnamed_file};

/// The lowest key. As the end of a range it means all keys.
pub(crate) const ZERO: Bytes = Bytes::from_static(b"\0");
/// Time between two log lines about the progress of long work.
pub(crate) const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Most concurrent requests for leases.
pub(crate) const CONCURRENT_LEASES: usize = 32;

/// How to reach the store that is followed.
#[derive(Clone)]
pub struct SourceOptions {
    pub(crate) remote: RemoteOptions,
    credentials: Option<(String, String)>,
    is_target: bool,
}

/// A connection to one member.
#[derive(Clone)]
pub(crate) struct Source {
    pub transfer: Transfer,
    pub cluster: u64,
    pub member: u64,
    /// Whether the member led when the connection was made.
    pub is_leader: bool,
    /// How to read the metrics of a member that lacks the call `AuthStatus`, which came with etcd 3.5.
    metrics: Option<RemoteOptions>,
}

impl SourceOptions {
    /// `credentials` are the name and password of a user with the role `root`. They are used while auth is enabled.
    pub fn new(remote: RemoteOptions, credentials: Option<(String, String)>) -> SourceOptions {
        SourceOptions { remote, credentials, is_target: false }
    }

    /// The same etcd as the end of the way back only. Nothing is copied from it.
    pub fn into_target(self) -> SourceOptions {
        SourceOptions { is_target: true, ..self }
    }

    /// Whether these options come from [`SourceOptions::into_target`].
    pub fn is_target(&self) -> bool {
        self.is_target
    }

    /// The URLs of the members, in the order in which they are tried.
    pub fn endpoints(&self) -> &[String] {
        &self.remote.endpoints
    }

    /// Connects to the first endpoint that has a leader, and belongs to `cluster` if that is known.
    pub(crate) async fn connect(&self, cluster: Option<u64>) -> Result<Source> {
        let mut failures = Vec::new();
        for endpoint in &self.remote.endpoints {
            match self.connect_to(endpoint, cluster).await {
                Ok(source) => return Ok(source),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(Error::Failed(failures.join("; ")))
    }

    pub(crate) fn has_password(&self) -> bool {
        self.credentials.is_some()
    }

    pub(crate) fn only(&self, endpoint: &str) -> RemoteOptions {
        RemoteOptions { endpoints: vec![endpoint.to_owned()], ..self.remote.clone() }
    }

    pub(crate) async fn connect_to(&self, endpoint: &str, cluster: Option<u64>) -> Result<Source> {
        let remote = self.only(endpoint);
        let credentials = self.credentials.as_ref().map(|(name, password)| (name.as_str(), password.as_str()));
        let (transfer, status) = match Transfer::connect(&remote, credentials).await {
            Err(error) if is_auth_disabled(&error) => Transfer::connect(&remote, None).await?,
            connected => connected?,
        };

        let header = status.header.unwrap_or_default();
        let found = header.cluster_id;
        if let Some(wanted) = cluster.filter(|wanted| *wanted != found) {
            return Err(Error::Failed(format!("{endpoint} belongs to cluster {found:x}: name members of {wanted:x}")));
        }
        if status.leader == 0 || status.is_learner {
            return Err(Error::Failed(format!("{endpoint} has no leader, or is a learner")));
        }
        let is_leader = status.leader == header.member_id;
        let metrics = status.version.starts_with("3.4.").then_some(remote);
        Ok(Source { transfer, cluster: found, member: header.member_id, is_leader, metrics })
    }
}

impl Source {
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        Ok(self.transfer.unary("/etcdserverpb.KV/Range", request).await?)
    }

    /// The newest revision. The read is linearizable, so the member has applied all earlier changes afterwards.
    pub async fn revision(&self) -> Result<i64> {
        let response = self.range(RangeRequest { key: ZERO, count_only: true, ..RangeRequest::default() }).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// The oldest readable revision from `low` to `high`; `high` if there is none. The only call that reports the
    /// compacted revision reads the whole store, so this one bisects.
    pub async fn oldest_revision(&self, mut low: i64, mut high: i64) -> Result<i64> {
        let mut revision = low;
        while low < high {
            let probe = RangeRequest { key: ZERO, revision, serializable: true, ..RangeRequest::default() };
            match self.range(probe).await {
                Ok(_) => high = revision,
                Err(error) if error.is_compacted() => low = revision + 1,
                Err(error) => return Err(error),
            }
            revision = low.midpoint(high);
        }
        Ok(low)
    }

    /// Whether a compaction has removed `revision`. `false` without an answer.
    pub async fn has_compacted(&self, revision: i64) -> bool {
        let probe = RangeRequest { key: ZERO, revision, count_only: true, ..RangeRequest::default() };
        self.range(probe).await.is_err_and(|error| error.is_compacted())
    }

    /// The granted seconds of each lease; `None` if it is revoked.
    pub async fn lease_ttls(&self, ids: Vec<i64>) -> Result<Vec<(i64, Option<i64>)>> {
        stream::iter(ids).map(|id| self.lease_ttl(id)).buffered(CONCURRENT_LEASES).try_collect().await
    }

    async fn lease_ttl(&self, id: i64) -> Result<(i64, Option<i64>)> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found: LeaseTimeToLiveResponse =
            self.transfer.unary("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
        Ok((id, (found.granted_ttl > 0).then_some(found.granted_ttl)))
    }

    pub async fn auth_version(&self) -> Result<AuthVersion> {
        if let Some(remote) = &self.metrics {
            return self.auth_version_from_metrics(remote).await;
        }
        let found: AuthStatusResponse =
            self.transfer.unary("/etcdserverpb.Auth/AuthStatus", AuthStatusRequest {}).await?;
        Ok(AuthVersion { enabled: found.enabled, revision: found.auth_revision.max(1) })
    }

    async fn auth_version_from_metrics(&self, remote: &RemoteOptions) -> Result<AuthVersion> {
        // The member applies all earlier changes first. It then refuses the empty name in one of two ways.
        self.revision().await?;
        let attempt = self.transfer.unary::<_, ()>("/etcdserverpb.Auth/Authenticate", AuthenticateRequest::default());
        let enabled = match attempt.await {
            Err(error) if is_auth_disabled(&error) => false,
            Err(error) if !error.to_string().contains("authentication failed") => return Err(error.into()),
            _ => true,
        };

        let endpoint = self.transfer.endpoint();
        let page = connection::get_from_etcd(remote, endpoint, "/metrics").await;
        let page = page.map_err(|cause| Error::Io { what: format!("cannot read {endpoint}/metrics"), cause })?;
        let revision = connection::metric(page.body(), "etcd_debugging_auth_revision").ok_or_else(|| {
            Error::Failed(format!(
                "{endpoint}/metrics does not show changes of users: run etcd 3.4.8 or later, and 3.4 without \
                 --listen-client-http-urls"
            ))
        })?;
        Ok(AuthVersion { enabled, revision: (revision as u64).max(1) })
    }

    /// Fetches a snapshot with all earlier changes into a file without a name.
    pub async fn snapshot(&self, scratch: &Path) -> Result<File> {
        self.revision().await?;
        let file = unnamed_file(scratch)?;
        let mut logged = Instant::now();
        let mut progress = |bytes, total| {
            if logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                tracing::info!(bytes, total, "fetching a snapshot");
            }
        };
        download(self.transfer.snapshot().await?, &file, scratch, &mut progress).await?;
        Ok(file)
    }
}

fn is_auth_disabled(error: &TransferError) -> bool {
    error.to_string().contains("authentication is not enabled")
}
