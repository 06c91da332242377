//! Simulates thousands of VM agents on the public Kubernetes API.
//!
//! Each agent behaves like a kubelet as seen from the API. It registers a Node with the size of its VM, renews a Lease,
//! admits and runs the pods that are bound to it, reports their status and serves their logs. No container is started;
//! its behaviour is derived from the image, the command and the probes (see `docs/reference/nodesim.md`).
//!
//! The core (`agents/`) is a state machine without I/O. Inputs are API objects and the time, and outputs are API
//! calls. All pseudo-random values depend on a seed, so runs are repeatable. The driver has one event loop, two watches
//! and a bounded number of concurrent API calls. There is no task, timer or socket per node or pod.
//!
//! | module | content |
//! |---|---|
//! | `vm` | sizes, node classes and the provider interface |
//! | `plan` | compiled pod specs: what the containers will do |
//! | `node`, `pod` | state of one node, and the state machine of one pod |
//! | `agents` | state machine of all nodes and pods |
//! | `driver` | watches, event loop, API calls and the public handle |
//! | `kubelet`, `logs` | server of the kubelet API, and container logs |
//! | `simulation`, `local_process` | the settings in the cluster, and the connection of `kelson run` |
//! | `shell` | the simulated shell; its commands are listed in `shell/commands/table.rs` |

mod agents;
mod config;
mod digest;
mod driver;
mod error;
mod inline_volume;
mod kubelet;
pub mod local_process;
mod logs;
mod node;
mod plan;
mod pod;
mod pod_decoding;
mod pod_update;
mod shell;
mod simulation;
mod sources;
mod status_digest;
mod surplus;
#[cfg(test)]
mod tests;
mod view;
mod vm;

pub use config::{Config, KubeletConfig, Timings};
pub use driver::handle::{Handle, Progress};
pub use driver::simulator::{Simulator, run};
pub use error::Error;
pub use inline_volume::{InlineDriver, InlineVolume, VolumeFiles};
pub use logs::collector::{LogCollector, LogLine, LogSource};
pub use simulation::simulation_config_map;
pub use surplus::delete_surplus_nodes;
pub use vm::class::{NodeClass, NodeTaint, VmOptions};
pub use vm::features::KUBELET_GATES;
pub use vm::provider::{Provider, ProviderError, Vm, VmRequest};
pub use vm::size::{CATALOGUE, DEFAULT_SIZE, DiskKind, VmSize, find as find_size};

/// Milliseconds: a time since 1970, or a duration.
pub type Millis = u64;
