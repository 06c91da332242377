//! The errors of one validation against a schema.

use crate::custom::Schema;
use crate::validate::error::quote;
use crate::validate::{Errors, Path, Reason};

/// The value at which a validation begins.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'b> {
    /// Empty for a whole object. The fields of errors have it; the paths in their messages begin below it.
    path: &'b str,
    is_default: bool,
}

impl<'b> Subject<'b> {
    pub fn value_at(path: &'b str) -> Subject<'b> {
        Subject { path, is_default: false }
    }

    /// kube-apiserver checks a default without `x-kubernetes-int-or-string`, and with formats that have no effect.
    pub fn default_at(path: &'b str) -> Subject<'b> {
        Subject { path, is_default: true }
    }

    pub fn is_int_or_string(self, schema: &Schema) -> bool {
        schema.int_or_string && !self.is_default
    }

    pub fn format(self, schema: &Schema) -> &str {
        if self.is_default { schema.format() } else { schema.checked_format() }
    }
}

pub(super) struct Findings<'b> {
    pub subject: Subject<'b>,
    pub errors: Errors,
}

impl<'b> Findings<'b> {
    pub fn new(subject: Subject<'b>) -> Findings<'b> {
        Findings { subject, errors: Errors::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.errors.0.is_empty()
    }

    /// Calls `add` with the field of the value at `path`.
    pub fn at(&mut self, path: &Path<'_>, add: impl FnOnce(&mut Errors, &Path<'_>)) {
        let name = path.to_string();
        let field = match (self.subject.path, name.strip_prefix('.').unwrap_or(&name)) {
            ("", "") => "<nil>".to_string(),
            ("", one) | (one, "") => one.to_string(),
            (base, name) => format!("{base}.{name}"),
        };
        add(&mut self.errors, &Path::ROOT.field(&field));
    }

    /// A value that breaks a rule, such as `should be less than 5`.
    pub fn invalid(&mut self, path: &Path<'_>, value: impl Into<serde_json::Value>, rule: std::fmt::Arguments<'_>) {
        self.at(path, |errors, field| errors.invalid(field, value, format!("{path} in body {rule}")));
    }

    /// A value of another type or format.
    pub fn wrong_type(&mut self, path: &Path<'_>, wanted: &str, found: &str) {
        let detail = format!("{path} in body must be of type {wanted}: {}", quote(found));
        self.at(path, |errors, field| errors.push(field, Reason::TypeInvalid, Some(found.into()), detail));
    }

    /// An error that has its path only in its text.
    pub fn general(&mut self, detail: String) {
        self.at(&Path::ROOT, |errors, field| errors.invalid(field, "", detail));
    }

    pub fn append(&mut self, mut other: Findings<'_>) {
        if !self.errors.is_full() {
            self.errors.0.append(&mut other.errors.0);
        }
    }
}
