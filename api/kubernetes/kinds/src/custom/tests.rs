//! Compares definitions, objects, formats and columns with what Kubernetes' own code returned for them.
//!
//! `make vectors` records them with `tests/upstream/custom`. `KELSON_CUSTOM_VECTORS` names another recording.

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::LazyLock;
use std::time::SystemTime;

use flate2::read::GzDecoder;
use kelson_tree::{Value, json};

use super::{Columns, CustomType, ScalePaths, decode, formats, normalize_numbers, strings};
use crate::validate::{self, Errors, FieldError};
use crate::{defaults, schema};

static RECORDS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let other = std::env::var("KELSON_CUSTOM_VECTORS").ok().map(|path| std::fs::read(path).unwrap());
    let mut text = String::new();
    GzDecoder::new(other.as_deref().unwrap_or(include_bytes!("../../testdata/custom.jsonl.gz")))
        .read_to_string(&mut text)
        .unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
});

fn records(field: &str) -> impl Iterator<Item = &'static Value> {
    RECORDS.iter().filter(move |record| record.get(field).is_some())
}

/// The results that differ from the recorded ones.
#[derive(Default)]
struct Differences {
    compared: usize,
    found: Vec<String>,
}

impl Differences {
    fn values(&mut self, what: impl std::fmt::Display, found: &Value, wanted: &Value) {
        self.compared += 1;
        if found != wanted {
            self.found.push(format!("{what}\n  found  {found}\n  wanted {wanted}"));
        }
    }

    /// The order of errors is random in Go.
    fn errors(&mut self, what: &str, found: &[FieldError], wanted: &Value) {
        let found: BTreeSet<String> = found.iter().map(|error| format!("{} {error}", error.reason.cause())).collect();
        let wanted: BTreeSet<String> = strings(Some(wanted)).into_iter().collect();
        self.values(what, &found.difference(&wanted).cloned().collect(), &wanted.difference(&found).cloned().collect());
    }

    #[track_caller]
    fn expect_none(mut self, least: usize) {
        assert!(self.compared >= least, "only {} results were compared", self.compared);
        self.found.sort_by_key(String::len);
        let shown = self.found[..self.found.len().min(25)].join("\n");
        assert!(self.found.is_empty(), "{} of {} results differ\n{shown}", self.found.len(), self.compared);
    }
}

#[test]
fn formats_accept_what_upstream_accepts() {
    let mut differences = Differences::default();
    for record in records("format") {
        let name = record["format"].as_str().unwrap();
        for (text, wanted) in record["verdicts"].as_object().unwrap() {
            differences.values(format!("{name} {text:?}"), &formats::find(name).unwrap()(text).into(), wanted);
        }
    }
    differences.expect_none(2000);
}

#[test]
fn columns_show_what_upstream_shows() {
    let record = records("row").next().unwrap();
    let mut differences = Differences::default();
    for (path, wanted) in record["cells"].as_object().unwrap() {
        let columns = ["string", "integer", "number", "boolean"].map(|kind| json!({"type": kind, "jsonPath": path}));
        differences.values(
            path,
            &Columns::parse(&columns.map(Into::into)).cells(&(&record["row"]).into(), SystemTime::now()).into(),
            wanted,
        );
    }
    differences.expect_none(50);
}

#[test]
fn definitions_have_the_errors_that_upstream_finds() {
    let ty = schema::kind("apiextensions.k8s.io", "v1", "CustomResourceDefinition").unwrap();
    let mut differences = Differences::default();
    for record in records("definition") {
        let mut definition = record["definition"].clone();
        validate::decode(&mut definition, ty).unwrap();
        defaults::apply(&mut definition, ty);
        defaults::prepare_create(&mut definition, ty);
        differences.errors("definition", &validate::create(&definition, ty), &record["errors"]);
    }
    differences.expect_none(400);
}

