//! Converts the top level of a file, and orders the objects.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use serde_json::{Value as Json, json};

use crate::converter::{ConversionContext, Converter, Note, Options};
use crate::error::{ComposeError, Result};
use crate::field::Field;
use crate::files::{add_checksums, given_name, is_external};
use crate::load::Loader;
use crate::names::{MANAGED_LABEL, STACK_LABEL, dns_label};
use crate::schema::{ComposeFile, Declaration};
use crate::yaml::{self, Node};

/// A stack as Kubernetes has it.
#[derive(Debug, Default)]
pub struct Stack {
    /// In the order in which they can be created; the first is the namespace.
    pub objects: Vec<Json>,
    pub notes: Vec<Note>,
}

/// What describes a stack.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Source<'s> {
    /// Names and contents of Compose files. Later files override earlier ones.
    Files(&'s [(String, Vec<u8>)]),
    /// A stack of [`crate::swarm_stacks`].
    Json(&'s Json),
}

/// The result of [`convert_with`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Conversion {
    pub stack: Stack,
    /// Kinds and names of the objects that are declared `external`.
    pub external: Vec<(&'static str, String)>,
}

/// The name that a Compose file gives its project.
pub fn name(content: &[u8]) -> Option<String> {
    let top = yaml::parse(content, 0).ok()?;
    let name = ComposeFile(Field::new(&top, "")).name().text().ok()?.to_owned();
    Some(name).filter(|name| !name.contains('$'))
}

/// Converts a Compose file.
///
/// # Errors
/// The line and path of the first value that cannot be used.
pub fn convert(content: &[u8], options: &Options) -> Result<Stack> {
    let files = [(String::new(), content.to_vec())];
    Ok(convert_with(Source::Files(&files), options, &ConversionContext::default())?.stack)
}

/// Converts a stack that is written as JSON, such as those of [`crate::swarm_stacks`].
///
/// # Errors
/// As [`convert`].
pub fn convert_json(stack: &Json, options: &Options) -> Result<Stack> {
    Ok(convert_with(Source::Json(stack), options, &ConversionContext::default())?.stack)
}

/// Converts a stack. Lines of notes and errors are in the first file; other positions are part of their text.
///
/// # Errors
/// As [`convert`].
pub fn convert_with(source: Source, options: &Options, context: &ConversionContext) -> Result<Conversion> {
    let mut loader = Loader::new(options);
    let documents: Result<Vec<Node>> = match source {
        Source::Files(files) => files.iter().map(|(name, content)| loader.parse(name, content)).collect(),
        Source::Json(json) => Ok(vec![Node::from_json(json)]),
    };
    let top = documents.and_then(|documents| loader.combine(documents));
    let mut result = top.and_then(|top| convert_node(&top, options, context, &loader.unset));
    match &mut result {
        Ok(done) => done.stack.notes.iter_mut().for_each(|note| loader.locate(&mut note.line, &mut note.text)),
        Err(error) => loader.locate(&mut error.line, &mut error.why),
    }
    result
}

fn convert_node(top: &Node, options: &Options, context: &ConversionContext, unset: &[String]) -> Result<Conversion> {
    let top = ComposeFile(Field::new(top, ""));
    let mut converter = Converter {
        top,
        options,
        context,
        data_folders: Vec::new(),
        hosts: BTreeMap::new(),
        notes: RefCell::default(),
    };
    converter.note_unset(unset);

    converter.top.check_keys(ComposeFile::KEYS)?;
    if let Some(include) = converter.top.include().present() {
        return Err(include.error("is not read; `docker compose config` writes all files into one"));
    }
    if !converter.top.services().has_entries() {
        return Err(converter.top.error("there are no services"));
    }
    if options.stack != dns_label(options.stack) {
        let fixed = dns_label(options.stack);
        let why = format!("the stack's name {:?} is not a valid namespace name; {fixed:?} would be", options.stack);
        return Err(ComposeError { line: 0, why });
    }

    let external = external_objects(&converter.top)?;
    converter.data_folders = converter.find_data_folders()?;
    converter.hosts = converter.find_hosts()?;

    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {
        "name": options.stack,
        "labels": {STACK_LABEL: options.stack, MANAGED_LABEL.0: MANAGED_LABEL.1},
    }});
    let mut objects = vec![namespace];
    objects.extend(converter.files(&converter.top.configs())?);
    objects.extend(converter.files(&converter.top.secrets())?);
    objects.extend(converter.claims()?);

    let mut workloads = Vec::new();
    let mut names: Vec<(String, &str)> = Vec::new();
    for (name, service) in converter.all_services()? {
        let object_name = dns_label(name);
        if let Some((_, other)) = names.iter().find(|(known, _)| *known == object_name) {
            return Err(service.error(format!("its name in Kubernetes, {object_name}, is that of {other}, too")));
        }
        if object_name != name {
            let text = format!("the service {name} is called {object_name} in Kubernetes, also by other services");
            converter.note(service.node.line, text);
        }
        names.push((object_name.clone(), name));
        let (before, workload) = converter.service(&object_name, &service)?;
        objects.extend(before);
        workloads.extend(workload);
    }
    converter.colocate(&mut workloads)?;
    add_checksums(&mut workloads, &objects);
    objects.extend(workloads);
    check_unique(&objects)?;
    Ok(Conversion { stack: Stack { objects, notes: converter.notes.into_inner() }, external })
}

/// Also refuses two declarations, such as `a_b` and `a-b`, that would be one object.
fn external_objects(top: &ComposeFile) -> Result<Vec<(&'static str, String)>> {
    let mut external = Vec::new();
    let sections = [("PersistentVolumeClaim", top.volumes()), ("ConfigMap", top.configs()), ("Secret", top.secrets())];
    for (kind, section) in sections {
        let mut names = HashMap::new();
        for (key, field) in section.entries()? {
            let given = given_name(&field, key)?;
            let name = dns_label(given);
            let is_external = is_external(&Declaration(field.clone()).external())?;
            let earlier = names.insert(name.clone(), (given, is_external));
            if let Some((other, _)) = earlier.filter(|earlier| *earlier != (given, is_external)) {
                return Err(field.error(format!("its name in Kubernetes, {name}, is that of {other}, too")));
            }
            if is_external {
                external.push((kind, name));
            }
        }
    }
    Ok(external)
}

/// Refuses objects that would overwrite each other.
fn check_unique(objects: &[Json]) -> Result<()> {
    let mut seen = HashMap::new();
    for object in PartialObjectMetadata::of_slice(objects) {
        let (kind, name) = (object.kind(), object.metadata().name());
        if seen.insert((kind, name), object).is_some_and(|other| other != object) {
            return Err(ComposeError {
                line: 0,
                why: format!("two entries need the {kind} {name}; rename one of them"),
            });
        }
    }
    Ok(())
}
