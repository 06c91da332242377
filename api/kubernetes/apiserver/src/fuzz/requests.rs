//! Requests for one resource, from the bytes of a fuzzer. None of them can make the gateway open a connection.

use bytes::Bytes;
use http::{Method, Request};
use kelson_kinds::schema::{self, Type};
use kelson_tree::{Value, json};

use super::choices::Choices;
use super::objects::{self, NAME};
use crate::protobuf;
use crate::registry::{Resource, Subresource};
use crate::request::negotiation::PROTOBUF;

const JSON: &str = "application/json";
/// The forms of a response.
pub const ACCEPTS: [&str; 5] = [
    JSON,
    "application/yaml",
    "application/vnd.kubernetes.protobuf, application/json",
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
];
/// Options that take a number. A resource version that the store has not reached would make the request wait.
const NUMERIC: &str = "gracePeriodSeconds|limit|timeoutSeconds|tailLines|sinceSeconds|limitBytes|ports";
const OPTIONS: &str = "force=true|fieldValidation=Strict|fieldValidation=Ignore|propagationPolicy=Foreground|\
    orphanDependents=true|watch=true|watch=true&sendInitialEvents=true|resourceVersion=0|resourceVersion=-1|\
    continue=e30|includeObject=Object|labelSelector=a+in+(a),!b,c>9223372036854775807|dryRun=All";

/// Whether objects of a resource name servers that the gateway calls. Such objects are never stored.
pub fn names_servers(resource: &Resource) -> bool {
    resource.plural.ends_with("webhookconfigurations")
        || matches!(resource.plural.as_str(), "apiservices" | "customresourcedefinitions")
}

/// The path of a resource in the namespace `default`.
pub fn collection(resource: &Resource) -> String {
    let root = if resource.group.is_empty() { "api" } else { "apis" };
    let namespace = if resource.namespaced { "/namespaces/default" } else { "" };
    format!("/{root}/{}{namespace}/{}", resource.api_version(), resource.plural)
}

/// The request that creates a valid object.
pub fn first(resource: &Resource) -> Request<Bytes> {
    let body = objects::object(&resource.api_version(), &resource.kind).to_string();
    let query = if names_servers(resource) { "?dryRun=All" } else { "" };
    Request::post(format!("{}{query}", collection(resource))).body(body.into()).expect("a valid request")
}

/// Any request. `current` is the stored object, or null.
pub fn next(choices: &mut Choices<'_>, resource: &Resource, current: &Value) -> Request<Bytes> {
    let has_subresource = !resource.subresources.is_empty() && choices.one_in(2);
    let subresource = has_subresource.then(|| *choices.pick(&resource.subresources));
    let method = choices.word("PATCH|PUT|POST|PATCH|PUT|POST|PATCH|DELETE|GET");
    let own = (resource.group.as_str(), resource.version.as_str(), resource.kind.as_str());
    let exchanged = subresource.and_then(|subresource| subresource.kind(&resource.kind));
    let (group, version, kind) =
        if method == "DELETE" { ("", "v1", "DeleteOptions") } else { exchanged.unwrap_or(own) };
    let api_version = if group.is_empty() { version.to_string() } else { format!("{group}/{version}") };
    let valid = objects::object(&api_version, kind);
    let name = valid["metadata"]["name"].as_str().unwrap_or(NAME).to_string();
    let object = if kind == resource.kind && current.is_object() && method != "POST" { current.clone() } else { valid };
    let ty = schema::kind(group, version, kind).or_else(|| schema::structure("meta", kind));
    let (media, mut body) = match method {
        "PATCH" => patch(choices, object, ty),
        "GET" => (JSON, Vec::new()),
        _ => whole(choices, object, ty),
    };
    if !body.is_empty() && choices.one_in(8) {
        let at = (choices.below(256) * 256 + choices.below(256)) % body.len();
        body[at] = choices.below(256) as u8;
    }
    let path = path(choices, resource, (method, &name), subresource);
    let request = Request::builder().method(Method::from_bytes(method.as_bytes()).expect("a method")).uri(path);
    let request = request.header("content-type", media).header("accept", *choices.pick(&ACCEPTS));
    request.body(body.into()).expect("a valid request")
}

