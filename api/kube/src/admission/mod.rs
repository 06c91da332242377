//! Admission: what plugins change in a request before it is checked, and what they refuse afterwards.
//!
//! The plugins are those of kube-apiserver, in its order ([`Plugin`]). Mutating plugins see an object with its
//! defaults, and validating ones its final form. An update that meets a conflict runs admission again on the new
//! object. Each plugin knows from one look at cached state that it has nothing to do.

mod attributes;
mod certificates;
mod derived;
mod dynamic;
mod limits;
mod namespace;
mod node_restriction;
mod nodes;
mod plugins;
mod pod_security;
mod pods;
mod priority;
mod privileged;
mod quota;
mod runtime_class;
mod service_account;
mod signing;
mod storage;

use std::sync::Arc;

use serde_json::{Value, json};

pub use attributes::{Attributes, Operation};
pub use certificates::set_requester;
pub use dynamic::{is_idle, type_check};
pub use nodes::topology_labels;
pub use plugins::{Plugin, PluginSet};
#[cfg(test)]
pub use quota::initial_status;

use crate::registry::{Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};
use derived::Derived;

/// State of the plugins.
pub struct Admission {
    pub plugins: PluginSet,
    priority_classes: Derived<priority::PriorityClasses>,
    limit_ranges: Derived<limits::LimitRanges>,
    quota_locks: quota::Locks,
    hooks: Derived<dynamic::Hooks>,
}

impl Admission {
    pub fn new(plugins: PluginSet) -> Admission {
        Admission {
            plugins,
            priority_classes: Derived::default(),
            limit_ranges: Derived::default(),
            quota_locks: quota::Locks::default(),
            hooks: Derived::default(),
        }
    }
}

/// Waits until a change of something that steers admission is in effect, such as a quota or a webhook. Returns at once
/// for other resources, and for the components of this program, which have no use for it.
pub async fn wait_applied(request: &ApiRequest<'_>, revision: i64) {
    let core = &request.gateway.core;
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
    if !request.internal
        && read.into_iter().chain(&core.admission).any(|served| Arc::ptr_eq(&served.storage, written))
        && let Err(error) = request.cache().wait_for(&*request.gateway.store, revision).await
    {
        tracing::warn!(message = error.message(), "a change of admission is not in effect yet");
    }
}

/// A number that changes with everything that the built-in plugins read of the cluster for a new pod without a node.
/// `None` if each such pod has to be admitted by itself: hooks or quotas want to see it.
pub fn pod_inputs(request: &ApiRequest<'_>) -> Option<u64> {
    let core = &request.gateway.core;
    if !is_idle(request) || quota::is_limited(request.gateway, &request.target.namespace) {
        return None;
    }
    let read =
        [&core.namespaces, &core.limit_ranges, &core.service_accounts, &core.priority_classes, &core.runtime_classes];
    Some(read.into_iter().map(|served| served.storage.cache.changes()).sum())
}

/// Runs the mutating phase on an object, or on what is exchanged with a subresource. A new object has its defaults
/// before and after.
///
/// # Errors
/// What the first plugin refuses.
pub async fn mutate(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    mutate_builtin(attributes, object).await?;
    if is_idle(attributes.request) {
        return Ok(());
    }
    if attributes.operation == Operation::Update && attributes.exchanged.is_none() {
        strategy::add_defaults(attributes.resource(), object);
    }
    let mut rounds = dynamic::Rounds::default();
    dynamic::mutate(attributes, object, &mut rounds).await?;
    if rounds.changed {
        // The built-in plugins see what webhooks made of the object, and webhooks what came after them.
        rounds.repeat();
        mutate_builtin(attributes, object).await?;
        dynamic::mutate(attributes, object, &mut rounds).await?;
    }
    Ok(())
}

async fn mutate_builtin(attributes: &mut Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let plugins = attributes.request.gateway.admission.plugins;
    let is_new = attributes.operation == Operation::Create;
    let resource = attributes.resource();
    if plugins.has(Plugin::NodeRestriction) {
        node_restriction::check(attributes, object)?;
    }
    if is_new
        && resource.namespaced
        // Access may be reviewed for any namespace: a refusal would tell which ones exist.
        && !resource.unstored
        && (plugins.has(Plugin::NamespaceLifecycle) || plugins.has(Plugin::NamespaceExists))
    {
        namespace::admit(attributes, object).await?;
    }
    if attributes.subresource == Some(Subresource::Binding) {
        if plugins.has(Plugin::PodTopologyLabels) {
            nodes::label_binding(attributes, object)?;
        }
    } else if attributes.exchanged.is_none() {
        match (resource.group.as_str(), resource.plural.as_str(), attributes.subresource) {
            ("", "pods", None | Some(Subresource::Resize)) => pods::mutate(attributes, object).await?,
            (_, _, Some(_)) => {}
            (group, plural, None) if is_new => mutate_new(attributes, (group, plural), object)?,
            _ => {}
        }
    }
    Ok(())
}

