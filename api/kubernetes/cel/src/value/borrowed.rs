//! JSON that expressions read in place: the trees of the API server, or the values of `serde_json`.

use kelson_tree as tree;
use serde_json::{self as plain, Number};

#[derive(Clone, Copy)]
pub enum Json<'v> {
    Null,
    Bool(bool),
    Number(&'v Number),
    String(&'v str),
    Array(Elements<'v>),
    Object(Members<'v>),
}

#[derive(Clone, Copy)]
pub enum Elements<'v> {
    Plain(&'v Vec<plain::Value>),
    Tree(&'v Vec<tree::Value>),
}

#[derive(Clone, Copy)]
pub enum Members<'v> {
    Plain(&'v plain::Map<String, plain::Value>),
    Tree(&'v tree::Map),
}

macro_rules! borrow {
    ($module:ident, $variant:ident) => {
        impl<'v> From<&'v $module::Value> for Json<'v> {
            fn from(value: &'v $module::Value) -> Json<'v> {
                match value {
                    $module::Value::Null => Json::Null,
                    $module::Value::Bool(value) => Json::Bool(*value),
                    $module::Value::Number(number) => Json::Number(number),
                    $module::Value::String(text) => Json::String(text),
                    $module::Value::Array(items) => Json::Array(Elements::$variant(items)),
                    $module::Value::Object(members) => Json::Object(Members::$variant(members)),
                }
            }
        }
    };
}

borrow!(plain, Plain);
borrow!(tree, Tree);

impl Json<'_> {
    pub fn is_null(self) -> bool {
        matches!(self, Json::Null)
    }

    /// The type that Go decodes it into.
    pub fn go_type(self) -> &'static str {
        match self {
            Json::Null => "<nil>",
            Json::Bool(_) => "bool",
            Json::Number(number) if number.is_i64() => "int64",
            Json::Number(_) => "float64",
            Json::String(_) => "string",
            Json::Array(_) => "[]interface {}",
            Json::Object(_) => "map[string]interface {}",
        }
    }
}

/// The type that Go decodes a value into.
pub fn go_type(value: &tree::Value) -> &'static str {
    Json::from(value).go_type()
}

impl<'v> Elements<'v> {
    pub fn len(self) -> usize {
        match self {
            Elements::Plain(items) => items.len(),
            Elements::Tree(items) => items.len(),
        }
    }

    /// The element at an index below the length.
    pub fn get(self, at: usize) -> Json<'v> {
        match self {
            Elements::Plain(items) => (&items[at]).into(),
            Elements::Tree(items) => (&items[at]).into(),
        }
    }
}

impl<'v> Members<'v> {
    pub fn len(self) -> usize {
        match self {
            Members::Plain(members) => members.len(),
            Members::Tree(members) => members.len(),
        }
    }

    pub fn get(self, name: &str) -> Option<Json<'v>> {
        match self {
            Members::Plain(members) => members.get(name).map(Json::from),
            Members::Tree(members) => members.get(name).map(Json::from),
        }
    }

    pub fn iter(self) -> Box<dyn Iterator<Item = (&'v str, Json<'v>)> + 'v> {
        match self {
            Members::Plain(members) => Box::new(members.iter().map(|(name, value)| (name.as_str(), value.into()))),
            Members::Tree(members) => Box::new(members.iter().map(|(name, value)| (name.as_str(), value.into()))),
        }
    }
}
