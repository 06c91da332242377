//! Functions of strings.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};

use super::call::{Call, to_text};
use crate::template::fault::{Outcome, check_size, invalid};
use crate::template::jsonc;

/// Characters that `uriComponent` escapes.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// Most bytes of the delimiters of `split` together.
const MAX_DELIMITERS: usize = 256;

pub fn call(call: &Call<'_>) -> Outcome<Option<Value>> {
    let lower = |at: usize| call.text(at).map(str::to_lowercase);
    let place = |text: &str, at: Option<usize>| at.map_or(json!(-1), |at| text[..at].chars().count().into());
    Ok(Some(match (call.name, call.arguments) {
        ("string", [value]) => to_text(value).into(),
        ("tolower", [_]) => lower(0)?.into(),
        ("toupper", [_]) => call.text(0)?.to_uppercase().into(),
        ("trim", [_]) => call.text(0)?.trim().into(),
        ("startswith", [_, _]) => lower(0)?.starts_with(&lower(1)?).into(),
        ("endswith", [_, _]) => lower(0)?.ends_with(&lower(1)?).into(),
        ("indexof", [_, _]) => place(&lower(0)?, lower(0)?.find(&lower(1)?)),
        ("lastindexof", [_, _]) => place(&lower(0)?, lower(0)?.rfind(&lower(1)?)),
        ("format", [_, values @ ..]) => format(call.text(0)?, values)?.into(),
        ("replace", [_, _, _]) => {
            let text = call.text(0)?;
            let old = call.text(1)?;
            let new = call.text(2)?;
            if old.is_empty() {
                return call.wrong("a string to replace that is not empty");
            }
            check_size(text.matches(old).count().saturating_mul(new.len()))?;
            text.replace(old, new).into()
        }
        ("substring", [_, _] | [_, _, _]) => {
            let letters: Vec<char> = call.text(0)?.chars().collect();
            let number = |at: usize| call.int(at).map(|number| usize::try_from(number).unwrap_or(usize::MAX));
            let first = number(1)?;
            let end = if call.arguments.len() > 2 { first.saturating_add(number(2)?) } else { letters.len() };
            let Some(part) = letters.get(first..end) else { return call.wrong("a range within the string") };
            String::from_iter(part).into()
        }
        ("split", [_, _]) => split(call)?,
        ("join", [_, _]) => {
            let items = call.list(0)?;
            let delimiter = call.text(1)?;
            check_size(items.len().saturating_mul(delimiter.len()))?;
            items.iter().map(to_text).collect::<Vec<_>>().join(delimiter).into()
        }
        ("padleft", [value, _] | [value, _, _]) => {
            let text = to_text(value);
            let filling = call.optional_text(2)?.unwrap_or(" ");
            let missing = usize::try_from(call.int(1)?).unwrap_or(0).saturating_sub(text.chars().count());
            if filling.chars().count() != 1 {
                return call.wrong("one character to pad with");
            }
            check_size(missing)?;
            (filling.repeat(missing) + &text).into()
        }
        ("json", [_]) => parse(call.text(0)?)?,
        ("base64", [_]) => STANDARD.encode(call.text(0)?).into(),
        ("base64tostring", [_]) => decode(call, call.text(0)?)?.into(),
        ("base64tojson", [_]) => parse(&decode(call, call.text(0)?)?)?,
        ("datauri", [value]) => {
            format!("data:text/plain;charset=utf-8;base64,{}", STANDARD.encode(to_text(value))).into()
        }
        ("datauritostring", [_]) => match call.text(0)?.strip_prefix("data:").and_then(|uri| uri.split_once(',')) {
            Some((kind, content)) if kind.ends_with(";base64") => decode(call, content)?.into(),
            Some((_, content)) => percent_decode_str(content).decode_utf8_lossy().into(),
            None => return call.wrong("a data URI"),
        },
        ("uricomponent", [_]) => utf8_percent_encode(call.text(0)?, RESERVED).to_string().into(),
        ("uricomponenttostring", [_]) => {
            percent_decode_str(&call.text(0)?.replace('+', " ")).decode_utf8_lossy().into()
        }
        ("uri", [_, _]) => {
            let base = call.text(0)?;
            let relative = call.text(1)?;
            let Some((scheme, rest)) = base.split_once("://") else { return call.wrong("an absolute URI") };
            let kept = if relative.starts_with('/') { rest.split_once('/') } else { rest.rsplit_once('/') };
            format!("{scheme}://{}/{}", kept.map_or(rest, |(kept, _)| kept), relative.trim_start_matches('/')).into()
        }
        ("fail", [_]) => return invalid(call.text(0)?),
        _ => return Ok(None),
    }))
}

