//! Finds and describes the difference between two results of a write.

use std::borrow::Cow;
use std::fmt;

use kelson_tree::Value;

use super::recording::Outcome;
use crate::validate::read::text;

/// The most important part of a result that differs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aspect {
    Verdict,
    Object,
    Messages,
    Warnings,
}

impl Aspect {
    pub const ALL: [Aspect; 4] = [Aspect::Verdict, Aspect::Object, Aspect::Messages, Aspect::Warnings];
}

impl fmt::Display for Aspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["verdict", "object", "messages", "warnings"][*self as usize])
    }
}

/// The first message or field that only one of the results has, for each side; empty if there is none.
pub(super) struct Difference {
    pub aspect: Aspect,
    upstream: String,
    kelson: String,
}

impl Difference {
    /// The texts without numbers and quoted values, so that differences of one cause are equal.
    pub fn cause(&self) -> String {
        let general = |text: &str| {
            let unquoted: String = text.split('"').step_by(2).collect();
            unquoted.replace(|c: char| c.is_ascii_digit() || c == '-', "")
        };
        format!("{} {} | {}", self.aspect, general(&self.upstream), general(&self.kelson))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [upstream, kelson] = [&self.upstream, &self.kelson].map(|text| text.replace(&"x".repeat(250), "x..."));
        write!(f, "        upstream: {upstream:.500}\n        kelson:   {kelson:.500}")
    }
}

pub(super) fn outcomes(upstream: &Outcome, kelson: &Outcome) -> Option<Difference> {
    match (upstream, kelson) {
        (Outcome::Accepted { stored, warnings }, Outcome::Accepted { stored: found, warnings: found_warnings }) => {
            let stored = &with_random_name(stored, found);
            objects(stored, found).or_else(|| texts(Aspect::Warnings, warnings, found_warnings))
        }
        (Outcome::Refused(errors), Outcome::Refused(found)) => texts(Aspect::Messages, errors, found),
        (Outcome::Refused(errors), Outcome::Accepted { .. }) => texts(Aspect::Verdict, errors, &[]),
        (Outcome::Accepted { .. }, Outcome::Refused(found)) => texts(Aspect::Verdict, &[], found),
    }
}

/// A name in the form of a UUID is a random one. It equals any other of that form.
fn with_random_name<'a>(upstream: &'a Value, kelson: &Value) -> Cow<'a, Value> {
    let is_random = |object: &Value| text(&object["metadata"], "name").split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let mut upstream = Cow::Borrowed(upstream);
    if is_random(&upstream) && is_random(kelson) {
        upstream.to_mut()["metadata"]["name"] = kelson["metadata"]["name"].clone();
    }
    upstream
}

/// Compares texts as sets: Kubernetes repeats some, and finds others in the random order of a map.
fn texts(aspect: Aspect, upstream: &[String], kelson: &[String]) -> Option<Difference> {
    let missing = upstream.iter().find(|text| !kelson.contains(text)).cloned();
    let extra = kelson.iter().find(|text| !upstream.contains(text)).cloned();
    missing.as_ref().or(extra.as_ref())?;
    Some(Difference { aspect, upstream: missing.unwrap_or_default(), kelson: extra.unwrap_or_default() })
}

/// Compares objects as a typed client sees them: an absent field, null and an empty list are the same.
fn objects(upstream: &Value, kelson: &Value) -> Option<Difference> {
    let below = |name: &dyn fmt::Display, Difference { aspect, upstream, kelson }| Difference {
        aspect,
        upstream: format!("/{name}{upstream}"),
        kelson: format!("/{name}{kelson}"),
    };
    let is_absent = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    match (upstream, kelson) {
        _ if upstream == kelson || is_absent(upstream) && is_absent(kelson) => None,
        (Value::String(time), Value::String(_)) if time == "now()" => None,
        (Value::Object(expected), Value::Object(found)) => {
            let mut names = expected.keys().chain(found.keys().filter(|name| !expected.contains_key(*name)));
            names.find_map(|name| Some(below(name, objects(&upstream[name], &kelson[name])?)))
        }
        (Value::Array(expected), Value::Array(found)) if expected.len() == found.len() => {
            (0..found.len()).find_map(|at| Some(below(&at, objects(&expected[at], &found[at])?)))
        }
        _ => {
            let upstream = format!(" = {upstream}");
            let kelson = format!(" = {kelson}");
            Some(Difference { aspect: Aspect::Object, upstream, kelson })
        }
    }
}
