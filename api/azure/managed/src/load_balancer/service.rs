//! What a Service of the type LoadBalancer asks for, and what it has.

use serde_json::Value;

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn annotation<'a>(service: &'a Value, name: &str) -> &'a str {
    text(&service["metadata"]["annotations"][format!("service.beta.kubernetes.io/azure-{name}")])
}

pub fn present_address(service: &Value) -> &str {
    text(&service["status"]["loadBalancer"]["ingress"][0]["ip"])
}

pub fn requested_address(service: &Value) -> &str {
    Some(annotation(service, "load-balancer-ipv4"))
        .filter(|ip| !ip.is_empty())
        .unwrap_or(text(&service["spec"]["loadBalancerIP"]))
}
