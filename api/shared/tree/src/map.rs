//! JSON objects.

use std::collections::{BTreeMap, btree_map};
use std::{fmt, mem, ops, slice, vec};

use crate::node::Shared;
use crate::{Text, Value};

/// Members up to which a search compares each key for equality, which mostly ends at its length.
const MAX_SCANNED: usize = 24;
/// Members that an insertion or a removal may move. Beyond it the map becomes a B-tree, so that many changes of a large
/// map do not take quadratic time.
const MAX_MOVED: usize = 256;

type Member = (Text, Value);

#[derive(Clone)]
pub(crate) enum Members {
    /// In the order of their keys, each of which occurs once.
    Sorted(Vec<Member>),
    Tree(BTreeMap<Text, Value>),
}

static EMPTY: Members = Members::Sorted(Vec::new());

impl Default for Members {
    fn default() -> Members {
        Members::Sorted(Vec::new())
    }
}

#[inline]
fn find(members: &[Member], key: &str) -> Option<usize> {
    if members.len() <= MAX_SCANNED {
        members.iter().position(|(own, _)| own.len() == key.len() && own.as_str() == key)
    } else {
        members.binary_search_by(|(own, _)| own.as_str().cmp(key)).ok()
    }
}

impl Members {
    /// Prepares for a change at a key. Returns the position of the key, or its place, if the members are a `Vec`.
    fn seek(&mut self, key: &str) -> Result<usize, usize> {
        let Members::Sorted(members) = self else { return Err(0) };
        let found = members.binary_search_by(|(own, _)| own.as_str().cmp(key));
        if members.len() - found.unwrap_or_else(|place| place) > MAX_MOVED {
            *self = Members::Tree(mem::take(members).into_iter().collect());
        }
        found
    }
}

/// A shared map whose keys are sorted. A call that would change nothing copies nothing.
#[derive(Clone, Default)]
pub struct Map(pub(crate) Shared<Members>);

impl Map {
    pub const fn new() -> Map {
        Map(Shared::EMPTY)
    }

    /// The keys must be strictly ascending.
    pub(crate) fn of_sorted(members: Vec<Member>) -> Map {
        if members.is_empty() { Map::new() } else { Map(Shared::new(Members::Sorted(members))) }
    }

    #[inline]
    fn members(&self) -> &Members {
        self.0.items().unwrap_or(&EMPTY)
    }

    #[inline]
    pub fn len(&self) -> usize {
        match self.members() {
            Members::Sorted(members) => members.len(),
            Members::Tree(members) => members.len(),
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub fn get_key_value(&self, key: &str) -> Option<(&Text, &Value)> {
        match self.0.items()? {
            Members::Sorted(members) => find(members, key).map(|at| (&members[at].0, &members[at].1)),
            Members::Tree(members) => members.get_key_value(key),
        }
    }

    #[inline]
    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Value> {
        let at = match self.0.items()? {
            Members::Sorted(members) => find(members, key)?,
            Members::Tree(members) => members.get(key).map(|_| 0)?,
        };
        match self.0.items_mut() {
            Members::Sorted(members) => Some(&mut members[at].1),
            Members::Tree(members) => members.get_mut(key),
        }
    }

    /// Sets a member, and returns the value that it had.
    pub fn insert(&mut self, key: Text, value: Value) -> Option<Value> {
        match self.get(&key) {
            Some(present) if present.is_same(&value) => Some(value),
            Some(_) => self.get_mut(&key).map(|present| mem::replace(present, value)),
            None => {
                self.add(key, value);
                None
            }
        }
    }

    /// The key must be absent.
    fn add(&mut self, key: Text, value: Value) -> &mut Value {
        let members = self.0.items_mut();
        let place = members.seek(&key).unwrap_or_else(|place| place);
        match members {
            Members::Sorted(members) => {
                members.insert(place, (key, value));
                &mut members[place].1
            }
            Members::Tree(members) => members.entry(key).or_insert(value),
        }
    }

    pub fn remove(&mut self, key: &str) -> Option<Value> {
        self.remove_entry(key).map(|(_, value)| value)
    }

    pub fn remove_entry(&mut self, key: &str) -> Option<(Text, Value)> {
        self.get(key)?;
        let members = self.0.items_mut();
        match (members.seek(key), members) {
            (found, Members::Sorted(members)) => Some(members.remove(found.ok()?)),
            (_, Members::Tree(members)) => members.remove_entry(key),
        }
    }

    /// A member that may be absent.
    pub fn entry(&mut self, key: impl Into<Text>) -> Entry<'_> {
        Entry { map: self, key: key.into() }
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&Text, &mut Value) -> bool) {
        if self.is_empty() {
            return;
        }
        match self.0.items_mut() {
            Members::Sorted(members) => members.retain_mut(|(key, value)| keep(key, value)),
            Members::Tree(members) => members.retain(keep),
        }
    }

    pub fn clear(&mut self) {
        *self = Map::new();
    }

    /// Moves all members of another map into this one.
    pub fn append(&mut self, other: &mut Map) {
        self.extend(mem::take(other));
    }

