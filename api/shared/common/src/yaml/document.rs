//! The nodes of the first document of a text. An alias refers to its node, so the size is that of the text.

use std::borrow::Cow;
use std::collections::HashMap;

use libyaml_safer::{Error, ErrorKind, EventData, Mark};
use memchr::memmem;

use super::events::events;

/// Levels of maps and lists, as in the JSON parser. The scanner's time grows with the square of the depth.
pub const MAX_DEPTH: usize = 127;
/// `%TAG` directives at most. The parser compares each with all others.
const MAX_DIRECTIVES: usize = 1000;
/// Bytes that the prefixes of tags may add to a text.
const MAX_TAG_BYTES: usize = 1 << 20;
/// Bytes that are read again at most, for escapes that the parser lacks.
const MAX_REREAD: usize = 1 << 20;

/// Why a text has no JSON form, in the words of `sigs.k8s.io/yaml`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConversionError(pub(super) String);

impl ConversionError {
    pub(super) fn yaml(problem: impl std::fmt::Display) -> ConversionError {
        ConversionError(format!("yaml: {problem}"))
    }

    pub(super) fn too_deep() -> ConversionError {
        ConversionError::yaml(format_args!("exceeded max depth of {MAX_DEPTH}"))
    }

    /// go-yaml counts lines from 0 for errors of the parser, and names no line 0.
    fn syntax(error: &Error, yaml: &[u8]) -> ConversionError {
        // The parser gets a final line break that the text may lack, which an open string reads.
        let is_open = error.problem().ends_with("end of stream");
        let line = |mark: Mark| mark.line.saturating_sub((is_open && mark.index > yaml.len() as u64).into());
        let is_scanner = u64::from(error.kind() == ErrorKind::Scanner);
        let problem = error.problem_mark().map(line).filter(|line| *line > 0).map(|line| line + is_scanner);
        match problem.or(error.context_mark().map(line)) {
            Some(line @ 1..) => ConversionError::yaml(format_args!("line {line}: {}", error.problem())),
            _ => ConversionError::yaml(error.problem()),
        }
    }
}

enum Failure {
    Syntax(Error),
    Other(ConversionError),
}

pub struct Node {
    /// From 1.
    pub line: u64,
    pub content: Content,
}

/// Numbers are indexes of nodes.
pub enum Content {
    Scalar {
        text: Box<str>,
        tag: Option<Box<str>>,
        is_plain: bool,
    },
    Alias {
        name: Box<str>,
        target: usize,
    },
    List(Vec<usize>),
    /// Keys and values in turn.
    Map(Vec<usize>),
}

/// Reads the first document, whose root is the first node. A text without a document has no nodes.
pub fn read(yaml: &[u8]) -> Result<Vec<Node>, ConversionError> {
    let mut text = Cow::Borrowed(yaml);
    let mut attempts = MAX_REREAD / yaml.len().max(1);
    loop {
        let error = match read_once(&text) {
            Ok(nodes) => return Ok(nodes),
            Err(Failure::Other(error)) => return Err(error),
            Err(Failure::Syntax(error)) => error,
        };
        // go-yaml has the escape `\'` in double quotes, which the parser lacks.
        let at = error.problem_mark().map_or(usize::MAX, |mark| mark.index as usize);
        let is_quote =
            error.problem().contains("unknown escape") && text.get(at..).is_some_and(|it| it.starts_with(br"\'"));
        if !is_quote || attempts == 0 {
            return Err(ConversionError::syntax(&error, &text));
        }
        text.to_mut().remove(at);
        attempts -= 1;
    }
}

fn read_once(yaml: &[u8]) -> Result<Vec<Node>, Failure> {
    let excessive_tags = || Failure::Other(ConversionError::yaml("document contains excessive tags"));
    if memmem::find_iter(yaml, b"%TAG").nth(MAX_DIRECTIVES).is_some() {
        return Err(excessive_tags());
    }
    let mut nodes = Vec::<Node>::new();
    let mut open = Vec::<usize>::new();
    let mut anchors = HashMap::new();
    let mut tag_bytes = 0;
    for event in events(yaml) {
        let event = event.map_err(Failure::Syntax)?;
        if let EventData::Scalar { tag, .. }
        | EventData::SequenceStart { tag, .. }
        | EventData::MappingStart { tag, .. } = &event.data
        {
            tag_bytes += tag.as_ref().map_or(0, String::len);
        }
        if tag_bytes > yaml.len() + MAX_TAG_BYTES {
            return Err(excessive_tags());
        }
        let (anchor, content) = match event.data {
            EventData::StreamStart { .. } | EventData::DocumentStart { .. } => continue,
            EventData::DocumentEnd { .. } | EventData::StreamEnd => break,
            EventData::SequenceEnd | EventData::MappingEnd => {
                open.pop();
                continue;
            }
            EventData::Alias { anchor } => match anchors.get(&anchor) {
                Some(&target) => (None, Content::Alias { name: anchor.into(), target }),
                None => {
                    return Err(Failure::Other(ConversionError::yaml(format!("unknown anchor '{anchor}' referenced"))));
                }
            },
            EventData::Scalar { anchor, tag, value, plain_implicit, .. } => {
                (anchor, Content::Scalar { text: value.into(), tag: tag.map(Into::into), is_plain: plain_implicit })
            }
            EventData::SequenceStart { anchor, .. } => (anchor, Content::List(Vec::new())),
            EventData::MappingStart { anchor, .. } => (anchor, Content::Map(Vec::new())),
        };
        let index = nodes.len();
        anchors.extend(anchor.map(|anchor| (anchor, index)));
        if let Some(&parent) = open.last()
            && let Content::List(children) | Content::Map(children) = &mut nodes[parent].content
        {
            children.push(index);
        }
        if matches!(content, Content::List(_) | Content::Map(_)) {
            open.push(index);
        }
        if open.len() > MAX_DEPTH {
            return Err(Failure::Other(ConversionError::too_deep()));
        }
        nodes.push(Node { line: event.start_mark.line + 1, content });
    }
    Ok(nodes)
}
