//! Properties of clusters and pools that a region cannot enforce: the refused rows of the property table.
//!
//! Clusters of earlier releases may have them stored. Those values may stay in later requests, or be taken back.

use serde_json::{Map, Value};

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::Pool;
use crate::property::{self, Property, Section, State};

/// A refused property. Null, empty and accepted values restrict nothing, in any letter case.
struct Restriction(&'static Property);

/// A value that is not enforced.
struct Unenforced<'a> {
    /// Path of the value.
    target: String,
    value: &'a Value,
    /// Path of its [`Restriction`].
    rule: &'static str,
    reason: &'static str,
}

impl Restriction {
    /// Adds the restricting values in `value`. `rest`: keys of the path that are still to be followed. The service
    /// reads keys in any letter case.
    fn collect<'a>(&self, value: &'a Value, rest: &[&str], target: String, found: &mut Vec<Unenforced<'a>>) {
        let is_harmless = |text: &str| self.0.accepted.split(' ').any(|harmless| harmless.eq_ignore_ascii_case(text));
        match value {
            Value::Object(fields) => self.collect_fields(fields, rest, &format!("{target}."), found),
            Value::Null => {}
            Value::Array(items) if items.iter().all(|item| item.as_str().is_some_and(is_harmless)) => {}
            Value::String(text) if text.is_empty() || is_harmless(text) => {}
            Value::Bool(flag) if is_harmless(&flag.to_string()) => {}
            _ => found.push(Unenforced { target, value, rule: &self.0.path, reason: &self.0.note }),
        }
    }

    fn collect_fields<'a>(
        &self,
        fields: &'a Map<String, Value>,
        rest: &[&str],
        prefix: &str,
        found: &mut Vec<Unenforced<'a>>,
    ) {
        for (key, value) in
            fields.iter().filter(|(key, _)| rest.first().is_none_or(|one| one.eq_ignore_ascii_case(key)))
        {
            self.collect(value, rest.get(1..).unwrap_or_default(), format!("{prefix}{key}"), found);
        }
    }
}

fn unenforced(section: Section, fields: &Map<String, Value>) -> Vec<Unenforced<'_>> {
    let mut found = Vec::new();
    for restriction in property::all(section).filter(|row| row.state == State::Refused).map(Restriction) {
        let keys: Vec<&str> = restriction.0.path.split('.').map(|key| key.trim_end_matches("[]")).collect();
        restriction.collect_fields(fields, &keys, "", &mut found);
    }
    found
}

/// Refuses restrictions that are not enforced, unless `before` has the same ones.
fn check(section: Section, after: &Map<String, Value>, before: Option<&Map<String, Value>>) -> ArmResult<()> {
    let stored = before.map(|before| unenforced(section, before)).unwrap_or_default();
    let is_stored = |new: &Unenforced<'_>| {
        stored.iter().any(|old| old.target.eq_ignore_ascii_case(&new.target) && old.value == new.value)
    };
    let Some(new) = unenforced(section, after).into_iter().find(|new| !is_stored(new)) else { return Ok(()) };
    let Unenforced { target, reason, .. } = new;
    let message = format!(
        "The value of parameter {target} is not supported, because this region cannot enforce it: {reason}. Leave the \
         parameter out."
    );
    Err(ArmError::parameter(&target, message))
}

/// Refuses the restrictions that a request has added to a pool.
pub(super) fn check_pool(pool: &Pool, before: Option<&Pool>) -> ArmResult<()> {
    check(Section::Pool, &pool.rest, before.map(|before| &before.rest))
}

impl Cluster {
    /// Refuses the restrictions that a request has added to the cluster itself.
    pub(super) fn check_restrictions(&self, before: Option<&Cluster>) -> ArmResult<()> {
        check(Section::Cluster, &self.properties, before.map(|before| &before.properties))?;
        check(Section::Envelope, &self.envelope, before.map(|before| &before.envelope))
    }

    /// A sentence on each stored restriction that has no effect.
    pub(crate) fn restriction_warnings(&self) -> Vec<String> {
        let own = unenforced(Section::Cluster, &self.properties)
            .into_iter()
            .chain(unenforced(Section::Envelope, &self.envelope));
        let pools = self.pools.iter().flat_map(|record| unenforced(Section::Pool, &record.pool.rest));
        let warning = |found: Unenforced<'_>| format!("{} is set and NOT enforced: {}", found.rule, found.reason);
        let mut warnings: Vec<String> = own.chain(pools).map(warning).chain(self.prerequisite_warnings()).collect();
        if self.has_automatic_sku() && !self.is_automatic() {
            warnings.push("sku.name is set and NOT enforced: only new clusters get the presets of Automatic".into());
        }
        warnings.dedup();
        warnings
    }
}
