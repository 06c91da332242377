//! Matches the objects of a group by content with those of clean runs, and names the fields that differ.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Fields};
use super::names::Patterns;
use super::secrets::{HIDDEN, Secrets};
use super::view::{Identity, View};

/// Most characters that a finding shows of a value, and how many of them precede the first difference.
const MAX_SHOWN: usize = 80;
const CONTEXT: usize = 20;

/// A description for each path that differs. Empty if the group equals that of any clean run.
pub(super) fn compare(identity: &Identity, run: &View, clean: &[View], secrets: &Secrets) -> BTreeMap<String, String> {
    let count = run.group(identity).live.len();
    let references = Vec::from_iter(clean.iter().filter(|view| view.group(identity).live.len() == count));
    // One run of several cannot show which of its fields vary.
    if references.is_empty() || references.len() < clean.len().min(2) {
        return BTreeMap::new();
    }

    let actual = contents(identity, run);
    let mut expected = Vec::new();
    for view in &references {
        expected.push(contents(identity, view));
        if expected.last() == Some(&actual) {
            return BTreeMap::new();
        }
    }

    let variation = Variation::learn(&expected);
    let actual = variation.remove_from(&actual);
    let candidates = references.iter().zip(&expected);
    let matched = candidates.map(|(view, objects)| (view, mismatches(&actual, &variation.remove_from(objects))));
    let Some((reference, paths)) = matched.min_by_key(|(_, paths)| paths.len()) else { return BTreeMap::new() };

    let described = paths.into_iter().map(|(path, (actual, expected))| {
        let actual = shown(identity, run, actual, &path, secrets);
        let expected = shown(identity, reference, expected, &path, secrets);
        let description = describe(&path, actual.as_deref(), expected.as_deref());
        (path, description)
    });
    described.collect()
}

/// The fields of each object, without generated names and the order of lists.
fn contents(identity: &Identity, view: &View) -> Vec<Fields> {
    let masked = view.group(identity).live.iter().map(|(_, fields)| {
        let mut masked = Fields::new();
        for (path, values) in *fields {
            let merged = masked.entry(view.mask_references(path)).or_default();
            merged.extend(values.iter().map(|value| view.mask_references(value)));
            merged.sort_unstable();
        }
        masked
    });
    masked.collect()
}

/// How a group differs between clean runs.
struct Variation {
    /// The paths whose values vary, and whether every object has them.
    paths: BTreeMap<String, bool>,
    /// Paths with random keys.
    keys: Patterns,
}

impl Variation {
    fn learn(runs: &[Vec<Fields>]) -> Variation {
        let paths_of = |objects: &Vec<Fields>| Vec::from_iter(objects.iter().flat_map(Fields::keys).cloned());
        let all_paths = Vec::from_iter(runs.iter().map(paths_of));

        let mut paths = BTreeMap::new();
        for path in BTreeSet::from_iter(all_paths.iter().flatten()) {
            let variants = BTreeSet::from_iter(runs.iter().map(|objects| {
                let mut values = Vec::from_iter(objects.iter().map(|fields| fields.get(path)));
                values.sort_unstable();
                values
            }));
            if variants.len() > 1 {
                paths.insert(path.clone(), variants.iter().flatten().all(Option::is_some));
            }
        }
        Variation { paths, keys: Patterns::learn(&all_paths) }
    }

    /// A field that is always present keeps its path, so that its absence is a difference.
    fn remove_from(&self, objects: &[Fields]) -> Vec<Fields> {
        let stable = |(path, values): (&String, &Vec<String>)| match self.paths.get(path) {
            Some(is_always_present) => is_always_present.then(|| (path.clone(), Vec::new())),
            None => self.keys.random_words(path).is_empty().then(|| (path.clone(), values.clone())),
        };
        objects.iter().map(|fields| fields.iter().filter_map(stable).collect()).collect()
    }
}

/// Pairs equal objects, and then each other one with the closest. Yields the indices of a pair for each differing path.
fn mismatches(actual: &[Fields], expected: &[Fields]) -> BTreeMap<String, (usize, usize)> {
    let mut free = BTreeSet::from_iter(0..expected.len());
    let mut unequal = Vec::from_iter(0..actual.len());
    unequal.retain(|index| {
        let equal = free.iter().copied().find(|other| expected[*other] == actual[*index]);
        !equal.is_some_and(|other| free.remove(&other))
    });

    let mut found = BTreeMap::new();
    for index in unequal {
        let candidates = free.iter().map(|other| (*other, fields::differing(&actual[index], &expected[*other])));
        if let Some((other, paths)) = candidates.min_by_key(|(_, paths)| paths.len()) {
            free.remove(&other);
            found.extend(paths.into_iter().map(|path| (path.to_owned(), (index, other))));
        }
    }
    found
}

/// A value with its real names, in which the copy of a Secret can still be recognized.
fn shown(identity: &Identity, view: &View, index: usize, path: &str, secrets: &Secrets) -> Option<String> {
    let (_, fields) = view.group(identity).live[index];
    let at_path = fields.iter().filter(|(other, _)| view.mask_references(other) == path);
    let values = Vec::from_iter(at_path.flat_map(|(_, values)| values).map(String::as_str));
    if values.is_empty() {
        return None;
    }
    Some(if fields::is_secret(&identity.name, path) { HIDDEN.to_owned() } else { secrets.redact(&values.join(", ")) })
}

fn describe(path: &str, actual: Option<&str>, expected: Option<&str>) -> String {
    if actual == expected {
        return format!("{path} has another secret value than in clean runs");
    }

    let pairs = actual.unwrap_or_default().chars().zip(expected.unwrap_or_default().chars());
    let common = pairs.take_while(|(left, right)| left == right).count();
    let excerpt = |value: Option<&str>| {
        let Some(value) = value else { return "absent".to_owned() };
        let length = value.chars().count();
        let start = if length > MAX_SHOWN { common.saturating_sub(CONTEXT) } else { 0 };
        let part: String = value.chars().skip(start).take(MAX_SHOWN).collect();
        let before = if start > 0 { "…" } else { "" };
        let after = if start + MAX_SHOWN < length { "…" } else { "" };
        format!("{before}{part:?}{after}")
    };
    format!("{path} is {}, in clean runs {}", excerpt(actual), excerpt(expected))
}
