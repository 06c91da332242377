//! Paths to fields of a schema: `.spec.size` or `.spec['size']`.

use super::schema::Schema;

/// Follows a path. Returns its steps and the schema that it leads to.
///
/// # Errors
/// Why it leads nowhere.
pub fn find<'s>(schema: &'s Schema, path: &str, allows_brackets: bool) -> Result<(Vec<String>, &'s Schema), String> {
    let mut tokens = tokens(path).into_iter();
    let mut next = move || tokens.next();
    let end = || "unexpected end of JSON path".to_string();
    let mut steps = Vec::new();
    let mut schema = schema;
    while let Some(token) = next() {
        let name = match token {
            "." => next().ok_or_else(end)?.to_string(),
            "[" if !allows_brackets => return Err("array notation is not allowed".into()),
            "[" => {
                let quoted = next().ok_or_else(end)?;
                let name = quoted.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
                let name = name.ok_or_else(|| format!("expected single quoted string but got {quoted}"))?;
                match next().ok_or_else(end)? {
                    "]" => name.replace("\\'", "'").replace("\\\\", "\\"),
                    other => return Err(format!("expected ] but got {other}")),
                }
            }
            other => return Err(format!("expected [ or . but got: {other}")),
        };
        let found = match schema.properties.is_empty() {
            true => schema.additional.as_deref(),
            false => schema.properties.get(&name),
        };
        schema = found.ok_or("does not refer to a valid field")?;
        steps.push(name);
    }
    Ok((steps, schema))
}

/// Dots, brackets, and what is between them. A quoted text is one token.
fn tokens(path: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = path;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '.' | '[' | ']' => 1,
            '\'' => {
                let is_end = |(at, letter): &(usize, char)| *at > 0 && *letter == '\'' && !rest[..*at].ends_with('\\');
                rest.char_indices().find(is_end).map_or(rest.len(), |(at, _)| at + 1)
            }
            _ => rest.find(['.', '[', ']']).unwrap_or(rest.len()),
        };
        tokens.push(&rest[..length]);
        rest = &rest[length..];
    }
    tokens
}
