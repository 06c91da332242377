//! Matches the objects of a group by content with those of clean runs, and names the fields that differ.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Fields};
use super::names::Patterns;
use super::secrets::{HIDDEN, Secrets, digest};
use super::traces;
use super::view::{Identity, View};

/// Most characters that a finding shows of a value, and how many of them precede the first difference.
const MAX_SHOWN: usize = 80;
const CONTEXT: usize = 20;

/// Ends the path that has a digest of each unnamed element of a list, so that their fields stay together.
const ELEMENTS: &str = "[]";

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
    let differing = |actual: &Fields, expected: &Fields| {
        let values = |path: &str| [actual.get(path), expected.get(path)];
        let is_excused = |path: &str| run.run.gap.is_of_spec() && traces::is_trace(&identity.name, path, values(path));
        Vec::from_iter(
            fields::differing(actual, expected).into_iter().filter(|path| !is_excused(path)).map(String::from),
        )
    };
    let matched =
        candidates.map(|(view, objects)| (view, mismatches(&actual, &variation.remove_from(objects), &differing)));
    let Some((reference, paths)) = matched.min_by_key(|(_, paths)| paths.len()) else { return BTreeMap::new() };

    // The elements of a list differ whenever one of their fields does.
    let is_implied = |path: &str| {
        path.strip_suffix(ELEMENTS)
            .is_some_and(|list| paths.keys().any(|other| other != path && other.starts_with(list)))
    };
    let described = paths.iter().filter(|(path, _)| !is_implied(path)).map(|(path, (actual, expected))| {
        let actual = shown(identity, run, *actual, path, secrets);
        let expected = shown(identity, reference, *expected, path, secrets);
        let path = secrets.redact(path);
        let description = describe(&path, actual.as_deref(), expected.as_deref());
        (path, description)
    });
    described.collect()
}

/// The paths whose values differ between clean runs.
pub(super) fn varying_paths(identity: &Identity, clean: &[View]) -> Vec<String> {
    let runs = Vec::from_iter(clean.iter().map(|view| contents(identity, view)));
    if runs.windows(2).all(|pair| pair[0] == pair[1]) {
        return Vec::new();
    }
    Variation::learn(&runs).paths.into_keys().filter(|path| !path.ends_with(ELEMENTS)).collect()
}

fn contents(identity: &Identity, view: &View) -> Vec<Fields> {
    view.group(identity).live.iter().map(|(_, fields)| content(fields, view)).collect()
}

/// The fields without generated names and the order of lists.
fn content(fields: &Fields, view: &View) -> Fields {
    let mut content = Fields::new();
    let mut elements: BTreeMap<&str, u64> = BTreeMap::new();
    for (path, values) in fields {
        let shared = shared_path(path, view);
        let values = Vec::from_iter(values.iter().map(|value| view.mask_references(&with_sorted_keys(value))));
        for element in fields::elements(path) {
            // A sum does not depend on the order of its terms.
            let sum = elements.entry(element).or_default();
            let terms = values.iter().map(|value| digest(format!("{shared}={value}").as_bytes()));
            *sum = terms.fold(*sum, u64::wrapping_add);
        }
        content.entry(shared).or_default().extend(values);
    }

    for (element, sum) in elements {
        content.entry(shared_path(element, view) + ELEMENTS).or_default().push(sum.to_string());
    }
    content.values_mut().for_each(|values| values.sort_unstable());
    content
}

pub(super) fn shared_path(path: &str, view: &View) -> String {
    view.mask_references(&fields::without_positions(path))
}

fn with_sorted_keys(text: &str) -> String {
    let document = text.starts_with('{').then(|| serde_json::from_str::<serde_json::Value>(text).ok()).flatten();
    document.map_or_else(|| text.to_owned(), |document| document.to_string())
}

/// The lines of a field, and an empty line to say that it has any.
fn lines(values: Option<&Vec<String>>) -> BTreeSet<String> {
    values.into_iter().flatten().flat_map(|value| value.lines()).flat_map(|line| [line, ""]).map(String::from).collect()
}

/// How a group differs between clean runs.
struct Variation {
    /// The paths whose values vary, each with the [`lines`] that every object has there.
    paths: BTreeMap<String, BTreeSet<String>>,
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
                let common =
                    variants.iter().flatten().map(|values| lines(*values)).reduce(|left, right| &left & &right);
                paths.insert(path.clone(), common.unwrap_or_default());
            }
        }
        Variation { paths, keys: Patterns::learn(&all_paths) }
    }

    /// A field that varies keeps its constant lines, so that their absence is a difference.
    fn remove_from(&self, objects: &[Fields]) -> Vec<Fields> {
        let stable = |(path, values): (&String, &Vec<String>)| match self.paths.get(path) {
            Some(common) => (!common.is_empty()).then(|| (path.clone(), Vec::from_iter(common & &lines(Some(values))))),
            None => self.keys.random_words(path).is_empty().then(|| (path.clone(), values.clone())),
        };
        objects.iter().map(|fields| fields.iter().filter_map(stable).collect()).collect()
    }
}

/// Pairs equal objects, and then each other one with the closest. Yields the indices of a pair for each differing path.
fn mismatches(
    actual: &[Fields],
    expected: &[Fields],
    differing: &dyn Fn(&Fields, &Fields) -> Vec<String>,
) -> BTreeMap<String, (usize, usize)> {
    let mut free = BTreeSet::from_iter(0..expected.len());
    let mut unequal = Vec::from_iter(0..actual.len());
    unequal.retain(|index| {
        let equal = free.iter().copied().find(|other| expected[*other] == actual[*index]);
        !equal.is_some_and(|other| free.remove(&other))
    });

    let mut found = BTreeMap::new();
    for index in unequal {
        let candidates = free.iter().map(|other| (*other, differing(&actual[index], &expected[*other])));
        if let Some((other, paths)) = candidates.min_by_key(|(_, paths)| paths.len()) {
            free.remove(&other);
            found.extend(paths.into_iter().map(|path| (path, (index, other))));
        }
    }
    found
}

/// A value with its real names, in which the copy of a Secret can still be recognized.
fn shown(identity: &Identity, view: &View, index: usize, path: &str, secrets: &Secrets) -> Option<String> {
    let (_, fields) = view.group(identity).live[index];
    let at_path = fields.iter().filter(|(other, _)| shared_path(other, view) == path);
    let values = Vec::from_iter(at_path.flat_map(|(_, values)| values).map(String::as_str));
    if values.is_empty() {
        return None;
    }
    Some(if fields::is_secret(&identity.name, path) { HIDDEN.to_owned() } else { secrets.redact(&values.join(", ")) })
}

fn describe(path: &str, actual: Option<&str>, expected: Option<&str>) -> String {
    if let Some(list) = path.strip_suffix(ELEMENTS) {
        return format!("the elements of {list} combine their values otherwise than in clean runs");
    }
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
