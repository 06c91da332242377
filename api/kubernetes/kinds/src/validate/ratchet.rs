//! Objects that were stored before a rule existed stay updatable.

use std::collections::HashMap;

use kelson_tree::Value;

use super::error::Errors;

/// Adds what `rules` find in a changed object and did not find in the old one: an update may keep an error, with the
/// same field and value, and may not add one. The old object is only checked if the new one has errors.
pub(crate) fn check(object: &Value, old: &Value, errors: &mut Errors, rules: impl Fn(&Value, &mut Errors)) {
    let mut found = Errors::default();
    rules(object, &mut found);
    // Behind a full list of known errors there may be new ones.
    if found.0.is_empty() || found.is_full() {
        return errors.0.append(&mut found.0);
    }
    let mut before = Errors::default();
    rules(old, &mut before);
    // Some errors name a list and not its element, so their number counts.
    let mut known: HashMap<String, usize> = HashMap::new();
    for error in &before.0 {
        *known.entry(error.to_string()).or_default() += 1;
    }
    for error in found.0 {
        match known.get_mut(&error.to_string()) {
            Some(count) if *count > 0 => *count -= 1,
            _ => errors.0.push(error),
        }
    }
}
