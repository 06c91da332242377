//! The stored beta versions in which some structures have other fields or numbers than in `v1`.

use std::sync::LazyLock;

use kelson_tree::{Map, Value, json};

use super::{Layout, Slot, numbers};
use crate::defaults::edit::{items_mut, set_default};
use crate::schema::{self, Field, ListKind, Patch, Shape};

type Fields = Map;

const DISCOVERY: &str = "discovery.k8s.io/v1beta1";
const NETWORKING: &str = "networking.k8s.io/v1beta1";

static LAYOUTS: LazyLock<[(&str, Layout); 2]> = LazyLock::new(|| {
    let structure = |alias: &str, name: &'static str, mut text: &'static str| {
        (name, schema::structure(alias, name).map(|ty| numbers(ty, &mut text)).unwrap_or_default())
    };
    let endpoint = "addresses=1 conditions=2 hostname=3 targetRef=4 deprecatedTopology=5 nodeName=6 hints=7";

    let mut backend = structure("networking", "IngressBackend", "resource=3");
    backend.1.insert(1, removed_field("serviceName", Shape::String("string")));
    backend.1.insert(2, removed_field("servicePort", Shape::IntOrString));
    [
        (DISCOVERY, Layout::from_iter([structure("discovery", "Endpoint", endpoint)])),
        (NETWORKING, Layout::from_iter([backend])),
    ]
});

fn removed_field(name: &'static str, shape: Shape) -> Slot {
    Slot::Field(Box::leak(Box::new(Field {
        name,
        shape,
        required: false,
        optional: false,
        keep: false,
        patch: Patch::default(),
        list: ListKind::Unset,
        atomic: false,
        default: None,
    })))
}

/// `None` for a version with the numbers of `v1`.
pub(super) fn layout(api_version: &str) -> Option<&'static Layout> {
    LAYOUTS.iter().find(|(version, _)| *version == api_version).map(|(_, layout)| layout)
}

/// Moves the fields of an object in an earlier version to their places in `v1`.
pub(super) fn move_fields(object: &mut Value, kind: &str) {
    let (pointer, convert): (_, fn(&mut Fields)) = match (object["apiVersion"].as_str().unwrap_or_default(), kind) {
        (DISCOVERY, "EndpointSlice") => ("", |slice| items_mut(slice, "endpoints").for_each(endpoint)),
        (NETWORKING, "Ingress") => ("/spec", ingress),
        (_, "PriorityLevelConfiguration") => {
            ("/spec/limited", |limited| rename(limited, "assuredConcurrencyShares", "nominalConcurrencyShares"))
        }
        _ => return,
    };
    if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
        convert(fields);
    }
}

fn rename(fields: &mut Fields, from: &str, to: &str) {
    if let Some(value) = fields.remove(from) {
        fields.insert(to.into(), value);
    }
}

fn endpoint(endpoint: &mut Fields) {
    rename(endpoint, "topology", "deprecatedTopology");
    let node = endpoint.get("nodeName").cloned();
    let Some(Value::Object(topology)) = endpoint.get_mut("deprecatedTopology") else { return };
    topology.retain(|key, value| key != "kubernetes.io/hostname" || node.as_ref() != Some(&*value));
    if let Some(zone) = topology.remove("topology.kubernetes.io/zone") {
        endpoint.insert("zone".into(), zone);
    }
}

fn ingress(spec: &mut Fields) {
    rename(spec, "backend", "defaultBackend");
    backend(spec.get_mut("defaultBackend"));
    let rules = items_mut(spec, "rules").filter_map(|rule| rule.get_mut("http")?.as_object_mut());
    for path in rules.flat_map(|http| items_mut(http, "paths")) {
        set_default(path, "pathType", "ImplementationSpecific");
        backend(path.get_mut("backend"));
    }
}

fn backend(backend: Option<&mut Value>) {
    let Some(Value::Object(backend)) = backend else { return };
    let port = backend.remove("servicePort").unwrap_or_default();
    if let Some(name) = backend.remove("serviceName").filter(|name| name != "") {
        let port = if port.is_string() { json!({"name": port}) } else { json!({"number": port}) };
        backend.insert("service".into(), json!({"name": name, "port": port}));
    }
}