/// Templates also write the texts of `json()` in single quotes.
fn parse(text: &str) -> Outcome {
    let parsed = jsonc::parse(text).or_else(|_| jsonc::parse(&text.replace('\'', "\"")));
    parsed.or_else(|_| invalid("the argument of a function is not valid JSON"))
}

fn decode(call: &Call<'_>, text: &str) -> Outcome<String> {
    let Ok(bytes) = STANDARD.decode(text) else { return call.wrong("base64") };
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn split(call: &Call<'_>) -> Outcome {
    let mut delimiters = match call.any(1)? {
        Value::Array(all) => Call { arguments: all, ..*call }.texts()?,
        _ => vec![call.text(1)?],
    };
    delimiters.retain(|delimiter| !delimiter.is_empty());
    if delimiters.concat().len() > MAX_DELIMITERS {
        return call.wrong(&format!("at most {MAX_DELIMITERS} bytes of delimiters"));
    }
    let text = call.text(0)?;
    check_size(text.len().saturating_mul(delimiters.len()))?;
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in text.char_indices() {
        if let Some(found) = delimiters.iter().find(|delimiter| at >= start && text[at..].starts_with(**delimiter)) {
            parts.push(&text[start..at]);
            start = at + found.len();
        }
    }
    parts.push(&text[start..]);
    check_size(parts.len() * size_of::<Value>())?;
    Ok(parts.into())
}

/// Composite formatting of .NET: `{0}`, `{{`, and for integers `{0:D3}`, `{0:X}` and `{0:N0}`.
fn format(pattern: &str, values: &[Value]) -> Outcome<String> {
    let wrong = || invalid("the function 'format' has a placeholder that is malformed or has no argument");
    let mut text = String::new();
    let mut rest = pattern;
    while let Some(at) = rest.find(['{', '}']) {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            text.push_str(&rest[..1]);
            rest = &rest[2..];
            continue;
        }
        let Some((placeholder, after)) = rest.strip_prefix('{').and_then(|inner| inner.split_once('}')) else {
            return wrong();
        };
        let (number, style) = placeholder.split_once(':').unwrap_or((placeholder, ""));
        let value = number.trim().parse().ok().and_then(|at: usize| values.get(at));
        let Some(formatted) = value.and_then(|value| styled(value, style)) else { return wrong() };
        text.push_str(&formatted);
        check_size(text.len())?;
        rest = after;
    }
    Ok(text + rest)
}

fn styled(value: &Value, style: &str) -> Option<String> {
    let Some(number) = value.as_i64().filter(|_| !style.is_empty()) else { return Some(to_text(value)) };
    let sign = if number < 0 { "-" } else { "" };
    let digits = number.unsigned_abs();
    let (letter, width) = style.split_at_checked(1)?;
    let width = usize::from(if width.is_empty() { 0 } else { width.parse::<u8>().ok()? });
    match letter {
        "D" | "d" => Some(format!("{sign}{digits:0width$}")),
        "0" if width == 0 && u8::try_from(style.len()).is_ok() => Some(format!("{sign}{digits:00$}", style.len())),
        "X" => Some(format!("{number:0width$X}")),
        "x" => Some(format!("{number:0width$x}")),
        "N" | "n" if style.len() == 2 && width == 0 => {
            let digits = digits.to_string();
            let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
            Some(format!("{sign}{}", groups.join(",")))
        }
        _ => None,
    }
}
