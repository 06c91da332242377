//! Warnings: what is accepted and will surprise.

use kelson_tree::Value;

use super::format;
use super::path::Path;
use super::read::{child, text};

/// Most warnings about one object. Each pair of elements of a list can have one.
const MAX_WARNINGS: usize = 1000;

/// The warnings about one object, in the order in which the client gets them.
#[derive(Debug, Default)]
pub(crate) struct Warnings(pub(super) Vec<String>);

impl Warnings {
    /// Whether further warnings are left out.
    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= MAX_WARNINGS
    }

    /// Adds a warning about a field.
    pub(crate) fn add(&mut self, path: &Path<'_>, detail: impl AsRef<str>) {
        self.push(format!("{path}: {}", detail.as_ref()));
    }

    /// Adds a warning as it is.
    pub(crate) fn push(&mut self, warning: impl Into<String>) {
        if !self.is_full() {
            self.0.push(warning.into());
        }
    }

    /// Adds several.
    pub(crate) fn extend(&mut self, warnings: Vec<String>) {
        self.0.extend(warnings);
    }

    /// Adds `why` unless the name of the object is a DNS label.
    pub(crate) fn unless_label(&mut self, object: &Value, why: &str) {
        let problems = format::dns_label(text(child(object, "metadata"), "name"));
        if !problems.is_empty() {
            self.0.push(format!("{why}: [{}]", problems.join(" ")));
        }
    }
}
