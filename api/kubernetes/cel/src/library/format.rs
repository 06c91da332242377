//! `'%s'.format([...])` of cel-go's extension `strings` before version 4, which writes numbers as in American English.

use kelson_common::strconv::quote;

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail};
use crate::meter::Meter;
use crate::value::Value;

pub(super) const LIBRARY: Library = Library { signatures: "string . format(list(dyn)) string", run };

/// Digits behind the point at most. A double has no more than these.
const MAX_PRECISION: usize = 1074;

pub enum Piece<'t> {
    Text(&'t str),
    Clause(Clause),
}

/// A clause such as `%.2f`.
pub struct Clause {
    /// The index of its argument.
    pub argument: usize,
    verb: char,
    precision: Option<usize>,
}

/// The pieces of a format string for `count` arguments.
pub fn pieces(mut rest: &str, count: usize) -> impl Iterator<Item = Result<Piece<'_>, String>> {
    let mut used = 0;
    std::iter::from_fn(move || {
        let text;
        (text, rest) = match rest.find('%') {
            _ if rest.is_empty() => return None,
            Some(0) if rest.starts_with("%%") => ("%", &rest[2..]),
            Some(0) => {
                used += 1;
                rest = &rest[1..];
                return Some(Clause::read(&mut rest, used - 1, count).map(Piece::Clause));
            }
            end => rest.split_at(end.unwrap_or(rest.len())),
        };
        Some(Ok(Piece::Text(text)))
    })
}

impl Clause {
    fn read(rest: &mut &str, argument: usize, count: usize) -> Result<Clause, String> {
        if rest.is_empty() {
            return Err("unexpected end of string".into());
        }
        if argument >= count {
            return Err(format!("index {argument} out of range"));
        }
        let digits = rest.strip_prefix('.').map(|after| &after[..after.bytes().take_while(u8::is_ascii_digit).count()]);
        let mut chars = rest[digits.map_or(0, |digits| 1 + digits.len())..].chars();
        let problem = match (chars.next(), digits.map(str::parse::<usize>).transpose()) {
            (None, _) => "error while parsing precision: could not find end of precision specifier".to_string(),
            (_, Err(_)) => "error while parsing precision: error while converting precision to integer: strconv.Atoi: \
                            parsing \"\": invalid syntax"
                .to_string(),
            (Some(verb), Ok(precision)) if "sdfebxXo".contains(verb) => {
                *rest = chars.as_str();
                return Ok(Clause { argument, verb, precision: precision.map(|digits| digits.min(MAX_PRECISION)) });
            }
            (Some(verb), _) => format!("unrecognized formatting clause \"{verb}\""),
        };
        Err(format!("could not parse formatting clause: {problem}"))
    }

    /// Whether the clause can print some values of the type with this name.
    pub fn accepts(&self, ty: &str) -> bool {
        match self.verb {
            's' => {
                let is_scalar = matches!(ty, "int" | "uint" | "double" | "bool" | "string" | "bytes" | "null_type");
                is_scalar
                    || matches!(ty, "list" | "map" | "type" | "google.protobuf.Duration" | "google.protobuf.Timestamp")
            }
            'f' | 'e' => matches!(ty, "double" | "string"),
            'b' => matches!(ty, "int" | "uint" | "bool"),
            'x' | 'X' => matches!(ty, "int" | "uint" | "string" | "bytes"),
            _ => matches!(ty, "int" | "uint"),
        }
    }

    pub fn refusal(&self, ty: &str) -> String {
        let rule = match self.verb {
            's' => {
                "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, \
                    and timestamps"
            }
            'd' => "decimal clause can only be used on integers",
            'f' => "fixed-point clause can only be used on doubles",
            'e' => "scientific clause can only be used on doubles",
            'b' => "only integers and bools can be formatted as binary",
            'o' => "octal clause can only be used on integers",
            _ => "only integers, byte buffers, and strings can be formatted as hex",
        };
        format!("error during formatting: {rule}, was given {ty}")
    }

