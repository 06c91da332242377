//! Volumes: the objects of the API, the writes to claims, and the pods that wait until their claims are bound.
//!
//! A pod with unbound claims keeps its node while they are bound. The scheduler writes its choice to the volumes and
//! claims, and the volume controller and the provisioners do the rest. The pod is bound when the API shows its claims
//! as bound. If that becomes impossible or takes too long, the pod is scheduled again.

pub mod binder;
mod migration;
pub mod prebind;
pub mod view;
