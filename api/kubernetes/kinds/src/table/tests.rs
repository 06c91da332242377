use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kelson_tree::{Value, json};

use super::*;
use crate::resources;
use crate::validate::parse_strict_yaml;

/// 2026-01-02T00:00:00Z.
fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_767_312_000)
}

fn check(name: &str, text: &str, resource: Option<&str>) {
    for document in text.split("\n---\n") {
        let case = parse_strict_yaml(document.as_bytes()).unwrap_or_else(|e| panic!("{name}: {e}\n{document}")).0;
        let resource = case["resource"].as_str().or(resource).unwrap();
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        let cells = row(group, plural, &case["object"], now());
        assert_eq!(Value::from(cells.clone()), case["row"], "{name}: {}", case["about"]);
        let columns = columns(group, plural).as_array().unwrap();
        assert_eq!(columns.len(), cells.len(), "{resource}");
        for (column, cell) in columns.iter().zip(&cells) {
            assert!(cell.is_string() || cell.is_i64(), "{resource} {column}: {cell}");
            assert!(column["type"] != "integer" || cell.is_i64(), "{resource} {column}: {cell}");
        }
        let bytes = serde_json::to_vec(&case["object"]).unwrap();
        for (include, object) in [
            (Include::None, None),
            (
                Include::Metadata,
                Some(json!({
                    "kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": case["object"]["metadata"],
                })),
            ),
            (Include::Object, Some(case["object"].clone())),
        ] {
            let mut out = Vec::new();
            write_row(group, plural, &bytes, now(), include, &mut out).unwrap();
            let written: Value = serde_json::from_slice(&out).unwrap();
            assert_eq!(written["cells"], case["row"]);
            assert_eq!(written.get("conditions"), case.get("conditions"));
            assert_eq!(written.get("object"), object.as_ref());
        }
    }
}

#[test]
fn pods() {
    check("pods", include_str!("testdata/pods.yaml"), Some("pods"));
}

#[test]
fn others() {
    check("others", include_str!("testdata/others.yaml"), None);
}

#[test]
fn every_table_is_in_a_golden() {
    let goldens = include_str!("testdata/others.yaml");
    for resource in resources::builtin().iter().filter(|resource| resource.stored_as.is_none()) {
        let table = resource.strategy.table;
        let group = resource.ty.group();
        let name = if group.is_empty() { resource.plural.to_owned() } else { format!("{}.{group}", resource.plural) };
        let other = name == "pods" || !table.has_view() || table.definitions() == Table::PLAIN.definitions();
        assert!(other || goldens.contains(&format!("resource: {name}\n")), "{name}");
    }
    assert_eq!(
        Value::from(&columns("", "pods")[5]),
        json!({"name": "IP", "type": "string", "format": "", "description": "", "priority": 1})
    );
}

#[test]
fn an_odd_object_still_has_a_row() {
    let odd =
        json!({"metadata": {"name": "odd"}, "spec": "text", "status": {"containerStatuses": [{"restartCount": "x"}]}});
    assert_eq!(row("", "pods", &odd, now())[0], "odd");
    let mut out = Vec::new();
    write_row("", "pods", odd.to_string().as_bytes(), now(), Include::None, &mut out).unwrap();
    assert!(out.starts_with(br#"{"cells":["odd""#));
    assert!(write_row("", "pods", b"nonsense", now(), Include::None, &mut Vec::new()).is_err());
}

#[test]
fn each_row_has_a_cell_for_each_column() {
    for resource in resources::builtin() {
        let group = resource.ty.group();
        let plural = resource.plural;
        let cells = resource.strategy.table.cells(&json!({"metadata": {"name": "x"}}), now());
        assert_eq!(cells.len(), columns(group, plural).as_array().unwrap().len(), "{plural}.{group}");
        assert!(!cells.contains(&Value::Null), "{plural}.{group}: {cells:?}");
    }
}

#[test]
fn rows_read_as_kube_apiservers() {
    let cells = |group: &str, plural: &str, object: Value| {
        let cells = row(group, plural, &object, now());
        cells
            .iter()
            .map(|cell| cell.as_str().map_or_else(|| cell.to_string(), String::from))
            .collect::<Vec<_>>()
            .join("|")
    };
    let ingress = json!({"metadata": {"name": "i"}, "spec": {"rules": [{"host": "a"}, {"host": "b"}, {"host": "c"},
        {"host": "d"}], "tls": [{}]}, "status": {"loadBalancer": {"ingress": [{"hostname": "balancer.example.com"}]}}});
    assert_eq!(
        cells("networking.k8s.io", "ingresses", ingress),
        "i|<none>|a,b,c + 1 more...|balancer.example.com|80, 443|<unknown>"
    );
    let event = json!({"metadata": {"name": "e"}, "regarding": {"kind": "Pod", "name": "web"}, "note": "started",
        "reportingController": "kubelet", "type": "Normal", "reason": "Started"});
    assert_eq!(
        cells("events.k8s.io", "events", event),
        "<unknown>|Normal|Started|pod/web||kubelet|started|<unknown>|1|e"
    );
    let binding = json!({"metadata": {"name": "b"}, "roleRef": {"kind": "Role", "name": "r"},
        "subjects": [{"kind": "User", "name": "jane", "namespace": "a"}, {"kind": "ServiceAccount", "name": "web"}]});
    assert_eq!(cells("rbac.authorization.k8s.io", "rolebindings", binding), "b|Role/r|<unknown>|jane||/web");
    let scaler = json!({"metadata": {"name": "h"}, "spec": {"maxReplicas": 5, "minReplicas": 1,
        "scaleTargetRef": {"kind": "Deployment", "name": "web"}, "metrics": [
        {"type": "Resource", "resource": {"name": "cpu", "target": {"averageUtilization": 80}}}]}});
    assert_eq!(
        cells("autoscaling", "horizontalpodautoscalers", scaler),
        "h|Deployment/web|cpu: <unknown>/80%|1|5|0|<unknown>"
    );
}

#[test]
fn an_autoscaler_has_the_same_row_in_both_versions() {
    let mut scalers = resources::builtin().iter().filter(|resource| resource.ty.group() == "autoscaling");
    let table = scalers.find(|resource| resource.ty.version() == "v1").unwrap().strategy.table;
    let scaler =
        json!({"spec": {"targetCPUUtilizationPercentage": 80}, "status": {"currentCPUUtilizationPercentage": 5}});
    assert_eq!(table.cells(&scaler, now())[2], "cpu: 5%/80%");
}
