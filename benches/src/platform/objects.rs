//! The objects of the load: from the templates in `objects.json`, and CRDs from files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, Result, bail, ensure};
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use serde_json::{Value, json};

/// Generated CRDs in one API group.
const KINDS_PER_GROUP: usize = 5;

/// The templates as compact text. In the file, a string `"$NAME"` stands for the template of that name.
static TEMPLATES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let all: BTreeMap<String, Value> = serde_json::from_str(include_str!("objects.json")).expect("valid JSON");
    all.keys().map(|name| (name.clone(), expand(&all, name))).collect()
});

fn expand(all: &BTreeMap<String, Value>, name: &str) -> String {
    all.keys().fold(all[name].to_string(), |text, part| {
        let mark = format!("\"${part}\"");
        if text.contains(&mark) { text.replace(&mark, &expand(all, part)) } else { text }
    })
}

/// A template, with `number` in the place of `{N}`.
pub fn object(template: &str, number: usize) -> String {
    TEMPLATES[template].replace("{N}", &number.to_string())
}

/// A CRD that is ready to be created.
pub struct Definition {
    /// Its file and name, for errors.
    pub origin: String,
    pub body: String,
    pub group: String,
    /// The first served version.
    pub version: String,
    pub plural: String,
}

impl Definition {
    /// The numbers are in the descriptions too, so that a server cannot keep one schema for all CRDs.
    pub fn generated(number: usize) -> Result<Definition> {
        let text = object("definition", number).replace("{GROUP}", &number.div_ceil(KINDS_PER_GROUP).to_string());
        Definition::new(format!("generated CRD {number}"), serde_json::from_str::<Value>(&text)?.into())
    }

    fn new(origin: String, mut crd: CustomResourceDefinition) -> Result<Definition> {
        ensure!(crd.api_version() == "apiextensions.k8s.io/v1", "{origin}: {} is not served", crd.api_version());
        // The service of a conversion webhook does not run here.
        if let Some(spec) = crd.spec_mut().json_mut().as_object_mut() {
            spec.remove("conversion");
        }
        let spec = crd.spec();
        let served = spec.versions().iter().find(|version| version.served());
        let version = served.with_context(|| format!("{origin}: no version is served"))?.name().to_owned();

        // A CRD that was saved from a cluster has fields that a new one must not have.
        let saved = crd.metadata();
        let metadata = json!({"name": saved.name(), "labels": saved.labels(), "annotations": saved.annotations()});
        let body = json!({"apiVersion": crd.api_version(), "kind": crd.kind(), "metadata": metadata, "spec": spec});
        let plural = spec.names().plural().to_owned();
        Ok(Definition { origin, body: body.to_string(), group: spec.group().to_owned(), version, plural })
    }

    /// The path of the list of all its objects.
    pub fn path(&self) -> String {
        format!("/apis/{}/{}/{}", self.group, self.version, self.plural)
    }
}

/// The CRDs among the manifests of a folder.
pub fn definitions(folder: &Path, manifests: Vec<(PathBuf, Value)>) -> Result<Vec<Definition>> {
    let mut files = BTreeMap::new();
    let mut found = Vec::new();
    for (file, object) in manifests {
        let crd = CustomResourceDefinition::from(object);
        if crd.kind() != "CustomResourceDefinition" {
            continue;
        }
        let origin = format!("{}: CRD {:?}", file.display(), crd.metadata().name());
        if let Some(first) = files.insert(crd.metadata().name().to_owned(), file) {
            bail!("{origin} is also in {}", first.display());
        }
        found.push(Definition::new(origin, crd)?);
    }
    ensure!(!found.is_empty(), "{} has no CustomResourceDefinition; subfolders are not read", folder.display());
    Ok(found)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_generated_definition_has_about_30_kilobytes() {
        let size = super::Definition::generated(400).unwrap().body.len();
        assert!((28_000..33_000).contains(&size), "{size}");
    }
}
