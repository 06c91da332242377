//! Valid objects for the fuzzer to change.

use kelson_tree::{Value, json};

/// The name of the objects.
pub const NAME: &str = "fuzz";

/// A definition with two versions, subresources, columns, defaults, formats and rules.
pub fn definition() -> Value {
    let open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let port = json!({"type": "object", "required": ["name"], "properties": {
        "name": {"type": "string", "maxLength": 20}, "a": {"type": "integer", "default": 1, "multipleOf": 1}}});
    let spec = json!({
        "type": "object", "x-kubernetes-preserve-unknown-fields": true,
        "properties": {
            "replicas": {"type": "integer"},
            "text": {"type": "string", "pattern": "^[^x]*$"},
            "when": {"type": "string", "format": "date-time"},
            "wait": {"type": "string", "format": "duration"},
            "embedded": {"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true},
            "ports": {"type": "array", "maxItems": 9, "items": port,
                "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
        },
        "x-kubernetes-validations": [
            {"rule": "!has(self.replicas) || self.replicas + 1 != 3", "messageExpression": "'is ' + 'two'"},
            {"rule": "!has(self.when) || !has(self.wait) || self.when + self.wait >= self.when"},
            {"rule": "!has(self.ports) || self.ports.all(p, p.name.matches('^.') && p.a * 2 != 4)"},
            {"rule": "has(self.text) || !has(oldSelf.text)"},
        ],
    });
    let version = |name: &str| {
        let column = |kind: &str, path: &str| json!({"name": kind, "type": kind, "jsonPath": path});
        json!({
            "name": name, "served": true, "storage": name == "v1",
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": open}}},
            "subresources": {"status": {},
                "scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}},
            "additionalPrinterColumns":
                [column("date", ".spec.when"), column("integer", ".spec.replicas"), column("string", ".spec.a[*]")],
        })
    };
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "things.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "things", "kind": "Thing"},
            "versions": [version("v1"), version("v2")]},
    })
}

/// An object of a kind. Those that are not listed have only their metadata, which is enough for some.
pub fn object(api_version: &str, kind: &str) -> Value {
    let labels = json!({"a": "a"});
    let pod = json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}]});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let mut job = json!({"template": template});
    job["template"]["spec"]["restartPolicy"] = json!("Never");
    let selector = json!({"matchLabels": labels});
    let storage = json!({"storage": "1Gi"});
    let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"});
    let rules = json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}]);
    let mut object = match kind {
        "CustomResourceDefinition" => return definition(),
        "Thing" => {
            json!({"spec": {"replicas": 1, "when": "2026-01-01T00:00:00Z", "wait": "1h", "ports": [{"name": "a"}]}})
        }
        "Pod" => json!({"spec": pod}),
        "PodTemplate" => json!({"template": template}),
        "Deployment" | "ReplicaSet" | "DaemonSet" | "StatefulSet" => {
            json!({"spec": {"selector": selector, "template": template}})
        }
        "ReplicationController" => json!({"spec": {"selector": labels, "template": template}}),
        "Job" => json!({"spec": job}),
        "CronJob" => json!({"spec": {"schedule": "* * * * *", "jobTemplate": {"spec": job}}}),
        "Service" => json!({"spec": {"ports": [{"port": 80}]}}),
        "EndpointSlice" => json!({"addressType": "IPv4", "endpoints": [{"addresses": ["10.0.0.1"]}]}),
        "Event" => json!({"involvedObject": {"kind": "Pod", "name": NAME, "namespace": "default"}}),
        "PersistentVolume" => {
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "capacity": storage, "hostPath": {"path": "/a"}}})
        }
        "PersistentVolumeClaim" => {
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": storage}}})
        }
        "ResourceQuota" => json!({"spec": {"hard": {"cpu": "1"}}}),
        "LimitRange" => json!({"spec": {"limits": [{"type": "Container", "max": {"cpu": "1"}}]}}),
        "HorizontalPodAutoscaler" => {
            let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": NAME});
            json!({"spec": {"scaleTargetRef": target, "maxReplicas": 2}})
        }
        "PodDisruptionBudget" => json!({"spec": {"selector": selector, "minAvailable": 1}}),
        "Ingress" => json!({"spec": {"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}}}),
        "RoleBinding" | "ClusterRoleBinding" => json!({"roleRef": role}),
        "ControllerRevision" => json!({"revision": 1, "data": {"a": 1}}),
        "StorageClass" => json!({"provisioner": "a"}),
        "RuntimeClass" => json!({"handler": "a"}),
        "ValidatingAdmissionPolicy" => {
            json!({"spec": {"matchConstraints": {"resourceRules": rules}, "validations": [{"expression": "true"}]}})
        }
        "Scale" => json!({"spec": {"replicas": 1}}),
        "Binding" => json!({"target": {"name": "n"}}),
        "Eviction" => json!({"deleteOptions": {"gracePeriodSeconds": 1}}),
        "TokenRequest" => json!({"spec": {"expirationSeconds": 600}}),
        "DeleteOptions" => return json!({"apiVersion": "v1", "kind": kind, "gracePeriodSeconds": 1}),
        _ => json!({}),
    };
    object["apiVersion"] = api_version.into();
    object["kind"] = kind.into();
    object["metadata"] = json!({"name": NAME});
    object
}
