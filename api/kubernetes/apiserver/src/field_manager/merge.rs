//! Merging typed values, and removing parts of them.

use std::collections::{BTreeMap, HashMap, HashSet};

use kelson_kinds::versions;
use kelson_tree::{Fact, Map, Mark, Text, Value};

use super::set::{FieldSet, field_element};
use super::typed::{Merge, TypeRef};

/// The live value with a configuration merged into it.
pub fn merge(live: &Value, config: &Value, ty: TypeRef<'_>) -> Value {
    match (live, config) {
        (Value::Object(live), Value::Object(members)) if ty.merge(config) == Merge::Fields => {
            let mut merged = live.clone();
            for (name, value) in members {
                let value = live.get(name).map_or_else(|| value.clone(), |live| merge(live, value, ty.member(name).0));
                merged.insert(name.clone(), value);
            }
            Value::Object(merged)
        }
        (Value::Array(live), Value::Array(elements)) if ty.merge(config) == Merge::Elements => {
            merge_elements(live, elements, ty).into()
        }
        // Null leaves what is merged by its parts.
        (live, Value::Null) if ty.merge(live) != Merge::Whole && !is_empty(live) => live.clone(),
        _ => config.clone(),
    }
}

/// Elements of the configuration keep its order; those of the live list alone stay near their neighbours.
fn merge_elements(live: &[Value], config: &[Value], ty: TypeRef<'_>) -> Vec<Value> {
    let keys = |list: &[Value]| -> Vec<Text> { list.iter().map(|value| ty.path_element(value)).collect() };
    let left = keys(live);
    let right = keys(config);
    let in_config: HashSet<&Text> = right.iter().collect();
    // Elements with the same key have no identity: the configuration replaces all of them.
    let mut in_live: HashMap<&Text, &Value> = HashMap::new();
    for (key, value) in left.iter().zip(live) {
        in_live.entry(key).and_modify(|first| *first = &Value::Null).or_insert(value);
    }
    let element = ty.element();
    let merged = |key: &Text, value: &Value| match in_live.get(key) {
        Some(live) => merge(live, value, element),
        None => value.clone(),
    };
    let mut shared = right.iter().filter(|key| in_live.contains_key(*key));
    let mut next_shared = shared.next();
    let mut done: HashSet<&Text> = HashSet::new();
    let mut result = Vec::with_capacity(live.len().max(config.len()));
    let mut l = 0;
    let mut r = 0;
    while l < left.len() || r < right.len() {
        if l < left.len() && r < right.len() {
            if left[l] == right[r] {
                done.insert(&right[r]);
                result.push(merged(&right[r], &config[r]));
                (l, r) = (l + 1, r + 1);
                next_shared = shared.next();
                continue;
            }
            if in_config.contains(&left[l]) && next_shared.is_some_and(|next| *next != left[l]) {
                l += 1;
                continue;
            }
        }
        if l < left.len() {
            if !in_config.contains(&left[l]) {
                result.push(live[l].clone());
                l += 1;
                continue;
            }
            if done.contains(&left[l]) {
                l += 1;
            }
        }
        if r < right.len() {
            done.insert(&right[r]);
            result.push(merged(&right[r], &config[r]));
            if next_shared == Some(&right[r]) {
                next_shared = shared.next();
            }
            r += 1;
        }
    }
    result
}

/// Whether a value is null, or a map or list without content.
pub fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.is_empty(),
        Value::Array(elements) => elements.is_empty(),
        other => other.is_null(),
    }
}

/// The elements of a list by their path elements. More than one element can have the same keys.
pub fn by_key<'v>(list: Option<&'v Value>, ty: TypeRef<'_>) -> BTreeMap<Text, Vec<&'v Value>> {
    let mut elements: BTreeMap<Text, Vec<&Value>> = BTreeMap::new();
    for value in list.and_then(Value::as_array).into_iter().flatten() {
        elements.entry(ty.path_element(value)).or_default().push(value);
    }
    elements
}

/// The fields that a configuration sets.
pub fn field_set(value: &Value, ty: TypeRef<'_>) -> FieldSet {
    let mut set = FieldSet::default();
    match (value, ty.merge(value)) {
        (Value::Object(members), Merge::Fields) => {
            for (name, value) in members {
                let (member, is_named) = ty.member(name);
                let mut below = field_set(value, member);
                below.is_member |= !is_named || value.as_object().is_some_and(Map::is_empty);
                set.attach(|| field_element(name), below);
            }
        }
        (_, Merge::Elements) => {
            for (key, elements) in by_key(Some(value), ty) {
                let mut below = if let [one] = elements[..] { field_set(one, ty.element()) } else { FieldSet::LEAF };
                below.is_member = true;
                set.attach(|| key, below);
            }
        }
        _ => set.is_member = true,
    }
    set
}

/// The value without the members of a set. A map or list of which nothing is left becomes null.
pub fn remove(value: &Value, set: &FieldSet, ty: TypeRef<'_>) -> Value {
    let kept = |value: &Value, element: &str| match set.child(element) {
        Some(below) if below.is_member => None,
        Some(below) => Some(remove(value, &below, ty.below(element).0)),
        None => Some(value.clone()),
    };
    let left: Value = match (value, ty.merge(value)) {
        (Value::Object(members), Merge::Fields) => {
            members.iter().filter_map(|(name, value)| Some((name, kept(value, &field_element(name))?))).collect()
        }
        (Value::Array(elements), Merge::Elements) => {
            elements.iter().filter_map(|value| kept(value, &ty.path_element(value))).collect()
        }
        (Value::Object(_) | Value::Array(_), _) => Value::Null,
        _ => value.clone(),
    };
    if is_empty(&left) { Value::Null } else { left }
}

/// The set with every named field on the way to a member.
pub fn with_parents(mut set: FieldSet, ty: TypeRef<'_>) -> FieldSet {
    set.change_branches(|element, child| {
        let (below, is_named) = ty.below(element);
        *child = with_parents(std::mem::take(child), below);
        child.is_member |= is_named;
    });
    set
}

/// Adapts a set to a schema in which lists or maps have become atomic: the owner of a part owns the whole.
pub fn collapse_atomic(set: &mut FieldSet, ty: TypeRef<'_>) {
    // What is below a node depends on its structure, or on that of its elements, and on the version.
    let structure = ty
        .structure()
        .map(|own| 2 * own.position_in_schema())
        .or_else(|| Some(2 * ty.element().structure()?.position_in_schema() + 1));
    let context = structure.and_then(|structure| u16::try_from(structure).ok());
    let mark =
        context.map_or(Mark::NONE, |context| Mark::new(Fact::Granular, versions::current() << 16 | u32::from(context)));
    if set.node().has_mark(mark) {
        return;
    }
    set.change_branches(|element, child| match ty.below(element).0 {
        TypeRef::Untyped => {}
        below if below.is_atomic() => *child = FieldSet::LEAF,
        below => collapse_atomic(child, below),
    });
    set.node().set_mark(mark);
}
