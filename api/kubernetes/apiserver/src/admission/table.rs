//! The plugins in the order in which they run, each with what it handles and what it reads.
//!
//! A new plugin needs only a row `Step::of(plugin, action)`. Each further declaration lets more requests pass it;
//! [`Step`] has their meanings.

use super::chain::Action::{Change, ChangeAsync, Check, CheckAsync};
use super::chain::{Resources, Step, Table};
use super::{
    Operation, Plugin, configured, dynamic, external_ips, images, limits, namespace, node_enrollment, node_identity,
    node_restriction, node_selector, nodes, owners, pod_security, pods, priority, privileged, protection, quota,
    runtime_class, service_account, signing, simulation, storage, toleration_restriction,
};
use crate::auth::enrollment;
use crate::auth::node::node_of;
use crate::cluster::ClusterState;
use crate::registry::Subresource::{self, Approval, Binding, EphemeralContainers, Finalize, Resize, Status};

const CREATE: &[Operation] = &[Operation::Create];
const UPDATE: &[Operation] = &[Operation::Update];
const DELETE: &[Operation] = &[Operation::Delete];
const WRITE: &[Operation] = &[Operation::Create, Operation::Update];
const WRITE_OR_DELETE: &[Operation] = &[Operation::Create, Operation::Update, Operation::Delete];

const ALL: Resources = &[];
const BUNDLES: Resources = &[("certificates.k8s.io", "clustertrustbundles")];
const CLAIMS: Resources = &[("", "persistentvolumeclaims")];
const EVENTS: Resources = &[("", "events")];
const INGRESSES: Resources = &[("networking.k8s.io", "ingresses")];
const NAMESPACES: Resources = &[("", "namespaces")];
const NODES: Resources = &[("", "nodes")];
const NODES_AND_REQUESTS: Resources = &[NODES[0], REQUESTS[0]];
const PODS: Resources = &[("", "pods")];
const POD_GROUPS: Resources = &[("scheduling.k8s.io", "podgroups")];
const PRIORITY_CLASSES: Resources = &[("scheduling.k8s.io", "priorityclasses")];
const PROTECTED: Resources = &[CLAIMS[0], ("", "persistentvolumes"), ("storage.k8s.io", "volumeattributesclasses")];
const REQUESTS: Resources = &[("certificates.k8s.io", "certificatesigningrequests")];
const SERVICES: Resources = &[("", "services")];

const ANY: &[Option<Subresource>] = &[];
/// An object, and the subresources that exchange the object itself.
const STORED: &[Option<Subresource>] =
    &[None, Some(Approval), Some(EphemeralContainers), Some(Finalize), Some(Resize), Some(Status)];
/// What sets the containers of a pod, and what sets their size.
const CONTAINERS: &[Option<Subresource>] = &[None, Some(EphemeralContainers)];
const SIZE: &[Option<Subresource>] = &[None, Some(Resize)];

/// The steps of all plugins, also of those that are disabled.
pub fn table(cluster: &ClusterState) -> Table {
    let deny =
        Check(|attributes, object| Err(attributes.forbidden(object, "admission control is denying all modifications")));
    [mutating(cluster), vec![Step::of(Plugin::AlwaysDeny, deny)], validating(cluster)]
}