/// An object as a request leaves it, and its unknown fields.
fn decoded(object: &Value, ty: &CustomType) -> Option<(Value, Vec<String>)> {
    let mut object = object.clone();
    let unknown = decode(&mut object, ty.schema()).ok()?;
    ty.add_defaults(&mut object);
    Some((object, unknown))
}

fn errors_of<R>(check: impl FnOnce(&mut Errors) -> R) -> Vec<FieldError> {
    let mut errors = Errors::default();
    check(&mut errors);
    errors.0
}

#[test]
fn objects_are_pruned_defaulted_and_validated_as_upstream_does() {
    let mut differences = Differences::default();
    let mut normal = 0;
    for record in records("objects") {
        let version = &record["definition"]["spec"]["versions"][0];
        let mut ty = CustomType::new(version["schema"]["openAPIV3Schema"].to_string().into(), true, Columns::default());
        ty.scale = version.pointer("/subresources/scale").map(ScalePaths::read);
        for case in record["objects"].as_array().unwrap() {
            let read = |mut object: Value| {
                ty.prune_stored(&mut object);
                ty.add_defaults(&mut object);
                object
            };
            differences.values("read", &read(case["object"].clone()), &case["read"]);
            for stored in [&case["object"], &case["read"], &case["changed"]] {
                if ty.is_normal(stored.to_string().as_bytes()) && stored.is_object() {
                    differences.values("normal form", stored, &read(stored.clone()));
                    normal += 1;
                }
            }
            let created = decoded(&case["object"], &ty);
            differences.values("decodable", &created.is_some().into(), &case["create"].is_array().into());
            if let Some((object, unknown)) = created {
                let wanted = strings(case.get("unknown")).into_iter().map(|path| format!("unknown field \"{path}\""));
                differences.values("unknown fields", &unknown.into(), &wanted.collect());
                differences.errors("create", &errors_of(|errors| ty.check(&object, None, errors)), &case["create"]);
            }
            if let Some((new, _)) = case.get("changed").and_then(|changed| decoded(changed, &ty)) {
                let old = &case["read"];
                differences.errors("update", &errors_of(|errors| ty.check(&new, Some(old), errors)), &case["update"]);
                differences.errors("status", &errors_of(|errors| ty.check_status(&new, old, errors)), &case["status"]);
            }
        }
    }
    assert!(normal > 500, "the scan took only {normal} objects for normal");
    differences.expect_none(3000);
}

#[test]
fn numbers_are_stored_as_go_writes_them() {
    let mut value = json!([3.0, -0.0, 2.5, 1e300, {"a": 1e3}]);
    normalize_numbers(&mut value);
    assert_eq!(value, json!([3, 0, 2.5, 1e300, {"a": 1000}]));
}

#[test]
fn a_validation_that_multiplies_its_work_is_stopped() {
    let items = json!({"type": "boolean", "enum": vec![true; 10_000]});
    let schema = json!({"type": "object", "properties": {"list": {"type": "array", "items": items}}});
    let ty = CustomType::new(schema.to_string().into(), false, Columns::default());
    let errors = |length: usize| errors_of(|errors| ty.check(&json!({"list": vec![true; length]}), None, errors));
    assert_eq!(errors(100), []);
    assert!(errors(10_000)[0].detail.starts_with("the object is too expensive to validate"));
}

#[test]
fn a_deleted_object_may_keep_an_invalid_embedded_one() {
    let inner = json!({"type": "object", "x-kubernetes-embedded-resource": true});
    let schema = json!({"type": "object", "properties": {"inner": inner}});
    let ty = CustomType::new(schema.to_string().into(), false, Columns::default());
    let errors = |new: &Value, old: &Value| errors_of(|errors| ty.check(new, Some(old), errors)).len();
    let mut old = json!({"metadata": {}, "inner": {"kind": "A"}});
    assert_eq!(errors(&old, &old), 1);
    old["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    assert_eq!((errors(&old, &old), errors(&json!({"inner": {}}), &old)), (0, 1));
}
