//! What the views of all kinds have in common.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::Value;
use kelson_wire::kube::meta::null_default;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::duration;

/// One row.
pub(crate) type Cells = Vec<Value>;

/// The part of a kind that its row is made of.
pub(crate) trait View<'de>: Deserialize<'de> {
    /// Makes the row.
    fn cells(&self, now: SystemTime) -> Cells;

    /// The condition of the row, if the object has run to its end.
    fn completion(&self) -> Option<Completion> {
        None
    }
}

/// The condition `Completed` of a row.
pub(crate) struct Completion {
    pub reason: &'static str,
    pub message: &'static str,
}

/// What a view makes of an object.
pub(crate) struct ViewedRow {
    pub cells: Cells,
    pub completion: Option<Completion>,
}

/// The row of an object from its text; `None` if the object does not fit the view.
pub(crate) fn read<'a, V: View<'a>>(text: &'a [u8], now: SystemTime) -> Option<ViewedRow> {
    let view: V = serde_json::from_slice(text).ok()?;
    Some(ViewedRow { cells: view.cells(now), completion: view.completion() })
}

/// A kind that has no columns of its own.
#[json_view]
pub(super) struct PlainView<'a> {
    metadata: Meta<'a>,
}

impl<'a> View<'a> for PlainView<'a> {
    fn cells(&self, _now: SystemTime) -> Cells {
        let created = self.metadata.creation_timestamp.as_deref().unwrap_or_default();
        vec![(&self.metadata.name).into(), created.into()]
    }
}

/// The keys of a map.
pub(crate) type Keys<'a> = BTreeMap<Text<'a>, IgnoredAny>;

/// A string that borrows from the object where it has no escapes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
pub(crate) struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl std::ops::Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<&Text<'_>> for Value {
    fn from(text: &Text<'_>) -> Value {
        Value::String(text.0.to_string().into())
    }
}

/// Text, or another where it is empty.
pub(crate) fn or<'b>(text: &'b str, other: &'b str) -> &'b str {
    if text.is_empty() { other } else { text }
}

/// Labels or another map of strings.
pub(crate) type Labels<'a> = BTreeMap<Text<'a>, Text<'a>>;

#[json_view]
pub(crate) struct Meta<'a> {
    pub name: Text<'a>,
    pub creation_timestamp: Option<Text<'a>>,
    pub deletion_timestamp: Option<Text<'a>>,
}

impl Meta<'_> {
    pub fn age(&self, now: SystemTime) -> String {
        duration::since(self.creation_timestamp.as_deref(), now)
    }
}

#[json_view]
pub(crate) struct Condition<'a> {
    #[serde(rename = "type")]
    pub kind: Text<'a>,
    pub status: Text<'a>,
    pub reason: Text<'a>,
}

/// Whether the condition is there and true.
pub(crate) fn is_true(conditions: &[Condition<'_>], kind: &str) -> bool {
    conditions.iter().any(|condition| &*condition.kind == kind && &*condition.status == "True")
}

#[json_view]
pub(crate) struct Container<'a> {
    pub name: Text<'a>,
    pub image: Text<'a>,
    pub restart_policy: Option<Text<'a>>,
}

/// Names and images of containers, each in one cell.
pub(crate) fn layout(containers: &[Container<'_>]) -> [Value; 2] {
    let join = |part: fn(&Container<'_>) -> String| containers.iter().map(part).collect::<Vec<_>>().join(",").into();
    [join(|container| container.name.to_string()), join(|container| container.image.to_string())]
}

/// `a=b,c=d`, or `<none>`.
pub(crate) fn format_labels(labels: &Labels<'_>) -> String {
    let text = labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",");
    if text.is_empty() { "<none>".to_owned() } else { text }
}

#[json_view]
pub(crate) struct Selector<'a> {
    #[serde(deserialize_with = "null_default")]
    match_labels: Labels<'a>,
    match_expressions: Vec<Requirement<'a>>,
}

#[json_view]
struct Requirement<'a> {
    key: Text<'a>,
    operator: Text<'a>,
    values: Vec<Text<'a>>,
}

/// A selector in the form that `kubectl -l` takes; empty if it has no requirement.
pub(crate) fn format_selector(selector: Option<&Selector<'_>>) -> String {
    let Some(selector) = selector else { return String::new() };
    let mut requirements: Vec<(&str, String)> =
        selector.match_labels.iter().map(|(key, value)| (&**key, format!("{key}={value}"))).collect();
    for requirement in &selector.match_expressions {
        let key = &*requirement.key;
        let mut values: Vec<&str> = requirement.values.iter().map(|value| &**value).collect();
        values.sort_unstable();
        let values = values.join(",");
        let text = match &*requirement.operator {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            _ => return "<error>".to_owned(),
        };
        requirements.push((key, text));
    }
    requirements.sort_by_key(|(key, _)| *key);
    requirements.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(",")
}
