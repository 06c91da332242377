//! The macro `json!`, and what its code calls.

use serde::Serialize;

use crate::{Array, Map, Text, Value};

/// Builds a [`Value`] from JSON with Rust expressions in it. A value among them is shared, not copied.
///
/// ```
/// let labels = kelson_tree::json!({"app": "web"});
/// let pod = kelson_tree::json!({"metadata": {"labels": labels}, "spec": {"priority": 1 + 1, "volumes": [null]}});
/// assert!(pod["metadata"]["labels"].is_same(&labels));
/// ```
#[macro_export]
macro_rules! json {
    (null) => { $crate::Value::Null };
    ([]) => { $crate::Value::Array($crate::Array::new()) };
    ({}) => { $crate::Value::Object($crate::Map::new()) };
    ([$($items:tt)+]) => { $crate::Value::Array($crate::Array::from($crate::json_parts!(items [] $($items)+))) };
    ({$($members:tt)+}) => { $crate::Value::Object($crate::Map::from($crate::json_parts!(members [] $($members)+))) };
    ($expression:expr) => {{
        #[allow(unused_imports)]
        use $crate::literal::{Direct as _, Serialized as _};
        (&$crate::literal::Source(&$expression)).tree()
    }};
}

/// Takes one element or member at a time from its input, and collects their expressions between the first brackets.
#[doc(hidden)]
#[macro_export]
macro_rules! json_parts {
    (items [$($done:expr,)*]) => { ::std::vec![$($done),*] };
    (items [$($done:expr,)*] $item:tt $(, $($rest:tt)*)?) => {
        $crate::json_parts!(items [$($done,)* $crate::json!($item),] $($($rest)*)?)
    };
    (items [$($done:expr,)*] $item:expr $(, $($rest:tt)*)?) => {
        $crate::json_parts!(items [$($done,)* $crate::json!($item),] $($($rest)*)?)
    };

    (members [$($done:expr,)*]) => { ::std::vec![$($done),*] };
    (members [$($done:expr,)*] $key:tt : $value:tt $(, $($rest:tt)*)?) => {
        $crate::json_parts!(members [$($done,)* ($crate::literal::key($key), $crate::json!($value)),] $($($rest)*)?)
    };
    (members [$($done:expr,)*] $key:tt : $value:expr $(, $($rest:tt)*)?) => {
        $crate::json_parts!(members [$($done,)* ($crate::literal::key($key), $crate::json!($value)),] $($($rest)*)?)
    };
    (members $done:tt $first:tt $($rest:tt)+) => { $crate::json_parts!(key $done ($first) $($rest)+) };

    (key $done:tt $key:tt : $($rest:tt)+) => { $crate::json_parts!(members $done $key : $($rest)+) };
    (key $done:tt ($($key:tt)+) $next:tt $($rest:tt)+) => { $crate::json_parts!(key $done ($($key)+ $next) $($rest)+) };
}

#[inline]
pub fn key(key: impl Into<Text>) -> Text {
    key.into()
}

/// An expression in a literal. Method resolution prefers [`Direct`], and takes [`Serialized`] for other types.
pub struct Source<'a, T: ?Sized>(pub &'a T);

pub trait Direct {
    fn tree(&self) -> Value;
}

impl<T: ToValue + ?Sized> Direct for Source<'_, T> {
    #[inline]
    fn tree(&self) -> Value {
        self.0.to_value()
    }
}

pub trait Serialized {
    fn tree(&self) -> Value;
}

impl<T: Serialize + ?Sized> Serialized for &Source<'_, T> {
    fn tree(&self) -> Value {
        crate::to_value(self.0).expect("an expression that JSON can express")
    }
}

/// A type that becomes a value without serde.
pub trait ToValue {
    fn to_value(&self) -> Value;
}

macro_rules! cloned {
    ($($type:ty),+) => {$(
        impl ToValue for $type {
            #[inline]
            fn to_value(&self) -> Value {
                Value::from(self.clone())
            }
        }
    )+};
}

cloned!(Value, Map, Array, Text, bool, i32, i64, u16, u32, u64, usize, f64);

impl ToValue for str {
    #[inline]
    fn to_value(&self) -> Value {
        self.into()
    }
}

impl ToValue for String {
    #[inline]
    fn to_value(&self) -> Value {
        self.as_str().into()
    }
}

impl<T: ToValue + ?Sized> ToValue for &T {
    #[inline]
    fn to_value(&self) -> Value {
        T::to_value(self)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_value)
    }
}

impl<T: ToValue> ToValue for [T] {
    fn to_value(&self) -> Value {
        self.iter().map(T::to_value).collect()
    }
}

impl<T: ToValue> ToValue for Vec<T> {
    fn to_value(&self) -> Value {
        self.as_slice().to_value()
    }
}
