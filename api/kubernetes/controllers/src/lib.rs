//! The controllers of kube-controller-manager.
//!
//! Each controller has a pure planning function, from cached objects to the writes that are needed, and a driver that
//! calls it from a work queue. [`run`] starts all controllers.

mod autoscaling;
mod bootstrap_token;
mod certificates;
mod cluster_role;
mod config;
mod context;
mod control;
mod controller;
mod credentials;
mod cronjob;
mod daemonset;
mod dependents;
mod deployment;
mod deprecated;
mod device_taint;
mod discovery;
mod disruption;
mod endpoint;
mod error;
mod events;
mod expectation;
mod features;
mod garbage_collector;
mod job;
mod legacy_token;
mod lifecycle;
mod manager;
mod metrics;
mod names;
mod namespace;
mod namespace_objects;
mod node_ipam;
mod ownership;
mod periodic;
mod pod_group;
mod pod_labels;
mod queue_metrics;
mod quota_counts;
mod replicaset;
mod resource_claim;
mod resource_quota;
mod revision;
mod selector_text;
mod service_account_token;
mod service_cidr;
mod signing_key;
mod slow_start;
mod startup;
mod statefulset;
mod status_delay;
mod storage;
mod storage_migration;
mod view;

pub use config::{Config, PrivateKeyPem, SigningAuthority};
pub use credentials::{AccountUser, Connector, Credentials};
pub use deprecated::*;
pub use error::Error;
pub use features::Features;
pub use manager::{Election, metrics, run, run_as, run_as_with, run_in_process, run_with};
pub use names::{Availability, CONTROLLERS, ControllerName};

#[cfg(test)]
mod tests;
