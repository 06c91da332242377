//! Compares random values by their relations: whether a step keeps them, and which other fields contain them.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::difference::shared_path;
use super::fields::{self, DELETION, Fields};
use super::finding::FindingKind;
use super::mask::mask;
use super::names::{ObjectName, is_separator, words};
use super::observation::{Checkpoint, Gap, Observation, Place, TrackedValue};
use super::secrets::digest;
use super::view::{Identity, View};

/// Shortest value that is looked for in other fields, in bytes. Shorter ones occur by chance.
const MIN_COPY: usize = 8;
/// Shortest word of a generated name that marks a value as a reference to an object.
const MIN_REFERENCE: usize = 5;
/// Parts of the keys of certificates, which many operators make anew at each start.
const CERTIFICATE_KEYS: [&str; 4] = [".crt", ".key", ".pem", "cert"];

/// A field under names that are equal in all runs.
type Field = (Identity, String);

/// A relation that holds in all clean runs, and not in the judged one.
pub(super) struct BrokenRelation {
    pub kind: FindingKind,
    pub path: String,
    /// Follows the object's name in the message.
    pub predicate: String,
}

/// The values of existing objects that may be random. `objects` has the index of each one's lifetime, and no masks.
pub(super) fn track(objects: &[(usize, &Fields)], run: &Observation) -> Vec<TrackedValue> {
    let existing = objects.iter().filter(|(_, fields)| !fields.contains_key(DELETION));
    let place = |lifetime: usize, path: &str| (lifetime, mask(&fields::without_positions(path), &run.nodes));

    let mut tracked: BTreeMap<&str, TrackedValue> = BTreeMap::new();
    for (lifetime, fields) in existing.clone() {
        for (path, value) in values_of(fields) {
            let is_allocated = is_allocated(&run.lifetimes[*lifetime].name, fields, path);
            let found = if is_allocated { Some(digest(value.as_bytes())) } else { chosen_digest(path, value, run) };
            let Some(digest) = found else { continue };
            let new = TrackedValue { digest, is_allocated, sources: Vec::new(), copies: Vec::new() };
            tracked.entry(value).or_insert(new).sources.push(place(*lifetime, path));
        }
    }

    let index = Index::new(tracked.keys().copied());
    for (lifetime, fields) in existing {
        // A pod that has ended keeps its address, which another one can get.
        let is_pod = run.lifetimes[*lifetime].name.is_core("Pod");
        for (path, text) in values_of(fields).filter(|(path, _)| !is_pod || !path.starts_with("status.")) {
            for value in index.find(text) {
                tracked.entry(value).and_modify(|value| value.copies.push(place(*lifetime, path)));
            }
        }
    }
    tracked.into_values().filter(|value| !value.is_allocated || value.copies != value.sources).collect()
}

fn values_of(fields: &Fields) -> impl Iterator<Item = (&str, &str)> {
    fields.iter().flat_map(|(path, values)| values.iter().map(move |value| (path.as_str(), value.as_str())))
}

fn is_allocated(object: &ObjectName, fields: &Fields, path: &str) -> bool {
    match path {
        "metadata.uid" => true,
        "spec.clusterIP" => object.is_core("Service"),
        "status.podIP" => {
            fields::first(fields, "status.phase") == Some("Running") && !fields.contains_key("spec.hostNetwork")
        }
        _ => false,
    }
}

/// The digest of a value that an operator may have drawn. Times and addresses within data do not count.
fn chosen_digest(path: &str, value: &str, run: &Observation) -> Option<u64> {
    let is_data = path.starts_with("data.") && !value.is_empty();
    let is_token = || {
        value.len() >= MIN_COPY
            && !path.starts_with("metadata.")
            && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=_-".contains(&byte))
    };
    let is_name = || words(value).any(|word| word.len() >= MIN_REFERENCE && run.generated.contains(word));
    if !(is_data || is_token()) || is_name() {
        return None;
    }

    let masked = mask(value, &run.nodes);
    let counted = if masked == "<uid>" { value } else { &masked };
    (is_data || masked == value).then(|| digest(counted.as_bytes()))
}

/// Finds values in texts, as whole words, in time proportional to the text.
struct Index<'a>(HashMap<&'a [u8], Vec<&'a str>>);

impl<'a> Index<'a> {
    fn new(values: impl Iterator<Item = &'a str>) -> Index<'a> {
        let mut by_start: HashMap<&[u8], Vec<&str>> = HashMap::new();
        for value in values {
            if let Some(start) = value.trim_start_matches(is_separator).as_bytes().get(..MIN_COPY) {
                by_start.entry(start).or_default().push(value);
            }
        }
        Index(by_start)
    }

    fn find(&self, text: &str) -> BTreeSet<&'a str> {
        let bytes = text.as_bytes();
        let is_in_word = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphanumeric);
        let mut found = BTreeSet::new();
        for (at, start) in bytes.windows(MIN_COPY).enumerate() {
            if !is_in_word(at) || at > 0 && is_in_word(at - 1) {
                continue;
            }
            found.extend(self.0.get(start).into_iter().flatten().copied().filter(|value| {
                let trimmed = value.trim_matches(is_separator).as_bytes();
                bytes[at..].starts_with(trimmed) && !is_in_word(at + trimmed.len())
            }));
        }
        found
    }
}