/// The plugins that change new objects other than pods.
fn mutate_new(attributes: &Attributes<'_>, resource: (&str, &str), object: &mut Value) -> ApiResult<()> {
    let plugins = attributes.request.gateway.admission.plugins;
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
    let plugins = attributes.request.gateway.admission.plugins;
    let is_write = matches!(attributes.operation, Operation::Create | Operation::Update);
    if is_write && attributes.exchanged.is_none() {
        if !attributes.request.gateway.config.allows_privileged {
            privileged::check(attributes, object)?;
        }
        if attributes.resource().is("", "pods") {
            pods::validate(attributes, object).await?;
        } else {
            validate_other(attributes, object)?;
        }
    }
    if !is_idle(attributes.request) {
        dynamic::validate(attributes, (attributes.operation != Operation::Delete).then_some(object)).await?;
    }
    if is_write && attributes.exchanged.is_none() && plugins.has(Plugin::ResourceQuota) {
        quota::charge(attributes, object).await?;
    }
    if plugins.has(Plugin::AlwaysDeny) {
        return Err(attributes.forbidden(object, "admission control is denying all modifications"));
    }
    Ok(())
}

/// The plugins that check objects other than pods.
fn validate_other(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let plugins = attributes.request.gateway.admission.plugins;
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
        ("", "services", None) if plugins.has(Plugin::DenyServiceExternalIPs) => check_external_ips(attributes, object),
        ("certificates.k8s.io", "certificatesigningrequests", None)
            if plugins.has(Plugin::CertificateSubjectRestriction) && attributes.old.is_none() =>
        {
            signing::check_subject(attributes, object)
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

/// Runs both phases for a request that opens a connection to a pod, node or service.
///
/// # Errors
/// What the first plugin refuses.
pub async fn connect(request: &ApiRequest<'_>) -> ApiResult<()> {
    let mut attributes = Attributes::new(request, Operation::Connect, false);
    let mut options = connect_options(request);
    mutate(&mut attributes, &mut options).await?;
    validate(&attributes, &options).await
}

/// The query of such a request as an object (`PodExecOptions`).
fn connect_options(request: &ApiRequest<'_>) -> Value {
    let query = &request.query;
    let subresource = request.target.subresource;
    let what = match subresource {
        Some(Subresource::Attach) => "Attach",
        Some(Subresource::Exec) => "Exec",
        Some(Subresource::PortForward) => "PortForward",
        _ => "Proxy",
    };
    let mut options = json!({"apiVersion": "v1", "kind": format!("{}{what}Options", request.resource().kind)});
    match subresource {
        Some(Subresource::Attach | Subresource::Exec) => {
            for name in ["stdin", "stdout", "stderr", "tty"].into_iter().filter(|name| query.flag(name)) {
                options[name] = true.into();
            }
            if !query.get("container").is_empty() {
                options["container"] = query.get("container").into();
            }
            if subresource == Some(Subresource::Exec) {
                options["command"] = query.all("command").collect();
            }
        }
        Some(Subresource::PortForward) => {
            let ports = query.all("ports").flat_map(|ports| ports.split(','));
            options["ports"] = ports.filter_map(|port| port.parse::<u16>().ok()).collect();
        }
        _ => options["path"] = query.get("path").into(),
    }
    options
}

/// Runs both phases for the creation of what is not stored: a review, or what a subresource takes (`Binding`,
/// `Eviction`).
///
/// # Errors
/// What the first plugin refuses.
pub async fn create(request: &ApiRequest<'_>, object: &mut Value, dry_run: bool) -> ApiResult<()> {
    let mut attributes = Attributes::new(request, Operation::Create, dry_run);
    mutate(&mut attributes, object).await?;
    validate(&attributes, object).await
}

/// Runs both phases for the deletion of an object. Namespaces that every cluster has are not deleted.
///
/// # Errors
/// What the first plugin refuses.
pub async fn delete(attributes: &mut Attributes<'_>, object: &Value) -> ApiResult<()> {
    const PROTECTED: [&str; 3] = ["default", "kube-system", "kube-public"];
    if attributes.resource().is("", "namespaces") && PROTECTED.contains(&&*attributes.name) {
        let why = "this namespace may not be deleted";
        return Err(StatusError::forbidden(attributes.resource(), &attributes.name, why));
    }
    if attributes.request.gateway.admission.plugins.has(Plugin::NodeRestriction) {
        node_restriction::check(attributes, object)?;
    }
    if !is_idle(attributes.request) {
        dynamic::mutate(attributes, &mut object.clone(), &mut dynamic::Rounds::default()).await?;
    }
    validate(attributes, object).await
}
