//! Names of objects, and the random words in them. A word is a run of letters and digits.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kelson_objects::meta::ObjectMeta;
use serde::{Deserialize, Serialize};

/// Labels whose value ends with the hash of a pod template.
pub(super) const HASH_LABELS: [&str; 3] =
    ["pod-template-hash", "controller-revision-hash", "controller.kubernetes.io/hash"];

/// Fewest digits of a hexadecimal word that counts as a hash or a time. The suffix of a CronJob's Jobs has as many.
const MIN_HASH: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ObjectName {
    pub kind: String,
    pub group: String,
    pub namespace: String,
    pub name: String,
}

impl ObjectName {
    pub fn is_core(&self, kind: &str) -> bool {
        self.group.is_empty() && self.kind == kind
    }

    pub fn without_group(&self) -> ObjectName {
        ObjectName { group: String::new(), ..self.clone() }
    }
}

/// Whether an API group belongs to a project other than Kubernetes.
pub(crate) fn is_custom_group(group: &str) -> bool {
    group.contains('.') && !group.ends_with(".k8s.io")
}

impl fmt::Display for ObjectName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.namespace.is_empty() { "" } else { "/" };
        write!(formatter, "{} {}{separator}{}", self.kind, self.namespace, self.name)
    }
}

pub(super) fn is_separator(letter: char) -> bool {
    !letter.is_ascii_alphanumeric()
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_separator).filter(|word| !word.is_empty())
}

/// Replaces the chosen words by `*`.
pub(super) fn star_words(text: &str, is_chosen: &dyn Fn(&str) -> bool) -> String {
    let mut starred = String::with_capacity(text.len());
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        starred.push_str(if !word.is_empty() && is_chosen(word) { "*" } else { word });
        starred.push_str(&piece[word.len()..]);
    }
    starred
}

/// Replaces ordinals by `*`.
pub(super) fn without_numbers(text: &str) -> String {
    star_words(text, &|word| word.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_hash(word: &str) -> bool {
    word.len() >= MIN_HASH && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A number may be a time, and the SHA-256 in the name of a VolumeAttachment covers its node.
pub(super) fn is_content_hash(word: &str) -> bool {
    is_hash(word) && word.len() < 64 && !word.bytes().all(|byte| byte.is_ascii_digit())
}

/// The words of an object's name that are known to be random or hashed.
pub(super) fn generated_words(metadata: &ObjectMeta) -> Vec<String> {
    let name = metadata.name();
    let mut found: Vec<&str> = words(name).filter(|word| is_hash(word)).collect();

    // The API server appends 5 characters. Pods of StatefulSets have a `generateName` too, but an ordinal after it.
    if !metadata.generate_name().is_empty() {
        found.extend(words(name).last().filter(|word| word.len() >= 5));
    }
    found.extend(HASH_LABELS.iter().filter_map(|label| words(metadata.labels().get(label)?).last()));
    found.into_iter().map(String::from).collect()
}

/// Shapes such as `backup-*` of the texts that have other words in each clean run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Patterns {
    /// Words that all runs have.
    common: BTreeSet<String>,
    shapes: BTreeSet<String>,
}

impl Patterns {
    /// Takes the texts of each run.
    pub fn learn(runs: &[Vec<String>]) -> Patterns {
        let vocabularies = runs.iter().map(|texts| BTreeSet::from_iter(texts.iter().flat_map(|text| words(text))));
        let common = vocabularies.reduce(|left, right| &left & &right).unwrap_or_default();
        let mut patterns = Patterns { common: common.into_iter().map(String::from).collect(), ..Patterns::default() };

        let mut examples: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for text in runs.iter().flatten() {
            examples.entry(patterns.shape(text)).or_default().insert(text);
        }

        // A text that some runs lack, and the others agree on, is not random.
        examples.retain(|_, texts| texts.len() > 1);
        patterns.shapes = examples.into_keys().collect();
        patterns
    }

    /// The text with `*` for each word that some clean run lacks.
    pub fn shape(&self, text: &str) -> String {
        star_words(text, &|word| !self.common.contains(word))
    }

    /// The random words of a text. It has none unless it has one of the shapes.
    pub fn random_words<'a>(&self, text: &'a str) -> Vec<&'a str> {
        if !self.shapes.contains(&self.shape(text)) {
            return Vec::new();
        }
        words(text).filter(|word| !self.common.contains(*word)).collect()
    }
}
