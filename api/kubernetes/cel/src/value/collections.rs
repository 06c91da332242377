//! Reading and building lists and maps.

use std::sync::Arc;

use super::borrowed::Json;

use super::data::{BuiltMap, Items, Key, List, Map, Text, Value};
use crate::error::{EvaluationError, Outcome, fail, no_overload};
use crate::meter::Meter;
use crate::schema::{self, ValueSchema};
use crate::types::{escape, unescape};

/// Bytes that an element of a list and an entry of a map take, and the allocation of either.
const ELEMENT_SIZE: usize = size_of::<Value<'static>>();
const ENTRY_SIZE: usize = 4 * ELEMENT_SIZE;
const HEADER_SIZE: usize = 64;
/// Average effort of passing over the keys before the first one of a comprehension, for each key of the map.
const SKIP_EFFORT: usize = 8;

/// Converts a part of JSON, and counts the work for a string with a format.
fn convert<'v>(json: Json<'v>, schema: Option<&'v dyn ValueSchema>, meter: &Meter) -> Outcome<Value<'v>> {
    let value = Value::from_part(json, schema);
    if let Json::String(text) = json
        && !matches!(value, Ok(Value::String(_)))
    {
        meter.work(text.len())?;
    }
    value
}

impl<'v> List<'v> {
    pub(crate) fn empty() -> List<'v> {
        List { items: Items::Built(Arc::default(), 1), schema: None }
    }

    /// A list of values, up to the first error.
    pub(crate) fn build(values: impl IntoIterator<Item = Outcome<Value<'v>>>, meter: &Meter) -> Outcome<Value<'v>> {
        meter.work(HEADER_SIZE)?;
        let mut list = List::empty();
        values.into_iter().try_for_each(|value| list.set(usize::MAX, value?, meter))?;
        Ok(Value::List(list))
    }

    pub(crate) fn len(&self) -> usize {
        match &self.items {
            Items::Json(items) => items.len(),
            Items::Built(items, _) => items.len(),
        }
    }

    /// The element at an index below the length.
    pub(crate) fn get(&self, at: usize, meter: &Meter) -> Outcome<Value<'v>> {
        meter.visit()?;
        match &self.items {
            Items::Json(items) => convert(items.get(at), self.schema.and_then(|schema| schema.facts().elements), meter),
            Items::Built(items, _) => Ok(items[at].clone()),
        }
    }

    pub(crate) fn iter(&self, meter: &Meter) -> impl DoubleEndedIterator<Item = Outcome<Value<'v>>> {
        (0..self.len()).map(move |at| self.get(at, meter))
    }

    /// Replaces the element at an index, or appends one if there is none. Shared elements are copied first.
    pub(crate) fn set(&mut self, at: usize, value: Value<'v>, meter: &Meter) -> Outcome<()> {
        if !matches!(&self.items, Items::Built(items, _) if Arc::strong_count(items) == 1) {
            meter.work(self.len() * ELEMENT_SIZE)?;
            let depth = if let Items::Built(_, depth) = self.items { depth } else { 1 };
            let copies = self.iter(meter).collect::<Outcome<_>>()?;
            self.items = Items::Built(Arc::new(copies), depth);
        }
        meter.work(ELEMENT_SIZE)?;
        if let Items::Built(items, depth) = &mut self.items {
            *depth = value.depth_around()?.max(*depth);
            let items = Arc::make_mut(items);
            match items.get_mut(at) {
                Some(item) => *item = value,
                None => items.push(value),
            }
        }
        Ok(())
    }
}

