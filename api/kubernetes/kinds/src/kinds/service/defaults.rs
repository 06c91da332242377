//! Defaults of a Service that depend on its other fields.

use kelson_tree::{Map, Value, json};

use super::spec::is_external;
use crate::defaults::edit::{items_mut, map_text, set_default};

/// Seconds for which a client stays with one endpoint under `sessionAffinity: ClientIP`.
const AFFINITY_SECONDS: i64 = 10_800;

/// What depends on the service's type and affinity.
pub(super) fn default_service(service: &mut Map) {
    let ingress_mode = {
        let external = service.get("spec").is_some_and(is_external);
        let Some(Value::Object(spec)) = service.get_mut("spec") else { return };
        let kind = match map_text(spec, "type") {
            "" => "ClusterIP".to_owned(),
            kind => kind.to_owned(),
        };
        if map_text(spec, "sessionAffinity") == "ClientIP" {
            let timeout =
                spec.get("sessionAffinityConfig").and_then(|config| config.pointer("/clientIP/timeoutSeconds"));
            if timeout.is_none() {
                let config = json!({"clientIP": {"timeoutSeconds": AFFINITY_SECONDS}});
                spec.insert("sessionAffinityConfig".into(), config);
            }
        } else if matches!(map_text(spec, "sessionAffinity"), "" | "None") {
            spec.remove("sessionAffinityConfig");
        }
        if external {
            set_default(spec, "externalTrafficPolicy", "Cluster");
        }
        if matches!(kind.as_str(), "ClusterIP" | "NodePort" | "LoadBalancer") {
            set_default(spec, "internalTrafficPolicy", "Cluster");
        }
        if kind == "LoadBalancer" {
            set_default(spec, "allocateLoadBalancerNodePorts", true);
        }
        kind == "LoadBalancer"
    };
    if ingress_mode
        && let Some(Value::Object(balancer)) =
            service.get_mut("status").and_then(|status| status.get_mut("loadBalancer"))
    {
        for ingress in items_mut(balancer, "ingress").filter(|ingress| ingress.contains_key("ip")) {
            set_default(ingress, "ipMode", "VIP");
        }
    }
}

/// A port without a target is the same on the pod.
pub(super) fn default_port(port: &mut Map) {
    let unset = match port.get("targetPort") {
        None => true,
        Some(Value::String(text)) => text.is_empty(),
        Some(value) => value.as_i64() == Some(0),
    };
    if unset && let Some(number) = port.get("port").cloned() {
        port.insert("targetPort".into(), number);
    }
}

/// What kube-apiserver changes in the spec of each Service that it reads, and so may never have stored.
pub(crate) fn default_on_read(spec: &mut Map) {
    if map_text(spec, "type") == "ExternalName" {
        spec.remove("internalTrafficPolicy");
        return;
    }

    // A Service from before dual-stack networking has only this address.
    let address = map_text(spec, "clusterIP").to_owned();
    if address.is_empty() || spec.contains_key("ipFamilies") {
        return;
    }
    set_default(spec, "clusterIPs", json!([address]));
    // The families of a headless Service depend on the server's ranges. Its next update sets them.
    if address != "None" {
        set_default(spec, "ipFamilies", json!([if address.contains(':') { "IPv6" } else { "IPv4" }]));
        set_default(spec, "ipFamilyPolicy", "SingleStack");
    }
}
