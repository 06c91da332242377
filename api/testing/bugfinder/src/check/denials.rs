//! Finds the requests that the operator's roles deny, in its output. A trace has only authorized requests.

use std::collections::BTreeSet;

/// Further denials of a run are dropped.
const MAX_DENIALS: usize = 10;
/// Longest verb, and longest resource with its subresource, in bytes.
const MAX_NAME: usize = 80;

/// The verb and the resource of each denial, such as `create secrets`.
pub(super) fn find(log: &str) -> BTreeSet<String> {
    let mut denials = BTreeSet::new();
    for denial in log.lines().filter_map(parse) {
        if denials.len() < MAX_DENIALS {
            denials.insert(denial);
        }
    }
    denials
}

/// Reads the API server's message. A log in JSON escapes its quotes.
fn parse(line: &str) -> Option<String> {
    let (_, message) = line.split_once(" is forbidden: User ")?;
    let (_, request) = message.split_once(" cannot ")?;
    let (verb, rest) = request.split_once(" resource ")?;
    let (quoted, _) = rest.split_once(" in API group ")?;
    let resource = quoted.trim_matches(['"', '\\']);
    (is_name(verb) && is_name(resource)).then(|| format!("{verb} {resource}"))
}

fn is_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-/".contains(letter);
    (1..=MAX_NAME).contains(&text.len()) && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn message(verb: &str, resource: &str) -> String {
        format!(r#"x is forbidden: User "a" cannot {verb} resource "{resource}" in API group "" at the cluster scope"#)
    }

    #[test]
    fn the_denials_of_a_run_are_bounded() {
        let lines = Vec::from_iter((0..2 * MAX_DENIALS).map(|number| message("get", &format!("kind{number}"))));
        assert_eq!(find(&lines.join("\n")).len(), MAX_DENIALS);
    }

    proptest! {
        #[test]
        fn a_denial_is_found_in_plain_text_and_in_json(
            verb in "[a-z]{1,16}",
            resource in "[a-z0-9]{1,20}(/status)?",
            noise in "\\PC{0,60}",
        ) {
            let plain = message(&verb, &resource);
            let structured = json!({"error": plain}).to_string();
            let expected = BTreeSet::from([format!("{verb} {resource}")]);

            prop_assert!(find(&noise).is_empty());
            for line in [plain, structured] {
                let log = format!("{noise}\n{noise}{line}\n");
                prop_assert_eq!(find(&log), expected.clone());
            }
        }
    }
}
