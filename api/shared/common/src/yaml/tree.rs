//! Tree of the first document of a YAML text, with aliases replaced by copies.

use std::collections::HashMap;
use std::fmt;

use libyaml_safer::{Event, EventData};

use super::events::events;

/// Maximum number of values, including those that aliases repeat. A few lines of aliases could fill the memory.
pub const MAX_VALUES: usize = 100_000;
/// Length of a repeated scalar that counts as one more value, in bytes.
const BYTES_PER_VALUE: usize = 64;

/// Value with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlNode {
    /// Line where the value begins, from 1. An alias has the line of its anchor.
    pub line: usize,
    pub value: YamlValue,
}

/// Content of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum YamlValue {
    /// A missing value is an empty plain scalar.
    Scalar(YamlScalar),
    List(Vec<YamlNode>),
    /// Keys and values in the order of the text, including repeated keys and `<<`.
    Map(Vec<(YamlNode, YamlNode)>),
}

/// Scalar whose type is not resolved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlScalar {
    pub text: String,
    /// Full name of the tag, such as `tag:yaml.org,2002:str`.
    pub tag: Option<String>,
    /// Whether it has neither quotes nor a tag, or the tag `!` (libyaml's `plain_implicit`).
    pub is_plain: bool,
}

/// Error in a text. It is displayed in the words of go-yaml, which has a line for syntax errors only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlError {
    /// Line from 1, or 0 if it is unknown.
    pub line: usize,
    pub kind: YamlErrorKind,
}

/// Cause of a [`YamlError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum YamlErrorKind {
    #[error("{0}")]
    Syntax(&'static str),
    #[error("unknown anchor '{0}' referenced")]
    UnknownAnchor(String),
    #[error("anchor '{0}' value contains itself")]
    RecursiveAnchor(String),
    /// Contains the maximum depth.
    #[error("more than {0} levels")]
    TooDeep(usize),
    /// The document has more than [`MAX_VALUES`] values.
    #[error("document contains excessive aliasing")]
    TooLarge,
}

impl fmt::Display for YamlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.kind, self.line) {
            (YamlErrorKind::Syntax(problem), line @ 1..) => write!(f, "line {line}: {problem}"),
            (kind, _) => write!(f, "{kind}"),
        }
    }
}

impl std::error::Error for YamlError {}

/// Reads the first document. A text without one is an empty plain scalar. `max_depth` limits the levels of lists and
/// maps, including those that aliases add, so that callers can use recursion.
///
/// # Errors
/// If the document is malformed, too deep or too large.
pub fn parse(text: &str, max_depth: usize) -> Result<YamlNode, YamlError> {
    let events = events(text.as_bytes());
    let mut reader = TreeReader { events, anchors: HashMap::new(), depth: 0, max_depth, values: 0 };
    loop {
        let event = reader.next()?;
        match event.data {
            EventData::StreamStart { .. } | EventData::DocumentStart { .. } => {}
            EventData::StreamEnd => {
                let empty = YamlScalar { text: String::new(), tag: None, is_plain: true };
                return Ok(YamlNode { line: 1, value: YamlValue::Scalar(empty) });
            }
            _ => {
                let root = reader.node(event)?;
                // An error directly behind the root belongs to this document.
                reader.next()?;
                return Ok(root);
            }
        }
    }
}

struct TreeReader<I> {
    events: I,
    /// Values by anchor; `None` while the value is being read.
    anchors: HashMap<String, Option<YamlNode>>,
    depth: usize,
    max_depth: usize,
    values: usize,
}

impl<I: Iterator<Item = Result<Event, libyaml_safer::Error>>> TreeReader<I> {
    fn next(&mut self) -> Result<Event, YamlError> {
        let ended = YamlError { line: 0, kind: YamlErrorKind::Syntax("unexpected end of stream") };
        self.events.next().ok_or(ended)?.map_err(|error| YamlError {
            line: error.problem_mark().map_or(0, |mark| mark.line as usize + 1),
            kind: YamlErrorKind::Syntax(error.problem()),
        })
    }

