//! References of the form `$(NAME)` in variables, arguments and paths.

/// Linux refuses a longer variable or argument. References stay as they are beyond it, so that variables that repeat
/// each other cannot grow exponentially.
const MAX_LENGTH: usize = 128 << 10;

/// Replaces the references that `lookup` knows, and `$$` with `$`. Values are not searched for references.
pub(crate) fn expand(text: &str, mut lookup: impl FnMut(&str) -> Option<String>) -> String {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    // Without this bound each unclosed reference would search the whole rest.
    let unclosed = text.len() - text.rfind(')').map_or(0, |at| at + 1);
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let opened = after.strip_prefix('(').filter(|inner| inner.len() > unclosed);
        let Some((name, tail)) = opened.and_then(|inner| inner.split_once(')')) else {
            expanded.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
            continue;
        };

        let value = lookup(name).filter(|value| expanded.len() + value.len() <= MAX_LENGTH);
        expanded.push_str(&value.unwrap_or_else(|| format!("$({name})")));
        rest = tail;
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_references_are_replaced_once() {
        let lookup = |name: &str| (name == "A").then(|| "$(A)!".to_string());
        assert_eq!(expand("$(A) $$(A) $$$(A) $(B) $A $() $(A $", lookup), "$(A)! $(A) $$(A)! $(B) $A $() $(A $");
        assert_eq!(expand("$(A)$(A)", |_| Some("x".repeat(MAX_LENGTH))).len(), MAX_LENGTH + 4);
    }

    proptest::proptest! {
        #[test]
        fn escaped_text_is_unchanged_and_other_text_never_grows_without_values(text in "[$()Aü]{0,24}") {
            assert_eq!(expand(&text.replace('$', "$$"), |_| Some("x".into())), text);
            assert!(expand(&text, |_| None).len() <= text.len());
        }
    }
}
