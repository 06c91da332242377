//! Reads the module tree of a crate: what each module defines, imports and refers to. Test code is left out.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::tokens::Token::{self, Punctuation, Separator, Text, Word};
use super::tokens::tokenize;

/// Keywords that are followed by the name of an item.
const DEFINITIONS: &[&str] = &["const", "enum", "fn", "static", "struct", "trait", "type", "union"];

/// Cargo features that only tests enable.
const TEST_FEATURES: &[&str] = &["fuzz", "testing"];

/// The segments of a path, such as `crate`, `store`, `Key`.
pub type ItemPath = Vec<String>;

/// Returns the text of a file, if it exists.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// A name in a module.
pub struct Binding {
    /// Whether it has any `pub`.
    pub public: bool,
    /// The path of its `use`. None for an item that the module defines.
    pub import: Option<ItemPath>,
}

#[derive(Default)]
pub struct Module {
    pub file: PathBuf,
    pub parent: Option<usize>,
    pub children: BTreeMap<String, usize>,
    /// Types, values and modules can share a name. Globs have the name `*`.
    pub bindings: BTreeMap<String, Vec<Binding>>,
    /// Paths in the code, and those of each `use` that is not a re-export.
    pub references: Vec<ItemPath>,
}

/// The modules of the crate whose root file is `root`. Indexes identify them, and the root is 0.
pub fn read_crate(root: &Path, read: ReadFile) -> Vec<Module> {
    let mut reader = CrateReader { modules: vec![Module { file: root.into(), ..Module::default() }], read };
    let source = read(root).unwrap_or_default();
    reader.read_module(0, &tokenize(&source), root.parent().unwrap_or(root));
    reader.modules
}

struct CrateReader<'a> {
    modules: Vec<Module>,
    read: ReadFile<'a>,
}

