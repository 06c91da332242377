//! The scheduler core: cluster snapshot and pods in, bindings out.
//!
//! Decisions are kube-scheduler's: its filters in their order, its scores with their weights, its queue. What differs
//! is the way there: an index with bounds on the scores finds the best node without examining the others, and several
//! workers search for the next pods while decisions keep the order of the batch. No I/O, no clock, no encoding: the
//! driver brings those.
//!
//! ```
//! use std::sync::Arc;
//! use kelson_sched::{Cluster, Decision, NodeSpec, Pod, PodId, PodTemplate};
//!
//! let mut cluster = Cluster::default();
//! cluster.upsert_node(&NodeSpec { name: "node-1".into(), pods: 110, ..NodeSpec::default() });
//! let class = cluster.class(&Arc::new(PodTemplate::default()));
//! let decisions = cluster.schedule(&[Pod { id: PodId(1), class, priority: 0 }]);
//! assert!(matches!(decisions[0], Decision::Bound(node) if &**cluster.node_name(node) == "node-1"));
//! ```

mod advice;
mod cluster;
mod deprecated;
mod devices;
mod groups;
mod index;
mod interner;
mod nodes;
mod packing;
mod parallel;
mod pipeline;
mod pods;
mod profile;
mod queue;
pub mod queues;
mod reason;
mod release;
mod scoring;
mod sequential_map;
mod shared_gpus;
mod state;
mod sync;
mod topology;
mod volumes;
mod worker;

pub use advice::NodeAdvice;
pub use cluster::explain::{Explanation, NodeExplanation, PluginScore};
pub use cluster::placed_pods::PodState;
pub use cluster::preemption::{DisruptionBudget, Preemption, PreemptionCost};
pub use cluster::reserve::DeviceReservation;
pub use cluster::{Cluster, Decision, FilterResult, NodeUsage};
pub use deprecated::*;
pub use devices::capacity::{CapacityAmount, DeviceCapacity, ValidAmounts};
pub use devices::objects::{
    AllocatedDevice, Allocation, AllocationMode, BindingConditions, Counter, Device, DeviceAttribute,
    DeviceBackedResource, DeviceClass, DeviceConstraint, DevicePlan, DeviceRequest, DeviceRule, DeviceSelector,
    DeviceSubRequest, EXTENDED_RESOURCE_CLAIM, NodeSelection, PodResourceClaim, ResourceClaim, ResourceSlice,
    SelectorLanguage,
};
pub use groups::gang::{Gang, GangError, Role, SubgroupSpec};
pub use groups::membership::GroupId;
pub use groups::request::{GroupFailure, GroupPlacement, GroupPreemption, GroupRequest};
pub use groups::roster::Roster;
pub use groups::trial::Trial;
pub use index::search::SearchWork;
pub use nodes::ledger::NodeId;
pub use nodes::selector::{NodeSelectorTerm, Operator, Requirement};
pub use nodes::taint::{Taint, TaintEffect, Toleration, TolerationOperator};
pub use packing::packer::PackingForecast;
pub use packing::settings::PackingSettings;
pub use parallel::pool::MAX_WORKERS;
pub use pods::class::{Pod, PodClass};
pub use pods::resources::{ContainerRequests, DEFAULT_MEMORY, DEFAULT_MILLI_CPU, PodRequests, Resources};
pub use pods::template::{HostPort, PodId, PodTemplate, Protocol};
pub use profile::{FitStrategy, Profile, ScoreWeights, SpreadDefaults};
pub use queue::{ClusterEvents, QueueConfig, SchedulingQueue};
pub use reason::{Diagnosis, Filter, FilterSet, PreemptionFailure, PreemptionObstacle, Reason};
pub use release::ReleaseRules;
pub use scoring::plugins::{MAX_SCORE, NodeScores};
pub use shared_gpus::share::{GpuNode, GpuReservation, GpuShare, ShareSize};
pub use state::NodeSpec;
pub use topology::constraints::{LabelSelector, Labels, PodAffinityTerm, SpreadConstraint};
pub use volumes::migration::InTreePlugin;
pub use volumes::objects::{
    AccessModes, ClaimReference, Disk, PodVolume, StorageCapacity, StorageClass, Volume, VolumeAttachment, VolumeClaim,
    VolumePlan,
};
