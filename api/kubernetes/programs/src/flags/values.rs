//! The flags that were given, and the defaults of the others.

use std::collections::BTreeMap;
use std::time::Duration;

use super::table::{Flag, FlagEffect, Program};
use super::value::FlagValue;

/// Values by flag.
#[derive(Clone, Debug)]
pub struct FlagValues {
    /// Selects the defaults.
    pub program: Program,
    given: BTreeMap<&'static str, (&'static Flag, FlagValue)>,
}

impl FlagValues {
    /// The defaults of a name of the program.
    pub fn new(program: Program) -> FlagValues {
        FlagValues { program, given: BTreeMap::new() }
    }

    /// Whether this is `kelson apiserver`.
    pub fn is_kelson(&self) -> bool {
        self.program.is_kelson
    }

    /// Adds a value; lists and pairs grow, other flags keep the last one.
    pub fn set(&mut self, flag: &'static Flag, value: FlagValue) {
        let value = match self.given.remove(flag.name) {
            Some((_, earlier)) => earlier.and(value),
            None => value,
        };
        self.given.insert(flag.name, (flag, value));
    }

    /// Whether the flag was given.
    pub fn is_set(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Names of the given flags that change nothing here, though their value is not the default.
    pub fn without_effect(&self) -> impl Iterator<Item = &'static str> {
        self.changed(FlagEffect::None)
    }

    /// Names of the given flags with this effect whose value is not the default.
    pub fn changed(&self, effect: FlagEffect) -> impl Iterator<Item = &'static str> {
        let differs = |flag: &Flag, value: &FlagValue| flag.kind.parse(flag.default).as_ref() != Ok(value);
        let changed = self.given.values().filter(move |(flag, value)| flag.effect == effect && differs(flag, value));
        changed.map(|(flag, _)| flag.name)
    }

    /// Given flags that upstream is about to remove, with its advice.
    pub fn deprecated(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.given.values().filter_map(|(flag, _)| match flag.effect {
            FlagEffect::Deprecated(advice) => Some((flag.name, advice)),
            _ => None,
        })
    }

    fn value(&self, name: &str) -> Option<FlagValue> {
        match self.given.get(name) {
            Some((_, value)) => Some(value.clone()),
            None => {
                let flag = self.program.find(name);
                debug_assert!(flag.is_some(), "--{name} is in no table");
                flag.and_then(|flag| flag.kind.parse(flag.default_for(self.program)).ok())
            }
        }
    }

    /// All flags with their values, for `/flagz`.
    pub fn all(&self) -> BTreeMap<String, String> {
        let shown = |flag: &Flag| match self.given.get(flag.name) {
            Some((_, value)) => show(value),
            None => flag.default_for(self.program).into(),
        };
        self.program.flags().map(|flag| (flag.name.into(), shown(flag))).collect()
    }

    pub fn text(&self, name: &str) -> String {
        if let Some(FlagValue::Text(text)) = self.value(name) { text } else { String::new() }
    }

    /// The text of a flag, unless it is empty.
    pub fn optional(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        if let Some(FlagValue::List(list)) = self.value(name) { list } else { Vec::new() }
    }

    pub fn switch(&self, name: &str) -> bool {
        self.value(name) == Some(FlagValue::Bool(true))
    }

    pub fn number(&self, name: &str) -> i64 {
        if let Some(FlagValue::Int(number)) = self.value(name) { number } else { 0 }
    }

    pub fn float(&self, name: &str) -> f64 {
        if let Some(FlagValue::Float(number)) = self.value(name) { number } else { 0.0 }
    }

    pub fn duration(&self, name: &str) -> Duration {
        if let Some(FlagValue::Duration(nanos)) = self.value(name) { nanos.std() } else { Duration::ZERO }
    }

    /// Whether a duration is below zero, for which [`FlagValues::duration`] gives zero.
    pub fn is_negative(&self, name: &str) -> bool {
        matches!(self.value(name), Some(FlagValue::Duration(nanos)) if nanos.0 < 0)
    }

    pub fn ports(&self, name: &str) -> (u16, u16) {
        if let Some(FlagValue::Ports(first, last)) = self.value(name) { (first, last) } else { (0, 0) }
    }

    pub fn pairs(&self, name: &str) -> BTreeMap<String, String> {
        if let Some(FlagValue::Pairs(pairs)) = self.value(name) { pairs } else { BTreeMap::new() }
    }
}

fn show(value: &FlagValue) -> String {
    match value {
        FlagValue::Bool(value) => value.to_string(),
        FlagValue::Int(number) => number.to_string(),
        FlagValue::Float(number) => number.to_string(),
        FlagValue::Duration(duration) => duration.to_string(),
        FlagValue::Text(text) => text.clone(),
        FlagValue::List(list) => list.join(","),
        FlagValue::Ports(first, last) => format!("{first}-{last}"),
        FlagValue::Pairs(pairs) => {
            pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
        }
    }
}
