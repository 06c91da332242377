//! The text form of field selectors (`k8s.io/apimachinery/pkg/fields`). Authorizers and handlers use the same parsed
//! requirements.

pub use kelson_generic::FieldRequirement;

/// Reads a field selector.
///
/// # Errors
/// What is wrong with it, in the words of kube-apiserver.
pub fn parse(selector: &str) -> Result<Vec<FieldRequirement>, String> {
    let mut is_escaped = false;
    let is_separator = |letter: char| {
        let separates = letter == ',' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        separates
    };
    let mut terms: Vec<&str> = selector.split(is_separator).filter(|term| !term.is_empty()).collect();
    // The order decides which of several names counts for authorization.
    terms.sort_unstable();
    let requirement = |term: &str| {
        let (field, value) =
            term.split_once('=').ok_or_else(|| format!("invalid selector: '{selector}'; can't understand '{term}'"))?;
        let (field, value, is_equal) = match field.strip_suffix('!') {
            Some(field) => (field, value, false),
            None => (field, value.strip_prefix('=').unwrap_or(value), true),
        };
        Ok(FieldRequirement { field: field.to_string(), value: unescape(value)?, is_equal })
    };
    terms.into_iter().map(requirement).collect()
}

fn unescape(value: &str) -> Result<String, String> {
    let mut plain = String::with_capacity(value.len());
    let mut letters = value.chars();
    while let Some(letter) = letters.next() {
        plain.push(match letter {
            '\\' => match letters.next() {
                Some(escaped @ ('\\' | ',' | '=')) => escaped,
                other => {
                    let other = other.map(String::from).unwrap_or_default();
                    return Err(format!("invalid field selector: invalid escape sequence: \\{other}"));
                }
            },
            '=' => return Err(format!("invalid field selector: unescaped character in value: {}", u32::from(letter))),
            letter => letter,
        });
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_end_at_commas_without_an_escape() {
        let terms = |text: &str| -> Vec<_> {
            parse(text).unwrap().into_iter().map(|term| (term.field, term.is_equal, term.value)).collect()
        };
        let term = |field: &str, is_equal, value: &str| (field.to_string(), is_equal, value.to_string());
        assert_eq!(terms(",b==2,,a!="), [term("a", false, ""), term("b", true, "2")]);
        assert_eq!(terms(r"a=x\,b\=y"), [term("a", true, "x,b=y")]);
        assert_eq!(terms(r"a=x\\,b!c=y"), [term("a", true, "x\\"), term("b!c", true, "y")]);
        for bad in ["a", "a===b", "a!==b", r"a=x\,b=y", r"a=\", r"a=\b"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