fn mutating(cluster: &ClusterState) -> Vec<Step> {
    let provision = CheckAsync(|attributes, object| Box::pin(namespace::provision(attributes, object)));
    let add_account = ChangeAsync(|attributes, pod| Box::pin(service_account::admit(attributes, pod)));
    let add_runtime = ChangeAsync(|attributes, pod| Box::pin(runtime_class::admit(attributes, pod)));
    vec![
        Step::of(Plugin::NamespaceAutoProvision, provision)
            .on(CREATE, ALL)
            .under(ANY)
            .reads_namespace()
            .idle_if(|attributes| attributes.dry_run || !namespace::is_missing(attributes)),
        Step::of(Plugin::NamespaceLifecycle, Check(namespace::refuse_content))
            .on(CREATE, ALL)
            .under(ANY)
            .reads_namespace()
            .idle_if(namespace::takes_content),
        // From 1.37, objects that have outlived their namespace can be updated.
        Step::of(Plugin::NamespaceLifecycle, Check(|attributes, _| Err(namespace::not_found(attributes))))
            .only_if(cluster.config.features.emulated_minor() < 37)
            .on(UPDATE, ALL)
            .under(ANY)
            .reads_namespace()
            .idle_if(|attributes| !namespace::is_missing(attributes)),
        Step::of(Plugin::NamespaceLifecycle, Check(namespace::check_deletion)).on(DELETE, NAMESPACES),
        Step::of(Plugin::LimitRanger, Change(limits::set_defaults)).on(WRITE, PODS).under(SIZE),
        Step::of(Plugin::ServiceAccount, add_account).on(CREATE, PODS),
        Step::of(Plugin::NodeRestriction, Check(node_restriction::check))
            .idle_if(|attributes| node_of(attributes.request.user).is_none()),
        Step::of(Plugin::TaintNodesByCondition, Change(nodes::taint)).on(CREATE, NODES),
        Step::of(Plugin::AlwaysPullImages, Change(images::admit)).on(WRITE, PODS),
        Step::of(Plugin::PodNodeSelector, Change(node_selector::admit)).on(CREATE, PODS).reads_namespace(),
        Step::of(Plugin::Priority, Change(priority::admit)).on(WRITE, PODS),
        Step::of(Plugin::Priority, Change(priority::admit)).on(CREATE, POD_GROUPS),
        Step::of(Plugin::DefaultTolerationSeconds, Change(pods::tolerate_lost_node)).on(WRITE, PODS),
        Step::of(Plugin::PodTolerationRestriction, Change(toleration_restriction::admit))
            .on(WRITE, PODS)
            .reads_namespace(),
        Step::of(Plugin::ExtendedResourceToleration, Change(pods::tolerate_resources)).on(WRITE, PODS),
        Step::of(Plugin::DefaultStorageClass, Change(storage::set_storage_class)).on(CREATE, CLAIMS),
        Step::of(Plugin::StorageObjectInUseProtection, Change(protection::protect)).on(CREATE, PROTECTED),
        Step::of(Plugin::PodGroupProtection, Change(protection::protect)).on(CREATE, POD_GROUPS),
        Step::of(Plugin::RuntimeClass, add_runtime).on(CREATE, PODS),
        Step::of(Plugin::DefaultIngressClass, Change(storage::set_ingress_class)).on(CREATE, INGRESSES),
        Step::of(Plugin::PodTopologyLabels, Change(nodes::label_pod)).on(CREATE, PODS),
        Step::of(Plugin::PodTopologyLabels, Change(nodes::label_binding)).on(CREATE, PODS).under(&[Some(Binding)]),
    ]
}

