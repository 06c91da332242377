//! A JSON value and its accessors.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};

use crate::memo::Memo;
use crate::{Array, Index, Map, Number, Text};

/// Any JSON value.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    String(Text),
    Array(Array),
    Object(Map),
}

macro_rules! accessors {
    ($($is:ident $as:ident -> $result:ty: $pattern:pat => $read:expr;)+) => {$(
        #[inline]
        pub fn $is(&self) -> bool {
            self.$as().is_some()
        }

        #[inline]
        pub fn $as(&self) -> Option<$result> {
            if let $pattern = self { $read } else { None }
        }
    )+};
}

impl Value {
    accessors! {
        is_null as_null -> (): Value::Null => Some(());
        is_boolean as_bool -> bool: Value::Bool(value) => Some(*value);
        is_number as_number -> &Number: Value::Number(number) => Some(number);
        is_i64 as_i64 -> i64: Value::Number(number) => number.as_i64();
        is_u64 as_u64 -> u64: Value::Number(number) => number.as_u64();
        is_string as_str -> &str: Value::String(text) => Some(text);
        is_array as_array -> &Vec<Value>: Value::Array(items) => Some(items);
        is_object as_object -> &Map: Value::Object(members) => Some(members);
    }

    /// Whether this is a number that is not written as an integer.
    pub fn is_f64(&self) -> bool {
        self.as_number().is_some_and(Number::is_f64)
    }

    /// Any number, rounded if necessary.
    pub fn as_f64(&self) -> Option<f64> {
        self.as_number()?.as_f64()
    }

    #[inline]
    pub fn as_array_mut(&mut self) -> Option<&mut Vec<Value>> {
        if let Value::Array(items) = self { Some(items) } else { None }
    }

    #[inline]
    pub fn as_object_mut(&mut self) -> Option<&mut Map> {
        if let Value::Object(members) = self { Some(members) } else { None }
    }

    /// A member of an object, or an element of an array.
    #[inline]
    pub fn get(&self, index: impl Index) -> Option<&Value> {
        index.find(self)
    }

    #[inline]
    pub fn get_mut(&mut self, index: impl Index) -> Option<&mut Value> {
        index.find_mut(self)
    }

    /// The value at a JSON pointer (RFC 6901).
    pub fn pointer(&self, pointer: &str) -> Option<&Value> {
        steps(pointer)?.try_fold(self, |parent, step| match parent {
            Value::Array(items) => items.get(position(&step)?),
            other => other.get(&*step),
        })
    }

    /// [`Value::pointer`] for a change. Nothing is copied if the value is absent.
    pub fn pointer_mut(&mut self, pointer: &str) -> Option<&mut Value> {
        self.pointer(pointer)?;
        steps(pointer)?.try_fold(self, |parent, step| match parent {
            Value::Array(items) => items.get_mut(position(&step)?),
            other => other.get_mut(&*step),
        })
    }

    /// Takes the value and leaves null.
    pub fn take(&mut self) -> Value {
        std::mem::take(self)
    }

    /// Whether two scalars are equal, or two collections are one node. It does not look into them.
    #[inline]
    pub fn is_same(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Array(own), Value::Array(other)) => own.0.is_same(&other.0),
            (Value::Object(own), Value::Object(other)) => own.0.is_same(&other.0),
            // `0.0` and `-0.0` are equal, and have different texts.
            (Value::Number(own), Value::Number(other)) => own == other && !own.is_f64(),
            _ => self == other,
        }
    }

    /// Whether this is a collection that has another owner, too.
    #[inline]
    pub fn is_shared(&self) -> bool {
        match self {
            Value::Array(items) => items.0.is_shared(),
            Value::Object(members) => members.0.is_shared(),
            _ => false,
        }
    }

    #[inline]
    pub(crate) fn memo(&self) -> Option<&Memo> {
        match self {
            Value::Array(items) => items.0.memo(),
            Value::Object(members) => members.0.memo(),
            _ => None,
        }
    }
}

fn steps(pointer: &str) -> Option<impl Iterator<Item = Cow<'_, str>>> {
    let has_escapes = pointer.contains('~');
    let unescaped = move |step| match has_escapes {
        true => Cow::Owned(str::replace(step, "~1", "/").replace("~0", "~")),
        false => Cow::Borrowed(step),
    };
    let mut steps = pointer.split('/');
    steps.next()?.is_empty().then(|| steps.map(unescaped))
}

/// An index has no sign and no leading zero.
fn position(step: &str) -> Option<usize> {
    step.parse().ok().filter(|_| step == "0" || !step.starts_with(['0', '+']))
}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
        match self {
            Value::Null => {}
            Value::Bool(value) => value.hash(state),
            Value::Number(number) => number.hash(state),
            Value::String(text) => text.hash(state),
            Value::Array(items) => items.as_slice().hash(state),
            Value::Object(members) => {
                members.len().hash(state);
                members.iter().for_each(|member| member.hash(state));
            }
        }
    }
}

impl Default for &Value {
    fn default() -> Self {
        &Value::Null
    }
}

/// Compares values with Rust's scalars, in both orders.
macro_rules! comparisons {
    ($read:ident, $convert:expr => $($type:ty),+) => {$(
        impl PartialEq<$type> for Value {
            #[inline]
            fn eq(&self, other: &$type) -> bool {
                self.$read() == $convert(other)
            }
        }

        impl PartialEq<Value> for $type {
            #[inline]
            fn eq(&self, other: &Value) -> bool {
                other == self
            }
        }
    )+};
}

/// The same for references, as in closures.
macro_rules! comparisons_of_references {
    ($($type:ty),+) => {$(
        impl PartialEq<$type> for &Value {
            #[inline]
            fn eq(&self, other: &$type) -> bool {
                **self == *other
            }
        }

        impl PartialEq<$type> for &mut Value {
            #[inline]
            fn eq(&self, other: &$type) -> bool {
                **self == *other
            }
        }
    )+};
}

fn some_text<T: AsRef<str> + ?Sized>(text: &T) -> Option<&str> {
    Some(text.as_ref())
}

fn some<T: Copy, U: TryFrom<T>>(scalar: &T) -> Option<U> {
    U::try_from(*scalar).ok()
}

comparisons!(as_str, some_text => str, &str, String, Text);
comparisons!(as_bool, some => bool);
comparisons!(as_i64, some => i32, i64);
comparisons!(as_u64, some => u16, u32, u64, usize);
comparisons!(as_f64, some => f64);
comparisons_of_references!(bool, i32, i64, u16, u32, u64, usize, f64);
