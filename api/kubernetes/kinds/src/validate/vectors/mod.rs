//! Compares defaults, strategies, validation and warnings with what Kubernetes' own code returned for the same writes.
//!
//! `tests/upstream/vectors/README.md` describes the recordings, the lists of known differences and the variables.

mod compare;
mod recording;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use crate::features::FeatureGates;
use compare::{Aspect, Difference};

/// The reason that a rewritten list gives to its new entries.
const NO_REASON: &str = "# no reason";
/// Groups of unexpected differences that are printed for one file.
const SHOWN: usize = 30;

/// The results of one recording.
#[derive(Default)]
struct Comparison {
    count: usize,
    /// By the line that a list of known differences has for them.
    differences: BTreeMap<String, Difference>,
    kinds: BTreeSet<String>,
}

impl Comparison {
    /// Runs the vectors of those kinds of a recording that are `wanted`.
    fn run(path: &Path, wanted: impl Fn(&str) -> bool) -> Comparison {
        let mut comparison = Comparison::default();
        recording::read(path, wanted, |base, vector| {
            comparison.count += 1;
            if vector.path.is_empty() {
                comparison.kinds.insert(base.kind().to_owned());
            }
            let found = base.gates().sync_scope(|| write::run(base, vector.input(base)));
            if let Some(difference) = compare::outcomes(&vector.outcome(base), &found) {
                comparison.differences.insert(format!("{} {}", difference.aspect, vector.name(base)), difference);
            }
        });
        comparison
    }

    fn differing(&self, aspect: Aspect) -> usize {
        self.differences.values().filter(|difference| difference.aspect == aspect).count()
    }
}

/// The reason of each entry of a list of known differences.
fn read_known(path: &Path) -> BTreeMap<String, String> {
    let mut known = BTreeMap::new();
    let mut reason = NO_REASON;
    let text = std::fs::read_to_string(path).unwrap_or_default();
    for line in text.lines().filter(|line| !line.is_empty()) {
        if line.starts_with('#') {
            reason = line;
        } else {
            known.insert(line.to_owned(), reason.to_owned());
        }
    }
    known
}

fn write_known(path: &Path, known: &BTreeMap<String, String>) {
    let mut by_reason = BTreeMap::<&str, String>::new();
    for (entry, reason) in known {
        let _ = writeln!(by_reason.entry(reason).or_default(), "{entry}");
    }
    let sections: Vec<String> = by_reason.iter().map(|(reason, entries)| format!("{reason}\n{entries}")).collect();
    if sections.is_empty() {
        let _ = std::fs::remove_file(path);
    } else {
        std::fs::write(path, sections.join("\n")).unwrap();
    }
}

/// Prints one example of each cause, the most frequent first.
fn print_grouped<'a>(differences: impl Iterator<Item = (&'a String, &'a Difference)>, most: usize) {
    let mut groups = BTreeMap::<String, Vec<_>>::new();
    for (entry, difference) in differences {
        groups.entry(difference.cause()).or_default().push((entry, difference));
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
    for group in groups.iter().take(most) {
        println!("{:5} x {}\n{}", group.len(), group[0].0, group[0].1);
    }
}

/// Compares one recording with its list of known differences. Returns the number of entries that are wrong.
fn check(path: &Path, comparison: &Comparison) -> usize {
    let mut known = read_known(path);
    let has_run = |entry: &str| entry.split(' ').nth(1).is_some_and(|kind| comparison.kinds.contains(kind));
    let is_stale = |entry: &String| has_run(entry) && !comparison.differences.contains_key(entry);
    let is_new = |entry: &String| known.get(entry).is_none_or(|reason| reason == NO_REASON);
    let shown = std::env::var("KELSON_VECTORS_SHOW").ok().map(|count| count.parse().unwrap());
    let printed = comparison.differences.iter().filter(|(entry, _)| shown.is_some() || is_new(entry));
    print_grouped(printed, shown.unwrap_or(SHOWN));
    let new = comparison.differences.keys().filter(|entry| is_new(entry)).count();
    if std::env::var_os("KELSON_VECTORS_WRITE").is_some() {
        known.retain(|entry, _| !is_stale(entry));
        for entry in comparison.differences.keys() {
            known.entry(entry.clone()).or_insert_with(|| NO_REASON.to_owned());
        }
        write_known(path, &known);
    }
    let stale: Vec<&String> = known.keys().filter(|entry| is_stale(entry)).collect();
    for entry in stale.iter().take(SHOWN) {
        println!("listed, but does not occur: {entry}");
    }
    new + stale.len()
}

/// Declares a test for each minor version that has recordings.
macro_rules! versions {
    ($($name:ident $minor:literal),+) => {$(
        #[test]
        fn $name() {
            FeatureGates::new($minor, &[].into()).unwrap().sync_scope(compare_recordings);
        }
    )+};
}

versions!(validation_vectors_of_1_36 36, validation_vectors_of_1_37 37);

fn compare_recordings() {
    // Cargo runs tests in the folder of their crate.
    let directory = PathBuf::from(format!("testdata/vectors/1.{}", crate::versions::current()));
    let files: BTreeSet<PathBuf> = directory.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    let only = std::env::var("KELSON_VECTORS").ok();
    let is_selected = |name: &str| only.as_ref().is_none_or(|only| only.split(',').any(|one| one == name));
    let has_kinds = only.as_ref().is_some_and(|only| only.contains(char::is_uppercase));
    let mut count = 0;
    let mut differing = 0;
    let mut wrong = 0;
    for path in &files {
        let name = path.file_name().unwrap().to_str().unwrap().strip_suffix(".jsonl.gz");
        let Some(name) = name.filter(|name| has_kinds || is_selected(name)) else { continue };
        let comparison = Comparison::run(path, |kind| is_selected(name) || is_selected(kind));
        if comparison.count > 0 {
            let aspects = Aspect::ALL.map(|aspect| format!("{aspect} {}", comparison.differing(aspect)));
            println!("== {name}: {} vectors; differences: {}", comparison.count, aspects.join(", "));
        }
        wrong += check(&directory.join(format!("{name}.txt")), &comparison);
        count += comparison.count;
        differing += comparison.differences.len();
    }
    println!("{} of {count} vectors agree", count - differing);
    assert!(count > 0, "no vector is selected");
    assert_eq!(wrong, 0, "differences without a reason, or listed vectors that agree");
}
