//! The pod grouper: gives pods the queue and the gang that their workloads name, in PodGroups as KAI writes them.
//!
//! [`derivation::derive`] is a pure function of a pod and its owners. [`controller::Grouper`] watches the owners,
//! writes the PodGroups, and names them on the pods. It runs in the scheduler's loop, and these invariants hold:
//!
//! - A pod with an owner is scheduled only after a [`Verdict::Ready`](lineage::Verdict) of this process.
//! - A pod that needs a PodGroup gets it only once the scheduler has seen both the group and the pod's annotation.
//! - A PodGroup that no grouper has written, and a pod that names such a group, are never changed.

pub mod controller;
pub mod derivation;
mod job_set;
mod kubeflow;
mod leader_worker_set;
pub mod lineage;
mod owners;
mod ray;
mod rules;
mod shape;
pub mod terms;
#[cfg(test)]
mod tests;
pub mod workload;
mod writes;
