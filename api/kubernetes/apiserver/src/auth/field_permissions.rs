//! Fields that need more than the permission to write their object. Refusals are validation errors (422).

use std::collections::{BTreeSet, HashMap};

use http::Method;
use kelson_kinds::features::{self, Gate};
use kelson_kinds::validate::read::{list, text};
use kelson_kinds::validate::{Errors, Path};
use kelson_kinds::{allocated_devices as allocated, device_key};
use kelson_tree::Value;
use kelson_wire::kube::GroupVersion;

use crate::auth::ResourceAttributes;
use crate::auth::user::MASTERS;
use crate::object::metadata_text;
use crate::registry::{Subresource, strategy};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

const REGISTRATION: &str = "admissionregistration.k8s.io";
const CERTIFICATES: &str = "certificates.k8s.io";
const DEVICES: &str = "resource.k8s.io";
/// Label of namespaces whose claims may use devices that are allocated to others.
const ADMIN_ACCESS: &str = "resource.kubernetes.io/admin-access";
/// Extra of a service account whose token is bound to a pod: the node of the pod.
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";

/// Checks the new state of an object. `old`: the state before, if it existed.
///
/// # Errors
/// 422 for a field that the user, or the namespace, may not have.
pub async fn check(request: &ApiRequest<'_>, old: Option<&Value>, new: &Value) -> ApiResult<()> {
    let resource = request.resource();
    let mut errors = Errors::default();
    let spec = &new["spec"];
    match (resource.group.as_str(), resource.kind.as_str(), old) {
        (REGISTRATION, ..) if request.user.is_in(MASTERS) => {}
        (REGISTRATION, ..) => {
            let is_new = |name: &str| old.is_none_or(|old| old["spec"][name] != spec[name]);
            if spec.get("paramKind").is_some() && is_new("paramKind") {
                param_kind(request, &spec["paramKind"], &mut errors);
            }
            if spec.get("paramRef").is_some() && (is_new("paramRef") || is_new("policyName")) {
                param_ref(request, spec, &mut errors).await?;
            }
        }
        // The spec of both kinds never changes.
        (DEVICES, kind @ ("ResourceClaim" | "ResourceClaimTemplate"), None) => {
            let spec = if kind == "ResourceClaim" { spec } else { &spec["spec"] };
            let at = list(&spec["devices"], "requests").iter().position(|one| one["exactly"]["adminAccess"] == true);
            admin_access(request, "spec.devices.requests", at, &mut errors).await?;
        }
        (DEVICES, "ResourceClaim", Some(old)) if request.target.subresource == Some(Subresource::Status) => {
            let [at, granted] =
                [new, old].map(|claim| allocated(claim).iter().position(|one| one["adminAccess"] == true));
            let at = at.filter(|_| granted.is_none());
            admin_access(request, "status.allocation.devices.results", at, &mut errors).await?;
            if features::enabled(Gate::DRAResourceClaimGranularStatusAuthorization) {
                claim_status(request, old, new, &mut errors);
            }
        }
        (CERTIFICATES, "PodCertificateRequest", Some(old)) if old["status"] != new["status"] => {
            let user = &request.user.name;
            let signer = old["spec"]["signerName"].as_str().unwrap_or_default();
            if !may_use_signer(request, "sign", signer) {
                let why = format!("User {user:?} is not permitted to \"sign\" for signer {signer:?}");
                errors.forbidden(&Path::ROOT.field("spec.signerName"), why);
            }
        }
        _ => {}
    }
    strategy::reject_invalid(resource, new, &errors.0)
}

/// Whether the user may use a verb on a signer, or on all signers of its domain.
pub fn may_use_signer(request: &ApiRequest<'_>, verb: &str, signer: &str) -> bool {
    let domain = signer.split('/').next().unwrap_or_default();
    [signer, &format!("{domain}/*")].into_iter().any(|name| {
        let signers =
            ResourceAttributes { group: CERTIFICATES, version: "*", resource: "signers", name, ..Default::default() };
        request.require(verb, signers).is_ok()
    })
}

/// An object outside of namespaces, as the store has it now.
async fn read(request: &ApiRequest<'_>, group: &str, plural: &str, name: &str) -> ApiResult<Option<Value>> {
    let catalog = request.cluster.catalog.load_full();
    let Some(served) = catalog.find(group, "v1", plural) else { return Ok(None) };
    let text = request.cluster.read_stored(served, "", name).await?;
    text.map(|text| serde_json::from_slice(&text).map_err(StatusError::internal)).transpose()
}

/// Group, version and resource of a `paramKind`; `*` for what is unknown.
fn parameters<'a>(request: &ApiRequest<'_>, kind: &'a Value) -> (&'a str, &'a str, String) {
    let Some(api_version) = kind["apiVersion"].as_str() else { return ("*", "*", "*".into()) };
    let GroupVersion { group, version } = GroupVersion::parse(api_version);
    let catalog = request.cluster.catalog.load();
    let mut resources = catalog.group(group).filter(|one| one.version == version).flat_map(|one| &one.resources);
    let found = resources.find(|served| served.resource.kind == text(kind, "kind"));
    (group, version, found.map_or_else(|| "*".into(), |served| served.resource.plural.clone()))
}