    /// Reads the value that begins with `event`.
    fn node(&mut self, event: Event) -> Result<YamlNode, YamlError> {
        let line = event.start_mark.line as usize + 1;
        let failed = |kind| YamlError { line, kind };
        let is_map = matches!(event.data, EventData::MappingStart { .. });
        let (anchor, value) = match event.data {
            EventData::Alias { anchor } => return self.alias(anchor).map_err(failed),
            EventData::Scalar { anchor, tag, value, plain_implicit, .. } => {
                self.reserve(1, 0).map_err(failed)?;
                (anchor, YamlValue::Scalar(YamlScalar { text: value, tag, is_plain: plain_implicit }))
            }
            EventData::SequenceStart { anchor, .. } | EventData::MappingStart { anchor, .. } => {
                self.reserve(1, 1).map_err(failed)?;
                if let Some(anchor) = &anchor {
                    self.anchors.insert(anchor.clone(), None);
                }
                self.depth += 1;
                let value = if is_map { self.map() } else { self.list() }?;
                self.depth -= 1;
                (anchor, value)
            }
            _ => return Err(failed(YamlErrorKind::Syntax("did not find expected node content"))),
        };
        let node = YamlNode { line, value };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, Some(node.clone()));
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: String) -> Result<YamlNode, YamlErrorKind> {
        let node = match self.anchors.get(&anchor) {
            Some(Some(node)) => node.clone(),
            Some(None) => return Err(YamlErrorKind::RecursiveAnchor(anchor)),
            None => return Err(YamlErrorKind::UnknownAnchor(anchor)),
        };
        self.reserve(node.size(), node.height())?;
        Ok(node)
    }

    fn list(&mut self) -> Result<YamlValue, YamlError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event { data: EventData::SequenceEnd, .. } => return Ok(YamlValue::List(items)),
                event => items.push(self.node(event)?),
            }
        }
    }

    fn map(&mut self) -> Result<YamlValue, YamlError> {
        let mut entries = Vec::new();
        loop {
            let key = match self.next()? {
                Event { data: EventData::MappingEnd, .. } => return Ok(YamlValue::Map(entries)),
                event => self.node(event)?,
            };
            let event = self.next()?;
            entries.push((key, self.node(event)?));
        }
    }

    /// Counts values that add `levels` below the current depth, and checks both bounds.
    fn reserve(&mut self, values: usize, levels: usize) -> Result<(), YamlErrorKind> {
        self.values += values;
        if self.values > MAX_VALUES {
            return Err(YamlErrorKind::TooLarge);
        }
        if self.depth + levels > self.max_depth { Err(YamlErrorKind::TooDeep(self.max_depth)) } else { Ok(()) }
    }
}

impl YamlNode {
    /// Returns the number of values that a copy counts as.
    fn size(&self) -> usize {
        1 + match &self.value {
            YamlValue::Scalar(scalar) => {
                (scalar.text.len() + scalar.tag.as_ref().map_or(0, String::len)) / BYTES_PER_VALUE
            }
            YamlValue::List(items) => items.iter().map(YamlNode::size).sum(),
            YamlValue::Map(entries) => entries.iter().map(|(key, value)| key.size() + value.size()).sum(),
        }
    }

    /// Returns the number of levels of lists and maps.
    fn height(&self) -> usize {
        let below = match &self.value {
            YamlValue::Scalar(_) => return 0,
            YamlValue::List(items) => items.iter().map(YamlNode::height).max(),
            YamlValue::Map(entries) => entries.iter().map(|(key, value)| key.height().max(value.height())).max(),
        };
        1 + below.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a tree in flow style, with the line behind each scalar.
    fn shown(node: &YamlNode) -> String {
        let joined = |parts: Vec<String>| parts.join(" ");
        match &node.value {
            YamlValue::Scalar(YamlScalar { text, is_plain: true, .. }) => format!("{text}@{}", node.line),
            YamlValue::Scalar(YamlScalar { text, .. }) => format!("'{text}'@{}", node.line),
            YamlValue::List(items) => format!("[{}]", joined(items.iter().map(shown).collect())),
            YamlValue::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| format!("{}={}", shown(key), shown(value)));
                format!("{{{}}}", joined(entries.collect()))
            }
        }
    }

    fn read(text: &str) -> String {
        parse(text, 4).map_or_else(|error| format!("{}: {error}", error.line), |node| shown(&node))
    }

    #[test]
    fn values_keep_their_order_and_lines() {
        assert_eq!(read("b: &x [1, '2']\n<<: *x\nb:\n"), "{b@1=[1@1 '2'@1] <<@2=[1@1 '2'@1] b@3=@3}");
        assert_eq!(read("%YAML 1.1\n---\na\n---\nb\n"), "a@3");
        assert_eq!((read(""), read("# nothing\n")), ("@1".into(), "@1".into()));
    }

    #[test]
    fn errors_have_a_line() {
        assert_eq!(read("\na: *b\n"), "2: unknown anchor 'b' referenced");
        assert_eq!(read("a: &a {b: *a}\n"), "1: anchor 'a' value contains itself");
        assert_eq!(read("a: 1\nb:\n\tc: 1\n"), "3: line 3: found character that cannot start any token");
    }

    #[test]
    fn aliases_count_towards_both_bounds() {
        assert_eq!(read("[[[[]]]]"), "[[[[]]]]");
        assert_eq!(read("[[[[[]]]]]"), "1: more than 4 levels");
        assert_eq!(read("- &a [[[]]]\n- [*a]\n"), "2: more than 4 levels");
        let mut laughs = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..9 {
            laughs += &format!("a{level}: &a{level} [{}]\n", format!("*a{}, ", level - 1).repeat(10));
        }
        let long_keys = format!("- &a {{? {} : 1}}\n{}", "k".repeat(64_000), "- *a\n".repeat(101));
        for text in [laughs, long_keys] {
            assert_eq!(parse(&text, 100).unwrap_err().kind, YamlErrorKind::TooLarge);
        }
    }
}
