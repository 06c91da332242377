//! Conducts the coordinated leader elections of [`kelson_generic::election`]. One API server does so at a time.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use kelson_generic::election::{ElectionStep, is_abandoned, next_step};
use kelson_tree::{Value, json};
use kelson_wire::kube::election::{LeaderElector, LeaseLost};
use kelson_wire::kube::{ApiError, Client, Gvr};
use serde::de::IgnoredAny;
use tokio_util::sync::CancellationToken;

use super::leases::delete_unchanged;
use crate::object::metadata_text;
use crate::registry::Served;
use crate::server::{ServerState, local};

/// The Lease of the API server that conducts the elections.
const NAME: &str = "leader-election-controller";
const CANDIDATES: Gvr = Gvr { version: "v1beta1", resource: "leasecandidates", kind: "LeaseCandidate", ..Gvr::LEASES };
/// Time between two looks at all elections, and at whether the server still runs.
const INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a write that was refused for another reason than a stale cache.
const FAILURE_PAUSE: Duration = Duration::from_secs(2);

/// Leases and LeaseCandidates, if the latter are served.
fn resources(server: &ServerState) -> Option<[Arc<Served>; 2]> {
    let catalog = server.cluster.catalog.load();
    let find = |gvr: Gvr| catalog.find(gvr.group, gvr.version, gvr.resource).cloned();
    Some([find(Gvr::LEASES)?, find(CANDIDATES)?])
}

/// Takes part in the election of the conducting server until this one leaves.
pub async fn run(server: Weak<ServerState>) {
    let serving = server.upgrade().filter(|server| resources(server).is_some());
    let Some(timers) = serving.map(|server| server.cluster.config.leadership_timers) else { return };
    let client = Client::new(local::weak_loopback(server.clone()), "kube-apiserver");
    let elector = LeaderElector::<LeaseLost>::new(client.clone(), NAME, &format!("apiserver_{}", uuid::Uuid::new_v4()))
        .with_durations(timers.lease_duration, timers.renew_deadline, timers.retry_period);
    let shutdown = CancellationToken::new();
    let server = &server;
    let client = &client;
    let watch = async {
        while server.upgrade().is_some_and(|server| !server.has_left.load(Ordering::Relaxed)) {
            tokio::time::sleep(INTERVAL).await;
        }
        shutdown.cancel();
    };
    let work = |leading: CancellationToken| async move {
        leading.run_until_cancelled(conduct(server, client)).await;
        Ok(())
    };
    let lead = async {
        while let Err(error) = elector.lead(shutdown.clone(), work).await {
            tracing::warn!(%error, "this API server no longer conducts leader elections");
        }
    };
    tokio::join!(watch, lead);
}

async fn conduct(server: &Weak<ServerState>, client: &Client) {
    while let Some([leases, candidates]) = server.upgrade().and_then(|server| resources(&server)) {
        let mut elections = BTreeMap::<_, Vec<Value>>::new();
        let mut outcomes = Vec::new();
        for candidate in candidates.storage.objects("") {
            if is_abandoned(&(&candidate).into(), SystemTime::now()) {
                outcomes.push(delete_unchanged(client, &CANDIDATES, &candidate).await);
                continue;
            }
            let lease = candidate["spec"]["leaseName"].as_str().unwrap_or_default().to_owned();
            elections.entry((metadata_text(&candidate, "namespace").to_owned(), lease)).or_default().push(candidate);
        }
        for ((namespace, name), candidates) in elections {
            let lease = leases.storage.object(&namespace, &name).unwrap_or_default();
            outcomes.push(advance(client, &namespace, &name, &candidates, lease).await);
        }
        drop((leases, candidates));
        let is_stale = |error: &ApiError| error.is_conflict() || error.is_already_exists() || error.is_not_found();
        let failure = outcomes.into_iter().filter_map(Result::err).find(|error| !is_stale(error));
        if let Some(error) = &failure {
            tracing::warn!(%error, "a leader election is held up");
        }
        tokio::time::sleep(if failure.is_some() { FAILURE_PAUSE } else { INTERVAL }).await;
    }
}

/// Takes the next step of one election. All writes name the version that the decision was made from.
async fn advance(
    client: &Client,
    namespace: &str,
    name: &str,
    candidates: &[Value],
    mut lease: Value,
) -> Result<(), ApiError> {
    let candidates: Vec<_> = candidates.iter().map(Into::into).collect();
    match next_step(&candidates, &(&lease).into(), SystemTime::now()) {
        ElectionStep::Wait => {}
        ElectionStep::Ping(pinged) => {
            for candidate in &pinged.into_iter().map(Value::from).collect::<Vec<_>>() {
                let name = metadata_text(candidate, "name");
                client.update::<IgnoredAny>(&CANDIDATES, namespace, name, "", candidate).await?;
            }
        }
        ElectionStep::Decide(spec) if lease.is_null() => {
            let lease = json!({"metadata": {"name": name}, "spec": spec});
            client.create::<IgnoredAny>(&Gvr::LEASES, namespace, &lease).await?;
        }
        ElectionStep::Decide(spec) => {
            lease["spec"] = spec.into();
            client.update::<IgnoredAny>(&Gvr::LEASES, namespace, name, "", &lease).await?;
        }
    }
    Ok(())
}