/// A policy can show its parameters in messages, so its author has to be able to read all objects of their kind.
fn param_kind(request: &ApiRequest<'_>, kind: &Value, errors: &mut Errors) {
    let (group, version, resource) = parameters(request, kind);
    let all =
        ResourceAttributes { group, version, resource: &resource, namespace: "*", name: "*", ..Default::default() };
    if request.require("get", all).is_err() {
        let detail = format!(
            "user {} must have \"get\" permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
            request.user.name,
            text(kind, "kind"),
            text(kind, "apiVersion")
        );
        errors.forbidden(&Path::ROOT.field("spec.paramKind"), detail);
    }
}

/// The author of a binding has to be able to read the objects that it names.
async fn param_ref(request: &ApiRequest<'_>, spec: &Value, errors: &mut Errors) -> ApiResult<()> {
    let policy_name = text(spec, "policyName");
    let reference = &spec["paramRef"];
    let policies = request.resource().plural.replace("policybindings", "policies");
    let policy = read(request, REGISTRATION, &policies, policy_name).await?;
    let kind = policy.as_ref().map_or(&Value::Null, |policy| &policy["spec"]["paramKind"]);
    let (group, version, resource) = parameters(request, kind);
    let namespace = text(reference, "namespace");
    let name = text(reference, "name");
    let verb = if name.is_empty() { "list" } else { "get" };
    let named = ResourceAttributes { group, version, resource: &resource, namespace, name, ..Default::default() };
    if request.require(verb, named).is_ok() {
        return Ok(());
    }
    let lacks = format!("user {} does not have {verb:?} permission", request.user.name);
    let lacks_all = format!("{lacks} for all groups, versions and resources");
    let unknown = |what: String| format!("unable to {what} to determine minimum required permissions and {lacks_all}");
    let detail = match policy {
        None => unknown(format!("get policy {policy_name}")),
        Some(_) if resource == "*" && !kind.is_null() => unknown(format!("resolve paramKind {kind}")),
        Some(_) => format!("{lacks} on the object referenced by paramRef"),
    };
    errors.forbidden(&Path::ROOT.field("spec.paramRef"), detail);
    Ok(())
}

/// `at`: the first element of the list `field` that asks for admin access, if there is one.
async fn admin_access(request: &ApiRequest<'_>, field: &str, at: Option<usize>, errors: &mut Errors) -> ApiResult<()> {
    let Some(at) = at else { return Ok(()) };
    let namespace = read(request, "", "namespaces", &request.target.namespace).await?.unwrap_or_default();
    if namespace["metadata"]["labels"][ADMIN_ACCESS] != "true" {
        let detail =
            format!("admin access to devices requires the `{ADMIN_ACCESS}: true` label on the containing namespace");
        errors.forbidden(&Path::ROOT.field(field).index(at).field("adminAccess"), detail);
    }
    Ok(())
}

/// The scheduler and the drivers write different parts of a claim's status, each with a permission of its own.
fn claim_status(request: &ApiRequest<'_>, old: &Value, new: &Value, errors: &mut Errors) {
    let verb = if request.parts.method == Method::PATCH { "patch" } else { "update" };
    let claims =
        || ResourceAttributes { group: DEVICES, version: "v1", resource: "resourceclaims", ..Default::default() };
    let status = &new["status"];
    let before = &old["status"];
    if ["allocation", "reservedFor"].iter().any(|name| status[name] != before[name])
        && let Err(refusal) = request.require(verb, ResourceAttributes { subresource: "binding", ..claims() })
    {
        let detail = format!(
            "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", \
             verb={verb:?} permission: {}",
            refusal.message()
        );
        errors.forbidden(&Path::ROOT.field("status.allocation"), detail);
    }
    let Some(allocation) = status.get("allocation") else { return };
    let mut verbs = vec![format!("arbitrary-node:{verb}")];
    if runs_on_node(request, allocation) {
        verbs.insert(0, format!("associated-node:{verb}"));
    }
    for name in changed_drivers(status, before) {
        let namespace = metadata_text(new, "namespace");
        let driver = || ResourceAttributes { subresource: "driver", namespace, name, ..claims() };
        let refusals: Option<Vec<StatusError>> =
            verbs.iter().map(|verb| request.require(verb, driver()).err()).collect();
        if let Some([first, ..]) = refusals.as_deref() {
            let detail = format!(
                "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{}]\" permission: {}",
                verbs.join(" "),
                first.message()
            );
            errors.forbidden(&Path::ROOT.field("status.devices"), detail);
        }
    }
}

/// The drivers whose reports were added, changed or removed.
fn changed_drivers<'a>(status: &'a Value, before: &'a Value) -> BTreeSet<&'a str> {
    let mut drivers = BTreeSet::new();
    for (one, other) in [(status, before), (before, status)] {
        let known: HashMap<_, _> = list(other, "devices").iter().map(|report| (device_key(report), report)).collect();
        let changed = list(one, "devices").iter().filter(|report| known.get(&device_key(report)) != Some(report));
        drivers.extend(changed.map(|report| text(report, "driver")));
    }
    drivers
}

/// Whether the user is a service account in a pod on the one node that an allocation names.
fn runs_on_node(request: &ApiRequest<'_>, allocation: &Value) -> bool {
    let user = request.user;
    let ([term], Some([node])) =
        (list(&allocation["nodeSelector"], "nodeSelectorTerms"), user.extra.get(NODE_NAME).map(Vec::as_slice))
    else {
        return false;
    };
    let only_node = kelson_tree::json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    user.name.starts_with("system:serviceaccount:") && *term == only_node
}
