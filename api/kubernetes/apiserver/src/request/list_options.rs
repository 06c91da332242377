//! The rules for the options of lists and watches.

use kelson_kinds::features::{self, Feature};
use kelson_kinds::validate::{Errors, Path};

use super::query::Query;
use crate::status::{ApiResult, StatusError};

const MATCH: &str = "resourceVersionMatch";
const INITIAL_EVENTS: &str = "sendInitialEvents";

/// Checks the options that depend on each other.
///
/// # Errors
/// 400 for a number that is none, 422 with all rules that are broken.
pub fn check(query: &Query, is_watch: bool) -> ApiResult<()> {
    query.number("limit")?;
    query.number("timeoutSeconds")?;
    let mut errors = Errors::default();
    let check = if is_watch { watch } else { list };
    check(query, &mut errors);
    StatusError::of_options("ListOptions", &errors)
}

fn list(query: &Query, errors: &mut Errors) {
    let matching = query.get(MATCH);
    let version = query.get("resourceVersion");
    let path = Path::ROOT.field(MATCH);
    if !matching.is_empty() {
        if version.is_empty() {
            errors.forbidden(&path, "resourceVersionMatch is forbidden unless resourceVersion is provided");
        }
        without_continue(query, errors);
        match (matching, version) {
            ("Exact", "0") => {
                errors.forbidden(&path, "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"")
            }
            ("Exact" | "NotOlderThan", _) => {}
            _ => errors.not_supported(&path, matching, &["Exact", "NotOlderThan", ""]),
        }
    }
    if query.has(INITIAL_EVENTS) {
        errors.forbidden(&Path::ROOT.field(INITIAL_EVENTS), "sendInitialEvents is forbidden for list");
    }
}

fn watch(query: &Query, errors: &mut Errors) {
    let matching = query.get(MATCH);
    let path = Path::ROOT.field(MATCH);
    if query.has(INITIAL_EVENTS) {
        if matching != "NotOlderThan" {
            errors.forbidden(&path, "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
        }
        if !features::enabled(Feature::WatchList) {
            let detail = "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled";
            errors.forbidden(&Path::ROOT.field(INITIAL_EVENTS), detail);
        }
    } else if !matching.is_empty() {
        errors.forbidden(&path, "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided");
    }
    if !matches!(matching, "" | "NotOlderThan") {
        errors.not_supported(&path, matching, &["NotOlderThan"]);
    }
    if !matching.is_empty() {
        without_continue(query, errors);
    }
}

fn without_continue(query: &Query, errors: &mut Errors) {
    if !query.get("continue").is_empty() {
        errors.forbidden(&Path::ROOT.field(MATCH), "resourceVersionMatch is forbidden when continue is provided");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_broken_rules_are_named() {
        let causes = |text: &str, is_watch| {
            let failure = check(&Query::parse(text), is_watch).err();
            failure.map_or(0, |failure| failure.to_value()["details"]["causes"].as_array().unwrap().len())
        };
        for (text, of_list, of_watch) in [
            ("resourceVersion=1&resourceVersionMatch=Exact", 0, 2),
            ("resourceVersion=0&resourceVersionMatch=Exact", 1, 2),
            ("resourceVersionMatch=Some&continue=a", 3, 3),
            ("sendInitialEvents=true", 1, 1),
            ("sendInitialEvents=true&resourceVersionMatch=NotOlderThan", 2, 0),
            ("resourceVersionMatch=&continue=a", 0, 0),
        ] {
            assert_eq!([causes(text, false), causes(text, true)], [of_list, of_watch], "{text}");
        }
        assert_eq!(
            check(&Query::parse("resourceVersionMatch=Exact"), false).unwrap_err().message(),
            "ListOptions.meta.k8s.io \"\" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch is \
             forbidden unless resourceVersion is provided"
        );
    }
}
