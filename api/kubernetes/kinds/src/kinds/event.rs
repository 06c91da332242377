//! Event: a report of something that happened to an object. `events.k8s.io/v1` has other names for its fields.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::{Map, Value};

use crate::flat_object::FlatObject;
use crate::strategy::{Converter, SelectableField, Strategy};
use crate::table::view::{self, Meta, Text, View, or};
use crate::table::{Cells, Column, Table, duration};
use crate::validate::check::{formatted, maybe, present};
use crate::validate::read::{child, int, text};
use crate::validate::{Errors, FieldError, Path, format, internal, meta};

const CONVERTER: Converter =
    Converter { to_served: |event| rename(event, false), to_storage: |event| rename(event, true) };

pub(crate) const STRATEGY: Strategy = Strategy {
    other_versions: &[EVENTS_V1],
    selectable_fields: &[
        SelectableField::new("involvedObject.kind"),
        SelectableField::new("involvedObject.namespace"),
        SelectableField::new("involvedObject.name"),
        SelectableField::new("involvedObject.uid"),
        SelectableField::new("involvedObject.apiVersion"),
        SelectableField::new("involvedObject.resourceVersion"),
        SelectableField::new("involvedObject.fieldPath"),
        SelectableField::new("reason"),
        SelectableField::new("reportingComponent"),
        SelectableField::new("source").at("source.component").or_at("reportingComponent"),
        SelectableField::new("type"),
    ],
    create_on_update: true,
    expires: true,
    name_rule: format::path_segment,
    allows_any_finalizer: true,
    validate,
    table: TABLE,
    ..Strategy::new("v1", "Event")
};

const EVENTS_V1: Strategy = Strategy {
    converter: CONVERTER,
    conversion: crate::compat::conversion!(CONVERTER),
    selectable_fields: &[
        SelectableField::new("reason"),
        SelectableField::new("regarding.kind").at("involvedObject.kind"),
        SelectableField::new("regarding.namespace").at("involvedObject.namespace"),
        SelectableField::new("regarding.name").at("involvedObject.name"),
        SelectableField::new("regarding.uid").at("involvedObject.uid"),
        SelectableField::new("regarding.apiVersion").at("involvedObject.apiVersion"),
        SelectableField::new("regarding.resourceVersion").at("involvedObject.resourceVersion"),
        SelectableField::new("regarding.fieldPath").at("involvedObject.fieldPath"),
        SelectableField::new("reportingController").at("reportingComponent"),
        SelectableField::new("type"),
    ],
    create_on_update: true,
    allows_any_finalizer: true,
    table: TABLE.after(|event| rename(event, true)),
    ..Strategy::new("events.k8s.io/v1", "Event")
};

/// Fields of events: their names in `v1`, and in `events.k8s.io/v1`.
const EVENT_FIELDS: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
    ("reportingComponent", "reportingController"),
];

fn rename(event: &mut Map, to_core: bool) {
    for (core, new) in EVENT_FIELDS {
        let (from, to) = if to_core { (new, core) } else { (core, new) };
        if let Some(value) = event.remove(from) {
            event.insert(to.into(), value);
        }
    }
    // Only `v1` writes these two if they are empty, and only the other version a count of 0.
    if !to_core {
        if let Some(Value::Object(series)) = event.get_mut("series") {
            series.entry("count").or_insert(0.into());
        }
        event.retain(|name, value| !name.starts_with("reporting") || value.as_str() != Some(""));
    }
}

