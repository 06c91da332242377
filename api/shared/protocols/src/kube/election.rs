//! Leader election with leases, so that only one of several processes is active.
//!
//! The protocol is that of client-go. The holder renews the lease. A candidate takes the lease after it has seen no
//! change for the lease duration, measured by its own clock. All writes are guarded by the resource version.

use std::future::Future;
use std::marker::PhantomData;
use std::time::{Duration, SystemTime};

use kelson_objects::coordination::{Lease, LeaseSpec};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::client::{ApiError, Client, Gvr};
use super::timestamp;

/// Namespace of the leases of control plane components.
const NAMESPACE: &str = "kube-system";

/// The leader could not renew its lease in time.
#[derive(Debug, thiserror::Error)]
#[error("leader election lost: {holder} holds the lease")]
pub struct LeaseLost {
    /// Identity of the new holder, as far as it is known.
    pub holder: String,
}

/// Candidate for a lease. `E` is the error type of the work that the leader does.
pub struct LeaderElector<E> {
    client: Client,
    namespace: String,
    name: String,
    identity: String,
    /// Time that a lease is valid without renewal.
    lease_duration: Duration,
    /// Time without a successful renewal after which the leader stops. It is shorter than the lease duration, so that
    /// two leaders never overlap.
    renew_deadline: Duration,
    /// Time between two attempts.
    retry_period: Duration,
    error: PhantomData<fn() -> E>,
}

/// Latest observed version of the lease, and when it changed.
#[derive(Default)]
struct Observed {
    resource_version: String,
    at: Option<Instant>,
}

impl<E: From<LeaseLost>> LeaderElector<E> {
    /// Creates a candidate for the lease `kube-system/<name>` (`kube-controller-manager`, `kube-scheduler`). `identity`
    /// must be unique per process. The durations are those of Kubernetes: 15 s, 10 s and 2 s.
    pub fn new(client: Client, name: &str, identity: &str) -> Self {
        LeaderElector {
            client,
            namespace: NAMESPACE.to_string(),
            name: name.to_string(),
            identity: identity.to_string(),
            lease_duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry_period: Duration::from_secs(2),
            error: PhantomData,
        }
    }

    /// Sets other durations. They must decrease in this order.
    pub fn with_durations(self, lease: Duration, renew_deadline: Duration, retry_period: Duration) -> Self {
        LeaderElector { lease_duration: lease, renew_deadline, retry_period, ..self }
    }

    /// Sets another namespace than `kube-system` for the lease.
    pub fn in_namespace(self, namespace: &str) -> Self {
        LeaderElector { namespace: namespace.to_string(), ..self }
    }

    /// Waits for the lease, runs `work` while holding it, and releases it afterwards. The token of `work` is cancelled
    /// by `shutdown` or when the lease is lost.
    ///
    /// # Errors
    /// Returns [`LeaseLost`] if the lease could not be renewed in time (the process should exit or start again),
    /// or else the error of `work`.
    pub async fn lead<F: Future<Output = Result<(), E>>>(
        &self,
        shutdown: CancellationToken,
        work: impl FnOnce(CancellationToken) -> F,
    ) -> Result<(), E> {
        if shutdown.run_until_cancelled(self.acquire()).await.is_none() {
            return Ok(());
        }
        tracing::info!(lease = self.name, identity = self.identity, "leading");
        let leading = shutdown.child_token();
        let work = work(leading.clone());
        tokio::pin!(work);
        let outcome = tokio::select! {
            outcome = &mut work => outcome,
            holder = self.renew() => {
                leading.cancel();
                // Running work can finish, but its token is cancelled.
                work.await?;
                return Err(LeaseLost { holder }.into());
            }
        };
        self.release().await;
        outcome
    }

