//! What one version makes of a written object, and how two such outcomes differ.

use std::collections::{BTreeMap, BTreeSet};

use kelson_kinds::validate::read::{list, text};
use kelson_tree::{Map, Value};

use super::report::{Finding, FindingEffect};
use crate::handlers;
use crate::registry::{Served, strategy};
use crate::status::ApiResult;

/// Findings of one object.
const MAX_FINDINGS: usize = 20;
/// Characters of a detail.
const MAX_DETAIL: usize = 300;

pub(super) struct WriteOutcome {
    /// Without its status, which the server sets and which may have the time.
    pub object: Value,
    /// Messages by field and reason. Only these two are compared, because versions reword their messages.
    pub refusals: BTreeMap<(String, String), String>,
}

impl WriteOutcome {
    /// Creates `object`, or replaces `old` with it, under the gates of the scope.
    pub fn of(served: &Served, mut object: Value, old: Option<&Value>) -> WriteOutcome {
        let mut refusals = BTreeMap::new();
        if let Err(error) = write(served, &mut object, old) {
            for cause in list(&error.to_value()["details"], "causes") {
                let key = (text(cause, "field").into(), text(cause, "reason").into());
                refusals.insert(key, text(cause, "message").into());
            }
            if refusals.is_empty() {
                refusals.insert((String::new(), error.reason().into()), error.message().into());
            }
        }
        object.as_object_mut().and_then(|members| members.remove("status"));
        WriteOutcome { object, refusals }
    }

    /// The new refusals of `next`, or else the fields in which its object differs. `sent` is the input of both.
    pub fn differences(&self, next: &WriteOutcome, sent: &Value) -> Vec<Finding> {
        let new = next.refusals.iter().filter(|(key, _)| !self.refusals.contains_key(key));
        let mut found: Vec<_> = new.map(|((field, _), why)| Finding::new(FindingEffect::Refused, field, why)).collect();
        if found.is_empty() {
            changed_fields("", sent, &self.object, &next.object, &mut found);
        }

        found.truncate(MAX_FINDINGS);
        for finding in &mut found {
            finding.detail = finding.detail.chars().take(MAX_DETAIL).collect();
        }
        found
    }
}

fn write(served: &Served, object: &mut Value, old: Option<&Value>) -> ApiResult<()> {
    let stored = &served.storage.resource;
    strategy::normalize(&served.resource, object)?;
    handlers::to_storage(served, object)?;
    strategy::add_defaults(stored, object);
    let Some(mut old) = old.cloned() else { return strategy::create(stored, object) };
    strategy::add_defaults(stored, &mut old);
    strategy::update(stored, None, &old, object).map(drop)
}

fn changed_fields(path: &str, sent: &Value, now: &Value, next: &Value, found: &mut Vec<Finding>) {
    let detail = match (now, next) {
        _ if now == next => return,
        (Value::Object(one), Value::Object(other)) => {
            for name in [one, other].into_iter().flat_map(Map::keys).collect::<BTreeSet<_>>() {
                changed_fields(&format!("{path}.{name}"), &sent[name], &now[name], &next[name], found);
            }
            return;
        }
        (Value::Array(one), Value::Array(other)) => {
            for at in 0..one.len().max(other.len()) {
                changed_fields(&format!("{path}[{at}]"), &sent[at], &now[at], &next[at], found);
            }
            return;
        }
        // A new switch that is off by default changes nothing.
        (Value::Null, Value::Bool(false)) if sent.is_null() => return,
        (Value::Null, _) => format!("is absent now, and becomes {next}"),
        (_, Value::Null) => "is dropped".into(),
        _ => format!("is {now} now, and becomes {next}"),
    };
    found.push(Finding::new(FindingEffect::Changed, path.trim_start_matches('.'), detail));
}
