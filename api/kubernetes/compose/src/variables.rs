//! Variables in values: `$NAME`, `${NAME:-default}` and the other forms of the Compose specification.

use crate::error::{ComposeError, Result};
use crate::yaml::{Node, Value};

/// Most levels of defaults inside defaults.
const MAX_DEPTH: usize = 8;
/// Longest value that variables make, in bytes.
const MAX_TEXT: usize = 1 << 20;

/// Looks up a variable of the caller's environment.
pub type Environment<'e> = &'e dyn Fn(&str) -> Option<String>;

/// Fills in the variables of all values. Keys stay as they are. Names of variables without value or default are
/// collected.
pub fn fill(node: &mut Node, environment: Environment, unset: &mut Vec<String>) -> Result<()> {
    match &mut node.value {
        Value::Scalar { text, .. } if text.contains('$') => {
            *text = expand(text, environment, unset, 0).map_err(|why| ComposeError { line: node.line, why })?;
            Ok(())
        }
        Value::List(items) => items.iter_mut().try_for_each(|item| fill(item, environment, unset)),
        Value::Map(entries) => entries.iter_mut().try_for_each(|(_, value)| fill(value, environment, unset)),
        _ => Ok(()),
    }
}

/// Interpolates one value. `depth` counts the defaults that it is inside of.
pub fn expand(text: &str, environment: Environment, unset: &mut Vec<String>, depth: usize) -> Result<String, String> {
    if depth > MAX_DEPTH {
        return Err(format!("more than {MAX_DEPTH} levels of defaults"));
    }
    let mut expanded = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        expanded += &rest[..at];
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('$') {
            expanded.push('$');
            rest = after;
        } else if let Some(after) = rest.strip_prefix('{') {
            let end = closing(after).ok_or("${ without }; write $$ for a literal dollar")?;
            expanded += &braced(&after[..end], environment, unset, depth)?;
            rest = &after[end + 1..];
        } else {
            let length = rest.find(|letter: char| !is_name(letter)).unwrap_or(rest.len());
            if length == 0 || rest.starts_with(|letter: char| letter.is_ascii_digit()) {
                expanded.push('$');
                continue;
            }
            expanded += &value(&rest[..length], environment, unset);
            rest = &rest[length..];
        }
        if expanded.len() > MAX_TEXT {
            return Err("the variables make the value too long".into());
        }
    }
    Ok(expanded + rest)
}

fn is_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// The end of the braces; those of inner variables are passed over.
fn closing(text: &str) -> Option<usize> {
    let mut depth = 0;
    for (at, letter) in text.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 0 => return Some(at),
            '}' => depth -= 1,
            _ => {}
        }
    }
    None
}

fn value(name: &str, environment: Environment, unset: &mut Vec<String>) -> String {
    environment(name).unwrap_or_else(|| {
        if !unset.iter().any(|known| known == name) {
            unset.push(name.into());
        }
        String::new()
    })
}

/// `NAME`, or `NAME` with an operator: a colon means that an empty value is like none.
fn braced(inside: &str, environment: Environment, unset: &mut Vec<String>, depth: usize) -> Result<String, String> {
    let (name, rest) = inside.split_at(inside.find(|letter| !is_name(letter)).unwrap_or(inside.len()));
    if name.is_empty() {
        return Err(format!("${{{inside}}} names no variable"));
    }
    if rest.is_empty() {
        return Ok(value(name, environment, unset));
    }
    let (counts_empty, rest) = rest.strip_prefix(':').map_or((true, rest), |rest| (false, rest));
    let found = environment(name).filter(|value| counts_empty || !value.is_empty());
    let Some((operator, word)) = rest.split_at_checked(1) else { return Err(format!("${{{inside}}} ends too early")) };
    let mut word = || expand(word, environment, unset, depth + 1);
    match (operator, found) {
        ("-" | "?", Some(value)) => Ok(value),
        ("-", None) | ("+", Some(_)) => word(),
        ("+", None) => Ok(String::new()),
        ("?", None) => Err(format!("the variable {name} is needed: {}", word()?)),
        _ => Err(format!("${{{inside}}} has an unknown form; there are :-, -, :?, ?, :+ and +")),
    }
}