    #[inline]
    pub fn iter(&self) -> Iter<'_> {
        match self.members() {
            Members::Sorted(members) => Iter(Either::Sorted(members.iter())),
            Members::Tree(members) => Iter(Either::Tree(members.iter())),
        }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_> {
        if self.is_empty() {
            return IterMut(Either::Sorted([].iter_mut()));
        }
        match self.0.items_mut() {
            Members::Sorted(members) => IterMut(Either::Sorted(members.iter_mut())),
            Members::Tree(members) => IterMut(Either::Tree(members.iter_mut())),
        }
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &Text> + ExactSizeIterator + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &Value> + ExactSizeIterator + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl Iterator<Item = Value> {
        self.into_iter().map(|(_, value)| value)
    }
}

/// The result of [`Map::entry`].
pub struct Entry<'a> {
    map: &'a mut Map,
    key: Text,
}

impl<'a> Entry<'a> {
    pub fn or_insert(self, value: Value) -> &'a mut Value {
        self.or_insert_with(|| value)
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> Value) -> &'a mut Value {
        if self.map.contains_key(&self.key) { &mut self.map[&*self.key] } else { self.map.add(self.key, value()) }
    }
}

/// # Panics
/// If the key is absent.
impl<K: AsRef<str> + ?Sized> ops::Index<&K> for Map {
    type Output = Value;

    fn index(&self, key: &K) -> &Value {
        self.get(key.as_ref()).expect("the map has the key")
    }
}

impl<K: AsRef<str> + ?Sized> ops::IndexMut<&K> for Map {
    fn index_mut(&mut self, key: &K) -> &mut Value {
        self.get_mut(key.as_ref()).expect("the map has the key")
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Map) -> bool {
        match (self.members(), other.members()) {
            _ if self.0.is_same(&other.0) => true,
            (Members::Sorted(own), Members::Sorted(other)) => own == other,
            _ => self.len() == other.len() && self.iter().eq(other),
        }
    }
}

impl Eq for Map {}

impl fmt::Debug for Map {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

/// Of members with equal keys, the last one counts.
impl From<Vec<Member>> for Map {
    fn from(mut members: Vec<Member>) -> Map {
        if !members.is_sorted_by(|left, right| left.0 < right.0) {
            members.reverse();
            members.sort_by(|left, right| left.0.cmp(&right.0));
            members.dedup_by(|left, right| left.0 == right.0);
        }
        Map::of_sorted(members)
    }
}

impl<K: Into<Text>> FromIterator<(K, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (K, Value)>>(members: I) -> Map {
        members.into_iter().map(|(key, value)| (key.into(), value)).collect::<Vec<Member>>().into()
    }
}

impl<K: Into<Text>> Extend<(K, Value)> for Map {
    fn extend<I: IntoIterator<Item = (K, Value)>>(&mut self, members: I) {
        for (key, value) in members {
            self.insert(key.into(), value);
        }
    }
}

#[derive(Clone)]
enum Either<S, T> {
    Sorted(S),
    Tree(T),
}

/// Declares an iterator over both kinds of [`Members`], in the order of their keys.
macro_rules! iterator {
    ($(#[$attribute:meta])* $name:ident $(<$life:lifetime>)?, $sorted:ty, $tree:ty, $item:ty, $convert:expr) => {
        $(#[$attribute])*
        pub struct $name$(<$life>)?(Either<$sorted, $tree>);

        impl$(<$life>)? Iterator for $name$(<$life>)? {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                match &mut self.0 {
                    Either::Sorted(members) => members.next().map($convert),
                    Either::Tree(members) => members.next(),
                }
            }

            #[inline]
            fn size_hint(&self) -> (usize, Option<usize>) {
                match &self.0 {
                    Either::Sorted(members) => members.size_hint(),
                    Either::Tree(members) => members.size_hint(),
                }
            }
        }

        impl$(<$life>)? DoubleEndedIterator for $name$(<$life>)? {
            fn next_back(&mut self) -> Option<$item> {
                match &mut self.0 {
                    Either::Sorted(members) => members.next_back().map($convert),
                    Either::Tree(members) => members.next_back(),
                }
            }
        }

        impl$(<$life>)? ExactSizeIterator for $name$(<$life>)? {}
    };
}

iterator! {
    #[derive(Clone)]
    Iter<'a>, slice::Iter<'a, Member>, btree_map::Iter<'a, Text, Value>, (&'a Text, &'a Value),
    |(key, value)| (key, value)
}
iterator! {
    IterMut<'a>, slice::IterMut<'a, Member>, btree_map::IterMut<'a, Text, Value>, (&'a Text, &'a mut Value),
    |(key, value)| (&*key, value)
}
iterator!(IntoIter, vec::IntoIter<Member>, btree_map::IntoIter<Text, Value>, Member, std::convert::identity);

impl<'a> IntoIterator for &'a Map {
    type Item = (&'a Text, &'a Value);
    type IntoIter = Iter<'a>;

    #[inline]
    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl<'a> IntoIterator for &'a mut Map {
    type Item = (&'a Text, &'a mut Value);
    type IntoIter = IterMut<'a>;

    fn into_iter(self) -> IterMut<'a> {
        self.iter_mut()
    }
}

impl IntoIterator for Map {
    type Item = Member;
    type IntoIter = IntoIter;

    fn into_iter(self) -> IntoIter {
        match self.0.into_items() {
            Members::Sorted(members) => IntoIter(Either::Sorted(members.into_iter())),
            Members::Tree(members) => IntoIter(Either::Tree(members.into_iter())),
        }
    }
}
