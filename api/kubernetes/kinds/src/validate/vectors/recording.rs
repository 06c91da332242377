//! Reads the files that `tests/upstream/vectors` writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use flate2::read::GzDecoder;
use kelson_tree::{Map, Value};
use kelson_wire::kube::GroupVersion;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use crate::features::FeatureGates;
use crate::schema::{self, Type};
use crate::validate::decode;

/// The result of a write.
pub(super) enum Outcome {
    Accepted { stored: Value, warnings: Vec<String> },
    Refused(Vec<String>),
}

/// A write. The vectors that follow it change one field of its object.
#[derive(Deserialize)]
pub(super) struct Base {
    name: String,
    /// `create`, `update` or a subresource.
    pub step: String,
    /// The feature gates that differ from their default.
    #[serde(default)]
    gates: BTreeMap<String, bool>,
    pub object: Value,
    #[serde(default)]
    pub old: Value,
    /// The object to which the stored objects of the vectors are relative.
    reference: Value,
}

impl Base {
    pub fn kind(&self) -> &str {
        self.object["kind"].as_str().unwrap()
    }

    pub fn gates(&self) -> FeatureGates {
        if self.gates.is_empty() {
            return FeatureGates::current();
        }
        FeatureGates::new(crate::versions::current(), &self.gates).unwrap()
    }

    pub fn ty(&self) -> &'static Type {
        let GroupVersion { group, version } = GroupVersion::parse(self.object["apiVersion"].as_str().unwrap());
        schema::kind(group, version, self.kind()).unwrap()
    }
}

/// One line of a recording.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Vector {
    base: Option<Base>,
    /// JSON pointer of the changed field; empty for the write itself.
    pub path: String,
    /// Null removes the field.
    value: Value,
    /// The fields in which the stored object differs from the reference, by JSON pointer.
    set: Map,
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl Vector {
    /// A name that is unique in the recording. A long value is represented by its start and a digest.
    pub fn name(&self, base: &Base) -> String {
        let mut value = self.value.to_string();
        if value.len() > 50 {
            let digest = Sha256::digest(&value);
            value = format!("{value:.40}... {:02x}{:02x}{:02x}", digest[0], digest[1], digest[2]);
        }
        let change = if self.path.is_empty() { String::new() } else { format!(" {}={value}", self.path) };
        format!("{} {}{change}", base.name, base.step)
    }

    /// The object that is written.
    pub fn input(&self, base: &Base) -> Value {
        let mut object = base.object.clone();
        if !self.path.is_empty() {
            change(&mut object, &self.path, &self.value);
        }
        object
    }

    /// What Kubernetes returned.
    pub fn outcome(&self, base: &Base) -> Outcome {
        if !self.errors.is_empty() {
            return Outcome::Refused(self.errors.clone());
        }
        let mut stored = base.reference.clone();
        self.set.iter().for_each(|(pointer, value)| change(&mut stored, pointer, value));
        Outcome::Accepted { stored, warnings: self.warnings.clone() }
    }
}

/// Sets the value at a JSON pointer, and makes its parents. Null removes it, and the segment `-` appends to a list.
fn change(parent: &mut Value, pointer: &str, value: &Value) {
    let Some(pointer) = pointer.strip_prefix('/') else { return parent.clone_from(value) };
    let (segment, rest) = pointer.split_at(pointer.find('/').unwrap_or(pointer.len()));
    let removes = rest.is_empty() && value.is_null();
    if segment == "-" && parent.is_null() {
        *parent = Value::Array(Default::default());
    }
    if let Value::Array(items) = parent {
        let at = segment.parse().unwrap_or(items.len());
        let length = items.len().max(at + 1);
        items.resize(length, Value::Null);
        return if removes { drop(items.remove(at)) } else { change(&mut items[at], rest, value) };
    }
    let name = segment.replace("~1", "/").replace("~0", "~");
    change(&mut parent[&name], rest, value);
    if removes {
        parent.as_object_mut().unwrap().remove(&name);
    }
}

/// Visits the vectors of the `wanted` kinds.
pub(super) fn read(path: &Path, wanted: impl Fn(&str) -> bool, mut visit: impl FnMut(&Base, &Vector)) {
    let mut current = None;
    for line in BufReader::new(GzDecoder::new(File::open(path).unwrap())).lines().map(Result::unwrap) {
        if current.is_none() && !line.starts_with("{\"base\"") {
            continue;
        }
        let mut vector: Vector = serde_json::from_str(&line).unwrap();
        if let Some(mut base) = vector.base.take() {
            if !base.old.is_null() {
                let ty = base.ty();
                decode(&mut base.old, ty).unwrap();
            }
            current = wanted(base.kind()).then_some(base);
        }
        if let Some(base) = &current {
            visit(base, &vector);
        }
    }
}
