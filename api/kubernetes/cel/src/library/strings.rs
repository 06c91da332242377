//! Strings: the standard functions, cel-go's extension `strings` (version 2), and Kubernetes' library of regular
//! expressions. Indexes count code points.

use kelson_common::regexp::{Regexp, Search};

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail, no_overload};
use crate::value::{List, Text, Value};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        string . {contains|startsWith|endsWith|matches}(string) bool; matches(string, string) bool
        string . charAt(int) string; string . {indexOf|lastIndexOf}({string|string, int}) int
        string . {lowerAscii|upperAscii|trim}() string; string . substring({int|int, int}) string
        string . replace(string, {string|string, int}) string; string . split({string|string, int}) list(string)
        list(string) . join({|string}) string; strings.quote(string) string; jsonpatch.escapeKey(string) string
        string . find(string) string; string . findAll({string|string, int}) list(string)",
    run,
};

/// Effort of parsing one byte of a pattern.
const PATTERN_EFFORT: usize = 256;

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let (text, others) = match call.arguments {
        [Value::String(text), others @ ..] => (text, others),
        [Value::List(list), others @ ..] if call.name == "join" => {
            return join(call, list, others.first().and_then(Value::as_str).unwrap_or_default());
        }
        _ if call.name == "matches" => return Err(EvaluationError::NoOverload(": matches".into())),
        _ => return no_overload(),
    };
    // A last argument that is an integer is an index, or a limit; a negative limit is none.
    let number = if let Some(Value::Int(number)) = others.last() { Some(*number) } else { None };
    let limit = number.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let part = |start: usize, end: usize| call.meter.work(end - start).map(|()| text.part(start..end));
    match (call.name, others) {
        ("contains", [Value::String(other)]) => Ok(Value::Bool(text.contains(&**other))),
        ("startsWith", [Value::String(other)]) => Ok(Value::Bool(text.starts_with(&**other))),
        ("endsWith", [Value::String(other)]) => Ok(Value::Bool(text.ends_with(&**other))),
        ("charAt", [Value::Int(at)]) => {
            let start = offset(text, *at)?;
            part(start, start + text[start..].chars().next().map_or(0, char::len_utf8))
        }
        ("indexOf" | "lastIndexOf", [Value::String(wanted), ..]) => {
            call.meter.work(text.len())?;
            let number = match number.filter(|_| call.meter.minor >= 37) {
                Some(from @ ..0) => return fail(format!("index out of range: {from}")),
                Some(from) => Some(from.min(text.chars().count() as i64)),
                None => number,
            };
            index_of(text, wanted, number, call.name == "lastIndexOf").map(Value::Int)
        }
        ("lowerAscii", []) => call.text(text.to_ascii_lowercase()),
        ("upperAscii", []) => call.text(text.to_ascii_uppercase()),
        ("trim", []) => call.text(text.trim()),
        ("substring", [Value::Int(start)]) => part(offset(text, *start)?, text.len()),
        ("substring", [Value::Int(start), Value::Int(end)]) if start > end => {
            fail(format!("invalid substring range. start: {start}, end: {end}"))
        }
        ("substring", [Value::Int(start), Value::Int(end)]) => part(offset(text, *start)?, offset(text, *end)?),
        ("replace", [Value::String(old), Value::String(new), ..]) => {
            call.meter.work(text.matches(&**old).take(limit).count().saturating_mul(new.len()))?;
            call.text(text.replacen(&**old, new, limit))
        }
        ("split", [Value::String(separator), ..]) => split(call, text, separator, limit),
        ("strings.quote", []) => {
            let escaped = text.chars().flat_map(|next| match next {
                '\x07'..='\r' => [Some('\\'), Some(char::from(b"abtnvfr"[next as usize - 7]))],
                _ => [matches!(next, '"' | '\\').then_some('\\'), Some(next)],
            });
            call.text(format!("\"{}\"", escaped.flatten().collect::<String>()))
        }
        ("jsonpatch.escapeKey", []) => call.text(text.replace('~', "~0").replace('/', "~1")),
        ("matches", [Value::String(pattern)]) => {
            search(call, text, pattern, |search| Ok(Value::Bool(search.has_match())))
        }
        ("find", [Value::String(pattern)]) => search(call, text, pattern, |search| {
            let found = search.next().unwrap_or_default();
            part(found.start, found.end)
        }),
        ("findAll", [Value::String(pattern), ..]) => search(call, text, pattern, |search| {
            List::build(search.take(limit).map(|found| part(found.start, found.end)), call.meter)
        }),
        _ => no_overload(),
    }
}