fn validating(cluster: &ClusterState) -> Vec<Step> {
    let config = &cluster.config;
    let check_account = CheckAsync(|attributes, pod| Box::pin(service_account::check(attributes, pod)));
    let check_images = CheckAsync(|attributes, pod| Box::pin(configured::check_images(attributes, pod)));
    let check_runtime = CheckAsync(|attributes, pod| Box::pin(runtime_class::check(attributes, pod)));
    let run_hooks = CheckAsync(|attributes, object| Box::pin(dynamic::validate(attributes, object)));
    let charge = CheckAsync(|attributes, object| Box::pin(quota::charge(attributes, object)));
    let enroll = CheckAsync(|attributes, object| Box::pin(node_enrollment::admit(attributes, object)));
    vec![
        Step::of(Plugin::NamespaceExists, Check(|attributes, _| Err(namespace::not_found(attributes))))
            .on(WRITE_OR_DELETE, ALL)
            .under(ANY)
            .reads_namespace()
            .idle_if(|attributes| !namespace::is_missing(attributes)),
        Step::when(!config.allows_privileged, Check(privileged::check)).on(WRITE, PODS).under(CONTAINERS),
        Step::when(!config.allows_privileged, Check(privileged::check)).on(WRITE, pod_security::WORKLOADS),
        Step::of(Plugin::LimitPodHardAntiAffinityTopology, Check(pods::check_affinity)).on(WRITE, PODS),
        Step::of(Plugin::LimitRanger, Check(limits::check)).on(WRITE, PODS).under(SIZE),
        Step::of(Plugin::ServiceAccount, check_account)
            .on(WRITE, PODS)
            .under(CONTAINERS)
            .idle_if(service_account::is_checked),
        Step::of(Plugin::AlwaysPullImages, Check(images::check)).on(WRITE, PODS),
        Step::of(Plugin::ImagePolicyWebhook, check_images).on(WRITE, PODS).under(CONTAINERS),
        Step::of(Plugin::PodSecurity, Check(pod_security::check_pod))
            .on(WRITE, PODS)
            .under(&[None, Some(EphemeralContainers), Some(Resize)])
            .reads_namespace(),
        Step::of(Plugin::PodNodeSelector, Check(node_selector::check)).on(CREATE, PODS).reads_namespace(),
        Step::of(Plugin::PodTolerationRestriction, Check(toleration_restriction::check))
            .on(WRITE, PODS)
            .reads_namespace(),
        Step::of(Plugin::OwnerReferencesPermissionEnforcement, Check(owners::check)).on(WRITE, ALL).under(STORED),
        Step::of(Plugin::RuntimeClass, check_runtime).on(CREATE, PODS),
        Step::of(Plugin::NodeDeclaredFeatureValidator, Check(nodes::check_features))
            .on(UPDATE, PODS)
            .under(&[Some(Resize)]),
        Step::of(Plugin::PodResizeValidator, Check(nodes::check_resize)).on(UPDATE, PODS).under(&[Some(Resize)]),
        Step::when(config.exclusive_nodes, Check(node_identity::check)).on(WRITE, NODES_AND_REQUESTS).under(STORED),
        Step::of(Plugin::CertificateApproval, Check(signing::check_approval))
            .on(UPDATE, REQUESTS)
            .under(&[Some(Approval)]),
        Step::of(Plugin::CertificateSigning, Check(signing::check_signing)).on(UPDATE, REQUESTS).under(&[Some(Status)]),
        Step::of(Plugin::PodSecurity, Check(pod_security::check_namespace)).on(WRITE, NAMESPACES),
        Step::of(Plugin::LimitRanger, Check(limits::check)).on(WRITE, CLAIMS),
        Step::of(Plugin::PersistentVolumeClaimResize, Check(storage::check_growth)).on(UPDATE, CLAIMS),
        Step::of(Plugin::EventRateLimit, Check(configured::limit_events)).on(WRITE, EVENTS),
        Step::of(Plugin::DenyServiceExternalIPs, Check(external_ips::check)).on(WRITE, SERVICES),
        Step::of(Plugin::CertificateSubjectRestriction, Check(signing::check_subject)).on(CREATE, REQUESTS),
        Step::of(Plugin::ClusterTrustBundleAttest, Check(signing::check_attestation)).on(WRITE, BUNDLES),
        Step::of(Plugin::Priority, Check(priority::check_class)).on(WRITE, PRIORITY_CLASSES),
        Step::of(Plugin::PodSecurity, Check(pod_security::check_workload))
            .on(WRITE, pod_security::WORKLOADS)
            .reads_namespace(),
        Step::when(config.pods_through_kubelets, Check(simulation::warn_of_hook)).on(CREATE, simulation::HOOKS),
        Step::when(config.pods_through_kubelets, Check(simulation::warn_of_kwok)).on(WRITE, simulation::KWOK),
        // Validating policies and webhooks. The mutating ones run between the first two and the row is idle
        // only if none of the four kinds has a rule for the request.
        Step::when(true, run_hooks).idle_if(|attributes| !dynamic::is_concerned(attributes)),
        Step::of(Plugin::ResourceQuota, charge).on(WRITE, ALL).under(STORED).idle_if(quota::is_idle),
        Step::when(enrollment::is_enabled(cluster), enroll)
            .on(WRITE_OR_DELETE, NODES_AND_REQUESTS)
            .under(ANY)
            .idle_if(|attributes| attributes.operation == Operation::Update && attributes.resource().is("", "nodes")),
    ]
}
