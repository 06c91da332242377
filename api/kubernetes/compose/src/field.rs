//! Typed access to a value of a Compose file. Errors name its line and path.

use std::time::Duration;

use kelson_common::duration::GoDuration;
use kelson_common::shell_words::{self, Operators};

use crate::error::{ComposeError, Result};
use crate::yaml::{Node, Value};

/// Longest duration. Its seconds fit the 32-bit fields of Kubernetes.
const MAX_DURATION: Duration = Duration::from_secs(1_000_000_000);

/// The value of a key that is absent.
static ABSENT: Node = Node::new(0, Value::Null);

/// A value and where it is: `services.web.ports[0]`. An absent one is null, and reads as an empty list or map.
#[derive(Clone)]
pub struct Field<'n> {
    pub node: &'n Node,
    pub path: String,
}

impl<'n> Field<'n> {
    pub fn new(node: &'n Node, path: impl Into<String>) -> Field<'n> {
        Field { node, path: path.into() }
    }

    pub fn error(&self, why: impl std::fmt::Display) -> ComposeError {
        let colon = if self.path.is_empty() { "" } else { ": " };
        ComposeError { line: self.node.line, why: format!("{}{colon}{why}", self.path) }
    }

    /// The error for a restriction that Kubernetes does not have.
    pub fn unenforceable(&self, setting: &str) -> ComposeError {
        self.error(format!("{setting} cannot be enforced; remove it to run without it"))
    }

    /// The value of a key.
    pub fn member(&self, key: &str) -> Field<'n> {
        Field { node: self.node.get(key).unwrap_or(&ABSENT), path: self.below(key) }
    }

    fn below(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// The value of a key that is written, also if it is null.
    pub fn entry(&self, key: &str) -> Option<Field<'n>> {
        self.node.get(key).map(|_| self.member(key))
    }

