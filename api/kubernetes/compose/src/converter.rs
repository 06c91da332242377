//! Options and state of one conversion. The module of each part of a file adds its methods to [`Converter`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kelson_objects::meta::ObjectMeta;
use serde_json::json;

use crate::error::Result;
use crate::field::Field;
use crate::names::{MANAGED_LABEL, SERVICE_LABEL, STACK_LABEL};
use crate::schema::{ComposeFile, Service};
use crate::variables::Environment;

/// Something that works differently here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// From 1; 0 where there is none.
    pub line: usize,
    pub text: String,
}

/// Reads a file that the Compose file names.
pub type ReadFile<'e> = &'e dyn Fn(&Path) -> std::io::Result<Vec<u8>>;

/// Lists the files at any depth of a folder that the Compose file names, with paths relative to that folder.
pub type ListFolder<'e> = &'e dyn Fn(&Path) -> std::io::Result<Vec<String>>;

/// What a conversion depends on besides the file.
pub struct Options<'e> {
    /// Name of the stack and of its namespace.
    pub stack: &'e str,
    pub environment: Environment<'e>,
    pub read: ReadFile<'e>,
    pub list: ListFolder<'e>,
    /// Size of volumes: Compose files have none.
    pub volume_size: &'e str,
    /// Whether the cluster has nodes of a system pool, which stand for a Swarm's managers.
    pub has_system_nodes: bool,
}

/// Returns the permission bits of a file that the Compose file names.
pub type FileMode<'e> = &'e dyn Fn(&Path) -> std::io::Result<u32>;

/// Optional facts about the project and the cluster.
#[derive(Default)]
#[non_exhaustive]
pub struct ConversionContext<'e> {
    pub file_mode: Option<FileMode<'e>>,
    /// The claims that exist in the namespace.
    pub claims: BTreeSet<String>,
    /// Those that several nodes can mount at once.
    pub multi_node_claims: BTreeSet<String>,
    pub has_several_nodes: bool,
}

/// The file and what is known besides it.
pub struct Converter<'c> {
    pub top: ComposeFile<'c>,
    pub options: &'c Options<'c>,
    pub context: &'c ConversionContext<'c>,
    /// The project folders that become claims.
    pub data_folders: Vec<PathBuf>,
    /// The service of each host name.
    pub hosts: BTreeMap<String, String>,
    pub notes: RefCell<Vec<Note>>,
}

impl<'c> Converter<'c> {
    /// The services that are deployed, with their names in the file.
    pub fn all_services(&self) -> Result<Vec<(&'c str, Service<'c>)>> {
        let active = (self.options.environment)("COMPOSE_PROFILES").unwrap_or_default();
        let is_active = |profile: &Field| active.split(',').any(|one| one == "*" || profile.text() == Ok(one.trim()));
        let mut services = Vec::new();
        for (name, service) in self.top.services().entries()? {
            let service = Service(service);
            let profiles = service.profiles().items_or_one()?;
            if profiles.is_empty() || profiles.iter().any(is_active) {
                services.push((name, service));
            } else {
                self.note_at(&service.profiles(), "the service is left out: its profile is not in COMPOSE_PROFILES");
            }
        }
        Ok(services)
    }

    /// Notes those of `keys` that a map has.
    pub fn note_ignored(&self, map: &Field, keys: &[&str]) {
        for field in keys.iter().filter_map(|key| map.member(key).present()) {
            self.note_at(&field, "has no equivalent");
        }
    }

    pub fn note_unset(&self, variables: &[String]) {
        for name in variables {
            self.note(0, format!("the variable {name} is not set and has no default: it is empty"));
        }
    }

    pub fn note(&self, line: usize, text: impl Into<String>) {
        let note = Note { line, text: text.into() };
        let mut notes = self.notes.borrow_mut();
        if !notes.contains(&note) {
            notes.push(note);
        }
    }

    /// Notes something about a field.
    pub fn note_at(&self, field: &Field, text: impl std::fmt::Display) {
        self.note(field.node.line, format!("{}: {text}", field.path));
    }

    /// Metadata of an object, for a service or the whole stack.
    pub fn metadata(&self, name: &str, service: Option<&str>) -> ObjectMeta {
        let labels = json!({STACK_LABEL: self.options.stack, MANAGED_LABEL.0: MANAGED_LABEL.1});
        let mut metadata = ObjectMeta::from(json!({"name": name, "namespace": self.options.stack, "labels": labels}));
        if let Some(service) = service {
            metadata.labels_mut().insert(SERVICE_LABEL, service);
        }
        metadata
    }
}
