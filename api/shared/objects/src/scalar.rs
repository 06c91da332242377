//! How strings, numbers and booleans are read from JSON and written to it.

use super::Object;
use super::private::Value;

/// A type that a field, a list or a map can hold.
pub trait Element {
    /// What a reader gets: `&str` for a string, a reference for an object, and otherwise a copy.
    type Borrowed<'a>
    where
        Self: 'a;

    /// The value as this type. A scalar of another type is `None`.
    fn read(value: &Value) -> Option<Self::Borrowed<'_>>;
}

/// A value that can be written to a field of the type `T`.
pub trait Assignable<T> {
    /// The new member, or `None` to remove it.
    fn into_member(self) -> Option<Value>;
}

impl<T: Object> Element for T {
    type Borrowed<'a>
        = &'a T
    where
        T: 'a;

    #[inline]
    fn read(value: &Value) -> Option<&T> {
        Some(T::of(value))
    }
}

impl<T, V: Assignable<T>> Assignable<T> for Option<V> {
    #[inline]
    fn into_member(self) -> Option<Value> {
        self.and_then(V::into_member)
    }
}

macro_rules! scalar {
    ($type:ty, $borrowed:ty, $read:ident: $($source:ty),+) => {
        impl Element for $type {
            type Borrowed<'a> = $borrowed;

            #[inline]
            fn read(value: &Value) -> Option<Self::Borrowed<'_>> {
                value.$read()
            }
        }

        $(impl Assignable<$type> for $source {
            #[inline]
            fn into_member(self) -> Option<Value> {
                Some(self.into())
            }
        })+
    };
}

scalar!(String, &'a str, as_str: String, &str);
scalar!(bool, bool, as_bool: bool);
scalar!(i64, i64, as_i64: i32, i64, u16, u32, u64, usize);
scalar!(u64, u64, as_u64: i32, u16, u32, u64, usize);
scalar!(f64, f64, as_f64: f64);

impl Assignable<String> for &String {
    #[inline]
    fn into_member(self) -> Option<Value> {
        self.as_str().into_member()
    }
}
