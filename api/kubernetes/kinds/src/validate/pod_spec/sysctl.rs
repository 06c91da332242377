//! Kernel parameters of pods.

use std::collections::HashSet;

use kelson_tree::Value;

use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, list, text};

/// Longest name, in bytes.
const MAX_NAME: usize = 253;

const NAME: &str = r"^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";

/// Parameters that belong to the IPC namespace, beside those below `fs.mqueue`.
const IPC: [&str; 10] = [
    "kernel.msg",
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shm",
    "kernel.shm_rmid_forced",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
];

fn is_name(name: &str) -> bool {
    let is_edge = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    name.len() <= MAX_NAME
        && name.split(['.', '/']).map(str::as_bytes).all(|part| {
            let is_inner = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(byte);
            is_edge(part.first()) && is_edge(part.last()) && part.iter().all(is_inner)
        })
}

/// A name with dots between its parts, whichever of both separators comes first.
fn with_dots(name: &str) -> String {
    if name.find(['.', '/']).is_none_or(|at| name.as_bytes()[at] == b'.') {
        return name.to_owned();
    }
    let swap = |letter| match letter {
        '.' => '/',
        '/' => '.',
        other => other,
    };
    name.chars().map(swap).collect()
}

/// Checks `securityContext.sysctls` of a pod's spec. Parameters of a namespace that the pod shares with its node would
/// change the node.
pub(super) fn sysctls(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("securityContext");
    let mut names = HashSet::new();
    for (sysctl, path) in path.field("sysctls").items(list(child(spec, "securityContext"), "sysctls")) {
        let name = text(sysctl, "name");
        let path = path.field("name");
        if name.is_empty() {
            errors.required(&path, "");
        } else if !is_name(name) {
            errors.invalid(&path, name, format!("must have at most {MAX_NAME} characters and match regex {NAME}"));
        } else if !names.insert(name) {
            errors.duplicate(&path, name);
        }
        let dotted = with_dots(name);
        if boolean(spec, "hostNetwork") && dotted.starts_with("net.") {
            errors.invalid(&path, name, "may not be specified when 'hostNetwork' is true");
        } else if boolean(spec, "hostIPC") && (IPC.contains(&&*dotted) || dotted.starts_with("fs.mqueue.")) {
            errors.invalid(&path, name, "may not be specified when 'hostIPC' is true");
        }
    }
}
