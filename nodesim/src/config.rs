//! Configuration of the simulator: nodes, and durations of simulated actions.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::Millis;
use crate::error::Error;
use crate::vm::size::{self, DEFAULT_SIZE, VmSize};

/// Maximum number of nodes per process.
pub const MAX_NODES: usize = 1 << 20;

/// Configuration of the simulator.
#[derive(Clone, Debug)]
pub struct Config {
    /// Number of initial VMs. The [`Provider`](crate::Provider) can create and delete others.
    pub nodes: usize,
    /// Prefix of node names: `node-` results in `node-00000`, `node-00001` and so on.
    pub name_prefix: String,
    /// Names of VM sizes. They are assigned to the nodes in turn.
    pub sizes: Vec<String>,
    /// Agent pool of the nodes.
    pub pool: String,
    /// Region of the nodes.
    pub region: String,
    /// Availability zones. They are assigned to the nodes in turn. Without zones the nodes have no zone label.
    pub zones: Vec<String>,
    /// Range of pod addresses, of which each node gets a /24, and its prefix length. Nodes that find it exhausted, and
    /// all nodes without it, get ranges from private networks.
    pub pod_network: Option<(Ipv4Addr, u8)>,
    /// Maximum number of pods per node.
    pub max_pods: u32,
    /// Seed of all pseudo-random values.
    pub seed: u64,
    /// Durations of simulated actions.
    pub timings: Timings,
    /// IP address of all nodes if there is no kubelet server.
    pub address: IpAddr,
    /// Kubelet server that all nodes share. Without it, logs are not available.
    pub kubelet: Option<KubeletConfig>,
    /// Maximum number of concurrent API calls, from 1 to 1,024. Each node and pod is queued at most once, which bounds
    /// the queue. The content of a call is computed when it is sent.
    pub concurrency: usize,
    /// Maximum rate of `Normal` events, per second. Bursts can have ten times as many. Further events are dropped and
    /// counted.
    pub events_per_second: u32,
}

/// Configuration of the kubelet server.
#[derive(Clone, Debug)]
pub struct KubeletConfig {
    /// Address to listen on. Port 0 selects a free port. The IP address is the InternalIP of the nodes.
    pub listen: SocketAddr,
    /// Server certificate chain in PEM format.
    pub cert_pem: Vec<u8>,
    /// Private key in PEM format.
    pub key_pem: Vec<u8>,
    /// CA of client certificates in PEM format.
    pub client_ca_pem: Vec<u8>,
    /// Maximum number of connections. Further ones wait to be accepted.
    pub max_connections: usize,
}

/// Durations of simulated actions, in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timings {
    /// Minimum and maximum duration of an image pull, by image size, on a premium disk.
    pub pull: (Millis, Millis),
    /// Time until the pull of a missing image fails.
    pub pull_error: Millis,
    /// Time until the network of a pod is ready.
    pub sandbox: Millis,
    /// Time to start a container with a local image, at least 1.
    pub start: Millis,
    /// Time from SIGTERM until a process exits.
    pub stop: Millis,
    /// Run time of a program whose duration is unknown.
    pub work: Millis,
    /// A status is not written if it will change again within this time.
    pub settle: Millis,
    /// Time for which progress of a starting pod is not reported.
    pub report: Millis,
    /// Initial and maximum delay of restart and pull back-offs.
    pub backoff: (Millis, Millis),
    /// Interval of lease renewals.
    pub lease: Millis,
    /// Interval of reports for an unchanged node status.
    pub heartbeat: Millis,
    /// Renewals within this interval are sent together, which needs one wake-up and one commit.
    pub beat: Millis,
}

impl Timings {
    /// Short durations, so that the control plane limits the speed of a rollout.
    pub fn instant_ish() -> Timings {
        Timings {
            pull: (50, 300),
            pull_error: 100,
            sandbox: 10,
            start: 20,
            stop: 20,
            work: 200,
            settle: 200,
            report: 1_000,
            backoff: (10_000, 300_000),
            lease: 10_000,
            heartbeat: 300_000,
            beat: 100,
        }
    }

    /// Durations of real VMs.
    pub fn realistic() -> Timings {
        Timings {
            pull: (1_500, 40_000),
            pull_error: 1_500,
            sandbox: 600,
            start: 400,
            stop: 250,
            work: 5_000,
            ..Timings::instant_ish()
        }
    }
}

impl Default for Timings {
    fn default() -> Timings {
        Timings::instant_ish()
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            nodes: 100,
            name_prefix: "node-".into(),
            sizes: vec![DEFAULT_SIZE.into()],
            pool: "nodepool1".into(),
            region: "eastus".into(),
            zones: vec!["1".into(), "2".into(), "3".into()],
            pod_network: None,
            max_pods: 110,
            seed: 0,
            timings: Timings::default(),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            kubelet: None,
            concurrency: 64,
            events_per_second: 50,
        }
    }
}

impl Config {
    /// Returns the configured VM sizes.
    ///
    /// # Errors
    /// Returns a message if the configuration is invalid.
    pub(crate) fn checked_sizes(&self) -> Result<Vec<&'static VmSize>, Error> {
        let bad = |text: String| Err(Error::Config(text));
        if self.nodes > MAX_NODES {
            return bad(format!("{} nodes asked for, one process simulates at most {MAX_NODES}", self.nodes));
        }
        if !(1..=1024).contains(&self.concurrency) {
            return bad(format!("concurrency must be 1 to 1024, not {}", self.concurrency));
        }
        if !(1..=124).contains(&self.max_pods) {
            return bad(format!("max pods must be 1 to 124, not {}", self.max_pods));
        }
        if self.timings.beat == 0 || self.timings.lease < self.timings.beat || self.timings.start == 0 {
            return bad("timings: beat and start must be positive and lease at least one beat".into());
        }
        if self.sizes.is_empty() {
            return bad("no VM size given".into());
        }
        let find = |name: &String| size::find(name).ok_or_else(|| Error::Config(format!("unknown VM size {name:?}")));
        self.sizes.iter().map(find).collect()
    }

    /// Returns the name of a node by index. It has at least five digits, so that names sort by index.
    pub(crate) fn node_name(&self, index: usize) -> String {
        format!("{}{index:05}", self.name_prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_configurations_are_rejected() {
        let refused = |config: Config| config.checked_sizes().unwrap_err().to_string();
        let unknown = Config { sizes: vec!["Standard_Nope".into()], ..Config::default() };
        assert_eq!(refused(unknown), "node simulator: unknown VM size \"Standard_Nope\"");
        assert!(refused(Config { nodes: MAX_NODES + 1, ..Config::default() }).contains("at most 1048576"));
        assert!(refused(Config { concurrency: 0, ..Config::default() }).contains("concurrency"));
        assert!(refused(Config { max_pods: 500, ..Config::default() }).contains("max pods"));
        assert!(refused(Config { sizes: vec![], ..Config::default() }).contains("no VM size"));
        assert_eq!(Config::default().node_name(17), "node-00017");
    }
}
