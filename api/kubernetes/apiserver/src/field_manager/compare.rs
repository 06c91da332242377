//! The fields in which two typed values differ.

use std::cmp::Ordering;
use std::mem::discriminant;

use kelson_tree::{Text, Value};

use super::merge::is_empty;
use super::set::{FieldSet, field_element};
use super::typed::{Merge, TypeRef};

/// The differences between two values.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// Fields that are new or have another value.
    pub written: FieldSet,
    pub removed: FieldSet,
}

impl Changes {
    fn attach(&mut self, element: impl Fn() -> Text, below: Changes) {
        self.written.attach(&element, below.written);
        self.removed.attach(&element, below.removed);
    }
}

/// Compares an old value with a new one.
pub fn compare(old: &Value, new: &Value, ty: TypeRef<'_>) -> Changes {
    differences(Some(old), Some(new), ty)
}

fn differences(old: Option<&Value>, new: Option<&Value>, ty: TypeRef<'_>) -> Changes {
    if old == new { Changes::default() } else { of_unequal(old, new, ty) }
}

fn of_unequal(old: Option<&Value>, new: Option<&Value>, ty: TypeRef<'_>) -> Changes {
    let has = |merge: Merge| [old, new].into_iter().flatten().any(|value| ty.merge(value) == merge);
    let has_fields = has(Merge::Fields);
    let has_elements = has(Merge::Elements);
    let parts = || {
        let mut found = Changes::default();
        if has_fields {
            members(old, new, ty, &mut found);
        }
        if has_elements {
            elements(old, new, ty, &mut found);
        }
        found
    };
    // The fields of an added value depend on nothing but its type, so the pods of one template have the same nodes.
    let added = new.filter(|_| old.is_none_or(Value::is_null) && (has_fields || has_elements));
    let mut found = match added.and_then(|added| Some((added, ty.identity()?))) {
        Some((added, ty)) => {
            let written = FieldSet::of_node(&added.derive_once(ty, || parts().written.with_self().into_json()));
            Changes { written, removed: FieldSet::default() }
        }
        None => parts(),
    };
    match (old, new) {
        (None, _) => found.written.is_member = true,
        (_, None) => found.removed.is_member = true,
        (Some(old), Some(new)) => {
            let changes_type = !old.is_null() && !new.is_null() && discriminant(old) != discriminant(new);
            let is_leaf = !(has_fields || has_elements) || (is_empty(old) && is_empty(new));
            found.written.is_member = is_leaf || changes_type;
        }
    }
    found
}

fn members(old: Option<&Value>, new: Option<&Value>, ty: TypeRef<'_>, found: &mut Changes) {
    let old = old.and_then(Value::as_object);
    let new = new.and_then(Value::as_object);
    let visit = |name: &str, before: Option<&Value>, now: Option<&Value>, found: &mut Changes| {
        found.attach(|| field_element(name), of_member([old.is_some(), new.is_some()], before, now, ty.member(name).0));
    };
    let pairs = side_by_side(old.into_iter().flatten(), new.into_iter().flatten());
    for (name, before, now) in pairs.filter(|(_, before, now)| before != now) {
        // Most written fields are scalars, whose type does not matter.
        if now.is_some_and(is_scalar) && before.is_none_or(is_scalar) {
            found.written.attach(|| field_element(name), FieldSet::LEAF);
        } else {
            visit(name, before, now, found);
        }
    }
    // The unset fields of a structure come and go with it.
    if let Some(only) = old.xor(new) {
        ty.null_fields().filter(|name| !only.contains_key(*name)).for_each(|name| visit(name, None, None, found));
    }
}

/// The differences in a member of the old and the new object, each of which may not exist.
pub fn of_member(exists: [bool; 2], before: Option<&Value>, now: Option<&Value>, ty: TypeRef<'_>) -> Changes {
    if before.is_some() && now.is_some() {
        return of_unequal(before, now, ty);
    }
    let is_null = ty.is_null_when_absent();
    let [old, new] = exists.map(|exists| (exists && is_null).then_some(&Value::Null));
    differences(before.or(old), now.or(new), ty)
}

pub fn is_scalar(value: &Value) -> bool {
    matches!(value, Value::Bool(_) | Value::Number(_) | Value::String(_))
}

/// An element of the old or the new list.
struct KeyedElement<'a> {
    key: Text,
    is_new: bool,
    value: &'a Value,
}

fn elements(old: Option<&Value>, new: Option<&Value>, ty: TypeRef<'_>, found: &mut Changes) {
    let [old, new] = [old, new].map(|list| list.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
    let mut all = Vec::with_capacity(old.len() + new.len());
    for (list, is_new) in [(old, false), (new, true)] {
        all.extend(list.iter().map(|value| KeyedElement { key: ty.path_element(value), is_new, value }));
    }
    // The sort is stable, so the old elements of a key stay before its new ones.
    all.sort_by(|left, right| left.key.cmp(&right.key));
    for same in all.chunk_by(|left, right| left.key == right.key) {
        let (before, now) = same.split_at(same.partition_point(|element| !element.is_new));
        if before.iter().map(|element| element.value).eq(now.iter().map(|element| element.value)) {
            continue;
        }
        // Elements with the same key have no identity: together they are one leaf.
        let [single_before, single_now] = [before, now].map(|list| (list.len() == 1).then(|| list[0].value));
        let mut below = differences(single_before, single_now, ty.element());
        below.written.is_member |= now.len() > 1;
        below.removed.is_member |= before.len() > 1 && now.len() <= 1;
        found.attach(|| same[0].key.clone(), below);
    }
}

/// The keys of two sorted maps in their order, with the value that each map has.
pub fn side_by_side<'a, T: 'a>(
    left: impl Iterator<Item = (&'a Text, &'a T)>,
    right: impl Iterator<Item = (&'a Text, &'a T)>,
) -> impl Iterator<Item = (&'a Text, Option<&'a T>, Option<&'a T>)> {
    let mut left = left.peekable();
    let mut right = right.peekable();
    std::iter::from_fn(move || {
        let order = left.peek().zip(right.peek()).map_or(Ordering::Equal, |(left, right)| left.0.cmp(right.0));
        let left = left.next_if(|_| order.is_le());
        let right = right.next_if(|_| order.is_ge());
        Some((left.or(right)?.0, left.map(|(_, value)| value), right.map(|(_, value)| value)))
    })
}
