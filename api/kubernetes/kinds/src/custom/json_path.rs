//! The JSON paths of printer columns, in the dialect of `kubectl -o jsonpath`.

use std::cmp::Ordering;

use serde_json::Value;

use crate::json_scan::is_never_escaped;

/// Values that one search visits at most. Unions and recursive descents multiply their number.
const MAX_VISITS: usize = 1 << 20;

/// One step of a path.
#[derive(Debug, PartialEq)]
enum Step {
    Field(String),
    /// `.*`: all fields or elements.
    Children,
    /// `..`: the value and all objects and lists in it.
    Descendants,
    /// `[1:5:2]`, `[2]` or `[*]`. Negative positions count from the end.
    Slice {
        start: i64,
        end: Option<i64>,
        stride: i64,
    },
    /// `[0,2]` or `['a','b']`.
    Union(Vec<JsonPath>),
    /// `[?(@.type=="Ready")]`, or without a comparison `[?(@.type)]`.
    Filter {
        left: JsonPath,
        comparison: Option<(String, JsonPath)>,
    },
    Constant(Value),
}

/// A path from the root of an object, such as `.status.conditions[?(@.type=="Ready")].status`.
#[derive(Debug, Default, PartialEq)]
pub struct JsonPath(Vec<Step>);

impl JsonPath {
    /// Reads a path without the braces of a template. `None` if it is malformed.
    pub fn parse(text: &str) -> Option<JsonPath> {
        JsonPath::read(text, 4)
    }

    /// `depth` is the number of levels of brackets that may follow.
    fn read(mut text: &str, depth: usize) -> Option<JsonPath> {
        let mut steps = Vec::new();
        let depth = depth.checked_sub(1)?;
        loop {
            text = text.trim_start_matches([' ', '@', '$']);
            let (step, rest) = if let Some(rest) = text.strip_prefix("[?(") {
                filter(rest, depth)?
            } else if let Some(rest) = text.strip_prefix('[') {
                let (inner, rest) = rest.split_once(']')?;
                let choices = inner.split(',').map(|choice| subscript(choice.trim_matches(' '), depth));
                (Step::Union(choices.collect::<Option<_>>()?), rest)
            } else if let Some(rest) = text.strip_prefix("..") {
                if steps.last() == Some(&Step::Descendants) {
                    return None;
                }
                (Step::Descendants, if rest.starts_with(is_name_letter) { &text[1..] } else { rest })
            } else if let Some(rest) = text.strip_prefix('.') {
                field(rest)
            } else if text.is_empty() || text.starts_with('}') {
                return Some(JsonPath(steps));
            } else {
                constant(text)?
            };
            steps.push(step);
            text = rest;
        }
    }

    /// Every value that the path leads to. There is none if a step does not fit a value, or the search is too long.
    pub fn find<'a>(&'a self, object: &'a Value) -> Vec<&'a Value> {
        self.find_after(0, Some(object))
    }

    /// The names of the fields with which the path begins. A scan of the text can follow them.
    pub(super) fn leading_fields(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map_while(|step| match step {
            Step::Field(name) if is_never_escaped(name) => Some(name.as_str()),
            _ => None,
        })
    }

    /// [`JsonPath::find`] from the value that the first `fields` steps lead to, if they lead to one.
    pub(super) fn find_after<'a>(&'a self, fields: usize, reached: Option<&'a Value>) -> Vec<&'a Value> {
        let mut visits = 0;
        let mut steps = self.0[fields..].iter();
        steps.try_fold(Vec::from_iter(reached), |values, step| step.apply(values, &mut visits)).unwrap_or_default()
    }

    fn follow<'a>(&'a self, mut values: Vec<&'a Value>, visits: &mut usize) -> Option<Vec<&'a Value>> {
        for step in &self.0 {
            values = step.apply(values, visits)?;
        }
        Some(values)
    }
}

fn children(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|fields| fields.values()))
}

impl Step {
    fn apply<'a>(&'a self, values: Vec<&'a Value>, visits: &mut usize) -> Option<Vec<&'a Value>> {
        let mut found = Vec::new();
        match self {
            Step::Constant(value) => return Some(vec![value]),
            Step::Union(choices) => {
                for choice in choices {
                    found.extend(choice.follow(values.clone(), visits)?);
                }
                return Some(found);
            }
            _ => {}
        }
        for value in values {
            let before = found.len();
            match (self, value) {
                (Step::Field(name), _) => found.extend(value.get(name)),
                (Step::Children, _) => found.extend(children(value)),
                (Step::Descendants, _) => {
                    let mut pending = vec![value];
                    while let Some(value) = pending.pop() {
                        *visits += 1;
                        found.extend(children(value).next().map(|_| value));
                        pending.extend(children(value).rev());
                    }
                }
                (Step::Slice { .. }, Value::Null) => {}
                (Step::Slice { start, end, stride }, Value::Array(elements)) => {
                    let position = |at: i64| usize::try_from(if at < 0 { at + elements.len() as i64 } else { at }).ok();
                    let start = position(*start)?;
                    let end = end.map_or(Some(elements.len()), position)?;
                    let stride = usize::try_from(*stride).ok().filter(|stride| *stride > 0)?;
                    found.extend(elements.get(start..end)?.iter().step_by(stride));
                }
                (Step::Filter { left, comparison }, Value::Array(elements)) => {
                    for element in elements {
                        *visits += 1;
                        if is_selected(element, left, comparison.as_ref(), visits)? {
                            found.push(element);
                        }
                    }
                }
                _ => return None,
            }
            *visits += 1 + found.len() - before;
            if *visits > MAX_VISITS {
                return None;
            }
        }
        Some(found)
    }
}