/// The offset in bytes of a code point, or of the end.
fn offset(text: &str, index: i64) -> Outcome<usize> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    let found = usize::try_from(index).ok().and_then(|index| offsets.nth(index));
    found.map_or_else(|| fail(format!("index out of range: {index}")), Ok)
}

/// The first index of a text from `from` on, or the last one up to `from`; -1 if there is none.
fn index_of(text: &str, wanted: &str, from: Option<i64>, is_last: bool) -> Outcome<i64> {
    let length = text.chars().count() as i64;
    if wanted.is_empty() {
        return Ok(from.unwrap_or(if is_last { length } else { 0 }));
    }
    let from = from.unwrap_or(if is_last { (length - 1).max(0) } else { 0 });
    if from >= length {
        return Ok(-1);
    }
    let start = offset(text, from)?;
    let found = match is_last {
        true => text[..text.floor_char_boundary(start + wanted.len())].rfind(wanted),
        false => text[start..].find(wanted).map(|found| start + found),
    };
    Ok(found.map_or(-1, |found| text[..found].chars().count() as i64))
}

/// At most `limit` parts, of which the last has the rest. An empty separator is between any two code points.
fn split<'v>(call: &Invocation<'_, 'v>, text: &Text<'v>, separator: &str, limit: usize) -> Outcome<Value<'v>> {
    call.meter.work(text.len())?;
    if limit == 0 || text.is_empty() && separator.is_empty() {
        return List::build([], call.meter);
    }
    let ends = text.match_indices(separator).map(|(end, _)| end);
    let ends = ends.filter(|end| !separator.is_empty() || (1..text.len()).contains(end));
    let mut next = 0;
    let parts = ends.take(limit - 1).chain([text.len()]).map(|end| {
        let start = std::mem::replace(&mut next, end + separator.len());
        Ok(text.part(start..end))
    });
    List::build(parts, call.meter)
}

fn join<'v>(call: &Invocation<'_, 'v>, list: &List<'v>, separator: &str) -> Outcome<Value<'v>> {
    let mut joined = String::new();
    for (at, element) in list.iter(call.meter).enumerate() {
        let element = element?;
        let Some(text) = element.as_str() else { return fail(format!("join: invalid input: {element}")) };
        call.meter.work(separator.len() + text.len())?;
        joined.extend([if at > 0 { separator } else { "" }, text]);
    }
    Ok(joined.into())
}

fn search<'v>(
    call: &Invocation<'_, 'v>,
    text: &str,
    pattern: &str,
    read: impl FnOnce(&mut Search<'_>) -> Outcome<Value<'v>>,
) -> Outcome<Value<'v>> {
    let compiled;
    let regexp = match call.pattern {
        Some(constant) => constant,
        None => {
            call.meter.work(Regexp::parsing_effort(pattern).saturating_mul(PATTERN_EFFORT))?;
            let prefix = if call.name == "matches" { "" } else { "Illegal regex: " };
            compiled = Regexp::new(pattern).map_err(|error| EvaluationError::new(format!("{prefix}{error}")))?;
            call.meter.work(compiled.memory())?;
            &compiled
        }
    };
    let mut search = regexp.search(text, call.meter.effort_left());
    let outcome = read(&mut search);
    call.meter.work(search.steps() as usize).and(outcome)
}
