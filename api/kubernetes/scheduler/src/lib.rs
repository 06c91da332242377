//! Scheduler: watches the API, feeds the scheduler core `kelson-sched`, and writes its decisions to the API.
//!
//! Reflectors watch nodes, pods and all other objects that affect scheduling. All pending pods form a batch that the
//! core places. Bindings are sent concurrently, each as one guarded write. The scheduler is idle while nothing changes.
//!
//! Run only one scheduler per cluster and scheduler name; callers use leader election for this. Two schedulers would
//! not bind a pod twice, but each would place pods without knowledge of the other's latest bindings.

mod binder;
mod binding;
pub mod configuration;
mod convert;
mod default_spread;
mod devices;
mod driver;
mod events;
mod explain;
mod explain_waits;
mod extenders;
mod features;
mod gate;
mod gpu_sharing;
mod grouper;
mod kinds;
mod metrics;
mod model;
mod pod_constraints;
mod pod_groups;
mod pod_parts;
mod published;
mod quarantine;
mod queues;
mod raw;
mod reflectors;
pub mod replay;
#[cfg(test)]
mod request_tests;
mod requirements;
mod resizes;
mod retry;
#[cfg(test)]
mod scripted_api;
mod settings;
pub mod simulation;
mod updates;
mod view;
mod volumes;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kelson_wire::kube::{Client, Gvr};
use kelson_wire::panics;
use tokio_util::sync::CancellationToken;

pub use crate::binding::DEFAULT_SCHEDULER;
use crate::configuration::Extensions;
use crate::driver::{Driver, Recovery};
pub use crate::explain::{Explanation, NodeVerdict, Rejection, Score, explain, explain_configured, explain_with};
pub use crate::explain_waits::{GroupExplanation, QueueExplanation, QueueResource, explain_group, explain_queue};
pub use crate::features::Features;
pub use crate::metrics::{Attempt, Metrics};
use crate::quarantine::Quarantine;
pub use crate::queues::installation::{QUEUE_MANIFESTS, QueueManifests};
use crate::reflectors::Reflectors;
pub use crate::requirements::Requirements;
pub use crate::settings::{Config, Settings};
use crate::updates::Updates;

/// Name of the scheduler in the counter of panics.
const COMPONENT: &str = "scheduler";

/// Runs the scheduler until `shutdown`, then waits up to 5 seconds for answers to bindings. After a panic it starts
/// again without the object that caused it.
pub fn run(
    client: Client,
    config: Config,
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    run_with(client, config, Features::default(), metrics, shutdown)
}

/// Like [`run`], for another version of Kubernetes or other feature gates.
pub fn run_with(
    client: Client,
    config: Config,
    features: Features,
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    run_configured(client, Settings { config, features, extensions: Extensions::default() }, metrics, shutdown)
}

/// Like [`run`], with all settings.
#[inline(never)]
pub fn run_configured(
    client: Client,
    settings: Settings,
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(supervise(client, settings, metrics, shutdown))
}

async fn supervise(client: Client, settings: Settings, metrics: Arc<Metrics>, shutdown: CancellationToken) {
    let quarantine = Arc::new(Quarantine::default());
    let mut starts = 0;
    panics::supervise(COMPONENT, || {
        starts += 1;
        let recovery = Recovery { quarantine: quarantine.clone(), is_searching: starts > 1 };
        run_once(client.clone(), settings.clone(), metrics.clone(), recovery, shutdown.clone())
    })
    .await;
}

async fn run_once(
    client: Client,
    settings: Settings,
    metrics: Arc<Metrics>,
    recovery: Recovery,
    shutdown: CancellationToken,
) {
    let features = settings.features;
    metrics.set_syncing(true);
    let inbox = Arc::new(Updates::new());
    let mut sources = Reflectors::new(client.clone());
    let follow = async {
        sources.follow(Gvr::NODES, &inbox.nodes);
        sources.follow(Gvr::PODS, &inbox.pods);
        sources.follow(Gvr::NAMESPACES, &inbox.namespaces);
        sources.follow_if_served(Gvr::DISRUPTION_BUDGETS, &inbox.budgets).await;
        sources.follow_if_served(Gvr::SERVICES, &inbox.services).await;
        sources.follow_if_served(Gvr::REPLICATION_CONTROLLERS, &inbox.replication_controllers).await;
        sources.follow_if_served(Gvr::REPLICA_SETS, &inbox.replica_sets).await;
        sources.follow_if_served(Gvr::STATEFUL_SETS, &inbox.stateful_sets).await;
        sources
            .follow_coscheduling(&inbox.pod_groups, &inbox.has_coscheduling, settings.extensions.queues().is_some())
            .await;
        if features.has_workloads() {
            sources.follow_if_served(Gvr::POD_GROUPS, &inbox.pod_groups).await;
        }
        if settings.extensions.profiles.iter().any(|profile| profile.topology_levels.is_some()) {
            sources.follow_when_served(kinds::TOPOLOGIES, &inbox.topologies).await;
        }
        if settings.extensions.queues().is_some() {
            sources.follow_when_served(Gvr::PRIORITY_CLASSES, &inbox.priority_classes).await;
            sources.follow_when_served(Gvr::JOBS, &inbox.jobs).await;
            sources.follow_when_served(kinds::QUEUED_GROUPS, &inbox.pod_groups).await;
            sources.follow_when_served(kinds::QUEUES, &inbox.queues).await;
        }
        sources.follow_if_served(Gvr::STORAGE_CLASSES, &inbox.storage_classes).await;
        sources.follow_if_served(Gvr::CSI_DRIVERS, &inbox.csi_drivers).await;
        sources.follow_if_served(Gvr::CSI_NODES, &inbox.csi_nodes).await;
        sources.follow_if_served(Gvr::STORAGE_CAPACITIES, &inbox.capacities).await;
        sources.follow_if_served(Gvr::VOLUME_ATTACHMENTS, &inbox.attachments).await;
        sources.follow_if_served(Gvr::VOLUMES, &inbox.volumes).await;
        sources.follow_if_served(Gvr::VOLUME_CLAIMS, &inbox.claims).await;
        if let Some(rules) = features.taint_rules() {
            sources.follow_if_served(rules, &inbox.taint_rules).await;
        }
        if features.dynamic_resources {
            sources.follow_if_served(Gvr::RESOURCE_SLICES, &inbox.resource_slices).await;
            sources.follow_if_served(Gvr::DEVICE_CLASSES, &inbox.device_classes).await;
            sources.follow_if_served(Gvr::RESOURCE_CLAIMS, &inbox.resource_claims).await;
        }
        // Scheduling with an incomplete state would use capacity that is already taken.
        sources.synced().await;
    };
    if shutdown.run_until_cancelled(follow).await.is_none() {
        return;
    }
    tracing::info!("scheduler started");
    if settings.extensions.queues().is_some() {
        metrics.queues.begin();
    }
    metrics.set_leading(true);
    metrics.set_syncing(false);
    Driver::new(client, settings, metrics.clone(), inbox, recovery).run(shutdown).await;
    metrics.set_leading(false);
}
