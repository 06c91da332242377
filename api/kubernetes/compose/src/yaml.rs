//! YAML with line numbers, as Compose files use it: anchors, merge keys, quoted and plain scalars.

use std::collections::HashMap;

use kelson_common::text::decode;
use kelson_common::yaml::{self, EventData, MAX_VALUES, YamlError, YamlErrorKind, YamlNode, YamlValue};

use crate::error::{ComposeError, Result};

/// Most levels of lists and maps inside each other.
const MAX_DEPTH: usize = 64;

/// A value with the line where it begins, counted from 1.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub line: usize,
    pub value: Value,
    pub tag: Option<MergeTag>,
}

/// A tag that changes how a value is merged with that of an earlier file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MergeTag {
    Reset,
    Override,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    /// Plain text may be a number or a switch; quoted text is text.
    Scalar {
        text: String,
        is_plain: bool,
    },
    List(Vec<Node>),
    /// In the order of the file.
    Map(Vec<(String, Node)>),
}

impl Value {
    pub fn text(text: String) -> Value {
        Value::Scalar { text, is_plain: false }
    }
}

impl Node {
    pub const fn new(line: usize, value: Value) -> Node {
        Node { line, value, tag: None }
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        let Value::Map(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The entries of a map; none for anything else.
    pub fn entries(&self) -> &[(String, Node)] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// Whether there is nothing behind the key.
    pub fn is_null(&self) -> bool {
        self.value == Value::Null
    }

    /// From JSON, for input that is no file.
    pub fn from_json(json: &serde_json::Value) -> Node {
        use serde_json::Value as Json;
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(_) | Json::Number(_) => Value::Scalar { text: json.to_string(), is_plain: true },
            Json::String(text) => Value::Scalar { text: text.clone(), is_plain: false },
            Json::Array(items) => Value::List(items.iter().map(Node::from_json).collect()),
            Json::Object(fields) => {
                Value::Map(fields.iter().map(|(name, field)| (name.clone(), Node::from_json(field))).collect())
            }
        };
        Node::new(0, value)
    }
}

/// Reads the first document. Its lines are numbered from `lines_before + 1`.
pub fn parse(content: &[u8], lines_before: usize) -> Result<Node> {
    let shift = |error: ComposeError| match lines_before {
        0 => error,
        _ => ComposeError { line: lines_before + error.line.max(1), ..error },
    };
    let text = decode(content).map_err(|error| shift(ComposeError { line: 0, why: error.to_string() }))?;
    let tree = yaml::parse(&text, MAX_DEPTH).map_err(|error| shift(explain(error, &text)))?;
    let mut events = yaml::events(text.as_bytes()).flatten().map(|event| event.data);
    resolve(tree, &mut Reader { events: &mut events, anchors: HashMap::new(), lines_before })
}

/// The tree has no tags for lists and maps, so the events of the text are read along with it.
struct Reader<'r> {
    events: &'r mut dyn Iterator<Item = EventData>,
    anchors: HashMap<String, Node>,
    lines_before: usize,
}

/// Words an error of the parser for the author of the file.
fn explain(YamlError { line, kind }: YamlError, text: &str) -> ComposeError {
    let why = match kind {
        YamlErrorKind::Syntax(problem) => common_mistake(text, line).unwrap_or(problem).to_owned(),
        YamlErrorKind::UnknownAnchor(anchor) | YamlErrorKind::RecursiveAnchor(anchor) => {
            format!("there is no anchor &{anchor} above this line")
        }
        YamlErrorKind::TooDeep(_) | YamlErrorKind::TooLarge => {
            format!("more than {MAX_VALUES} values or {MAX_DEPTH} levels")
        }
    };
    ComposeError { line, why }
}

