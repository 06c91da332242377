//! The built-in kinds, one file for each, with its [`Strategy`]: storage, defaults, validation, warnings and table.
//!
//! `make generate` writes this list. A new kind takes its file here, and its `kind` line in `generate/facts.txt`.

pub(crate) mod api_service;
pub(crate) mod binding;
pub(crate) mod certificate_signing_request;
pub(crate) mod cluster_role;
pub(crate) mod cluster_role_binding;
pub(crate) mod cluster_trust_bundle;
pub(crate) mod component_status;
pub(crate) mod config_map;
pub(crate) mod controller_revision;
pub(crate) mod cron_job;
pub(crate) mod csi_driver;
pub(crate) mod csi_node;
pub(crate) mod csi_storage_capacity;
pub(crate) mod custom_resource_definition;
pub(crate) mod daemon_set;
pub(crate) mod deployment;
pub(crate) mod device_class;
pub(crate) mod device_taint_rule;
pub(crate) mod endpoint_slice;
pub(crate) mod endpoints;
pub(crate) mod event;
pub(crate) mod eviction;
pub(crate) mod flow_schema;
pub(crate) mod horizontal_pod_autoscaler;
pub(crate) mod ingress;
pub(crate) mod ingress_class;
pub(crate) mod ip_address;
pub(crate) mod job;
pub(crate) mod lease;
pub(crate) mod lease_candidate;
pub(crate) mod limit_range;
pub(crate) mod local_subject_access_review;
pub(crate) mod mutating_admission_policy;
pub(crate) mod mutating_admission_policy_binding;
pub(crate) mod mutating_webhook_configuration;
pub(crate) mod namespace;
pub(crate) mod network_policy;
pub(crate) mod node;
pub(crate) mod persistent_volume;
pub(crate) mod persistent_volume_claim;
pub(crate) mod pod;
pub(crate) mod pod_certificate_request;
pub(crate) mod pod_disruption_budget;
pub(crate) mod pod_group;
pub(crate) mod pod_template;
pub(crate) mod priority_class;
pub(crate) mod priority_level_configuration;
pub(crate) mod replica_set;
pub(crate) mod replication_controller;
pub(crate) mod resource_claim;
pub(crate) mod resource_claim_template;
pub(crate) mod resource_quota;
pub(crate) mod resource_slice;
pub(crate) mod role;
pub(crate) mod role_binding;
pub(crate) mod runtime_class;
pub(crate) mod scale;
pub(crate) mod secret;
pub(crate) mod self_subject_access_review;
pub(crate) mod self_subject_review;
pub(crate) mod self_subject_rules_review;
pub(crate) mod service;
pub(crate) mod service_account;
pub(crate) mod service_cidr;
pub(crate) mod stateful_set;
pub(crate) mod storage_class;
pub(crate) mod storage_version_migration;
pub(crate) mod subject_access_review;
pub(crate) mod token_review;
pub(crate) mod validating_admission_policy;
pub(crate) mod validating_admission_policy_binding;
pub(crate) mod validating_webhook_configuration;
pub(crate) mod volume_attachment;
pub(crate) mod volume_attributes_class;
pub(crate) mod workload;

use crate::strategy::Strategy;

/// The strategy of each kind in its stored version.
pub(crate) static ALL: &[Strategy] = &[
    api_service::STRATEGY,
    binding::STRATEGY,
    certificate_signing_request::STRATEGY,
    cluster_role::STRATEGY,
    cluster_role_binding::STRATEGY,
    cluster_trust_bundle::STRATEGY,
    component_status::STRATEGY,
    config_map::STRATEGY,
    controller_revision::STRATEGY,
    cron_job::STRATEGY,
    csi_driver::STRATEGY,
    csi_node::STRATEGY,
    csi_storage_capacity::STRATEGY,
    custom_resource_definition::STRATEGY,
    daemon_set::STRATEGY,
    deployment::STRATEGY,
    device_class::STRATEGY,
    device_taint_rule::STRATEGY,
    endpoint_slice::STRATEGY,
    endpoints::STRATEGY,
    event::STRATEGY,
    eviction::STRATEGY,
    flow_schema::STRATEGY,
    horizontal_pod_autoscaler::STRATEGY,
    ingress::STRATEGY,
    ingress_class::STRATEGY,
    ip_address::STRATEGY,
    job::STRATEGY,
    lease::STRATEGY,
    lease_candidate::STRATEGY,
    limit_range::STRATEGY,
    local_subject_access_review::STRATEGY,
    mutating_admission_policy::STRATEGY,
    mutating_admission_policy_binding::STRATEGY,
    mutating_webhook_configuration::STRATEGY,
    namespace::STRATEGY,
    network_policy::STRATEGY,
    node::STRATEGY,
    persistent_volume::STRATEGY,
    persistent_volume_claim::STRATEGY,
    pod::STRATEGY,
    pod_certificate_request::STRATEGY,
    pod_disruption_budget::STRATEGY,
    pod_group::STRATEGY,
    pod_template::STRATEGY,
    priority_class::STRATEGY,
    priority_level_configuration::STRATEGY,
    replica_set::STRATEGY,
    replication_controller::STRATEGY,
    resource_claim::STRATEGY,
    resource_claim_template::STRATEGY,
    resource_quota::STRATEGY,
    resource_slice::STRATEGY,
    role::STRATEGY,
    role_binding::STRATEGY,
    runtime_class::STRATEGY,
    scale::STRATEGY,
    secret::STRATEGY,
    self_subject_access_review::STRATEGY,
    self_subject_review::STRATEGY,
    self_subject_rules_review::STRATEGY,
    service::STRATEGY,
    service_account::STRATEGY,
    service_cidr::STRATEGY,
    stateful_set::STRATEGY,
    storage_class::STRATEGY,
    storage_version_migration::STRATEGY,
    subject_access_review::STRATEGY,
    token_review::STRATEGY,
    validating_admission_policy::STRATEGY,
    validating_admission_policy_binding::STRATEGY,
    validating_webhook_configuration::STRATEGY,
    volume_attachment::STRATEGY,
    volume_attributes_class::STRATEGY,
    workload::STRATEGY,
];