/// `None` if the sides have several values, or values that cannot be compared.
fn is_selected(
    element: &Value,
    left: &JsonPath,
    comparison: Option<&(String, JsonPath)>,
    visits: &mut usize,
) -> Option<bool> {
    let left = left.follow(vec![element], visits);
    let Some((operator, right)) = comparison else { return Some(left.is_none_or(|values| !values.is_empty())) };
    let left = left?;
    let right = right.follow(vec![element], visits)?;
    let order = match (left.as_slice(), right.as_slice()) {
        ([], _) | ([_], []) => return Some(false),
        ([Value::String(left)], [Value::String(right)]) => left.cmp(right),
        ([Value::Bool(left)], [Value::Bool(right)]) if matches!(operator.as_str(), "==" | "!=") => left.cmp(right),
        ([Value::Number(left)], [Value::Number(right)]) => match (left.as_i64(), right.as_i64()) {
            (Some(left), Some(right)) => left.cmp(&right),
            (None, None) => left.as_f64()?.partial_cmp(&right.as_f64()?)?,
            _ => return None,
        },
        _ => return None,
    };
    let holds: fn(Ordering) -> bool = match operator.as_str() {
        "==" => Ordering::is_eq,
        "!=" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    };
    Some(holds(order))
}

fn is_name_letter(letter: char) -> bool {
    letter == '_' || letter.is_alphanumeric()
}

/// The position of the first of `ends` that has no backslash before it, or the length of the text.
fn unescaped(text: &str, ends: &[char]) -> usize {
    let mut is_escaped = false;
    let is_end = |letter: char| {
        let is_end = !is_escaped && ends.contains(&letter);
        is_escaped = !is_escaped && letter == '\\';
        is_end
    };
    text.find(is_end).unwrap_or(text.len())
}

/// A field name and the text behind it.
fn field(text: &str) -> (Step, &str) {
    let (name, rest) = text.split_at(unescaped(text, &[' ', '\t', '\r', '\n', '.', ',', '[', ']', '$', '@', '{', '}']));
    (if name == "*" { Step::Children } else { Step::Field(name.replace('\\', "")) }, rest)
}

/// A quoted string, a number or a boolean, and the text behind it.
fn constant(text: &str) -> Option<(Step, &str)> {
    if let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) {
        let (inner, rest) = text[1..].split_at(unescaped(&text[1..], &[quote]));
        let inner = if quote == '"' { inner.to_string() } else { inner.replace("\\'", "'").replace('"', "\\\"") };
        return Some((Step::Constant(serde_json::from_str(&format!("\"{inner}\"")).ok()?), rest.strip_prefix(quote)?));
    }
    let rest = text.trim_start_matches(|letter| is_name_letter(letter) || matches!(letter, '+' | '-' | '.'));
    let word = &text[..text.len() - rest.len()];
    let value = match (word.parse::<i64>(), word.parse::<f64>(), word.parse::<bool>()) {
        (Ok(integer), ..) => integer.into(),
        (_, Ok(number), _) => number.into(),
        (.., Ok(boolean)) => boolean.into(),
        // Other words are well-formed, and have no value.
        _ if word.starts_with(is_name_letter) => return Some((Step::Union(Vec::new()), rest)),
        _ => return None,
    };
    Some((Step::Constant(value), rest))
}

/// What stands between brackets: a quoted path, an index or a slice.
fn subscript(text: &str, depth: usize) -> Option<JsonPath> {
    if let Some(name) = text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        return JsonPath::read(&format!(".{name}"), depth);
    }
    let number = |text: &str| if text.is_empty() { Some(None) } else { text.parse::<i64>().ok().map(Some) };
    let numbers: Vec<Option<i64>> =
        if text == "*" { ":" } else { text }.split(':').map(number).collect::<Option<_>>()?;
    let (start, end, stride) = match numbers[..] {
        [Some(-1)] => (Some(-1), None, None),
        [at] => (at, Some(at.unwrap_or(0).checked_add(1)?), None),
        [start, end] => (start, end, None),
        [start, end, stride] => (start, end, stride),
        _ => return None,
    };
    Some(JsonPath(vec![Step::Slice { start: start.unwrap_or(0), end, stride: stride.unwrap_or(1) }]))
}

/// A filter behind its `[?(`, and the text behind its end.
fn filter(text: &str, depth: usize) -> Option<(Step, &str)> {
    const OPERATOR: [char; 4] = ['!', '<', '>', '='];

    let mut end = text.find([')', '"', '\''])?;
    if let Some(quote) = text[end..].chars().next().filter(|first| *first != ')') {
        end += 1 + unescaped(&text[end + 1..], &[quote]);
        end += text[end..].find(')')?;
    }
    let condition = &text[..end];
    let rest = text[end..].strip_prefix(")]")?;
    let (left, comparison) = condition.split_at(condition.find(OPERATOR).unwrap_or(condition.len()));
    let right = comparison.trim_start_matches(OPERATOR);
    let comparison = match &comparison[..comparison.len() - right.len()] {
        "" => None,
        operator => Some((operator.to_string(), JsonPath::read(right, depth)?)),
    };
    Some((Step::Filter { left: JsonPath::read(left, depth)?, comparison }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_search_that_multiplies_its_values_ends_early() {
        let object = (0..40).fold(json!(1), |inner, _| json!([inner]));
        assert_eq!(JsonPath::parse(&"[0,0]".repeat(3)).unwrap().find(&object).len(), 8);
        assert!(JsonPath::parse(&"[0,0]".repeat(40)).unwrap().find(&object).is_empty());
    }
}
