//! What `spec.os` excludes, and the options of Windows.
//!
//! PodSecurity leaves out some of its checks for Windows pods. It relies on such pods not having the checked fields.

use kelson_tree::Value;

use super::visit::each_container;
use crate::validate::check::{absent, if_set};
use crate::validate::error::Errors;
use crate::validate::format;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, text};

/// Fields of the security contexts of pods and containers that only Linux has.
const LINUX_FIELDS: [&str; 16] = [
    "allowPrivilegeEscalation",
    "appArmorProfile",
    "capabilities",
    "fsGroup",
    "fsGroupChangePolicy",
    "privileged",
    "procMount",
    "readOnlyRootFilesystem",
    "runAsGroup",
    "runAsUser",
    "seLinuxChangePolicy",
    "seLinuxOptions",
    "seccompProfile",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "sysctls",
];

/// Longest credential specification, in bytes.
const MAX_CREDENTIALS: usize = 64 << 10;

/// `spec.os`, and the fields that belong to the other system.
pub(super) fn pod(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    host_process(spec, path, errors);
    let Some(os) = spec.get("os") else { return };
    let (foreign, of_spec, detail): (&[&str], &[&str], _) = match text(os, "name") {
        "" => return errors.required(&path.field("os").field("name"), ""),
        "linux" => (&["windowsOptions"], &[], "windows options cannot be set for a linux pod"),
        "windows" => (
            &LINUX_FIELDS,
            &["hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"],
            "cannot be set for a windows pod",
        ),
        other => return errors.not_supported(&path.field("os"), other, &["linux", "windows"]),
    };
    absent(spec, of_spec, detail, path, errors);
    let mut check = |owner: &Value, path: &Path<'_>| {
        absent(child(owner, "securityContext"), foreign, detail, &path.field("securityContext"), errors);
    };
    check(spec, path);
    each_container(spec, path, check);
}

/// Either all containers of a pod are processes of the host, in its network, or none is.
fn host_process(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let setting = |owner: &Value| owner["securityContext"]["windowsOptions"]["hostProcess"].as_bool();
    let of_pod = setting(spec);
    let mut any = false;
    let mut all = true;
    each_container(spec, path, |container, path| {
        let own = setting(container);
        if let Some((own, of_pod)) = own.zip(of_pod).filter(|(own, of_pod)| own != of_pod) {
            let detail = format!("pod hostProcess value must be identical if both are specified, was {of_pod}");
            errors.invalid(&path.field("securityContext.windowsOptions.hostProcess"), own, detail);
        }
        let is_host_process = own.or(of_pod).unwrap_or_default();
        any |= is_host_process;
        all &= is_host_process;
    });
    if any && !all {
        let detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers";
        errors.invalid(path, "", detail);
    }
    if any && !boolean(spec, "hostNetwork") {
        let detail = "hostNetwork must be true if pod contains any hostProcess containers";
        errors.invalid(&path.field("hostNetwork"), false, detail);
    }
}

/// `windowsOptions` of a security context.
pub(super) fn windows_options(context: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (Some(options), path) = (context.get("windowsOptions"), path.field("windowsOptions")) else { return };
    if_set(options, "gmsaCredentialSpecName", format::dns_subdomain, &path, errors);
    if_set(options, "gmsaCredentialSpec", credentials, &path, errors);
    if_set(options, "runAsUserName", user_name, &path, errors);
}

fn credentials(value: &str) -> format::Problems {
    match value.len() {
        0 => vec!["gmsaCredentialSpec cannot be an empty string".into()],
        1..=MAX_CREDENTIALS => Vec::new(),
        _ => vec![format!("gmsaCredentialSpec size must be under {} KiB", MAX_CREDENTIALS >> 10)],
    }
}

/// `USER` or `DOMAIN\USER`.
fn user_name(value: &str) -> format::Problems {
    const RESERVED: &str = r#""/\:;|=,+*?<>@[]"#;
    let (domain, user) = value.split_once('\\').map_or((None, value), |(domain, user)| (Some(domain), user));
    let whole = [
        (value.is_empty(), "cannot be an empty string"),
        (value.bytes().any(|byte| byte.is_ascii_control()), "cannot contain control characters"),
        (user.contains('\\'), "cannot contain more than one backslash"),
    ];
    if let Some((_, why)) = whole.iter().find(|(is_broken, _)| *is_broken) {
        return vec![format!("runAsUserName {why}")];
    }
    let is_domain = |name: &str| {
        let is_short = (1..=15).contains(&name.chars().count());
        is_short && !name.starts_with('.') && !name.contains(['/', ':', '*', '?', '"', '<', '>', '|'])
            || name.split('.').all(|label| format::dns_label(&label.to_ascii_lowercase()).is_empty())
    };
    let reserved = format!("User cannot contain the following characters: {RESERVED}");
    let parts = [
        (domain.is_some_and(|name| name.len() >= 256), "Domain length must be under 256 characters"),
        (domain.is_some_and(|name| !is_domain(name)), "Domain doesn't match the NetBios nor the DNS format"),
        (user.is_empty(), "User cannot be empty"),
        (user.len() > 104, "User length must not be longer than 104 characters"),
        (!user.is_empty() && user.trim_matches(['.', ' ']).is_empty(), "User cannot contain only periods or spaces"),
        (user.contains(|letter| RESERVED.contains(letter)), reserved.as_str()),
    ];
    parts.iter().filter(|(is_broken, _)| *is_broken).map(|(_, why)| format!("runAsUserName's {why}")).collect()
}
