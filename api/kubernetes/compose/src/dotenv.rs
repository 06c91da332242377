//! Environment files: `.env`, and those that a service names in `env_file`.

use std::collections::HashMap;

use crate::error::{ComposeError, Result};
use crate::field::split_pair;
use crate::variables::{self, Environment};

/// Maximum size of all values of a file after interpolation, in bytes.
const MAX_VALUES_SIZE: usize = 16 << 20;

/// Names and values in the order of the file. A bare name has no value.
pub type Variables = Vec<(String, Option<String>)>;

/// Reads an environment file as Compose does. A variable in a value is looked up in `environment`, and then in the
/// lines above it. The names of variables without a value are added to `unset`.
///
/// # Errors
/// If a name, a quoted value or a variable is malformed, or a required variable is not set.
pub fn interpolate_env_file(text: &str, environment: Environment, unset: &mut Vec<String>) -> Result<Variables> {
    let mut pairs = Vec::new();
    let mut earlier: HashMap<&str, String> = HashMap::new();
    let mut size = 0;
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        let error = |why: String| ComposeError { line: before.matches('\n').count() + 1, why };
        if rest.starts_with('#') {
            rest = split_line(rest).1.trim_start();
            continue;
        }

        let (name, after_name) = rest.split_at(rest.find(['=', ':', '\n']).unwrap_or(rest.len()));
        let name = name.strip_prefix("export ").unwrap_or(name).trim();
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(error("expected NAME=value".into()));
        }
        let Some(written) = after_name.strip_prefix(['=', ':']) else {
            pairs.push((name.to_owned(), None));
            rest = after_name.trim_start();
            continue;
        };

        let unclosed = || error(format!("the value of {name} has no closing quote"));
        let (template, after_value) = template(written.trim_start_matches([' ', '\t'])).ok_or_else(unclosed)?;
        let lookup = |name: &str| environment(name).or_else(|| earlier.get(name).cloned());
        let value = variables::expand(&template, &lookup, unset, 0).map_err(error)?;
        size += value.len();
        if size > MAX_VALUES_SIZE {
            return Err(error(format!("the values are larger than {} MiB", MAX_VALUES_SIZE >> 20)));
        }
        earlier.insert(name, value.clone());
        pairs.push((name.to_owned(), Some(value)));
        rest = after_value.trim_start();
    }
    Ok(pairs)
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Returns the value at the start of `text`, with literal dollars doubled, and the text after it.
fn template(text: &str) -> Option<(String, &str)> {
    let mut letters = text.chars();
    let Some(quote @ ('"' | '\'')) = letters.next() else {
        let (line, rest) = split_line(text);
        return Some((without_comment(line).to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        match letters.next()? {
            letter if letter == quote => break,
            '\\' => match (quote, letters.next()?) {
                (_, letter) if letter == quote => value.push(quote),
                ('"', 'n') => value.push('\n'),
                ('"', 'r') => value.push('\r'),
                ('"', 't') => value.push('\t'),
                ('"', '\\') => value.push('\\'),
                ('"', '$') => value.push_str("$$"),
                (_, letter) => value.extend(['\\', letter]),
            },
            letter => value.push(letter),
        }
    }
    Some((if quote == '"' { value } else { value.replace('$', "$$") }, letters.as_str()))
}

fn without_comment(value: &str) -> &str {
    value.split(" #").next().unwrap_or_default().trim_end()
}

/// Reads a file with `format: raw`, in which quotes and dollars have no meaning.
pub fn raw_env_file(text: &str) -> Variables {
    text.lines()
        .map(str::trim_start)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(split_pair)
        .collect()
}

/// Reads the lines of an environment file without interpolation. [`interpolate_env_file`] has the full syntax.
pub fn env_file(text: &str) -> Vec<(String, Option<String>)> {
    let unquote = |value: String| {
        let value = value.trim();
        let quoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.split_once(quote));
        quoted.map_or(without_comment(value), |(inside, _)| inside).to_owned()
    };
    let pairs = raw_env_file(text).into_iter();
    pairs.map(|(name, value)| (name.trim_start_matches("export ").trim().to_owned(), value.map(unquote))).collect()
}
