//! Turns a refusal of the API server into short messages at the fields that it is about.

use kelson_common::text::closest;
use kelson_objects::{List, Map, Object, json_object};
use kelson_wire::url::format_url;

use super::problem::Problem;
use super::yaml::Manifest;
use crate::any_object::AnyObject;
use crate::api::{Api, Refusal};

/// Messages for one object.
const MAX_FINDINGS: usize = 20;
/// Steps from a schema to the one with its fields. References may form a circle.
const MAX_REFERENCES: usize = 8;
const UNKNOWN: &str = "unknown field";

/// An OpenAPI document.
#[json_object]
struct Document {
    components: Components,
}

#[json_object]
struct Components {
    schemas: Map<Schema>,
}

#[json_object]
struct Schema {
    #[json("x-kubernetes-group-version-kind")]
    kinds: List<AnyObject>,
    #[json("$ref")]
    reference: String,
    all_of: List<Schema>,
    items: Schema,
    properties: Map<Schema>,
}

/// One complaint about a field; the path is empty if it is about the whole object.
#[derive(Debug, PartialEq, Eq)]
struct Finding {
    path: String,
    message: String,
}

/// The problems of an object that was refused. For an unknown field they suggest a known one.
pub async fn explain(api: &Api, refusal: &Refusal, manifest: &Manifest) -> Vec<Problem> {
    let mut findings = findings(refusal);
    findings.truncate(MAX_FINDINGS);
    let mut document = Document::default();
    if findings.iter().any(|finding| finding.message == UNKNOWN) {
        let path = match manifest.object.api_version().split_once('/') {
            Some((group, version)) => format_url!("/openapi/v3/apis/{}/{}", group, version),
            None => "/openapi/v3/api/v1".into(),
        };
        document = api.get(&path).await.unwrap_or_default();
    }
    let is_conflict = refusal.causes.iter().any(|cause| cause.reason() == "FieldManagerConflict");
    let problem = |Finding { path, message }: &Finding| {
        let message = match suggestion(&document, manifest.object.kind(), path) {
            _ if path.is_empty() => message.clone(),
            Some(known) if message == UNKNOWN => format!("{path}: {message}. Did you mean {known}?"),
            _ => format!("{path}: {message}"),
        };
        Problem { is_conflict, ..manifest.problem(path, &message) }
    };
    findings.iter().map(problem).collect()
}

fn findings(refusal: &Refusal) -> Vec<Finding> {
    let finding =
        |path: &str, message: &str| Finding { path: path.trim_start_matches('.').into(), message: message.into() };
    // The refusal of a patch quotes the patched object first.
    let is_patch = refusal.causes.iter().any(|cause| cause.field() == "patch");
    let message = refusal.message.rsplit_once("}\": ").filter(|_| is_patch).map_or(&*refusal.message, |(_, rest)| rest);
    let found: Vec<Finding> = if let Some((_, list)) = message.rsplit_once("strict decoding error: ") {
        let quoted = list.split(", ").filter_map(|one| one.split_once(" \""));
        quoted.map(|(what, path)| finding(path.trim_end_matches('"'), what)).collect()
    } else if let Some((_, list)) =
        message.split_once("typed patch object (").and_then(|(_, rest)| rest.split_once("): "))
    {
        let lines = list.lines().filter_map(|line| line.trim().split_once(": "));
        lines
            .map(|(path, what)| finding(path, if what == "field not declared in schema" { UNKNOWN } else { what }))
            .collect()
    } else if let Some((_, mismatch)) = message.rsplit_once("cannot unmarshal ") {
        let parts = mismatch.split_once(" into Go struct field ").and_then(|(given, rest)| {
            let (path, wanted) = rest.split_once('.')?.1.split_once(" of type ")?;
            Some(finding(path, &format!("must be of type {wanted}, not {given}")))
        });
        parts.into_iter().collect()
    } else {
        let named = refusal.causes.iter().filter(|cause| !cause.field().is_empty() && !is_patch);
        named.map(|cause| finding(cause.field(), cause.message())).collect()
    };
    if found.is_empty() { vec![finding("", message)] } else { found }
}

/// The field of an OpenAPI document whose name is closest to the last one of `path`.
fn suggestion<'a>(document: &'a Document, kind: &str, path: &str) -> Option<&'a str> {
    let schemas = document.components().schemas();
    let fields = |mut schema: &'a Schema| {
        for _ in 0..MAX_REFERENCES {
            let named = schemas.get(schema.reference().rsplit('/').next().unwrap_or_default());
            schema = named.or(schema.all_of().first()).or(schema.items().present()).unwrap_or(schema);
        }
        schema.properties()
    };

    let bare: String = path.split('[').map(|part| part.split_once(']').map_or(part, |(_, rest)| rest)).collect();
    let mut names: Vec<&str> = bare.split('.').collect();
    let unknown = names.pop()?;

    let (_, root) = schemas.iter().find(|(_, schema)| schema.kinds().iter().any(|of| of.kind() == kind))?;
    let parent = names.iter().try_fold(root, |schema, name| fields(schema).get(name))?;
    closest(unknown, fields(parent).keys())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(message: &str, field: &str) -> String {
        let causes = json!([{"field": field, "message": "Required value"}]).into();
        let all = findings(&Refusal { code: 422, message: message.into(), causes });
        all.iter().map(|one| format!("{}|{}", one.path, one.message)).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn each_form_of_a_refusal_names_its_fields() {
        let strict = r#"Pod "a" is invalid: patch: Invalid value: "{\"a\":1}": strict decoding error: unknown field "a", unknown field "b[0].c""#;
        assert_eq!(found(strict, "patch"), "a|unknown field; b[0].c|unknown field");
        let apply = "failed to create typed patch object (n/a; /v1, Kind=Pod): errors:\n  .a: field not declared in schema\n  .b: expected string, got 1";
        assert_eq!(found(apply, ""), "a|unknown field; b|expected string, got 1");
        let mismatch = "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32";
        assert_eq!(found(mismatch, ""), "spec.replicas|must be of type int32, not string");
        assert_eq!(found("Pod is invalid", "spec.containers"), "spec.containers|Required value");
        assert_eq!(found(r#"patch: Invalid value: "{}": quantities must match"#, "patch"), "|quantities must match");
    }

    #[test]
    fn a_misspelt_field_gets_the_closest_one_of_its_schema() {
        let list = json!({"items": {"allOf": [{"$ref": "#/components/schemas/Container"}]}});
        let document = json!({"components": {"schemas": {
            "Pod": {"x-kubernetes-group-version-kind": [{"kind": "Pod"}], "properties": {"containers": list}},
            "Container": {"properties": {"image": {}, "name": {}}},
        }}});
        assert_eq!(suggestion(Document::of(&document), "Pod", r#"containers[name="a.b"].imag"#), Some("image"));
        assert_eq!(suggestion(Document::of(&document), "Pod", "containers[0].volumes"), None);
    }
}
