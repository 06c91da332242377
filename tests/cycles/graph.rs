//! Resolves paths to the files that define their items, and finds the cycles among the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use super::modules::Module;

/// For each file, the other files that it uses, with the names of the items.
type Edges = BTreeMap<PathBuf, BTreeMap<PathBuf, BTreeSet<String>>>;

/// Files of which each reaches all others through imports, with the edges among them.
pub struct ImportCycle(Edges);

impl ImportCycle {
    pub fn files(&self) -> Vec<&Path> {
        self.0.keys().map(PathBuf::as_path).collect()
    }
}

impl fmt::Display for ImportCycle {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        writeln!(out, "a cycle of {} files", self.0.len())?;
        for (file, used) in &self.0 {
            writeln!(out, "  {}", file.display())?;
            for (other, names) in used {
                writeln!(out, "    -> {}: {}", other.display(), Vec::from_iter(names.iter().cloned()).join(", "))?;
            }
        }
        Ok(())
    }
}

/// The cycles of two or more files in one crate.
pub fn cycles(modules: &[Module]) -> Vec<ImportCycle> {
    let edges = edges(modules);
    let reached: BTreeMap<_, _> = edges.keys().map(|file| (file, reachable(&edges, file))).collect();
    let component = |file| {
        let returns = |other: &&PathBuf| reached.get(other).is_some_and(|files| files.contains(file));
        reached[file].iter().copied().filter(returns).collect::<BTreeSet<_>>()
    };
    let components: BTreeSet<_> = edges.keys().map(component).filter(|files| !files.is_empty()).collect();
    let cycle = |files: BTreeSet<&PathBuf>| {
        let mut inner = edges.clone();
        inner.retain(|file, _| files.contains(file));
        inner.values_mut().for_each(|used| used.retain(|file, _| files.contains(file)));
        ImportCycle(inner)
    };
    components.into_iter().map(cycle).collect()
}

fn reachable<'a>(edges: &'a Edges, start: &'a PathBuf) -> BTreeSet<&'a PathBuf> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(file) = pending.pop() {
        pending.extend(edges.get(file).into_iter().flat_map(BTreeMap::keys).filter(|next| reached.insert(*next)));
    }
    reached
}

fn edges(modules: &[Module]) -> Edges {
    let mut edges = Edges::new();
    for (id, module) in modules.iter().enumerate() {
        for path in BTreeSet::from_iter(&module.references) {
            let mut resolver = PathResolver { modules, active: Vec::new() };
            if let Some(Target::Item { module: owner, name }) = resolver.resolve(id, path, false)
                && modules[owner].file != module.file
            {
                let used = edges.entry(module.file.clone()).or_default();
                used.entry(modules[owner].file.clone()).or_default().insert(name.into());
            }
        }
    }
    edges
}

#[derive(Clone, Copy)]
enum Target<'a> {
    Module(usize),
    Item { module: usize, name: &'a str },
    OtherCrate,
}

struct PathResolver<'a> {
    modules: &'a [Module],
    /// Lookups in progress, by module and name. Globs can import each other.
    active: Vec<(usize, &'a str)>,
}

impl<'a> PathResolver<'a> {
    /// What `path` means in the module `from`. With `as_module`, a module wins over a function of the same name.
    fn resolve(&mut self, from: usize, path: &'a [String], as_module: bool) -> Option<Target<'a>> {
        let mut target = Target::Module(from);
        for (index, name) in path.iter().enumerate() {
            let Target::Module(module) = target else { break };
            target = match name.as_str() {
                "crate" => Target::Module(0),
                "self" => target,
                "super" => Target::Module(self.modules[module].parent?),
                name => match self.lookup(module, name, from, as_module || index + 1 < path.len()) {
                    Some(found) => found,
                    None if index == 0 => Target::OtherCrate,
                    None if self.has_foreign_glob(module) => Target::OtherCrate,
                    // A macro defines it.
                    None => Target::Item { module, name },
                },
            };
        }
        Some(target)
    }

    /// What `name` means in `module`, as far as the module `viewer` can see it.
    fn lookup(&mut self, module: usize, name: &'a str, viewer: usize, as_module: bool) -> Option<Target<'a>> {
        let child = self.modules[module].children.get(name).copied().map(Target::Module);
        if (as_module && child.is_some()) || self.active.contains(&(module, name)) {
            return child;
        }
        self.active.push((module, name));
        let named = self.visible(module, name, viewer).filter_map(|import| match import {
            Some(path) => self.resolve(module, path, as_module),
            None => Some(Target::Item { module, name }),
        });
        let named = named.min_by_key(|target| matches!(target, Target::Module(_)) != as_module);
        let found = named.or(child).or_else(|| {
            self.visible(module, "*", viewer).flatten().find_map(|glob| match self.resolve(module, glob, true)? {
                Target::Module(source) => self.lookup(source, name, module, as_module),
                _ => None,
            })
        });
        self.active.pop();
        found
    }

    /// The bindings of `name` in `module` that `viewer` can see: the path of an import, or None for a definition.
    fn visible(
        &self,
        module: usize,
        name: &str,
        viewer: usize,
    ) -> impl Iterator<Item = Option<&'a [String]>> + use<'a> {
        let modules = self.modules;
        let inside = std::iter::successors(Some(viewer), |id| modules[*id].parent).any(|id| id == module);
        let bindings = modules[module].bindings.get(name).into_iter().flatten();
        bindings.filter(move |binding| inside || binding.public).map(|binding| binding.import.as_deref())
    }

    fn has_foreign_glob(&mut self, module: usize) -> bool {
        if self.active.contains(&(module, "*")) {
            return false;
        }
        self.active.push((module, "*"));
        let mut globs = self.visible(module, "*", module).flatten();
        let found = globs.any(|glob| matches!(self.resolve(module, glob, true), Some(Target::OtherCrate)));
        self.active.pop();
        found
    }
}
