//! The phases of a load test: all workloads are created, then scaled and updated, then deleted.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, bail};
use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_wire::kube::{Cache, Gvr, Kubeconfig, ListParams, Reflector};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::api::{ApiClient, Verb};
use super::nodes::NodeObserver;
use super::objects::{self, Manifests, RUN_LABEL};
use super::pods::{PodCounts, PodObserver};
use super::shape::{LoadShape, Workload};

/// Most workloads whose requests are under way.
const CONCURRENCY: usize = 64;
/// Time without a change of any pod after which a phase has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Create,
    Scale,
    Delete,
}

impl Phase {
    pub const ALL: [Phase; 3] = [Phase::Create, Phase::Scale, Phase::Delete];

    /// Number of pods that this phase starts, ends or replaces for a workload. It sets the pace.
    fn changed_pods(self, workload: &Workload) -> u32 {
        match self {
            Phase::Create => workload.created,
            Phase::Scale if workload.is_updated => workload.created.max(workload.scaled),
            Phase::Scale => workload.created.abs_diff(workload.scaled),
            Phase::Delete => workload.scaled,
        }
    }

    /// The pods of a workload at the end of this phase.
    fn goal(self, workload: &Workload) -> PodCounts {
        let pods = i64::from(match self {
            Phase::Create => workload.created,
            Phase::Scale => workload.scaled,
            Phase::Delete => 0,
        });
        let is_updated = self == Phase::Scale && workload.is_updated;
        PodCounts { existing: pods, running: pods, updated: if is_updated { pods } else { 0 } }
    }
}

/// One run of a shape on one cluster.
pub struct LoadTest {
    pub client: ApiClient,
    pub pods: Arc<Mutex<PodObserver>>,
    pub nodes: Arc<Mutex<NodeObserver>>,
    pub shape: LoadShape,
    manifests: Manifests,
    /// Pods per second.
    rate: u32,
    /// The watches of pods and nodes. They end with this value.
    _watch: JoinSet<()>,
}

impl LoadTest {
    /// Starts the watches of the run's pods and of the nodes, on a connection of their own.
    pub fn new(kubeconfig: &Kubeconfig, shape: LoadShape, manifests: Manifests, rate: u32) -> Result<LoadTest> {
        let pods = Arc::new(Mutex::new(PodObserver::new()?));
        let params = ListParams { label_selector: format!("{RUN_LABEL}={}", manifests.run), ..ListParams::default() };
        let client = ApiClient::new(kubeconfig)?.unmeasured();
        let reflector = Reflector { params, ..Reflector::all(client.clone(), Gvr::PODS) };
        let mut watch = JoinSet::new();
        let observer = pods.clone();
        watch.spawn(reflector.run(Cache::new(), move |deltas| {
            let mut observer = observer.lock();
            let now = Instant::now();
            let wall = SystemTime::now();
            deltas.iter().for_each(|delta| observer.observe(delta, now, wall));
        }));
        let nodes = Arc::new(Mutex::new(NodeObserver::default()));
        let observer = nodes.clone();
        watch.spawn(Reflector::all(client, Gvr::NODES).run(Cache::new(), move |deltas| {
            let mut observer = observer.lock();
            deltas.iter().for_each(|delta| observer.observe(delta));
        }));
        Ok(LoadTest { client: ApiClient::new(kubeconfig)?, pods, nodes, shape, manifests, rate, _watch: watch })
    }

    pub async fn create_namespaces(&self) -> Result<()> {
        for index in 0..self.shape.namespaces {
            let namespace = self.manifests.namespace(index);
            self.client.call(Verb::Post, &Gvr::NAMESPACES.path("", "", ""), Some(&namespace)).await?;
        }
        Ok(())
    }

    /// Deletes the namespaces, and with them what a failed run has left.
    pub async fn delete_namespaces(&self) -> Result<()> {
        let client = self.client.unmeasured();
        for name in (0..self.shape.namespaces).map(|index| self.manifests.namespace_name(index)) {
            match tokio::time::timeout(STALL_TIMEOUT, client.delete(&Gvr::NAMESPACES, "", &name, &json!({}))).await {
                Ok(Err(error)) if !error.is_not_found() => {
                    bail!("the namespace {name} stays, delete it by hand: {error}")
                }
                Err(_) => bail!("the namespace {name} may stay, delete it by hand: the API server does not answer"),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Changes all workloads at the rate, waits for their pods, and lists the pods of each namespace.
    pub async fn run(&self, phase: Phase) -> Result<()> {
        let began = tokio::time::Instant::now();
        let mut pods = 0;
        let change = |workload| {
            let due = began + Duration::from_secs(1) * pods / self.rate;
            pods += phase.changed_pods(workload);
            async move {
                tokio::time::sleep_until(due).await;
                self.change(phase, workload).await
            }
        };
        stream::iter(&self.shape.workloads).map(change).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        self.settle(phase).await?;
        for namespace in (0..self.shape.namespaces).map(|index| self.manifests.namespace_name(index)) {
            self.client.call(Verb::List, &Gvr::PODS.path(&namespace, "", ""), None).await?;
        }
        Ok(())
    }

    async fn change(&self, phase: Phase, workload: &Workload) -> Result<()> {
        let namespace = self.manifests.namespace_name(workload.namespace);
        match phase {
            Phase::Create => {
                for resource in objects::resources(workload) {
                    let object = self.manifests.object(workload, &resource);
                    self.client.call(Verb::Post, &resource.path(&namespace, "", ""), Some(&object)).await?;
                }
            }
            Phase::Scale => {
                let path = objects::resource(workload).path(&namespace, &workload.name, "");
                self.client.call(Verb::Get, &path, None).await?;
                self.client.call(Verb::Patch, &path, Some(&objects::patch(workload))).await?;
            }
            Phase::Delete => {
                let options = json!({"propagationPolicy": "Background"});
                for resource in objects::resources(workload).iter().rev() {
                    let path = resource.path(&namespace, &workload.name, "");
                    self.client.call(Verb::Delete, &path, Some(&options)).await?;
                }
            }
        }
        Ok(())
    }

    /// Waits until every workload has exactly the pods of the phase.
    async fn settle(&self, phase: Phase) -> Result<()> {
        let mut changes = 0;
        let mut changed = Instant::now();
        loop {
            {
                let pods = self.pods.lock();
                let is_open = |workload: &&Workload| pods.counts(&workload.name) != phase.goal(workload);
                let Some(open) = self.shape.workloads.iter().find(is_open) else { return Ok(()) };
                if pods.changes != changes {
                    (changes, changed) = (pods.changes, Instant::now());
                } else if changed.elapsed() > STALL_TIMEOUT {
                    let PodCounts { existing, running, updated } = pods.counts(&open.name);
                    let goal = phase.goal(open).running;
                    bail!(
                        "no pod has changed for {} s: the {:?} {} has {existing} pods of {goal}, {running} run \
                         and {updated} are updated; \
                         check that the nodes have room for --pods-per-node and can pull --image",
                        STALL_TIMEOUT.as_secs(),
                        open.kind,
                        open.name,
                    );
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
