//! The Kubernetes API as its clients see it: transports, a client over raw JSON, reflectors, informers, work queues,
//! leader election and shared types.
//!
//! Controllers, the scheduler driver and the node simulator are written against [`Client`] alone. In one process it
//! runs on the gateway without a socket ([`Transport`] implemented by the gateway); in another it runs on HTTPS.

pub mod amount;
mod cache;
mod client;
pub mod client_metrics;
mod credential_plugin;
pub mod election;
pub mod extended_quota;
mod failure_cause;
mod https;
pub mod informer;
mod interner;
mod key;
mod kubeconfig;
pub mod meta;
mod node_affinity;
pub mod pod_requests;
mod pod_text;
pub mod quantity;
pub mod queue_metrics;
pub mod quota;
mod recorder;
mod reflector;
mod rest_config;
pub mod timestamp;
mod transport;
mod tree_channel;
mod undecodable;
pub mod work_queue;

pub use cache::{Cache, Delta, Keyed};
pub use client::{ApiError, ApplyOptions, Client, Gvr, ListMeta, ListParams, OMIT_MANAGED_FIELDS, PatchKind};
pub use credential_plugin::CredentialPlugin;
pub use failure_cause::FailureCause;
pub use https::Https;
pub use interner::Interner;
pub use key::{GroupVersion, ObjectKey};
pub use kubeconfig::{ConnectionOptions, KubeContext, Kubeconfig, KubeconfigError};
pub use meta::{LabelSelector, ObjectMeta, OwnerReference};
pub use node_affinity::{Affinity, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Toleration};
pub use pod_text::{DecodedTexts, PodText};
pub use recorder::{ObjectReference, Recorder, flush_events};
pub use reflector::Reflector;
pub use rest_config::RestConfig;
pub use transport::{AuthorizeAsUpdate, Body, BoxError, BriefResponse, Transport, full};
pub use tree_channel::TreeChannel;
pub use undecodable::write_undecodable_objects;