/// The digests in each field at one checkpoint.
#[derive(Default)]
struct Digests {
    sources: BTreeMap<Field, BTreeSet<u64>>,
    copies: BTreeMap<Field, BTreeSet<u64>>,
    allocated: BTreeSet<u64>,
}

impl Digests {
    fn at(view: &View, checkpoint: Option<&Checkpoint>) -> Digests {
        let mut identities = BTreeMap::new();
        let mut field = |(lifetime, path): &Place| {
            let identity = identities.entry(*lifetime).or_insert_with(|| view.identity(&view.run.lifetimes[*lifetime]));
            (Identity::clone(identity), view.mask_references(path))
        };

        let mut digests = Digests::default();
        for value in checkpoint.into_iter().flat_map(|checkpoint| &checkpoint.values) {
            for place in &value.sources {
                digests.sources.entry(field(place)).or_default().insert(value.digest);
            }
            for place in &value.copies {
                digests.copies.entry(field(place)).or_default().insert(value.digest);
            }
            digests.allocated.extend(value.is_allocated.then_some(value.digest));
        }
        digests
    }

    fn is_copy(&self, copy: &Field, source: &Field) -> bool {
        self.copies.get(copy).zip(self.sources.get(source)).is_some_and(|(copy, source)| !copy.is_disjoint(source))
    }

    /// `None` unless the field has a value at both checkpoints.
    fn has_kept(&self, earlier: &Digests, field: &Field) -> Option<bool> {
        Some(self.sources.get(field)? == earlier.sources.get(field)?)
    }
}

/// The first broken relation of each object.
pub(super) fn broken(run: &View, clean: &[View]) -> BTreeMap<Identity, BrokenRelation> {
    let mut broken = BTreeMap::new();
    // One run cannot show which values are random.
    if clean.len() < 2 {
        return broken;
    }
    let actual = Digests::at(run, Some(run.checkpoint));
    let actual_before = Digests::at(run, run.previous);
    let expected = Vec::from_iter(clean.iter().map(|view| Digests::at(view, Some(view.checkpoint))));
    let expected_before = Vec::from_iter(clean.iter().map(|view| Digests::at(view, view.previous)));
    let at_start = Digests::at(&clean[0], clean[0].run.checkpoints.first().filter(|_| clean[0].run.has_start));

    let mut add = |(identity, path): &Field, kind: FindingKind, predicate: String| {
        broken.entry(identity.clone()).or_insert(BrokenRelation { kind, path: path.clone(), predicate });
    };
    for (source, digests) in &expected[0].sources {
        let is_allocated = !digests.is_disjoint(&expected[0].allocated);
        if !is_allocated && !is_random(source, &expected) {
            continue;
        }

        let (identity, path) = source;
        let is_of_process = at_start.sources.contains_key(source) && may_belong_to_process(source);
        if !is_allocated && !is_of_process && !path.starts_with("status.") {
            let kept = BTreeSet::from_iter(
                expected.iter().zip(&expected_before).map(|(now, before)| now.has_kept(before, source)),
            );
            let always = kept.first().copied().flatten().filter(|_| kept.len() == 1);
            match always.zip(actual.has_kept(&actual_before, source)) {
                Some((true, false)) => {
                    let predicate = format!("has a new random value in {path}; clean runs keep the earlier one");
                    add(source, FindingKind::RegeneratedValue, predicate);
                }
                Some((false, true)) if run.run.gap == Gap::None => {
                    let predicate = format!("keeps its random value in {path}; clean runs choose a new one");
                    add(source, FindingKind::OutdatedValue, predicate);
                }
                _ => {}
            }
        }

        let copies = expected[0].copies.iter().filter(|(copy, held)| !held.is_disjoint(digests) && *copy != source);
        for (copy, _) in copies {
            let is_broken = !actual.is_copy(copy, source) && expected.iter().all(|run| run.is_copy(copy, source));
            if is_broken && has_field(run, copy) && has_field(run, source) {
                let predicate =
                    format!("lacks the {path} of {} in {}; clean runs have it there", identity.name, copy.1);
                add(copy, FindingKind::OutdatedValue, predicate);
            }
        }
    }
    broken
}

/// Whether each clean run has other values in the field.
fn is_random(field: &Field, clean: &[Digests]) -> bool {
    let mut seen = BTreeSet::new();
    clean.iter().all(|run| run.sources.get(field).is_some_and(|digests| digests.iter().all(|one| seen.insert(*one))))
}

/// Whether a value from the operator's start may end with its process. A password must not.
fn may_belong_to_process((identity, path): &Field) -> bool {
    !identity.name.is_core("Secret") || CERTIFICATE_KEYS.iter().any(|part| path.contains(part))
}

/// Whether an object that the run has changed has the field. Its absence is a difference of its own.
fn has_field(view: &View, (identity, path): &Field) -> bool {
    view.group(identity).live.iter().any(|(lifetime, fields)| {
        let is_changed = view.run.lifetimes.iter().any(|own| std::ptr::eq(own, *lifetime));
        is_changed && fields.keys().any(|other| shared_path(other, view) == *path)
    })
}