impl<'v> Map<'v> {
    /// An empty map, or an empty structure of a type.
    pub(crate) fn empty(name: Option<Arc<str>>) -> Map<'v> {
        Map::Built(Arc::new(BuiltMap { depth: 1, name, ..BuiltMap::default() }))
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Map::Json { entries, .. } => entries.len(),
            Map::Built(map) => map.entries.len(),
        }
    }

    /// The value of a key. Of an object with a schema, expressions see the declared properties that are not null.
    pub(crate) fn get(&self, key: &Value<'v>, meter: &Meter) -> Outcome<Option<Value<'v>>> {
        meter.read(key.bytes())?;
        match (self, key.as_str()) {
            (Map::Built(map), _) => {
                let found = key.key().and_then(|key| map.entries.get(&key)).map(|(_, value)| value.clone());
                found.or_else(|| map.is_open.then(|| Ok(Value::Map(Map::empty(None))))).transpose()
            }
            (Map::Json { schema: None, .. }, None) => Ok(None),
            (Map::Json { .. }, None) => no_overload(),
            (Map::Json { entries, schema: None, .. }, Some(name)) => Ok(entries.get(name).map(Value::untyped)),
            (Map::Json { entries, schema: Some(schema), is_resource }, Some(name)) => {
                let found = match schema.facts().elements {
                    Some(values) => entries.get(name).map(|json| (json, values)),
                    None => unescape(name).and_then(|name| {
                        let json = entries.get(&name).filter(|json| !json.is_null());
                        json.zip(schema::property(*schema, *is_resource, &name))
                    }),
                };
                found.map(|(json, schema)| convert(json, Some(schema), meter)).transpose()
            }
        }
    }

    pub(crate) fn contains(&self, key: &Value<'v>, meter: &Meter) -> Outcome<bool> {
        match self {
            Map::Built(map) if map.is_open => Ok(key.key().is_some_and(|key| map.entries.contains_key(&key))),
            _ => Ok(self.get(key, meter)?.is_some()),
        }
    }

    /// The keys in their order, as expressions write them.
    pub(crate) fn keys(&self) -> Box<dyn Iterator<Item = Value<'v>> + '_> {
        match self {
            Map::Built(map) => Box::new(map.entries.values().map(|(key, _)| key.clone())),
            Map::Json { entries, schema: Some(schema), .. } if schema.facts().elements.is_none() => {
                Box::new(entries.iter().map(|(name, _)| escape(name).map_or_else(|| name.into(), Value::from)))
            }
            Map::Json { entries, .. } => Box::new(entries.iter().map(|(name, _)| name.into())),
        }
    }

    /// The keys for a comprehension, from a random one on. In Kubernetes their order is random, and an expression that
    /// depends on it must not seem to work here.
    pub(crate) fn unordered_keys(&self, meter: &Meter) -> Outcome<Box<dyn Iterator<Item = Value<'v>> + '_>> {
        meter.work(self.len() * SKIP_EFFORT)?;
        let first = rand::random_range(0..self.len().max(1));
        Ok(Box::new(self.keys().skip(first).chain(self.keys().take(first))))
    }

    /// The keys that expressions see, with their values.
    pub(crate) fn iter(&self, meter: &Meter) -> impl Iterator<Item = Outcome<(Value<'v>, Value<'v>)>> {
        self.keys().filter_map(move |key| {
            let value = meter.visit().and_then(|()| self.get(&key, meter)).transpose()?;
            Some(value.map(|value| (key, value)))
        })
    }

    /// Sets the value of a key in a map that an expression builds, or removes the key.
    pub(crate) fn set(&mut self, key: Value<'v>, value: Option<Value<'v>>, meter: &Meter) -> Outcome<()> {
        let Map::Built(map) = self else { return no_overload() };
        let Some(normal) = key.key() else { return fail(format!("unsupported key type: {}", key.type_name())) };
        let copied = if Arc::strong_count(map) > 1 { map.entries.len() } else { 0 };
        meter.work((1 + copied) * ENTRY_SIZE)?;
        meter.read(key.bytes())?;
        let map = Arc::make_mut(map);
        match value {
            Some(value) => {
                map.depth = value.depth_around()?.max(map.depth);
                map.entries.insert(normal, (key, Ok(value)));
            }
            None => drop(map.entries.remove(&normal)),
        }
        Ok(())
    }
}

impl<'v> Value<'v> {
    /// A map with these keys. An error concerns only the expressions that look at its key.
    pub fn from_entries(
        entries: impl IntoIterator<Item = (Arc<str>, Result<Value<'v>, EvaluationError>)>,
    ) -> Value<'v> {
        let mut map = Value::Map(Map::empty(None));
        entries.into_iter().for_each(|(name, value)| map.add_entry(name, value));
        map
    }

    /// Adds a key to the map of [`Value::from_entries`].
    pub fn add_entry(&mut self, name: Arc<str>, value: Result<Value<'v>, EvaluationError>) {
        let Value::Map(Map::Built(map)) = self else { return };
        let map = Arc::make_mut(map);
        let name = Text::Shared(name);
        let value = value.and_then(|value| {
            map.depth = value.depth_around()?.max(map.depth);
            Ok(value)
        });
        map.entries.insert(Key::String(name.clone()), (Value::String(name), value));
    }

    /// The map of [`Value::from_entries`] with an empty map for each other key.
    pub(crate) fn opened(mut self) -> Value<'v> {
        if let Value::Map(Map::Built(map)) = &mut self {
            Arc::make_mut(map).is_open = true;
        }
        self
    }

    /// The result of `size()`.
    pub(crate) fn size(&self) -> Option<usize> {
        match self {
            Value::String(text) => Some(text.chars().count()),
            Value::Bytes(bytes) => Some(bytes.len()),
            Value::List(list) => Some(list.len()),
            Value::Map(map) => Some(map.len()),
            _ => None,
        }
    }
}
