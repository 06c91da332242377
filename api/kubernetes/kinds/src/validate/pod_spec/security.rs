//! Security contexts of pods and containers, and the namespaces that a pod shares with its node.

use std::ops::RangeInclusive;

use kelson_tree::Value;

use super::visit::each_container;
use super::{operating_system, profiles, sysctl};
use crate::features::{Gate, enabled};
use crate::validate::check::{between, supported};
use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, list};
use crate::versions::since;

/// Ids of users and groups.
const IDS: RangeInclusive<i64> = 0..=i32::MAX as i64;

/// What the contexts of pods and of containers both have.
fn common(context: &Value, path: &Path<'_>, errors: &mut Errors) {
    for name in ["runAsUser", "runAsGroup", "fsGroup"] {
        between(context, name, IDS, path, errors);
    }
    profiles::fields(context, path, errors);
    operating_system::windows_options(context, path, errors);
}

/// The ids with which a container runs on Linux, as its status reports them.
pub(crate) fn linux_user(user: &Value, path: &Path<'_>, errors: &mut Errors) {
    between(user, "uid", if since(37) { 0..=u32::MAX.into() } else { IDS }, path, errors);
    between(user, "gid", IDS, path, errors);
    supplemental_groups(user, path, errors);
}

fn supplemental_groups(parent: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (at, id) in list(parent, "supplementalGroups").iter().filter_map(Value::as_i64).enumerate() {
        if !IDS.contains(&id) {
            let detail = "must be between 0 and 2147483647, inclusive";
            errors.invalid(&path.field("supplementalGroups").index(at), id, detail);
        }
    }
}

/// `securityContext` of a container in the pod `spec`.
pub(super) fn container(container: &Value, spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (Some(context), path) = (container.get("securityContext"), path.field("securityContext")) else { return };
    common(context, &path, errors);
    supported(context, "procMount", &["Default", "Unmasked"], &path, errors);
    if context["procMount"] == "Unmasked" && spec["hostUsers"] != false {
        errors.invalid(&path.field("procMount"), "Unmasked", "`hostUsers` must be false to use `Unmasked`");
    }
    if context["allowPrivilegeEscalation"] == false {
        if boolean(context, "privileged") {
            let detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true";
            errors.invalid_internal(&path, context, "core/SecurityContext", detail);
        }
        if list(child(context, "capabilities"), "add").iter().any(|capability| capability == "CAP_SYS_ADMIN") {
            let detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN";
            errors.invalid_internal(&path, context, "core/SecurityContext", detail);
        }
    }
}

/// `securityContext` of a pod, and its host namespaces.
pub(super) fn pod(spec: &Value, spec_path: &Path<'_>, errors: &mut Errors) {
    let context = child(spec, "securityContext");
    let path = spec_path.field("securityContext");
    common(context, &path, errors);
    supplemental_groups(context, &path, errors);
    if boolean(spec, "shareProcessNamespace") && boolean(spec, "hostPID") {
        let detail = "ShareProcessNamespace and HostPID cannot both be enabled";
        let parent = if since(37) { spec_path } else { &path };
        errors.invalid(&parent.field("shareProcessNamespace"), true, detail);
    }
    sysctl::sysctls(spec, spec_path, errors);
    supported(context, "fsGroupChangePolicy", &["Always", "OnRootMismatch"], &path, errors);
    supported(context, "supplementalGroupsPolicy", &["Merge", "Strict"], &path, errors);
    let policies: &[&str] = if enabled(Gate::SELinuxMount) { &["MountOption", "Recursive"] } else { &["Recursive"] };
    supported(context, "seLinuxChangePolicy", policies, &path, errors);
    if spec["hostUsers"] == false {
        user_namespace(spec, spec_path, errors);
    }
}

/// PodSecurity allows root in a user namespace, which therefore excludes the namespaces and devices of the node.
fn user_namespace(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    const DETAIL: &str = "when `hostUsers` is false";
    for (name, shown) in [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")] {
        if boolean(spec, name) {
            errors.forbidden(&path.field(shown), DETAIL);
        }
    }
    each_container(spec, path, |container, path| {
        if !list(container, "volumeDevices").is_empty() && since(34) {
            errors.forbidden(&path.field("volumeDevices"), DETAIL);
        }
    });
}