/// An Event: it lies in the namespace of what it is about.
fn validate(object: &Value, errors: &mut Errors) {
    /// The longest reason and action.
    const SHORT: usize = 128;
    /// The longest message.
    const LONG: usize = 1024;
    let namespace = text(child(object, "metadata"), "namespace");
    let about = text(child(object, "involvedObject"), "namespace");
    let new_style = !text(object, "eventTime").is_empty();
    let fits = match (about, new_style) {
        ("", true) => ["default", "kube-system"].contains(&namespace),
        (_, true) => true,
        (about, false) => is_in_namespace_of(about, namespace),
    };
    if !fits {
        let path = Path::ROOT.field("involvedObject");
        errors.invalid(&path.field("namespace"), about, "does not match event.namespace");
    }
    if !new_style {
        return;
    }
    for name in ["reportingComponent", "reportingInstance", "action", "reason"] {
        present(object, name, &Path::ROOT, errors);
    }
    formatted(object, "reportingComponent", format::qualified_name, &Path::ROOT, errors);
    for (name, max) in [("reportingInstance", SHORT), ("action", SHORT), ("reason", SHORT), ("message", LONG)] {
        if text(object, name).len() > max {
            errors.invalid(&Path::ROOT.field(name), "", format!("can have at most {max} characters"));
        }
    }
}

/// Whether an Event without `eventTime` may lie in a namespace. `about` is that of its object.
fn is_in_namespace_of(about: &str, namespace: &str) -> bool {
    about == namespace || (about.is_empty() && namespace == "default")
}

/// Whether a new Event, whose metadata has only its names, is valid in a namespace. False also for those with further
/// rules, and for a name with an escape.
pub fn is_valid_flat_event(event: &FlatObject<'_>, namespace: &str) -> bool {
    let text = |parent, name| event.structure(parent).map_or("", |parent| parent.text(name));
    let name = text("metadata", "name");
    event.get("eventTime").is_none()
        && !name.is_empty()
        && !name.contains('\\')
        && format::path_segment(name).is_empty()
        && format::dns_label(namespace).is_empty()
        && is_in_namespace_of(text("involvedObject", "namespace"), namespace)
}

/// Adds the stricter rules of `events.k8s.io/v1` to the `errors` of an event that was written in that version. Both
/// objects have the stored form.
pub fn events_v1(event: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    for error in errors.iter_mut().filter(|error| error.field == "reportingComponent") {
        "reportingController".clone_into(&mut error.field);
    }
    let mut found = Errors::default();
    meta::reserved_finalizers(event, &mut found);
    if let Some(series) = event.get("series").filter(|series| old.is_none_or(|old| old["series"] != **series)) {
        let path = Path::ROOT.field("series");
        if int(series, "count").unwrap_or_default() < 2 {
            found.invalid(&path.field("count"), "", "should be at least 2");
        }
        present(series, "lastObservedTime", &path, &mut found);
    }
    match old {
        None => new_event(event, &mut found),
        Some(old) => only_series_changes(event, old, &mut found),
    }
    errors.append(&mut found.0);
}

fn new_event(event: &Value, errors: &mut Errors) {
    let root = Path::ROOT;
    maybe(child(event, "metadata"), "name", format::dns_subdomain, &root.field("metadata"), errors);
    present(event, "eventTime", &root, errors);
    if !matches!(text(event, "type"), "Normal" | "Warning") {
        errors.invalid(&root.field("type"), "", format!("has invalid value: {}", text(event, "type")));
    }
    for name in ["firstTimestamp", "lastTimestamp", "count", "source"] {
        if !is_unset(&event[name]) {
            errors.invalid(&root.field(name), "", "needs to be unset");
        }
    }
}

/// Whether a field is absent, or has the zero value that only one of the versions writes.
fn is_unset(value: &Value) -> bool {
    value.is_null() || *value == "" || *value == 0 || value.as_object().is_some_and(Map::is_empty)
}