/// The likely cause of a syntax error in `line`, if the text was copied from a web page or indented with tabs.
fn common_mistake(text: &str, line: usize) -> Option<&'static str> {
    let written = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let before = text.lines().nth(line.saturating_sub(2)).unwrap_or_default();
    if written.trim_start().len() < written.trim_start_matches(' ').len() {
        Some("the line is indented with a tab; YAML takes spaces")
    } else if [before, written].iter().any(|line| line.contains('\u{a0}')) {
        Some("a no-break space is here or in the line above; YAML takes plain spaces")
    } else if written.trim_start().starts_with("```") {
        Some("the line is Markdown, not YAML; leave out the lines with ```")
    } else {
        None
    }
}

/// Applies the rules of Compose for nulls, keys and merges. The parser bounds the depth of the recursion.
fn resolve(node: YamlNode, reader: &mut Reader) -> Result<Node> {
    let line = reader.lines_before + node.line;
    let (anchor, tag) = loop {
        match reader.events.next() {
            Some(EventData::Alias { anchor }) => {
                let unknown = || ComposeError { line, why: format!("there is no anchor &{anchor} above this line") };
                return reader.anchors.get(&anchor).cloned().ok_or_else(unknown);
            }
            Some(
                EventData::Scalar { anchor, tag, .. }
                | EventData::SequenceStart { anchor, tag, .. }
                | EventData::MappingStart { anchor, tag, .. },
            ) => break (anchor, tag),
            Some(_) => {}
            None => break (None, None),
        }
    };
    let tag = match tag.as_deref() {
        Some("!reset") => Some(MergeTag::Reset),
        Some("!override") => Some(MergeTag::Override),
        _ => None,
    };

    let value = match node.value {
        YamlValue::Scalar(scalar) => {
            let is_plain = scalar.is_plain && scalar.tag.is_none();
            let is_null = is_plain && matches!(scalar.text.as_str(), "" | "~" | "null" | "Null" | "NULL");
            if is_null { Value::Null } else { Value::Scalar { text: scalar.text, is_plain } }
        }
        YamlValue::List(items) => {
            Value::List(items.into_iter().map(|item| resolve(item, reader)).collect::<Result<_, _>>()?)
        }
        YamlValue::Map(pairs) => resolve_map(pairs, reader)?,
    };
    let node = Node { line, value, tag };
    reader.anchors.extend(anchor.map(|anchor| (anchor, node.clone())));
    Ok(node)
}

/// Keys of the map itself win over merged ones, and of several merges the first.
fn resolve_map(pairs: Vec<(YamlNode, YamlNode)>, reader: &mut Reader) -> Result<Value> {
    let mut entries: Vec<(String, Node)> = Vec::new();
    let mut merged: Vec<(String, Node)> = Vec::new();
    for (key, value) in pairs {
        let key = resolve(key, reader)?;
        let value = resolve(value, reader)?;
        match key.value {
            Value::Scalar { text, is_plain: true } if text == "<<" => merge(&mut merged, value)?,
            Value::Scalar { text, .. } if entries.iter().any(|(known, _)| *known == text) => {
                return Err(ComposeError { line: key.line, why: format!("the key {text} is there twice") });
            }
            Value::Scalar { text, .. } => entries.push((text, value)),
            _ => return Err(ComposeError { line: key.line, why: "a key must be a text".into() }),
        }
    }
    merged.retain(|(key, _)| !entries.iter().any(|(known, _)| known == key));
    entries.extend(merged);
    Ok(Value::Map(entries))
}

fn merge(merged: &mut Vec<(String, Node)>, value: Node) -> Result<()> {
    match value.value {
        Value::Map(entries) => {
            for (key, value) in entries {
                if !merged.iter().any(|(known, _)| *known == key) {
                    merged.push((key, value));
                }
            }
            Ok(())
        }
        Value::List(items) => items.into_iter().try_for_each(|item| match item.value {
            Value::Map(_) => merge(merged, item),
            _ => Err(ComposeError { line: item.line, why: "<< merges maps".into() }),
        }),
        _ => Err(ComposeError { line: value.line, why: "<< merges a map, or a list of maps".into() }),
    }
}
