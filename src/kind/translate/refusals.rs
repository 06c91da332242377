//! The settings that Kelson cannot follow. All are collected, so that one attempt shows them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde_json::Value;

/// Variable with the names of refused settings that the user does without.
pub const SKIP_VARIABLE: &str = "KELSON_KIND_SKIP";

/// Reasons and remedies by the name of the setting.
#[derive(Default)]
pub struct Refusals(BTreeMap<String, String>);

impl Refusals {
    pub fn add(&mut self, setting: &str, reason: impl ToString) {
        self.0.entry(setting.into()).or_insert_with(|| reason.to_string());
    }

    /// Refuses each field that is left in a document after its translation.
    pub fn add_remaining(&mut self, path: &str, value: &Value, reason: &str) {
        match value {
            Value::Null => {}
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.add_remaining(format!("{path}.{name}").trim_start_matches('.'), value, reason);
                }
            }
            _ => self.add(path, reason),
        }
    }

    /// Returns a warning for each refused setting, if `skipped` has all of them or their parents, between commas.
    pub fn check(&self, skipped: &str) -> Result<Vec<String>> {
        let mut skipped: BTreeSet<&str> = skipped.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        let is_skipped =
            |setting: &str| skipped.iter().any(|name| format!("{setting}.").starts_with(&format!("{name}.")));
        let refused: Vec<_> = self.0.iter().filter(|(setting, _)| !is_skipped(setting)).collect();
        if refused.is_empty() {
            return Ok(self
                .0
                .keys()
                .map(|setting| format!("{setting} is left out, as {SKIP_VARIABLE} says"))
                .collect());
        }

        let lines: Vec<String> = refused.iter().map(|(setting, reason)| format!("  {setting}: {reason}")).collect();
        skipped.extend(refused.iter().map(|(setting, _)| setting.as_str()));
        bail!(
            "Kelson does not support these settings:\n{}\nIf the tests do not need them, remove them or set \
             {SKIP_VARIABLE}={}",
            lines.join("\n"),
            kelson_common::shell_words::quote(&Vec::from_iter(skipped).join(","))
        )
    }
}