impl CrateReader<'_> {
    /// Reads the body of the module `id`, whose children have their files in `folder`.
    fn read_module(&mut self, id: usize, mut rest: &[Token], folder: &Path) {
        // For each open bracket, whether it is the body of an enum, in which a name is a variant.
        let mut brackets = Vec::new();
        let mut previous = Punctuation(';');
        let mut public = false;
        let mut in_enum = false;
        let mut explicit_file = None;
        while let Some(&first) = rest.first() {
            let length = match rest {
                [Punctuation('#'), Punctuation('['), attribute @ ..] => {
                    let length = 1 + group_length(&rest[1..]);
                    if let [Word("path"), Punctuation('='), Text(file), ..] = attribute {
                        explicit_file = Some(self.modules[id].file.with_file_name(file));
                    }
                    length + if is_test_only(&rest[2..length]) { item_length(&rest[length..]) } else { 0 }
                }
                [Word("pub"), Punctuation('('), Word("crate" | "super" | "in"), ..] => 1 + group_length(&rest[1..]),
                [Word("use"), Word(_) | Separator | Punctuation('{'), ..] => {
                    let length = rest.iter().position(|token| *token == Punctuation(';')).unwrap_or(rest.len());
                    self.read_use(id, &rest[1..length], previous == Word("pub"));
                    length
                }
                [Word("mod"), Word(name), Punctuation(';'), ..] => {
                    self.read_file_module(id, &folder.join(name), explicit_file.take());
                    3
                }
                [Word("mod"), Word(name), Punctuation('{'), ..] => {
                    let length = 2 + group_length(&rest[2..]);
                    let child = self.add_child(id, name, self.modules[id].file.clone());
                    self.read_module(child, &rest[3..length - 1], &folder.join(name));
                    length
                }
                [Word("macro_rules"), Punctuation('!'), Word(name), ..] => {
                    self.bind(id, name, Binding { public: true, import: None });
                    3
                }
                [Word(keyword), Word(name), ..] if DEFINITIONS.contains(keyword) && previous != Punctuation('\'') => {
                    in_enum = *keyword == "enum";
                    if brackets.is_empty() {
                        self.bind(id, name, Binding { public, import: None });
                    }
                    if DEFINITIONS.contains(name) || previous == Punctuation('*') { 1 } else { 2 }
                }
                [Word(_), ..] if brackets.last() == Some(&true) || previous == Separator => 1,
                [Word(_), ..] => self.read_reference(id, rest, previous),
                [Punctuation(bracket @ ('{' | '(' | '[')), ..] => {
                    brackets.push(*bracket == '{' && std::mem::take(&mut in_enum));
                    1
                }
                [Punctuation('}' | ')' | ']'), ..] => {
                    brackets.pop();
                    1
                }
                _ => 1,
            };
            public = first == Word("pub") || (public && matches!(first, Word(word) if word != "mod"));
            (previous, rest) = (first, &rest[length.min(rest.len())..]);
        }
    }

    /// Reads the module whose own children are in `folder`. A generated file is absent, and so is its module.
    fn read_file_module(&mut self, parent: usize, folder: &Path, explicit_file: Option<PathBuf>) {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let mut files = explicit_file.into_iter().chain([folder.with_extension("rs"), folder.join("mod.rs")]);
        if let Some((source, file)) = files.find_map(|file| Some(((self.read)(&file)?, file))) {
            let child = self.add_child(parent, &name, file);
            self.read_module(child, &tokenize(&source), folder);
        }
    }

    fn add_child(&mut self, parent: usize, name: &str, file: PathBuf) -> usize {
        let child = self.modules.len();
        self.modules.push(Module { file, parent: Some(parent), ..Module::default() });
        self.modules[parent].children.insert(name.into(), child);
        child
    }

    fn bind(&mut self, id: usize, name: &str, binding: Binding) {
        self.modules[id].bindings.entry(name.into()).or_default().push(binding);
    }

    /// Reads the tokens between `use` and `;`.
    fn read_use(&mut self, id: usize, tree: &[Token], public: bool) {
        let mut path = ItemPath::new();
        let mut prefixes = vec![0];
        let mut alias = None;
        let mut tokens = tree.iter().chain(&[Punctuation(',')]);
        while let Some(token) = tokens.next() {
            match token {
                Word("as") => alias = tokens.next(),
                Word(segment) => path.push(segment.to_string()),
                Punctuation('*') => path.push("*".into()),
                Punctuation('{') => prefixes.push(path.len()),
                Punctuation(end @ (',' | '}')) => {
                    let prefix = prefixes.last().copied().unwrap_or_default();
                    if path.len() > prefix {
                        self.add_import(id, path.clone(), alias.take(), public);
                    }
                    prefixes.truncate(prefixes.len() - usize::from(*end == '}'));
                    path.truncate(prefixes.last().copied().unwrap_or_default());
                }
                _ => {}
            }
        }
    }

    fn add_import(&mut self, id: usize, mut path: ItemPath, alias: Option<&Token>, public: bool) {
        path.pop_if(|last| last == "self");
        let glob = path.pop_if(|last| last == "*");
        if !public && glob.is_none() {
            self.modules[id].references.push(path.clone());
        }
        let name = match alias {
            Some(Word(alias)) => alias.to_string(),
            _ => glob.or(path.last().cloned()).unwrap_or_default(),
        };
        self.bind(id, &name, Binding { public, import: Some(path) });
    }

    /// Records the path at the start of `tokens`, and returns its length. A single lowercase word that is not called
    /// is taken for a variable.
    fn read_reference(&mut self, id: usize, tokens: &[Token], previous: Token) -> usize {
        let mut path = ItemPath::new();
        let mut length = 0;
        while let Some(Word(segment)) = tokens.get(length) {
            path.push(segment.to_string());
            length += 1;
            if !matches!(tokens[length..], [Separator, Word(_), ..]) {
                break;
            }
            length += 1;
        }
        let called = matches!(tokens.get(length), Some(Punctuation('(' | '!') | Separator));
        if path.len() > 1 || path[0].starts_with(char::is_uppercase) || (called && previous != Punctuation('.')) {
            self.modules[id].references.push(path);
        }
        length
    }
}

/// Whether an attribute is a `cfg` that only holds in tests.
fn is_test_only(attribute: &[Token]) -> bool {
    let [Word("cfg"), Punctuation('('), condition @ ..] = attribute else { return false };
    let mut features = condition.iter().filter_map(|token| if let Text(name) = token { Some(name) } else { None });
    match condition {
        [Word("test"), ..] | [Word("all"), _, Word("test"), ..] => true,
        [Word("any"), ..] if !condition.contains(&Word("test")) => false,
        [Word("any" | "feature"), ..] => features.all(|name| TEST_FEATURES.contains(name)),
        _ => false,
    }
}

/// Tokens from the opening bracket at the start of `tokens` to its closing bracket, both included.
fn group_length(tokens: &[Token]) -> usize {
    let mut depth = 0;
    let closing = tokens.iter().position(|token| {
        depth += i32::from(matches!(token, Punctuation('{' | '(' | '[')));
        depth -= i32::from(matches!(token, Punctuation('}' | ')' | ']')));
        depth == 0
    });
    closing.map_or(tokens.len(), |at| at + 1)
}

/// Tokens of the item, statement or field at the start of `tokens`.
fn item_length(tokens: &[Token]) -> usize {
    let mut length = 0;
    let mut is_field = true;
    while let Some(token) = tokens.get(length) {
        match token {
            Punctuation('{') => return length + group_length(&tokens[length..]),
            Punctuation('(' | '[') => length += group_length(&tokens[length..]) - 1,
            Punctuation(';' | '}' | ')') => break,
            Punctuation(',') if is_field => break,
            Word(word) if *word == "impl" || DEFINITIONS.contains(word) => is_field = false,
            _ => {}
        }
        length += 1;
    }
    length
}
