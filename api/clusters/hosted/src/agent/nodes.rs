//! Runs the simulated nodes of a cluster on one of its members. A Lease of the cluster chooses it, so the nodes outlast
//! the loss of a machine also while the region is down.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_host::node_start::NodeStart;
use kelson_host::service::Service;
use kelson_wire::kube::Client;
use kelson_wire::kube::election::LeaderElector;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::relays;
use super::state::Agent;

const LEASE: &str = "kelson-simulated-nodes";
/// Time between two looks at an API server that starts, and the pause after a failure.
const START_POLL: Duration = Duration::from_millis(25);
const RETRY: Duration = Duration::from_secs(1);
/// Time for the release of the Lease, which needs a quorum.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub struct SimulatedNodes {
    stop: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl SimulatedNodes {
    /// A sole member needs no `election`. `node_start` is dropped when the nodes work.
    pub fn start(agent: Arc<Agent>, election: Option<Client>, node_start: Option<NodeStart>) -> SimulatedNodes {
        let stop = CancellationToken::new();
        let task = AbortOnDropHandle::new(tokio::spawn(run(agent, election, node_start, stop.clone())));
        SimulatedNodes { stop, task }
    }

    pub async fn stop(self) {
        self.stop.cancel();
        let _ = timeout(STOP_TIMEOUT, self.task).await;
    }
}

async fn run(agent: Arc<Agent>, election: Option<Client>, mut node_start: Option<NodeStart>, stop: CancellationToken) {
    let identity = format!("member-{}", agent.ordinal);
    let elector = election.map(|client| LeaderElector::new(client, LEASE, &identity));
    while stop.run_until_cancelled(until_eligible(&agent)).await.is_some() {
        let mut work = |stop| simulate(&agent, node_start.take(), stop);
        let ended = match &elector {
            Some(elector) => elector.lead(stop.clone(), work).await,
            None => work(stop.clone()).await,
        };
        if let Err(error) = ended {
            tracing::warn!("the simulated nodes are started again: {error:#}");
            agent.status.lock().vm_failure = Some(format!("{error:#}"));
            stop.run_until_cancelled(sleep(RETRY)).await;
        }
    }
}

/// Waits for the present list of VMs and for the API server. An earlier list would bring deleted nodes back.
async fn until_eligible(agent: &Agent) {
    let mut specs = agent.spec.subscribe();
    let _ = specs.wait_for(|spec| spec.vms.as_ref().is_some_and(|wanted| agent.volume.vms(wanted).is_some())).await;
    while agent.check_ready().await.is_err() {
        sleep(START_POLL).await;
    }
}

/// Runs the process until `stop`, or until this member lacks the list.
async fn simulate(agent: &Agent, mut node_start: Option<NodeStart>, stop: CancellationToken) -> Result<()> {
    let settings = agent.spec().settings.clone();
    let arguments = vec![
        "cloud-nodes".into(),
        "--in-pod".into(),
        format!("--folder={}", agent.volume.folder.display()),
        format!("--region={}", settings.location),
        format!("--pod-cidr={}", settings.pod_cidr),
    ];
    let process = Service::new(arguments, agent.volume.folder.join("nodes.log"));

    let following = async {
        let mut specs = agent.spec.subscribe();
        loop {
            let wanted = agent.spec().vms.clone();
            let Some(list) = wanted.as_ref().and_then(|wanted| agent.volume.vms(wanted)) else { return Ok(()) };
            process.configure(list).await?;
            node_start.take();
            agent.status.lock().running_vms.clone_from(&wanted);
            agent.status.lock().vm_failure = None;
            specs.wait_for(|spec| spec.vms != wanted).await?;
        }
    };
    let ended = tokio::select! {
        ended = following => ended,
        ended = relays::offer_kubelet() => ended,
        () = stop.cancelled() => Ok(()),
    };

    agent.status.lock().running_vms = None;
    // Their state is in the store.
    process.kill().await;
    ended
}
