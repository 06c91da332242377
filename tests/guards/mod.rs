//! Guards of the API and its clients, which must hold on every path and in every version.

mod logs;
mod names;
mod pod_writes;
mod redirects;
mod url_rule;

use serde_json::Value;

use crate::kubectl::Kubectl;

#[track_caller]
fn create(kubectl: &Kubectl, manifests: &str) {
    let (is_created, output) = kubectl.piped(&["create", "--validate=false", "-f", "-"], manifests);
    assert!(is_created, "{output}");
}

#[track_caller]
fn get(kubectl: &Kubectl, path: &str) -> Value {
    serde_json::from_str(&kubectl.ok(&["get", "--raw", path])).expect("JSON")
}
