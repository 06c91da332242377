//! Compares results with those that `tests/upstream/languages` has recorded from Go. The tests of several crates
//! include this file.

use std::collections::BTreeSet;
use std::io::Read;

use serde_json::Value;

/// Runs `outcome` on each case of a compressed file with one JSON object on each line, whose field `want` has Go's
/// result. `known` has the field `input` of each case that differs as a JSON string, below a comment with the reason.
///
/// # Panics
/// If another case differs, or a listed one does not.
pub fn compare(cases: &[u8], known: &str, input: &str, outcome: impl Fn(&Value) -> Value) {
    let mut text = String::new();
    flate2::read::GzDecoder::new(cases).read_to_string(&mut text).unwrap();
    let listed = known.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let listed: BTreeSet<String> = listed.map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut unused = listed.clone();
    let mut unexpected = Vec::new();
    for line in text.lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let name = case[input].as_str().unwrap();
        let found = outcome(&case);
        if found != case["want"] {
            unused.remove(name);
            if !listed.contains(name) {
                unexpected.push(format!("{}\n  Go:   {}\n  here: {found}", case[input], case["want"]));
            }
        }
    }
    let total = text.lines().count();
    assert!(total >= 500, "only {total} cases");
    assert!(unexpected.is_empty(), "{} of {total} differ:\n{}", unexpected.len(), unexpected.join("\n"));
    assert!(unused.is_empty(), "listed, but the same as in Go: {unused:?}");
}