    /// This value, unless it is null.
    pub fn present(&self) -> Option<Field<'n>> {
        (!self.node.is_null()).then(|| self.clone())
    }

    /// This value, or another one if it is null.
    pub fn or(&self, other: Field<'n>) -> Field<'n> {
        self.present().unwrap_or(other)
    }

    /// Whether it is a map with entries, as the long syntax of ports and mounts is.
    pub fn has_entries(&self) -> bool {
        !self.node.entries().is_empty()
    }

    /// Its text. A number or a switch without quotes is a text, too.
    pub fn text(&self) -> Result<&'n str> {
        match &self.node.value {
            Value::Scalar { text, .. } => Ok(text),
            Value::Null => Err(self.error("the value is missing")),
            _ => Err(self.error("a single value is needed, not a list or a map")),
        }
    }

    /// Its text, or a default if it is null.
    pub fn text_or(&self, default: &'n str) -> Result<&'n str> {
        if self.node.is_null() { Ok(default) } else { self.text() }
    }

    /// A number, also one in quotes.
    pub fn number<T: std::str::FromStr>(&self) -> Result<T> {
        let text = self.text()?.trim();
        text.parse().map_err(|_| self.error(format!("{text:?} is not a number in the allowed range")))
    }

    /// A number, unless it is null.
    pub fn optional_number<T: std::str::FromStr>(&self) -> Result<Option<T>> {
        if self.node.is_null() { Ok(None) } else { self.number().map(Some) }
    }

    /// A switch, in any of YAML's spellings. Null is off.
    pub fn is_on(&self) -> Result<bool> {
        match self.text_or("false")?.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            other => Err(self.error(format!("{other:?} is neither true nor false"))),
        }
    }

    /// `1m30s`, `10s`, `500ms`: whole seconds, rounded up.
    pub fn seconds(&self) -> Result<u64> {
        let text = self.text()?.trim();
        // A bare number means seconds to people; Docker refuses it.
        let duration = GoDuration::parse(text).or_else(|_| GoDuration::parse(&format!("{text}s")));
        let duration = duration.ok().and_then(GoDuration::non_negative).filter(|duration| *duration <= MAX_DURATION);
        let duration =
            duration.ok_or_else(|| self.error(format!("{text:?} is not a duration such as 10s or 1m30s")))?;
        Ok(duration.as_secs() + u64::from(duration.subsec_nanos() > 0))
    }

    /// `256M`, `1gb`, `512k`, `1024`: bytes, in steps of 1024 as Docker counts them.
    pub fn bytes(&self) -> Result<u64> {
        let text = self.text()?.trim().to_ascii_lowercase();
        let unit_at = text.find(|letter: char| letter.is_ascii_alphabetic()).unwrap_or(text.len());
        let (number, unit) = text.split_at(unit_at);
        let shift = match unit.trim_end_matches('b').trim_end_matches('i') {
            "" => 0,
            "k" => 10,
            "m" => 20,
            "g" => 30,
            "t" => 40,
            _ => return Err(self.error(format!("{text:?} is not a size such as 256M"))),
        };
        let number: f64 =
            number.trim().parse().map_err(|_| self.error(format!("{text:?} is not a size such as 256M")))?;
        let bytes = number * (1u64 << shift) as f64;
        if (0.0..1e18).contains(&bytes) { Ok(bytes as u64) } else { Err(self.error(format!("{text:?} does not fit"))) }
    }

    /// The items of a list.
    pub fn items(&self) -> Result<Vec<Field<'n>>> {
        match &self.node.value {
            Value::List(items) => {
                let field = |(at, node)| Field { node, path: format!("{}[{at}]", self.path) };
                Ok(items.iter().enumerate().map(field).collect())
            }
            Value::Null => Ok(Vec::new()),
            _ => Err(self.error("a list is needed")),
        }
    }

    /// The items of a list, or one value alone.
    pub fn items_or_one(&self) -> Result<Vec<Field<'n>>> {
        if matches!(self.node.value, Value::Scalar { .. }) { Ok(vec![self.clone()]) } else { self.items() }
    }

    /// The entries of a map, those without a value included.
    pub fn entries(&self) -> Result<Vec<(&'n str, Field<'n>)>> {
        match &self.node.value {
            Value::Map(entries) => {
                let field = |(key, node): &'n (String, Node)| (key.as_str(), Field { node, path: self.below(key) });
                Ok(entries.iter().map(field).collect())
            }
            Value::Null => Ok(Vec::new()),
            _ => Err(self.error("a map is needed")),
        }
    }

    /// Names with values, written as a map or as a list of `NAME=value`. A name alone has none.
    pub fn pairs(&self) -> Result<Vec<(String, Option<String>)>> {
        if let Value::List(_) = &self.node.value {
            return self.items()?.iter().map(|item| Ok(split_pair(item.text()?))).collect();
        }
        let entries = self.entries()?.into_iter();
        let pair = |(key, field): (&str, Field)| {
            Ok((key.to_owned(), if field.node.is_null() { None } else { Some(field.text()?.to_owned()) }))
        };
        entries.map(pair).collect()
    }

    /// A command: a list, or one text that is split as a shell does.
    pub fn words(&self) -> Result<Vec<String>> {
        if let Value::Scalar { text, .. } = &self.node.value {
            let words = shell_words::split(text, Operators::Literal);
            return words.map_err(|_| self.error(format!("the quote in {text:?} is never closed")));
        }
        texts(&self.items()?)
    }

    /// Checks the keys of a map; `x-` keys are free.
    pub fn check_keys(&self, known: &[&str]) -> Result<()> {
        for (key, field) in self.entries()? {
            if !known.contains(&key) && !key.starts_with("x-") {
                let near = kelson_common::text::closest(key, known.iter().copied());
                let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
                let owner = if self.path.is_empty() { "a Compose file" } else { &self.path };
                return Err(ComposeError { line: field.node.line, why: format!("{owner} has no key {key}{near}") });
            }
        }
        Ok(())
    }
}

/// The texts of the items of a list.
pub fn texts(items: &[Field]) -> Result<Vec<String>> {
    items.iter().map(|item| item.text().map(str::to_owned)).collect()
}

/// `NAME=value`, or a name alone.
pub fn split_pair(text: &str) -> (String, Option<String>) {
    match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (text.to_owned(), None),
    }
}