    async fn acquire(&self) {
        let mut observed = Observed::default();
        loop {
            match self.attempt(&mut observed).await {
                Ok(None) => return,
                Ok(Some(holder)) => tracing::debug!(lease = self.name, holder, "another process leads"),
                Err(error) => tracing::debug!(lease = self.name, %error, "cannot take the lease yet"),
            }
            sleep(self.retry_period).await;
        }
    }

    /// Renews the lease until this fails for too long. Returns the current holder.
    async fn renew(&self) -> String {
        let mut renewed = Instant::now();
        let mut holder = String::from("nobody");
        loop {
            sleep(self.retry_period).await;
            let mut observed = Observed::default();
            // A request without an answer must not exceed the deadline.
            match tokio::time::timeout(self.renew_deadline, self.attempt(&mut observed)).await {
                Ok(Ok(None)) => renewed = Instant::now(),
                Ok(Ok(Some(other))) => return other,
                Ok(Err(error)) => {
                    tracing::warn!(lease = self.name, %error, "lease not renewed");
                    holder = "unknown".into();
                }
                Err(_) => {}
            }
            if renewed.elapsed() > self.renew_deadline {
                return holder;
            }
        }
    }

    /// Takes or renews the lease. Returns the holder if another candidate has a valid lease.
    async fn attempt(&self, observed: &mut Observed) -> Result<Option<String>, ApiError> {
        let now = timestamp::format_micro(SystemTime::now());
        let mut lease: Lease = match self.client.get(&Gvr::LEASES, &self.namespace, &self.name).await {
            Ok(lease) => lease,
            Err(error) if error.is_not_found() => {
                let lease = json!({
                    "apiVersion": Gvr::LEASES.api_version(), "kind": Gvr::LEASES.kind,
                    "metadata": {"name": self.name, "namespace": self.namespace},
                    "spec": self.spec(&now, &now, 0),
                });
                self.client.create::<IgnoredAny>(&Gvr::LEASES, &self.namespace, &lease).await?;
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let spec = lease.spec();
        let holder = spec.holder_identity().unwrap_or_default().to_string();
        let transitions = spec.lease_transitions().unwrap_or(0);
        let version = lease.metadata().resource_version().to_string();
        if observed.at.is_none() || observed.resource_version != version {
            *observed = Observed { resource_version: version, at: Some(Instant::now()) };
        }
        let is_ours = holder == self.identity;
        let seconds = spec.lease_duration_seconds().and_then(|seconds| u64::try_from(seconds).ok());
        let duration = seconds.map_or(self.lease_duration, Duration::from_secs);
        let expired = observed.at.is_some_and(|at| at.elapsed() > duration);
        if !is_ours && !holder.is_empty() && !expired {
            return Ok(Some(holder));
        }
        let acquired = if is_ours { spec.acquire_time().unwrap_or_default() } else { &now };
        *lease.spec_mut() = self.spec(acquired, &now, transitions + i64::from(!is_ours));
        self.client.update::<IgnoredAny>(&Gvr::LEASES, &self.namespace, &self.name, "", &lease).await?;
        Ok(None)
    }

    /// Releases the lease, so that another candidate can take it at once. If this fails, the lease expires.
    async fn release(&self) {
        let Ok(mut lease) = self.client.get::<Lease>(&Gvr::LEASES, &self.namespace, &self.name).await else { return };
        if lease.spec().holder_identity() == Some(&self.identity) {
            lease.spec_mut().set_holder_identity("");
            lease.spec_mut().set_lease_duration_seconds(1);
            let _ = self.client.update::<IgnoredAny>(&Gvr::LEASES, &self.namespace, &self.name, "", &lease).await;
        }
    }

    fn spec(&self, acquired: &str, renewed: &str, transitions: i64) -> LeaseSpec {
        LeaseSpec::from(json!({
            "holderIdentity": self.identity,
            "leaseDurationSeconds": self.lease_duration.as_secs().max(1),
            "acquireTime": acquired,
            "renewTime": renewed,
            "leaseTransitions": transitions,
        }))
    }
}
