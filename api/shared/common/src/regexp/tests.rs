use serde_json::{Value, json};

use super::*;
use crate::recorded;

fn outcome(case: &Value) -> Value {
    let regexp = match Regexp::new(case["pattern"].as_str().unwrap()) {
        Ok(regexp) => regexp,
        Err(error) => return error.to_string().into(),
    };
    let matches = |text: &Value| {
        let text = text.as_str().unwrap();
        let all: Vec<_> = regexp.search(text, u64::MAX).collect();
        assert_eq!(regexp.is_match(text), !all.is_empty(), "{case}");
        json!(all.iter().flat_map(|found| [found.start, found.end]).collect::<Vec<_>>())
    };
    case["texts"].as_array().unwrap().iter().map(matches).collect()
}

#[test]
fn patterns_have_the_errors_and_matches_that_go_recorded() {
    let cases = include_bytes!("../../testdata/regexp.jsonl.gz");
    recorded::compare(cases, include_str!("../../testdata/regexp-differences.txt"), "pattern", outcome);
}

#[test]
fn depth_and_size_are_bounded() {
    let problem = |pattern: String| Regexp::new(&pattern).err().map(|error| error.problem);
    let nested = |open: &str, close: &str, count| format!("{}a{}", open.repeat(count), close.repeat(count));
    assert_eq!(problem(nested("(", ")", 999)), None);
    assert_eq!(problem(nested("(?:", ")*", 999)), None);
    assert_eq!(problem(nested("(?:", ")", 20_000)), None);
    assert_eq!(problem(nested("(", ")", 1000)), Some("expression nests too deeply"));
    assert_eq!(problem("a{1000}".repeat(3400)), Some("expression too large"));
    assert_eq!(problem(r"\pL".repeat(2000)), Some("expression too large"));
    assert_eq!(problem(format!("[{}]", r"\pL".repeat(2000))), Some("expression too large"));
    assert!(Regexp::new(r"^[\p{L}\p{N}]{1,1000}$").unwrap().memory() < 64 << 10);
}

#[test]
fn repeated_searches_end_at_their_limit() {
    let regexp = Regexp::new("a*b|a").unwrap();
    let text = "a".repeat(1000);
    let mut search = regexp.search(&text, 20_000);
    assert!(search.by_ref().count() < 20);
    assert!((20_001..20_100).contains(&search.steps()));
}
