//! JSON arrays.

use std::fmt;
use std::ops::{Deref, DerefMut};

use crate::Value;
use crate::node::Shared;

static EMPTY: Vec<Value> = Vec::new();

/// A shared `Vec`. Mutable access copies it unless it has one owner.
#[derive(Clone, Default)]
pub struct Array(pub(crate) Shared<Vec<Value>>);

impl Array {
    pub const fn new() -> Array {
        Array(Shared::EMPTY)
    }

    pub fn into_vec(self) -> Vec<Value> {
        self.0.into_items()
    }
}

impl Deref for Array {
    type Target = Vec<Value>;

    #[inline]
    fn deref(&self) -> &Vec<Value> {
        self.0.items().unwrap_or(&EMPTY)
    }
}

impl DerefMut for Array {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<Value> {
        self.0.items_mut()
    }
}

impl PartialEq for Array {
    #[inline]
    fn eq(&self, other: &Array) -> bool {
        self.0.is_same(&other.0) || **self == **other
    }
}

impl Eq for Array {}

impl fmt::Debug for Array {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_slice().fmt(formatter)
    }
}

impl From<Vec<Value>> for Array {
    fn from(items: Vec<Value>) -> Array {
        if items.is_empty() { Array::new() } else { Array(Shared::new(items)) }
    }
}

impl FromIterator<Value> for Array {
    fn from_iter<I: IntoIterator<Item = Value>>(items: I) -> Array {
        Vec::from_iter(items).into()
    }
}

impl IntoIterator for Array {
    type Item = Value;
    type IntoIter = std::vec::IntoIter<Value>;

    fn into_iter(self) -> Self::IntoIter {
        self.into_vec().into_iter()
    }
}

impl<'a> IntoIterator for &'a Array {
    type Item = &'a Value;
    type IntoIter = std::slice::Iter<'a, Value>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a> IntoIterator for &'a mut Array {
    type Item = &'a mut Value;
    type IntoIter = std::slice::IterMut<'a, Value>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