fn only_series_changes(event: &Value, old: &Value, errors: &mut Errors) {
    let differs = |name: &str| event[name] != old[name] && !(is_unset(&event[name]) && is_unset(&old[name]));
    let root = Path::ROOT;
    for (name, structure) in [("involvedObject", "core/ObjectReference"), ("source", "core/EventSource")] {
        if differs(name) {
            let shown = Value::Object(event[name].as_object().cloned().unwrap_or_default());
            errors.invalid_internal(&root.field(name), &shown, structure, meta::IMMUTABLE);
        }
    }
    internal::immutable(event, old, "related", "core/ObjectReference", &root, errors);
    for name in ["reason", "message", "type", "action", "reportingComponent", "reportingInstance"] {
        if differs(name) {
            let shown = if name == "reportingComponent" { "reportingController" } else { name };
            errors.invalid(&root.field(shown), text(event, name), meta::IMMUTABLE);
        }
    }
    for name in ["firstTimestamp", "lastTimestamp", "eventTime"].into_iter().filter(|name| differs(name)) {
        errors.invalid(&root.field(name), event[name].clone(), meta::IMMUTABLE);
    }
    if differs("count") {
        errors.invalid(&root.field("count"), int(event, "count").unwrap_or_default(), meta::IMMUTABLE);
    }
}

const TABLE: Table = Table::borrowed(COLUMNS, |text, now| view::read::<EventView<'_>>(text, now));

const COLUMNS: &[Column] = &[
    Column::string("Last Seen"),
    Column::string("Type"),
    Column::string("Reason"),
    Column::string("Object"),
    Column::string("Subobject").wide(),
    Column::string("Source").wide(),
    Column::string("Message"),
    Column::string("First Seen").wide(),
    Column::string("Count").wide(),
    Column::NAME.wide(),
];

#[json_view]
struct EventView<'a> {
    metadata: Meta<'a>,
    involved_object: ObjectReference<'a>,
    reason: Text<'a>,
    message: Text<'a>,
    #[serde(rename = "type")]
    kind: Text<'a>,
    source: EventSource<'a>,
    reporting_component: Text<'a>,
    reporting_instance: Text<'a>,
    first_timestamp: Option<Text<'a>>,
    last_timestamp: Option<Text<'a>>,
    event_time: Option<Text<'a>>,
    count: i64,
    series: Option<EventSeries<'a>>,
}

impl<'a> View<'a> for EventView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let first_at = self.first_timestamp.as_deref().or(self.event_time.as_deref());
        let first = duration::since(first_at, now);
        let (last, count) = match &self.series {
            Some(series) => (duration::since(series.last_observed_time.as_deref(), now), series.count),
            None => {
                let last = match self.last_timestamp.as_deref() {
                    Some(last) => duration::since(Some(last), now),
                    None => first.clone(),
                };
                (last, self.count.max(1))
            }
        };
        let object = &self.involved_object;
        let mut target = object.kind.to_lowercase();
        if !object.name.is_empty() {
            target = format!("{target}/{}", object.name);
        }
        let component = or(&self.source.component, &self.reporting_component);
        let source = match or(&self.source.host, &self.reporting_instance) {
            "" => component.to_owned(),
            host => format!("{component}, {host}"),
        };
        vec![
            last.into(),
            (&self.kind).into(),
            (&self.reason).into(),
            target.into(),
            (&object.field_path).into(),
            source.into(),
            self.message.trim().into(),
            first.into(),
            count.into(),
            (&self.metadata.name).into(),
        ]
    }
}

#[json_view]
struct ObjectReference<'a> {
    kind: Text<'a>,
    name: Text<'a>,
    field_path: Text<'a>,
}

#[json_view]
struct EventSource<'a> {
    component: Text<'a>,
    host: Text<'a>,
}

#[json_view]
struct EventSeries<'a> {
    count: i64,
    last_observed_time: Option<Text<'a>>,
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn events_have_other_names() {
        let Value::Object(mut event) = json!({"message": "m", "involvedObject": {"name": "a"}, "reason": "r"}) else {
            unreachable!()
        };
        let conversion = EVENTS_V1.converter;
        (conversion.to_served)(&mut event);
        assert_eq!(event, *json!({"note": "m", "regarding": {"name": "a"}, "reason": "r"}).as_object().unwrap());
        (conversion.to_storage)(&mut event);
        assert_eq!(event["message"], "m");
    }
}