fn path(
    choices: &mut Choices<'_>,
    resource: &Resource,
    (method, name): (&str, &str),
    sub: Option<Subresource>,
) -> String {
    let mut query = Vec::new();
    if names_servers(resource) {
        query.push("dryRun=All".to_string());
    }
    let rest = match sub {
        // No pod, node or Service can have this name, so there is nothing to connect to.
        Some(sub) if sub.is_stream() => format!("/No_Object/{}", sub.name()),
        Some(sub) => format!("/{name}/{}", sub.name()),
        None if method == "POST" => String::new(),
        None if matches!(method, "GET" | "DELETE") && choices.one_in(3) => {
            // The objects of the gateway itself stay for the next input.
            query.push(format!("fieldSelector=metadata.name%3D{NAME}"));
            String::new()
        }
        None => format!("/{name}"),
    };
    if method == "PATCH" && !choices.one_in(4) {
        query.push(format!("fieldManager={}", choices.word("a|b|kubectl")));
    }
    for _ in 0..choices.below(4).saturating_sub(1) {
        query.push(match choices.one_in(2) {
            true => format!("{}={}", choices.word(NUMERIC), choices.integer()),
            false => choices.word(OPTIONS).replace('>', "%3E"),
        });
    }
    format!("{}{rest}{}{}", collection(resource), if query.is_empty() { "" } else { "?" }, query.join("&"))
}

fn changed(choices: &mut Choices<'_>, mut object: Value, ty: Option<&'static Type>) -> Value {
    for _ in 0..=choices.below(3) {
        choices.change(&mut object, ty);
    }
    object
}

fn yaml(object: &Value) -> Vec<u8> {
    kelson_common::yaml::from_json(&object.into()).unwrap_or_default()
}

/// A changed object in one of the encodings.
fn whole(choices: &mut Choices<'_>, object: Value, ty: Option<&'static Type>) -> (&'static str, Vec<u8>) {
    let object = changed(choices, object, ty);
    match choices.below(4) {
        2 => ("application/yaml", yaml(&object)),
        3 => protobuf::encode(&object).map_or_else(|| (JSON, object.to_string().into()), |body| (PROTOBUF, body)),
        _ => (JSON, object.to_string().into()),
    }
}

fn patch(choices: &mut Choices<'_>, mut object: Value, ty: Option<&'static Type>) -> (&'static str, Vec<u8>) {
    match choices.below(4) {
        0 => {
            let operations: Value = (0..=choices.below(4)).flat_map(|_| operations(choices, &object)).collect();
            ("application/json-patch+json", operations.to_string().into())
        }
        1 => {
            if let Some(metadata) = object["metadata"].as_object_mut() {
                metadata.remove("managedFields");
            }
            let object = changed(choices, object, ty);
            ("application/apply-patch+yaml", if choices.one_in(2) { yaml(&object) } else { object.to_string().into() })
        }
        _ => {
            let start = if choices.one_in(2) { object } else { json!({}) };
            let media = choices.word("application/merge-patch+json|application/strategic-merge-patch+json");
            (media, changed(choices, start, ty).to_string().into())
        }
    }
}

/// An operation of a JSON patch, or copies that each double the depth of a value.
fn operations(choices: &mut Choices<'_>, object: &Value) -> Vec<Value> {
    let path = pointer(choices, object);
    if choices.one_in(6) {
        let copy =
            |step: usize| json!({"op": "copy", "from": path, "path": format!("{path}{}", "/a".repeat(1 << step))});
        let add = json!({"op": "add", "path": path, "value": {"a": 1}});
        return std::iter::once(add).chain((0..choices.below(17)).map(copy)).collect();
    }
    let op = choices.word("add|replace|remove|move|copy|test");
    vec![json!({"op": op, "path": path, "from": pointer(choices, object), "value": choices.any()})]
}

/// A JSON pointer into an object, whose last step may be new.
fn pointer(choices: &mut Choices<'_>, mut value: &Value) -> String {
    let mut path = String::new();
    loop {
        let (step, inner) = match value {
            Value::Object(map) if !map.is_empty() && !choices.one_in(5) => {
                let (name, inner) = map.iter().nth(choices.below(map.len())).expect("a member");
                (name.replace('~', "~0").replace('/', "~1"), inner)
            }
            Value::Array(list) if !list.is_empty() && !choices.one_in(3) => ("0".to_string(), &list[0]),
            Value::Object(_) => (choices.key().to_string(), &Value::Null),
            Value::Array(_) if choices.one_in(2) => ("-".to_string(), &Value::Null),
            Value::Array(_) => (choices.integer().to_string(), &Value::Null),
            _ => return path,
        };
        path = format!("{path}/{step}");
        value = inner;
    }
}
