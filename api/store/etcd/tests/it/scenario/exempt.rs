//! Intended differences from etcd: `tests/exemptions.txt` with a reason for each.
//!
//! ```text
//! # Reason.
//! request PATTERN
//! etcd PATTERN
//! ours PATTERN
//! ```
//!
//! In a pattern, `*` stands for any text. The lines of a response are joined with ` / `.

pub struct Exemption {
    pub reason: String,
    pub request: String,
    etcd: String,
    ours: String,
}

impl Exemption {
    /// Whether the exemption applies to the request.
    pub fn names(&self, request: &str) -> bool {
        matches(&self.request, request)
    }

    pub fn covers(&self, request: &str, etcd: &[String], ours: &[String]) -> bool {
        matches(&self.request, request)
            && matches(&self.etcd, &etcd.join(" / "))
            && matches(&self.ours, &ours.join(" / "))
    }
}

/// Returns all exemptions of the file.
pub fn all() -> Vec<Exemption> {
    read(&std::fs::read_to_string("tests/exemptions.txt").unwrap())
}

fn read(text: &str) -> Vec<Exemption> {
    let mut exemptions = Vec::new();
    for entry in text.split("\n\n").map(str::trim).filter(|entry| !entry.is_empty()) {
        let of = |name: &str| -> Vec<&str> {
            entry.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).collect()
        };
        let one = |name: &str| match of(name)[..] {
            [line] => line.to_owned(),
            _ => panic!("an exemption has one line that begins with {name:?}:\n{entry}"),
        };
        let reason = of("#").join(" ");
        assert!(!reason.is_empty(), "an exemption has a reason:\n{entry}");
        exemptions.push(Exemption { reason, request: one("request"), etcd: one("etcd"), ours: one("ours") });
    }
    exemptions
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    let Some(rest) = text.strip_prefix(head) else { return false };
    let mut cuts = (0..=rest.len()).filter(|cut| rest.is_char_boundary(*cut));
    cuts.any(|cut| matches(tail, &rest[cut..]))
}

#[test]
fn an_exemption_covers_its_patterns() {
    let text = "# Because\n# of that.\nrequest stream * by=*\netcd rev=*\nours ! Un*\n";
    let [exemption] = &read(text)[..] else { panic!("one exemption") };
    assert_eq!(exemption.reason, "Because of that.");
    let covers =
        |request: &str, etcd: &str, ours: &str| exemption.covers(request, &[etcd.to_owned()], &[ours.to_owned()]);
    assert!(covers("stream a z by=mod", "rev=3 count=0", "! Unimplemented"));
    assert!(!covers("range a z by=mod", "rev=3 count=0", "! Unimplemented"));
    assert!(!covers("stream a z", "rev=3 count=0", "! Unimplemented"));
    assert!(!covers("stream a z by=mod", "! no", "! Unimplemented"));
    assert!(!covers("stream a z by=mod", "rev=3", "rev=3"));
}
