//! Loads Compose files into one document: interpolation, `extends`, then overrides.

use std::path::Path;

use crate::converter::Options;
use crate::error::{ComposeError, Result};
use crate::field::Field;
use crate::merge::{merge, remove_resets};
use crate::schema::{ComposeFile, Service};
use crate::variables;
use crate::yaml::{self, Node, Value};

/// Maximum length of a chain of services that extend each other.
const MAX_EXTENDS_DEPTH: usize = 16;

/// Numbers the lines of all files consecutively, so that the line of a merged value also identifies its file.
pub struct Loader<'l> {
    options: &'l Options<'l>,
    /// The name of each file, and the number of lines before it.
    files: Vec<(String, usize)>,
    lines: usize,
    /// Variables that have neither a value nor a default.
    pub unset: Vec<String>,
}

impl<'l> Loader<'l> {
    pub fn new(options: &'l Options<'l>) -> Self {
        Loader { options, files: Vec::new(), lines: 0, unset: Vec::new() }
    }

    /// Moves a position that is not in the first file from `line` into `message`.
    pub fn locate(&self, line: &mut usize, message: &mut String) {
        if let Some((name, before)) = self.files.iter().skip(1).rfind(|(_, before)| *before < *line) {
            *message = format!("{name}:{}: {message}", std::mem::take(line) - before);
        }
    }

    pub fn parse(&mut self, name: &str, content: &[u8]) -> Result<Node> {
        let before = self.lines;
        self.files.push((name.to_owned(), before));
        // An upper bound in any encoding.
        self.lines += content.len() + 2;
        yaml::parse(content, before)
    }

    /// Merges documents, of which the later ones win.
    pub fn combine(&mut self, documents: Vec<Node>) -> Result<Node> {
        let mut top = Node::new(0, Value::Null);
        for mut document in documents {
            variables::fill(&mut document, self.options.environment, &mut self.unset)?;
            let mut services = Vec::new();
            for (name, service) in ComposeFile(Field::new(&document, "")).services().entries()? {
                services.push((name.to_owned(), self.extended(&document, Path::new(""), service, 0)?));
            }
            if let Some(written) = document.get_mut("services") {
                written.value = Value::Map(services);
            }
            merge(&mut top, document, &[]);
            remove_resets(&mut top);
        }
        Ok(top)
    }

    /// A service with everything that it inherits. `folder` is that of `document`, relative to the project.
    fn extended(&mut self, document: &Node, folder: &Path, service: Field, depth: usize) -> Result<Node> {
        let mut own = service.node.clone();
        if !folder.as_os_str().is_empty() {
            rebase(&mut own, folder);
        }
        let extends = Service(service).extends();
        if extends.node.is_null() {
            return Ok(own);
        }
        if depth == MAX_EXTENDS_DEPTH {
            return Err(extends.error("the services extend each other in a circle"));
        }

        let mut other = None;
        if let Some(file) = extends.file().present() {
            let path = folder.join(file.text()?);
            let unreadable = |error| -> ComposeError { file.error(format!("{}: {error}", path.display())) };
            let content = (self.options.read)(&path).map_err(unreadable)?;
            let mut node = self.parse(&path.display().to_string(), &content)?;
            variables::fill(&mut node, self.options.environment, &mut self.unset)?;
            other = Some((node, path));
        }
        let (document, folder) = match &other {
            Some((node, path)) => (node, path.parent().unwrap_or(folder)),
            None => (document, folder),
        };

        let name = extends.service().or(extends.0);
        let base = ComposeFile(Field::new(document, "")).services().entry(name.text()?);
        let base = base.ok_or_else(|| name.error("there is no such service"))?;
        let mut node = self.extended(document, folder, base, depth + 1)?;
        let tag = own.tag.take();
        merge(&mut node, own, &["services", ""]);
        Ok(Node { tag, ..node })
    }
}

/// Makes the relative paths in a service from `folder` relative to the project.
fn rebase(service: &mut Node, folder: &Path) {
    for (attribute, key) in [("env_file", "path"), ("volumes", "source")] {
        let items = match service.get_mut(attribute) {
            Some(Node { value: Value::List(items), .. }) => items.as_mut_slice(),
            Some(one) => std::slice::from_mut(one),
            None => continue,
        };
        for item in items {
            let is_path = attribute == "env_file" || Field::new(item, "").member("type").text() == Ok("bind");
            let path = if item.entries().is_empty() { Some(item) } else { item.get_mut(key) };
            if let Some(Node { value: Value::Scalar { text, .. }, .. }) = path
                && (is_path || text.starts_with('.'))
            {
                *text = Path::new(".").join(folder).join(text.trim_start_matches("./")).display().to_string();
            }
        }
    }
}
