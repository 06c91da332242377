//! Objects reduced to the fields that controllers use. Other fields are lost, so a view is never written back. Writes
//! are patches, or are based on a complete object that was just read.

use kelson_wire::keyed;

mod autoscaler;
mod certificate;
mod cronjob;
mod daemonset;
mod deployment;
mod disk;
mod disruption_budget;
mod fields;
mod in_tree;
mod job;
mod node;
mod partial_object;
mod pod;
mod pod_decoding;
mod replicaset;
mod resource_claim;
mod service;
mod statefulset;
mod template;
mod template_hash;
mod volume;

pub(crate) use autoscaler::{
    Autoscaler, AutoscalerStatus, Behavior, MetricIdentifier, MetricSpec, MetricTarget, ResourceMetric, ScalingPolicy,
    ScalingRules,
};
pub(crate) use certificate::CertificateRequest;
pub(crate) use cronjob::{CronJob, CronJobStatus, JobReference};
pub(crate) use daemonset::{ControllerRevision, DaemonSet, DaemonSetStatus};
pub(crate) use deployment::{Deployment, DeploymentStatus};
pub(crate) use disk::{CsiId, Disk};
pub(crate) use disruption_budget::{ClusterRole, DisruptionBudget, DisruptionBudgetStatus};
pub(crate) use fields::{
    Condition, IntOrPercent, Port, Seconds, condition, is_true, now_seconds, rfc3339, seconds, since_epoch,
    transition_time,
};
pub(crate) use in_tree::Migration;
pub(crate) use job::{Job, JobStatus, PodFailurePolicyRule, Uncounted};
pub(crate) use node::{Lease, Node, Taint};
pub(crate) use partial_object::{AnyObject, ConfigMap, DataObject, Namespace, PartialObject, digest};
#[cfg(test)]
pub(crate) use pod::{JobPodFailure, NamedPort};
pub(crate) use pod::{Owners, Phase, Pod};
pub(crate) use replicaset::{ReplicaSet, ReplicaSetStatus};
pub(crate) use resource_claim::{AllocatedDevice, Consumer, ResourceClaim};
pub(crate) use service::{
    Endpoint, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice, EndpointSubset, Endpoints, HintTarget,
    Service, ServicePort, SubsetAddress, SubsetPort, TargetRef,
};
pub(crate) use statefulset::{StatefulSet, StatefulSetStatus};
pub(crate) use template::{Canonical, TEMPLATE_HASH, Template};
pub(crate) use volume::{AttachedVolume, CsiDriver, StorageClass, Volume, VolumeAttachment, VolumeClaim};

keyed!(
    Autoscaler,
    CertificateRequest,
    ClusterRole,
    ConfigMap,
    ControllerRevision,
    CronJob,
    DaemonSet,
    Deployment,
    DisruptionBudget,
    EndpointSlice,
    Endpoints,
    Job,
    Lease,
    Namespace,
    Node,
    ReplicaSet,
    ResourceClaim,
    Service,
    StatefulSet,
    PartialObject,
    CsiDriver,
    StorageClass,
    Volume,
    VolumeAttachment,
    VolumeClaim,
);
