//! JSON arrays and maps with typed elements.

use std::marker::PhantomData;
use std::ops::Index;

use super::private::{Members, Value, member_mut, members_mut};
use super::{Element, Object};
use crate::implement_object;

/// An array. Any other value reads as an empty one. Iteration skips scalars of another type.
#[repr(transparent)]
pub struct List<T>(Value, PhantomData<T>);

/// An object whose keys are data, such as labels. Any other value reads as an empty one.
#[repr(transparent)]
pub struct Map<T>(Value, PhantomData<T>);

implement_object!((super) [T] List<T>, PhantomData);
implement_object!((super) [T] Map<T>, PhantomData);

impl<T: Element> List<T> {
    fn values(&self) -> &[Value] {
        self.0.as_array().map_or(&[], Vec::as_slice)
    }

    pub fn len(&self) -> usize {
        self.values().len()
    }

    pub fn is_empty(&self) -> bool {
        self.values().is_empty()
    }

    pub fn iter(&self) -> Iter<'_, T> {
        Iter(self.values().iter(), PhantomData)
    }

    pub fn first(&self) -> Option<T::Borrowed<'_>> {
        self.values().first().and_then(T::read)
    }

    /// Appends an element. An absent list is created.
    pub fn push(&mut self, element: impl Into<Value>) {
        match &mut self.0 {
            Value::Array(values) => values.push(element.into()),
            other => *other = vec![element.into()].into(),
        }
    }

    /// Removes the elements that `keep` refuses.
    pub fn retain(&mut self, mut keep: impl FnMut(T::Borrowed<'_>) -> bool) {
        if let Value::Array(values) = &mut self.0 {
            values.retain(|value| T::read(value).is_none_or(&mut keep));
        }
    }
}

impl<T: Object> List<T> {
    pub fn as_slice(&self) -> &[T] {
        T::of_slice(self.values())
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.as_array_mut().into_iter().flatten().map(T::of_mut)
    }
}

impl List<String> {
    pub fn contains(&self, text: &str) -> bool {
        self.iter().any(|element| element == text)
    }
}

/// An element beyond the end reads as an absent object.
impl<T: Object> Index<usize> for List<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        T::of(&self.0[index])
    }
}

impl<T, V: Into<Value>> FromIterator<V> for List<T> {
    fn from_iter<I: IntoIterator<Item = V>>(elements: I) -> Self {
        Self::from(Value::from_iter(elements))
    }
}

impl<'a, T: Element> IntoIterator for &'a List<T> {
    type Item = T::Borrowed<'a>;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

/// The elements of a [`List`].
pub struct Iter<'a, T>(std::slice::Iter<'a, Value>, PhantomData<&'a T>);

impl<T> Clone for Iter<'_, T> {
    fn clone(&self) -> Self {
        Iter(self.0.clone(), PhantomData)
    }
}

impl<'a, T: Element> Iterator for Iter<'a, T> {
    type Item = T::Borrowed<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(T::read)
    }
}

impl<T: Element> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.by_ref().rev().find_map(T::read)
    }
}

impl<T: Element> Map<T> {
    pub fn len(&self) -> usize {
        self.0.as_object().map_or(0, Members::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains_key(&self, key: &str) -> bool {
        self.0.get(key).is_some()
    }

    pub fn get(&self, key: &str) -> Option<T::Borrowed<'_>> {
        self.0.get(key).and_then(T::read)
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.as_object().into_iter().flat_map(Members::keys).map(|key| key.as_str())
    }

    /// The entries, in the order of their keys. Scalars of another type are skipped.
    pub fn iter(&self) -> impl Iterator<Item = (&str, T::Borrowed<'_>)> {
        let entries = self.0.as_object().into_iter().flatten();
        entries.filter_map(|(key, value)| Some((key.as_str(), T::read(value)?)))
    }

    /// Sets an entry. An absent map is created.
    pub fn insert(&mut self, key: impl Into<String>, value: impl Into<Value>) {
        *members_mut(&mut self.0).entry(key.into()).or_insert(Value::Null) = value.into();
    }

    pub fn remove(&mut self, key: &str) -> Option<Value> {
        self.0.as_object_mut()?.remove(key)
    }
}

impl<T: Object> Map<T> {
    /// The object of a key, which is added if it is absent.
    pub fn entry_mut(&mut self, key: &str) -> &mut T {
        T::of_mut(member_mut(&mut self.0, key))
    }
}
