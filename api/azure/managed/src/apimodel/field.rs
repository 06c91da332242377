//! Typed access to a model. People write numbers and switches with and without quotes.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use super::error::{ModelError, Result};

/// Most items that an index of `--set` may name.
const MAX_INDEX: usize = 1000;

#[derive(Clone)]
pub struct Field<'j> {
    pub json: &'j Json,
    pub path: String,
}

impl<'j> Field<'j> {
    pub fn new(json: &'j Json, path: &str) -> Field<'j> {
        Field { json, path: path.into() }
    }

    pub fn error(&self, why: impl Into<String>) -> ModelError {
        ModelError { path: self.path.clone(), why: why.into() }
    }

    /// The value of a key that has one: null and an empty text are none, as in Go.
    pub fn get(&self, key: &str) -> Option<Field<'j>> {
        let json = self.json.get(key).filter(|json| !json.is_null() && *json != "")?;
        let dot = if self.path.is_empty() { "" } else { "." };
        Some(Field { json, path: format!("{}{dot}{key}", self.path) })
    }

    pub fn required(&self, key: &str) -> Result<Field<'j>> {
        self.get(key).ok_or_else(|| self.error(format!("{key} is missing")))
    }

    pub fn text(&self) -> Result<&'j str> {
        self.json.as_str().ok_or_else(|| self.error("must be a text"))
    }

    pub fn number(&self) -> Result<u32> {
        let whole = |number: f64| (number.fract() == 0.0 && (0.0..1e9).contains(&number)).then_some(number as u64);
        let number = self.json.as_u64().or_else(|| self.json.as_f64().and_then(whole));
        let number = number.or_else(|| self.json.as_str()?.trim().parse().ok());
        let number = number.and_then(|number| u32::try_from(number).ok());
        number.ok_or_else(|| self.error(format!("{} is not a whole number of 0 or more", self.json)))
    }

    pub fn flag(&self) -> Result<bool> {
        let text = self.json.as_str().map(str::to_ascii_lowercase);
        let flag = self.json.as_bool().or_else(|| text?.parse().ok());
        flag.ok_or_else(|| self.error(format!("{} is neither true nor false", self.json)))
    }

    pub fn items(&self) -> Result<Vec<Field<'j>>> {
        let items = self.json.as_array().ok_or_else(|| self.error("must be a list"))?;
        let field = |(at, json)| Field { json, path: format!("{}[{at}]", self.path) };
        Ok(items.iter().enumerate().map(field).collect())
    }

    /// A map of texts; numbers and switches are taken as they are written.
    pub fn texts(&self) -> Result<BTreeMap<String, String>> {
        let fields = self.json.as_object().ok_or_else(|| self.error("must be a map"))?;
        let text = |(key, value): (&String, &Json)| match value {
            Json::String(text) => Ok((key.clone(), text.clone())),
            Json::Bool(_) | Json::Number(_) => Ok((key.clone(), value.to_string())),
            _ => Err(self.error(format!("{key} must be a text"))),
        };
        fields.iter().map(text).collect()
    }
}

/// Applies `--set` values: a path below `properties`, and a value that is JSON or else a text.
pub fn set(model: &mut Json, values: &[String]) -> Result<()> {
    for value in values {
        let fail = |why: &str| ModelError { path: format!("--set {value}"), why: why.into() };
        let (path, new) = value.split_once('=').ok_or_else(|| fail("is not of the form PATH=VALUE"))?;
        let mut at = entry(model, "properties").ok_or_else(|| fail("the model is not a map"))?;
        for step in path.split('.') {
            let (key, index) = step.split_once('[').unwrap_or((step, ""));
            at = entry(at, key).ok_or_else(|| fail("the path leads through a value that is not a map"))?;
            let Some(index) = index.strip_suffix(']') else {
                if index.is_empty() {
                    continue;
                }
                return Err(fail("a ] is missing"));
            };
            let index: usize =
                index.parse().ok().filter(|index| *index < MAX_INDEX).ok_or_else(|| fail("no such index"))?;
            if at.is_null() {
                *at = Json::Array(Vec::new());
            }
            let items = at.as_array_mut().ok_or_else(|| fail("an index on a value that is not a list"))?;
            if items.len() <= index {
                items.resize(index + 1, Json::Null);
            }
            at = &mut items[index];
        }
        // A release such as 1.30 is a text, not a number.
        *at = serde_json::from_str(new).ok().filter(|new: &Json| !new.is_f64()).unwrap_or_else(|| new.into());
    }
    Ok(())
}

/// The value of a key in any letter case; a missing one is made.
fn entry<'j>(json: &'j mut Json, key: &str) -> Option<&'j mut Json> {
    if json.is_null() {
        *json = Map::new().into();
    }
    let fields = json.as_object_mut()?;
    let known = fields.keys().find(|known| known.eq_ignore_ascii_case(key)).cloned();
    Some(fields.entry(known.unwrap_or_else(|| key.to_owned())).or_insert(Json::Null))
}