    fn print(&self, value: &Value<'_>, meter: &Meter) -> Outcome<String> {
        let whole = |number: i128| {
            let sign = if number < 0 { "-" } else { "" };
            let magnitude = number.unsigned_abs();
            match self.verb {
                'b' => format!("{sign}{magnitude:b}"),
                'o' => format!("{sign}{magnitude:o}"),
                'd' => number.to_string(),
                _ => format!("{sign}{magnitude:x}"),
            }
        };
        let hexadecimal = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let refused = || fail(self.refusal(value.type_name()));
        let text = match (self.verb, value) {
            _ if !self.accepts(value.type_name()) => return refused(),
            ('s', Value::List(_) | Value::Map(_)) => literal(value, meter)?,
            ('s', _) => plain(value)?,
            ('f' | 'e', Value::Double(number)) => self.double(*number),
            ('f' | 'e', Value::String(word)) if matches!(&**word, "NaN" | "Infinity" | "-Infinity") => {
                self.double(word.parse().unwrap_or(f64::NAN))
            }
            ('x' | 'X', Value::String(text)) => hexadecimal(text.as_bytes()),
            (_, Value::Bytes(bytes)) => hexadecimal(bytes),
            (_, Value::Int(number)) => whole((*number).into()),
            (_, Value::Uint(number)) => whole((*number).into()),
            (_, Value::Bool(value)) => whole((*value).into()),
            _ => return refused(),
        };
        Ok(if self.verb == 'X' { text.to_ascii_uppercase() } else { text })
    }

    fn double(&self, number: f64) -> String {
        let sign = if number < 0.0 { "-" } else { "" };
        let magnitude = number.abs();
        let precision = self.precision.unwrap_or(6);
        let text = match self.verb {
            _ if number.is_nan() => "NaN".to_string(),
            _ if number.is_infinite() => format!("{sign}\u{221e}"),
            'f' => {
                let mut text = format!("{magnitude:.precision$}");
                for at in (1..text.find('.').unwrap_or(text.len())).rev().skip(2).step_by(3) {
                    text.insert(at, ',');
                }
                sign.to_string() + &text
            }
            _ => {
                let text = format!("{magnitude:.6e}");
                let (digits, power) = text.split_once('e').unwrap_or_default();
                let raised = |digit: char| "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(digit.to_digit(10)? as usize);
                let raised: String =
                    format!("{:0>2}", power.trim_start_matches('-')).chars().filter_map(raised).collect();
                format!("{sign}{digits}\u{d7}10{}{raised}", if power.starts_with('-') { "⁻" } else { "" })
            }
        };
        // The precision of `%e` is taken as its width.
        if self.verb == 'e' { format!("{text:>precision$}") } else { text }
    }
}

fn plain(value: &Value<'_>) -> Outcome<String> {
    if matches!(value, Value::Bytes(bytes) if std::str::from_utf8(bytes).is_err()) {
        let problem = "invalid UTF-8 in bytes, cannot convert to string";
        return fail(format!("error during formatting: could not convert argument {problem:?} to string"));
    }
    Ok(value.to_string())
}

/// A value in a list or map.
fn literal(value: &Value<'_>, meter: &Meter) -> Outcome<String> {
    let text = match value {
        Value::String(text) => quote(text),
        Value::Bytes(_) => format!("b{}", quote(&plain(value)?)),
        Value::Double(number) if number.is_finite() => format!("{number:.6}"),
        Value::Double(_) => format!("\"{value}\""),
        Value::Duration(_) => format!("duration(\"{value}\")"),
        Value::Timestamp(_) => format!("timestamp(\"{value}\")"),
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Type(_) => value.to_string(),
        Value::List(list) => {
            let elements = list.iter(meter).map(|element| literal(&element?, meter));
            format!("[{}]", elements.collect::<Outcome<Vec<_>>>()?.join(", "))
        }
        Value::Map(map) => {
            let pair = |(key, value)| Ok([literal(&key, meter)?, literal(&value, meter)?]);
            let mut entries = map.iter(meter).map(|entry| entry.and_then(pair)).collect::<Outcome<Vec<_>>>()?;
            entries.sort();
            format!("{{{}}}", entries.iter().map(|entry| entry.join(":")).collect::<Vec<_>>().join(", "))
        }
        _ => return fail(format!("error during formatting: no formatting function for {}", value.type_name())),
    };
    meter.work(size_of::<String>() + text.len()).map(|()| text)
}

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let [Value::String(text), Value::List(arguments)] = call.arguments else { return call.mismatch() };
    let mut result = String::new();
    for piece in pieces(text, arguments.len()) {
        let before = result.len();
        match piece.map_err(EvaluationError::new)? {
            Piece::Text(text) => result.push_str(text),
            Piece::Clause(clause) => {
                result += &clause.print(&arguments.get(clause.argument, call.meter)?, call.meter)?
            }
        }
        call.meter.work(result.len() - before)?;
    }
    Ok(result.into())
}
