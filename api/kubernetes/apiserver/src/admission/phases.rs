//! The order in which plugins run for each operation, and when none of them has to.

use std::sync::Arc;

use serde_json::Value;

use super::{
    Attributes, Operation, Plugin, configured, connect_options, dynamic, limits, namespace, node_enrollment,
    node_identity, node_restriction, nodes, owners, pod_security, pods, priority, privileged, quota, signing, storage,
};
use crate::auth::node::node_of;
use crate::cluster::system_fields;
use crate::registry::{Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::ApiResult;

/// Waits until a change of something that steers admission is in effect, such as a quota or a webhook. Returns at once
/// for other resources.
pub async fn wait_applied(request: &ApiRequest<'_>, revision: i64) {
    let core = &request.cluster.core;
    let read = [
        &core.ingress_classes,
        &core.limit_ranges,
        &core.namespaces,
        &core.priority_classes,
        &core.resource_quotas,
        &core.runtime_classes,
        &core.service_accounts,
        &core.storage_classes,
    ];
    let written = &request.target.served.storage;
    if read.into_iter().chain(&core.admission).any(|served| Arc::ptr_eq(&served.storage, written))
        && let Err(error) = request.cache().wait_for(&*request.cluster.store, revision).await
    {
        tracing::warn!(message = error.message(), "a change of admission is not in effect yet");
    }
}

/// Whether a webhook or a policy may want to see this operation on the resource of a request.
pub fn has_hooks(request: &ApiRequest<'_>, operation: Operation) -> bool {
    dynamic::is_concerned(&Attributes::new(request, operation, false))
}

fn runs_hooks(attributes: &Attributes<'_>) -> bool {
    !attributes.is_partial && !dynamic::is_idle(attributes.request)
}

/// Whether the built-in plugins accept a change of nothing but the status of a pod or a workload. The objects need
/// only their statuses, and the old one its `spec.nodeName`.
pub fn admits_status(request: &ApiRequest<'_>, object: &Value, old: &Value) -> bool {
    let plugins = request.admission.plugins;
    let mut attributes = Attributes::new(request, Operation::Update, false);
    attributes.old = Some(old);
    !plugins.has(Plugin::AlwaysDeny)
        && (!plugins.has(Plugin::NamespaceExists) || namespace::is_active(request))
        && (!plugins.has(Plugin::NodeRestriction) || node_restriction::check(&attributes, object).is_ok())
}

/// Whether admission accepts each update of a Lease that a request can make, without a change.
pub fn admits_renewal(request: &ApiRequest<'_>) -> bool {
    !has_hooks(request, Operation::Update)
        && !request.admission.plugins.has(Plugin::OwnerReferencesPermissionEnforcement)
        && admits_status(request, &Value::Null, &Value::Null)
}

/// Whether admission accepts each new Event without owners, without a change.
pub fn admits_event(request: &ApiRequest<'_>) -> bool {
    !has_hooks(request, Operation::Create)
        && !request.admission.plugins.has(Plugin::AlwaysDeny)
        && request.admission.settings.event_rate.is_none()
        && node_of(request.user) != Some("")
        && namespace::is_active(request)
}

/// Whether the built-in plugins accept each deletion that a request can make of another object than a namespace.
pub fn admits_deletion(request: &ApiRequest<'_>) -> bool {
    let plugins = request.admission.plugins;
    !plugins.has(Plugin::AlwaysDeny)
        && !plugins.has(Plugin::NamespaceExists)
        && node_of(request.user).is_none()
        && !node_enrollment::applies(request)
}

/// Whether a binding may be written without admission, because no plugin can refuse it and none but
/// PodTopologyLabels can change it.
pub fn is_idle(request: &ApiRequest<'_>) -> bool {
    let plugins = request.admission.plugins;
    let needs_namespace =
        request.target.subresource == Some(Subresource::Binding) || plugins.has(Plugin::NamespaceExists);
    !has_hooks(request, Operation::Create)
        && !plugins.has(Plugin::AlwaysDeny)
        && node_of(request.user).is_none()
        && (!needs_namespace || namespace::is_active(request))
}

/// A number that changes with everything that the built-in plugins read of the cluster for a new pod without a node.
/// `None` if each such pod has to be admitted by itself: hooks or quotas want to see it, or the user's rights count.
pub fn pod_inputs(request: &ApiRequest<'_>) -> Option<u64> {
    let core = &request.cluster.core;
    if !is_idle(request)
        || request.admission.plugins.has(Plugin::OwnerReferencesPermissionEnforcement)
        || request.admission.admits_each_pod()
        || quota::is_limited(request.cluster, &request.target.namespace)
    {
        return None;
    }
    let read =
        [&core.namespaces, &core.limit_ranges, &core.service_accounts, &core.priority_classes, &core.runtime_classes];
    Some(read.into_iter().chain(&core.admission).map(|served| served.storage.cache.changes()).sum())
}

/// Runs the mutating phase on an object, or on what is exchanged with a subresource. A new object has its defaults
/// before and after.
///
/// # Errors
/// What the first plugin refuses.
pub async fn mutate(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let has_hooks = runs_hooks(attributes);
    if has_hooks || reads_namespace(attributes) {
        namespace::load(attributes).await?;
    }
    let is_resize = attributes.subresource == Some(Subresource::Resize);
    let is_builtin = attributes.resource().codec.is_none() && attributes.exchanged.is_none();
    if (has_hooks || is_resize) && attributes.operation == Operation::Update && is_builtin {
        strategy::add_defaults(attributes.resource(), object);
    }
    if has_hooks && attributes.operation == Operation::Update {
        // A client may leave out the namespace that its path has.
        system_fields::set_namespace(attributes.resource(), &attributes.namespace, object)?;
    }
    mutate_builtin(attributes, object).await?;
    if has_hooks {
        attributes.is_hooked = true;
        let mut rounds = dynamic::MutationRounds::default();
        // Boxed, as all rare steps are: the future of a request is as large as its largest step, and is copied.
        Box::pin(dynamic::mutate(attributes, object, &mut rounds)).await?;
        if rounds.changed {
            // The built-in plugins see what webhooks made of the object, and webhooks what came after them.
            rounds.repeat();
            mutate_builtin(attributes, object).await?;
            Box::pin(dynamic::mutate(attributes, object, &mut rounds)).await?;
        }
    }
    deny_all(attributes, object)
}

/// Whether a built-in plugin may look at the namespace. Other updates, such as those of leases, need no lookup.
fn reads_namespace(attributes: &Attributes<'_>) -> bool {
    attributes.operation == Operation::Create
        || attributes.request.admission.plugins.has(Plugin::NamespaceExists)
        || attributes.resource().is("", "pods") && attributes.subresource != Some(Subresource::Status)
}

async fn mutate_builtin(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let is_new = attributes.operation == Operation::Create;
    let resource = attributes.resource();
    if is_new && namespace::is_content(attributes) {
        namespace::admit(attributes, object).await?;
    }
    if resource.is("", "pods") && matches!(attributes.subresource, None | Some(Subresource::Resize)) {
        return pods::mutate(attributes, object).await;
    }
    if plugins.has(Plugin::NodeRestriction) {
        node_restriction::check(attributes, object)?;
    }
    match attributes.subresource {
        Some(Subresource::Binding) if plugins.has(Plugin::PodTopologyLabels) => {
            nodes::label_binding(attributes, object)
        }
        None if is_new => mutate_new(attributes, (resource.group.as_str(), resource.plural.as_str()), object),
        _ => Ok(()),
    }
}

/// AlwaysDeny.
fn deny_all(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    if attributes.request.admission.plugins.has(Plugin::AlwaysDeny) {
        return Err(attributes.forbidden(object, "admission control is denying all modifications"));
    }
    Ok(())
}

/// The plugins that change new objects other than pods.
fn mutate_new(attributes: &Attributes<'_>, resource: (&str, &str), object: &mut Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let protects = plugins.has(Plugin::StorageObjectInUseProtection);
    match resource {
        ("", "nodes") if plugins.has(Plugin::TaintNodesByCondition) => nodes::taint(object),
        ("", "persistentvolumeclaims") => {
            if plugins.has(Plugin::DefaultStorageClass) {
                storage::set_storage_class(attributes, object);
            }
            if protects {
                storage::protect(object, "kubernetes.io/pvc-protection")?;
            }
        }
        ("", "persistentvolumes") if protects => storage::protect(object, "kubernetes.io/pv-protection")?,
        ("storage.k8s.io", "volumeattributesclasses") if protects => {
            storage::protect(object, "kubernetes.io/vac-protection")?;
        }
        ("networking.k8s.io", "ingresses") if plugins.has(Plugin::DefaultIngressClass) => {
            storage::set_ingress_class(attributes, object);
        }
        _ => {}
    }
    Ok(())
}

/// Runs the validating phase on an object in its final form. For a deletion `object` is the present one.
///
/// # Errors
/// What the first plugin refuses.
pub async fn validate(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let is_write = matches!(attributes.operation, Operation::Create | Operation::Update);
    if plugins.has(Plugin::NamespaceExists) {
        namespace::check_exists(attributes)?;
    }
    if is_write && attributes.exchanged.is_none() {
        if !attributes.request.cluster.config.allows_privileged {
            privileged::check(attributes, object)?;
        }
        if attributes.resource().is("", "pods") {
            pods::validate(attributes, object).await?;
        } else {
            if plugins.has(Plugin::OwnerReferencesPermissionEnforcement) {
                owners::check(attributes, object)?;
            }
            if attributes.request.cluster.config.exclusive_nodes {
                node_identity::check(attributes, object)?;
            }
            validate_other(attributes, object)?;
        }
    }
    if runs_hooks(attributes) {
        Box::pin(dynamic::validate(attributes, (attributes.operation != Operation::Delete).then_some(object))).await?;
    }
    if is_write && attributes.exchanged.is_none() && plugins.has(Plugin::ResourceQuota) {
        quota::charge(attributes, object).await?;
    }
    if node_enrollment::applies(attributes.request) {
        Box::pin(node_enrollment::admit(attributes, object)).await?;
    }
    Ok(())
}

/// The plugins that check objects other than pods.
fn validate_other(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let resource = attributes.resource();
    match (resource.group.as_str(), resource.plural.as_str(), attributes.subresource) {
        ("certificates.k8s.io", "certificatesigningrequests", Some(Subresource::Approval))
            if plugins.has(Plugin::CertificateApproval) =>
        {
            signing::check_approval(attributes, object)
        }
        ("certificates.k8s.io", "certificatesigningrequests", Some(Subresource::Status))
            if plugins.has(Plugin::CertificateSigning) =>
        {
            signing::check_signing(attributes, object)
        }
        (_, _, Some(_)) => Ok(()),
        ("", "namespaces", None) if plugins.has(Plugin::PodSecurity) => {
            pod_security::check_namespace(attributes, object)
        }
        ("", "persistentvolumeclaims", None) => {
            if plugins.has(Plugin::LimitRanger) {
                limits::check(attributes, object)?;
            }
            if plugins.has(Plugin::PersistentVolumeClaimResize) {
                storage::check_growth(attributes, object)?;
            }
            Ok(())
        }
        ("", "events", None) => configured::limit_events(attributes, object),
        ("", "services", None) if plugins.has(Plugin::DenyServiceExternalIPs) => check_external_ips(attributes, object),
        ("certificates.k8s.io", "certificatesigningrequests", None)
            if plugins.has(Plugin::CertificateSubjectRestriction) && attributes.old.is_none() =>
        {
            signing::check_subject(attributes, object)
        }
        ("certificates.k8s.io", "clustertrustbundles", None) if plugins.has(Plugin::ClusterTrustBundleAttest) => {
            signing::check_attestation(attributes, object)
        }
        ("scheduling.k8s.io", "priorityclasses", None) if plugins.has(Plugin::Priority) => {
            priority::check_class(attributes, object)
        }
        ("" | "apps" | "batch", _, None) if plugins.has(Plugin::PodSecurity) => {
            pod_security::check_workload(attributes, object)
        }
        _ => Ok(()),
    }
}

/// DenyServiceExternalIPs: a Service may lose external addresses and get no new ones.
fn check_external_ips(attributes: &Attributes<'_>, service: &Value) -> ApiResult<()> {
    let addresses = |service: &Value| service["spec"]["externalIPs"].as_array().cloned().unwrap_or_default();
    let old = attributes.old.map(addresses).unwrap_or_default();
    if addresses(service).iter().all(|address| old.contains(address)) {
        return Ok(());
    }
    Err(attributes.forbidden(service, "Use of external IPs is denied by admission control."))
}

/// Runs both phases for a request that opens a connection to a pod, node or service. Returns its options
/// (`PodExecOptions`) as they were admitted: hooks may have changed them.
///
/// # Errors
/// What the first plugin refuses.
pub async fn connect(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let mut attributes = Attributes::new(request, Operation::Connect, false);
    let mut options = connect_options::options(request)?;
    mutate(&mut attributes, &mut options).await?;
    validate(&attributes, &options).await?;
    Ok(options)
}

/// Runs both phases for the creation of a review.
///
/// # Errors
/// What the first plugin refuses.
pub async fn create(request: &ApiRequest<'_>, object: &mut Value, dry_run: bool) -> ApiResult<()> {
    let mut attributes = Attributes::unstored(request, object, dry_run);
    mutate(&mut attributes, object).await?;
    validate(&attributes, object).await
}

/// Runs both phases for the deletion of an object.
///
/// # Errors
/// What the first plugin refuses.
pub async fn delete(attributes: &mut Attributes<'_>, object: &Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    if plugins.has(Plugin::NamespaceLifecycle) {
        namespace::check_deletion(attributes)?;
    }
    if plugins.has(Plugin::NodeRestriction) {
        node_restriction::check(attributes, object)?;
    }
    let has_hooks = runs_hooks(attributes);
    if has_hooks || plugins.has(Plugin::NamespaceExists) {
        namespace::load(attributes).await?;
    }
    if has_hooks {
        Box::pin(dynamic::mutate(attributes, &mut object.clone(), &mut dynamic::MutationRounds::default())).await?;
    }
    deny_all(attributes, object)?;
    validate(attributes, object).await
}
