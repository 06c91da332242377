//! Errors that the versions word differently. The rules have one wording, and `wording.txt` has the others.
//!
//! A line is `KIND | END OF THE FIELD | TEXT | REPLACEMENT`, with the mark of its versions. `TEXT` is
//! a part of the message. If `REPLACEMENT` begins with a reason, such as `Forbidden`, it is the whole new message, in
//! which `$` is the value. The first two cells can have several words, and `*` is any kind.

use super::{current, lines};
use crate::validate::{FieldError, Reason};

const TABLE: &str = include_str!("wording.txt");
const REASONS: [Reason; 4] = [Reason::Forbidden, Reason::Invalid, Reason::NotSupported, Reason::Required];

/// The errors of an object in the words of the current version.
pub(crate) fn adapt(kind: &str, mut errors: Vec<FieldError>) -> Vec<FieldError> {
    if errors.is_empty() {
        return errors;
    }
    for [_, field, text, replacement] in
        lines(TABLE, current()).filter_map(cells).filter(|[of, ..]| of.split(' ').any(|of| of == kind || of == "*"))
    {
        let is_at_field = |error: &FieldError| field.split(' ').any(|end| error.field.ends_with(end));
        for error in errors.iter_mut().filter(|error| is_at_field(error) && error.body().contains(text)) {
            replace(error, text, replacement);
        }
    }
    errors
}

fn cells(line: &str) -> Option<[&str; 4]> {
    line.split('|').map(str::trim).collect::<Vec<_>>().try_into().ok()
}

fn replace(error: &mut FieldError, text: &str, replacement: &str) {
    let whole = REASONS.into_iter().find_map(|reason| Some((reason, replacement.strip_prefix(&reason.to_string())?)));
    let Some((reason, rest)) = whole else {
        error.detail = error.detail.replacen(text, replacement, 1);
        return;
    };
    error.reason = reason;
    error.bad_value.take_if(|_| !rest.starts_with(": $"));
    error.detail = rest.trim_start_matches([':', ' ', '$']).to_owned();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::FeatureGates;
    use crate::validate::{Errors, Path};

    #[test]
    fn every_line_has_its_cells_and_versions() {
        for line in TABLE.lines().filter(|line| !line.is_empty()) {
            assert!(cells(line).is_some() && line.contains(" @"), "{line}");
        }
    }

    #[test]
    fn a_message_changes_only_in_its_kind_and_versions() {
        let message = |kind, minor| {
            let mut errors = Errors::default();
            errors.invalid(&Path::ROOT.field("provisioner"), "a", "field is immutable");
            FeatureGates::new(minor, &[].into()).unwrap().sync_scope(|| adapt(kind, errors.0))[0].body()
        };
        assert_eq!(message("StorageClass", 35), "Forbidden: updates to provisioner are forbidden.");
        assert_eq!([message("StorageClass", 36), message("Pod", 35)], [r#"Invalid value: "a": field is immutable"#; 2]);
    }
}
