//! Keys and positions in `value[…]`.

use std::ops;

use crate::{Map, Text, Value};

/// A key of an object, or a position in an array.
pub trait Index {
    #[doc(hidden)]
    fn find<'v>(&self, parent: &'v Value) -> Option<&'v Value>;
    #[doc(hidden)]
    fn find_mut<'v>(&self, parent: &'v mut Value) -> Option<&'v mut Value>;
    #[doc(hidden)]
    fn find_or_add<'v>(&self, parent: &'v mut Value) -> &'v mut Value;
}

impl Index for usize {
    #[inline]
    fn find<'v>(&self, parent: &'v Value) -> Option<&'v Value> {
        parent.as_array()?.get(*self)
    }

    fn find_mut<'v>(&self, parent: &'v mut Value) -> Option<&'v mut Value> {
        self.find(parent)?;
        parent.as_array_mut()?.get_mut(*self)
    }

    fn find_or_add<'v>(&self, parent: &'v mut Value) -> &'v mut Value {
        self.find_mut(parent).expect("an array that has the position")
    }
}

impl Index for str {
    #[inline]
    fn find<'v>(&self, parent: &'v Value) -> Option<&'v Value> {
        parent.as_object()?.get(self)
    }

    #[inline]
    fn find_mut<'v>(&self, parent: &'v mut Value) -> Option<&'v mut Value> {
        parent.as_object_mut()?.get_mut(self)
    }

    fn find_or_add<'v>(&self, parent: &'v mut Value) -> &'v mut Value {
        if parent.is_null() {
            *parent = Value::Object(Map::new());
        }
        let members = parent.as_object_mut().expect("an object or null");
        if members.contains_key(self) { &mut members[self] } else { members.entry(self).or_insert(Value::Null) }
    }
}

macro_rules! forward {
    ($(impl$(<$parameter:ident>)? for $type:ty;)+) => {$(
        impl$(<$parameter: Index + ?Sized>)? Index for $type {
            #[inline]
            fn find<'v>(&self, parent: &'v Value) -> Option<&'v Value> {
                Index::find(&**self, parent)
            }

            #[inline]
            fn find_mut<'v>(&self, parent: &'v mut Value) -> Option<&'v mut Value> {
                Index::find_mut(&**self, parent)
            }

            #[inline]
            fn find_or_add<'v>(&self, parent: &'v mut Value) -> &'v mut Value {
                Index::find_or_add(&**self, parent)
            }
        }
    )+};
}

forward! {
    impl for String;
    impl for Text;
    impl<T> for &T;
}

/// What is absent reads as null.
impl<I: Index> ops::Index<I> for Value {
    type Output = Value;

    #[inline]
    fn index(&self, index: I) -> &Value {
        index.find(self).unwrap_or(&Value::Null)
    }
}

/// An absent member is added as null, and null becomes an object first.
///
/// # Panics
/// For a position that is absent, and for a key in any other value.
impl<I: Index> ops::IndexMut<I> for Value {
    fn index_mut(&mut self, index: I) -> &mut Value {
        index.find_or_add(self)
    }
}
