//! Chooses one sample for each kind of a project.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use kelson_common::sort;
use kelson_kubectl::manifest;
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::documents::PartialObjectMetadata;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::installation::Installation;
use crate::check::draft::relative;
use crate::check::kustomize;

const FOLDER: &str = "config/samples";
/// Each run creates all samples.
const MAX_SAMPLES: usize = 5;
/// Most files that are named as unreadable.
const MAX_UNREADABLE: usize = 3;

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
    let (manifests, unreadable) = read_all(root)?;

    let mut samples: Vec<Sample> = Vec::new();
    let mut remarks = Vec::from_iter(unreadable.iter().map(|mistake| format!("No step applies {mistake}")));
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
    if let Some(mistake) = unreadable.first().filter(|_| samples.is_empty()) {
        bail!("there is no usable sample; correct {mistake}");
    }
    ensure!(!samples.is_empty(), "{FOLDER} has no object of a CustomResourceDefinition in config/; {advice}");
    Ok((samples, remarks))
}

/// The objects of all files, and the names of some files that have none, each with the reason. Those are no error,
/// because patches and templates are among the files.
fn read_all(root: &Path) -> Result<(Vec<manifest::Manifest>, Vec<String>)> {
    let mut files = kustomize::files_below(&root.join(FOLDER))?;
    files.retain(|file| file.extension().is_some_and(|ending| ending == "yaml" || ending == "yml"));
    files.retain(|file| !kustomize::is_kustomization(file));

    let mut manifests = Vec::new();
    let mut unreadable = Vec::new();
    for file in files {
        match manifest::read(&file) {
            Ok(objects) => manifests.extend(objects),
            Err(error) => {
                unreadable.push(format!("{}, which is not a manifest: {}", relative(&file, root), error.root_cause()));
            }
        }
    }
    unreadable.truncate(MAX_UNREADABLE);
    Ok((manifests, unreadable))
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
