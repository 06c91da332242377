//! Puts names into the paths, queries and selectors of requests.
//!
//! Many names come from users, such as that of an owner reference, and must not become syntax. They reach a URL only
//! through [`Escaped`], usually by way of [`format_url!`].

use std::borrow::Cow;
use std::fmt::{self, Display, Write};

use http::Uri;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

pub use crate::format_url;

/// The stored inventory of a server's manifests identifies objects by names in this form, so it must not change.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b':');
const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const LABEL: &AsciiSet = &COMPONENT.remove(b'/');
const PATH: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Text that is displayed with the escapes that its place in a URL needs.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Escaped<'a> {
    /// One segment of a path.
    ///
    /// Servers decode a path before they split it, so no escape is safe for text that fails [`is_segment`]. Such text
    /// is displayed in angle brackets, which a [`Uri`] cannot contain. No client can send the result, and [`parse`]
    /// explains why.
    Segment(&'a str),
    /// A name or value in a query or a form.
    Component(&'a str),
    /// A decoded path, which keeps its slashes.
    Path(&'a str),
    /// A value in a field selector.
    FieldValue(&'a str),
    /// A key or value in a label selector. These have no escapes, so the server refuses text that would need one.
    Label(&'a str),
}

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Escaped::Segment(text) if is_segment(text) => utf8_percent_encode(text, SEGMENT).fmt(f),
            Escaped::Segment(text) => write!(f, "<{}>", utf8_percent_encode(text, SEGMENT)),
            Escaped::Component(text) => utf8_percent_encode(text, COMPONENT).fmt(f),
            Escaped::Path(text) => utf8_percent_encode(text, PATH).fmt(f),
            Escaped::Label(text) => utf8_percent_encode(text, LABEL).fmt(f),
            Escaped::FieldValue(text) => text.chars().try_for_each(|character| {
                if matches!(character, '\\' | ',' | '=') {
                    f.write_char('\\')?;
                }
                f.write_char(character)
            }),
        }
    }
}

/// Whether a name can be a path segment. Kubernetes requires this of the names of all objects.
pub fn is_segment(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '%'])
}

/// Appends a slash and one segment to a path.
pub(crate) fn push_segment(path: &mut String, name: &str) {
    // Writing to a string cannot fail.
    let _ = write!(path, "/{}", Escaped::Segment(name));
}

/// Returns the name in an escaped path segment.
pub fn decode_segment(segment: &str) -> Cow<'_, str> {
    percent_decode_str(segment).decode_utf8_lossy()
}

/// Returns the field selector for one value.
pub fn field_equals(field: &str, value: &str) -> String {
    format!("{field}={}", Escaped::FieldValue(value))
}

/// Returns the label selector for one value.
pub fn label_equals(key: &str, value: &str) -> String {
    format!("{}={}", Escaped::Label(key), Escaped::Label(value))
}

/// Why a request cannot be sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidUrl {
    #[error("invalid resource name {0:?}: may not be empty, '.' or '..', or contain '/' or '%'")]
    Name(String),
    #[error(transparent)]
    Syntax(#[from] http::uri::InvalidUri),
}

/// Parses the path and query of a request.
///
/// # Errors
/// The path was built from a name that cannot be a segment, or is malformed in another way.
pub fn parse(url: impl Into<String>) -> Result<Uri, InvalidUrl> {
    let url: String = url.into();
    match url.split_once('<').and_then(|(_, rest)| rest.split_once('>')) {
        Some((name, _)) => Err(InvalidUrl::Name(decode_segment(name).into_owned())),
        None => Ok(Uri::try_from(url)?),
    }
}

/// Like `format!`, but escapes each argument: as a path segment, or as a query value if it follows a `=`.
///
/// An optional first argument is an escaped prefix, which cannot be a literal. Placeholders must be `{}`.
///
/// ```text
/// let pod = format_url!("/api/v1/namespaces/{}/pods/{}", namespace, name);
/// let log = format_url!(pod, "/log?container={}", container);
/// ```
#[macro_export]
macro_rules! format_url {
    ($template:literal $(, $argument:expr)+ $(,)?) => {
        $crate::format_url!(String::new(), $template $(, $argument)+)
    };
    ($prefix:expr, $template:literal $(, $argument:expr)+ $(,)?) => {{
        let mut placeholders = $crate::url::Placeholders($template);
        // With `concat!`, a placeholder that captures a variable unescaped does not compile.
        format!(concat!("{}", $template), $prefix $(, placeholders.escape_next(&$argument))+)
    }};
}

/// The part of a template that [`format_url!`] has not filled in yet.
#[doc(hidden)]
pub struct Placeholders(pub &'static str);

impl Placeholders {
    pub fn escape_next(&mut self, argument: &dyn Display) -> String {
        let (before, rest) = self.0.split_once("{}").unwrap_or_default();
        self.0 = rest;
        let text = argument.to_string();
        let escaped = if before.ends_with('=') { Escaped::Component(&text) } else { Escaped::Segment(&text) };
        escaped.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_character_stays_inside_its_segment_or_query_value() {
        for character in ('\0'..='\u{17f}').filter(|character| !"/%".contains(*character)) {
            let name = format!("a{character}b");
            let value = format!("{name}/%2F");
            let uri = parse(format_url!("/roles/{}/status?manager={}&force={}", name, value, true)).unwrap();
            assert_eq!(decode_segment(uri.path()).split('/').collect::<Vec<_>>(), ["", "roles", &name, "status"]);
            let query: Vec<_> = uri.query().unwrap().split(['&', '=', '+', ';']).map(decode_segment).collect();
            assert_eq!(query, ["manager", &value, "force", "true"]);
        }
    }

    #[test]
    fn no_request_can_be_built_from_a_name_that_is_no_segment() {
        for name in ["", ".", "..", "a/proxy", "a%2Fproxy", "#/", "?/", ">/"] {
            let path = format_url!("/nodes/{}", name);
            assert!(http::Request::get(&path).body(()).is_err(), "{path}");
            assert!(matches!(parse(path), Err(InvalidUrl::Name(found)) if found == name));
        }
    }

    #[test]
    fn segments_keep_the_form_that_inventories_store() {
        assert_eq!(Escaped::Segment("a-b_c.d:e~f@g").to_string(), "a-b_c.d:e%7Ef%40g");
    }

    #[test]
    fn a_value_adds_no_requirement_to_a_selector() {
        assert_eq!(field_equals("metadata.name", r"a\,b=c"), r"metadata.name=a\\\,b\=c");
        assert_eq!(label_equals("example.com/app", "a,!b"), "example.com/app=a%2C%21b");
    }
}
