//! Strict reader for a tree of values: fields that are never read are reported as unknown.

use serde_json::{Map, Value};

/// Errors of a configuration file. All are reported at once.
#[derive(Debug, Default)]
pub struct Complaints {
    /// Paths of unknown fields.
    unknown: Vec<String>,
    /// Messages for invalid values.
    invalid: Vec<String>,
}

impl Complaints {
    /// Adds an error in the format `field: Invalid value: value: why`.
    pub fn invalid(&mut self, path: &str, value: impl std::fmt::Display, why: &str) {
        self.invalid.push(format!("{path}: Invalid value: {value}: {why}"));
    }

    /// Joins all errors to one line, unknown fields first, like kube-scheduler.
    ///
    /// # Errors
    /// Returns the line if there are errors.
    pub fn into_result(self) -> Result<(), String> {
        if !self.unknown.is_empty() {
            let unknown: Vec<String> = self.unknown.iter().map(|path| format!("unknown field {path:?}")).collect();
            return Err(format!("strict decoding error: {}", unknown.join(", ")));
        }
        match self.invalid.as_slice() {
            [] => Ok(()),
            [one] => Err(one.clone()),
            many => Err(format!("[{}]", many.join(", "))),
        }
    }
}

/// Fields of one object.
pub struct Fields<'a> {
    path: String,
    members: Map<String, Value>,
    complaints: &'a mut Complaints,
}

impl<'a> Fields<'a> {
    /// Reads the object `value` at `path` (empty for the top level). `null` has no fields.
    pub fn of(path: impl Into<String>, value: Value, complaints: &'a mut Complaints) -> Fields<'a> {
        let path = path.into();
        let members = match value {
            Value::Object(members) => members,
            Value::Null => Map::new(),
            other => {
                complaints.invalid(&path, other, "must be an object");
                Map::new()
            }
        };
        Fields { path, members, complaints }
    }

    /// Returns the path of a field.
    pub fn at(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_string() } else { format!("{}.{name}", self.path) }
    }

    /// Takes a field. Returns `null` if it is absent.
    pub fn take(&mut self, name: &str) -> Value {
        self.members.remove(name).unwrap_or(Value::Null)
    }

    /// Takes an object.
    pub fn object(&mut self, name: &str) -> Fields<'_> {
        let path = self.at(name);
        let value = self.take(name);
        Fields::of(path, value, self.complaints)
    }

    /// Takes a list of objects and calls `read` for each.
    pub fn each(&mut self, name: &str, mut read: impl FnMut(Fields<'_>)) {
        let path = self.at(name);
        match self.take(name) {
            Value::Null => {}
            Value::Array(items) => {
                for (at, item) in items.into_iter().enumerate() {
                    read(Fields::of(format!("{path}[{at}]"), item, self.complaints));
                }
            }
            other => self.complaints.invalid(&path, other, "must be a list"),
        }
    }

    /// Takes a string.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.typed(name, "must be a string", |value| value.as_str().map(String::from))
    }

    /// Takes a boolean.
    pub fn flag(&mut self, name: &str) -> Option<bool> {
        self.typed(name, "must be true or false", Value::as_bool)
    }

    /// Takes an integer.
    pub fn number(&mut self, name: &str) -> Option<i64> {
        self.typed(name, "must be an integer", Value::as_i64)
    }

    /// Takes an integer in a range.
    pub fn number_in(&mut self, name: &str, least: i64, most: i64) -> Option<i64> {
        let number = self.number(name)?;
        if number < least || number > most {
            self.invalid(name, number, &format!("not in valid range [{least}-{most}]"));
            return None;
        }
        Some(number)
    }

    /// Takes a list of strings.
    pub fn texts(&mut self, name: &str) -> Option<Vec<String>> {
        self.typed(name, "must be a list of strings", |value| {
            value.as_array()?.iter().map(|item| item.as_str().map(String::from)).collect()
        })
    }

    fn typed<T>(&mut self, name: &str, why: &str, read: impl Fn(&Value) -> Option<T>) -> Option<T> {
        let value = self.take(name);
        if value.is_null() {
            return None;
        }
        let typed = read(&value);
        if typed.is_none() {
            self.invalid(name, value, why);
        }
        typed
    }

    /// Adds an error for an invalid field.
    pub fn invalid(&mut self, name: &str, value: impl std::fmt::Display, why: &str) {
        let path = self.at(name);
        self.complaints.invalid(&path, value, why);
    }

    /// Adds an error with a message.
    pub fn say(&mut self, text: String) {
        self.complaints.invalid.push(text);
    }

    /// Adds an error with a message about a field.
    pub fn refuse(&mut self, name: &str, why: &str) {
        self.say(format!("{}: {why}", self.at(name)));
    }

    /// Adds an error for a field whose value is none of the supported ones.
    pub fn unsupported(&mut self, name: &str, value: &str, supported: &[&str]) {
        let supported = supported.join("\", \"");
        self.say(format!("{}: Unsupported value: {value:?}: supported values: \"{supported}\"", self.at(name)));
    }
}

impl Drop for Fields<'_> {
    /// Remaining fields are unknown.
    fn drop(&mut self) {
        for name in std::mem::take(&mut self.members).keys() {
            let path = self.at(name);
            self.complaints.unknown.push(path);
        }
    }
}
