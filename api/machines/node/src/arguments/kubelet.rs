//! The flags of the kubelet that a user cannot set. All others have priority over its configuration file.

use anyhow::{Result, bail, ensure};
use kelson_common::strconv::parse_bool;

use super::Argument;

const CREDENTIALS: &str = "the node gets and renews its credentials itself";
const SERVING: &str = "the servers accept only the serving certificate that they have signed";
const CONFIGURATION: &str = "put the fields into the file of --kubelet-config";

/// Flags with the reason or the remedy.
const REFUSED: &[(&str, &str)] = &[
    ("bootstrap-kubeconfig", CREDENTIALS),
    ("cert-dir", CREDENTIALS),
    ("cgroup-driver", "it must be that of the container runtime, and the node chooses both"),
    ("client-ca-file", "the kubelet must trust the cluster's CA, also during its rotation"),
    ("cluster-domain", "all nodes have the domain of `kelson server --cluster-domain`"),
    ("config", CONFIGURATION),
    ("config-dir", CONFIGURATION),
    ("container-runtime-endpoint", "use --container-runtime-endpoint, so that the node can stop its pods"),
    ("hostname-override", "the node's certificate has its name; use --name"),
    ("kubeconfig", CREDENTIALS),
    ("node-ip", "the pod network needs the address, too; use --node-ip"),
    ("node-labels", "it would replace the node's own label; use --label"),
    ("register-with-taints", "use --taint"),
    ("root-dir", "the node unmounts and removes the folders of pods in its own place; use --data-dir"),
    ("tls-cert-file", SERVING),
    ("tls-private-key-file", SERVING),
];

/// Switches that are on, and must stay so.
const REQUIRED: &[(&str, &str)] = &[
    ("register-node", "the node joins by its registration"),
    ("rotate-certificates", "the node would lose its access when its certificate ends"),
    ("rotate-server-certificates", SERVING),
];

const SERVING_GATE: &str = "RotateKubeletServerCertificate";

pub(super) fn check(Argument { name, value }: &Argument) -> Result<()> {
    if let Some((_, reason)) = REFUSED.iter().find(|(refused, _)| refused == name) {
        bail!("Kelson decides {name} itself: {reason}");
    }
    if let Some((_, reason)) = REQUIRED.iter().find(|(required, _)| required == name) {
        ensure!(parse_bool(value) == Some(true), "{name} must be true: {reason}");
    }
    if name == "feature-gates" {
        let mut gates = value.split(',').filter_map(|gate| gate.split_once('='));
        let is_off = gates.any(|(gate, state)| gate.trim() == SERVING_GATE && parse_bool(state.trim()) == Some(false));
        ensure!(!is_off, "{SERVING_GATE} must be true: {SERVING}");
    }
    Ok(())
}
