//! Chooses one sample for each kind of a project.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use kelson_common::sort;
use kelson_kubectl::manifest;
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::documents::PartialObjectMetadata;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::installation::Installation;
use crate::check::kustomize;

const FOLDER: &str = "config/samples";
/// Each run creates all samples.
const MAX_SAMPLES: usize = 5;

/// A custom object, and what its definition says about it.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::check) struct Sample {
    /// It may also have objects that the sample needs.
    pub file: PathBuf,
    pub group: String,
    pub version: String,
    pub plural: String,
    pub kind: String,
    pub is_namespaced: bool,
    pub namespace: String,
    pub name: String,
    /// The object as it is in the file.
    pub object: Value,
    /// The schema of `spec`.
    pub schema: Value,
    /// The field of the subresource `scale`, such as `.spec.size`.
    pub replicas_path: String,
}

pub(super) fn find(root: &Path, installation: &Installation) -> Result<(Vec<Sample>, Vec<String>)> {
    let advice = "add an object of the project's kinds there, use --record, or write a --scenario";
    ensure!(root.join(FOLDER).is_dir(), "{FOLDER} does not exist; {advice}");
    // Kustomizations, patches and templates are among the files, and are no manifests.
    let files = kustomize::files_below(&root.join(FOLDER))?.into_iter();
    let files = files.filter(|file| file.extension().is_some_and(|ending| ending == "yaml" || ending == "yml"));
    let manifests = Vec::from_iter(files.filter_map(|file| manifest::read(&file).ok()).flatten());

    let mut samples: Vec<Sample> = Vec::new();
    let mut remarks = Vec::new();
    for definition in installation.definitions() {
        let kind = definition.spec().names().kind();
        let of_kind = |one: &manifest::Manifest| Sample::new(definition, one, installation.watched_namespace());
        let mut candidates = Vec::from_iter(manifests.iter().filter_map(of_kind));
        sort::by_key(&mut candidates, Sample::rank);

        match candidates.into_iter().next() {
            Some(sample) if samples.len() < MAX_SAMPLES => samples.push(sample),
            Some(_) => remarks.push(format!("No step creates a {kind}, because {MAX_SAMPLES} kinds come before it.")),
            None => remarks.push(format!("No step creates a {kind}, which has no sample in {FOLDER}.")),
        }
    }
    ensure!(!samples.is_empty(), "{FOLDER} has no object of a CustomResourceDefinition in config/; {advice}");
    Ok((samples, remarks))
}

impl Sample {
    fn new(definition: &CustomResourceDefinition, manifest: &manifest::Manifest, namespace: &str) -> Option<Sample> {
        let object = PartialObjectMetadata::of(&manifest.object);
        let spec = definition.spec();
        let (group, version) = object.api_version().split_once('/')?;
        let served = spec.versions().iter().find(|served| served.name() == version && served.served())?;
        let name = object.metadata().name();
        if group != spec.group() || object.kind() != spec.names().kind() || name.is_empty() {
            return None;
        }

        Some(Sample {
            file: manifest.file.clone(),
            group: group.into(),
            version: version.into(),
            plural: spec.names().plural().into(),
            kind: object.kind().into(),
            is_namespaced: spec.scope() == "Namespaced",
            namespace: Some(object.metadata().namespace()).filter(|own| !own.is_empty()).unwrap_or(namespace).into(),
            name: name.into(),
            object: manifest.object.clone(),
            schema: served.json().pointer("/schema/openAPIV3Schema/properties/spec").cloned().unwrap_or_default(),
            replicas_path: served.subresources().scale().spec_replicas_path().into(),
        })
    }

    /// The file that kubebuilder has created comes first, of these the newest version, and then the shortest file.
    fn rank(&self) -> (bool, bool, std::cmp::Reverse<String>, u64) {
        let ending = format!("_{}_{}", self.version, self.kind.to_lowercase());
        let is_scaffolded = self.file.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with(&ending));
        let is_prerelease = self.version.contains("alpha") || self.version.contains("beta");
        let size = self.file.metadata().map_or(u64::MAX, |metadata| metadata.len());
        (!is_scaffolded, is_prerelease, std::cmp::Reverse(self.version.clone()), size)
    }
}
