//! References of the form `$(NAME)` in variables, arguments and paths.

/// Bytes that references may add to the variables, or to the arguments, of a container: Linux' usual limit for both.
/// Variables that repeat each other would grow exponentially without it.
pub(crate) const BUDGET: usize = 2 << 20;

/// Replaces the references that `lookup` knows, and `$$` with `$`. Values are not searched for references.
/// Each is subtracted from `budget`, and references stay as they are once that is used up.
pub(crate) fn expand(text: &str, budget: &mut usize, mut lookup: impl FnMut(&str) -> Option<String>) -> String {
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

        let value = if *budget > 0 { lookup(name) } else { None };
        *budget = budget.saturating_sub(value.as_ref().map_or(0, String::len));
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
        assert_eq!(
            expand("$(A) $$(A) $$$(A) $(B) $A $() $(A $", &mut 99, lookup),
            "$(A)! $(A) $$(A)! $(B) $A $() $(A $"
        );
        assert_eq!(expand("$(A)$(A)", &mut 5, lookup), "$(A)!$(A)");
    }

    proptest::proptest! {
        #[test]
        fn escaped_text_is_unchanged_and_other_text_never_grows_without_values(text in "[$()Aü]{0,24}") {
            assert_eq!(expand(&text.replace('$', "$$"), &mut 99, |_| Some("x".into())), text);
            assert!(expand(&text, &mut 99, |_| None).len() <= text.len());
        }
    }
}
