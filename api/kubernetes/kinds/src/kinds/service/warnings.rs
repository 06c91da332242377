//! Warnings about a Service.

use kelson_tree::Value;

use super::spec::texts;
use crate::validate::Path;
use crate::validate::network::{warn_cidr, warn_ip};
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;
use crate::versions::since;

pub(super) fn warn(service: &Value, warnings: &mut Warnings) {
    let spec = child(service, "spec");
    let path = Path::ROOT.field("spec");
    let kind = text(spec, "type");
    if service["metadata"]["annotations"].get("service.kubernetes.io/topology-aware-hints").is_some() {
        warnings.push(
            "annotation service.kubernetes.io/topology-aware-hints is deprecated, please use \
             service.kubernetes.io/topology-mode instead",
        );
    }
    let each = |name: &str, warn: fn(&str, &Path<'_>, &mut Warnings), warnings: &mut Warnings| {
        for (at, value) in texts(spec, name).into_iter().enumerate() {
            warn(value, &path.field(name).index(at), warnings);
        }
    };
    each("clusterIPs", warn_ip, warnings);
    let is_headless = kind == "ClusterIP" && text(spec, "clusterIP") == "None";
    let has_external_ips = !list(spec, "externalIPs").is_empty();
    for (is_set, field) in [
        (!text(spec, "loadBalancerIP").is_empty(), "loadBalancerIP"),
        (has_external_ips, "externalIPs"),
        (!matches!(text(spec, "sessionAffinity"), "None" | ""), "SessionAffinity"),
    ] {
        if is_headless && is_set && since(34) {
            warnings.push(format!("spec.{field} is ignored for headless services"));
        }
    }
    each("externalIPs", warn_ip, warnings);
    if has_external_ips && !is_headless && kind != "ExternalName" && since(36) {
        warnings.push("spec.externalIPs is deprecated and may no longer be implemented in some clusters");
    }
    warn_ip(text(spec, "loadBalancerIP"), &path.field("loadBalancerIP"), warnings);
    each("loadBalancerSourceRanges", warn_cidr, warnings);
    if has_external_ips && kind == "ExternalName" {
        warnings.push("spec.externalIPs is ignored when spec.type is \"ExternalName\"");
    }
    if !text(spec, "externalName").is_empty() && kind != "ExternalName" {
        warnings.push("spec.externalName is ignored when spec.type is not \"ExternalName\"");
    }
    if text(spec, "trafficDistribution") == "PreferClose" && since(35) {
        warnings.push("spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"");
    }
}

pub(super) fn warn_status(service: &Value, _: &Value, warnings: &mut Warnings) {
    let path = Path::ROOT.field("status.loadBalancer.ingress");
    for (at, entry) in list(&service["status"]["loadBalancer"], "ingress").iter().enumerate() {
        warn_ip(text(entry, "ip"), &path.index(at), warnings);
    }
}
