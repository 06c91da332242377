//! Strategic merge patch: a merge patch whose lists merge by key, as the schema says.
//!
//! The rules are those of the Kubernetes documentation, "Update API Objects in Place Using kubectl patch". Maps merge.
//! Lists merge by their merge key where the schema has one, or as sets of scalars; other lists are replaced.
//! Directives in the patch change that: `$patch: replace|delete`, `$retainKeys`, `$deleteFromPrimitiveList/<field>`
//! and `$setElementOrder/<field>`.

use std::collections::{HashMap, HashSet};

use kelson_tree::Text;
use kelson_tree::{Map, Value};

use super::{PatchError, go_text};
use crate::schema::{Field, Patch, Shape, Type};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList/";
const SET_ORDER: &str = "$setElementOrder/";
/// Elements of a patch with the same merge key at most. Each of them walks the whole element of the object.
const MAX_REPEATS: usize = 100;
/// Elements of a list that is searched without an index at most.
const SHORT_LIST: usize = 16;

type Object = Map;

/// Applies a strategic merge patch to an object of that kind.
///
/// # Errors
/// If the patch is malformed, or merges lists without naming the elements by their keys.
pub fn strategic(object: Value, patch: Value, ty: &'static Type) -> Result<Value, PatchError> {
    let Value::Object(patch) = patch else {
        let text = "json: cannot unmarshal value into Go value of type map[string]interface {}";
        return Err(PatchError::BadRequest(text.to_owned()));
    };
    let Value::Object(object) = object else { return Err(bad("invalid JSON document")) };
    Ok(Value::Object(merge_map(object, patch, Place::Struct(ty))?))
}

fn bad(text: impl Into<String>) -> PatchError {
    PatchError::BadRequest(text.into())
}

fn unmergeable(text: impl Into<String>) -> PatchError {
    PatchError::Unmergeable(text.into())
}

/// The refusal of another value in place of a list.
fn no_list(value: &Value) -> PatchError {
    let found = match value {
        Value::Null => "%!s(<nil>)",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int64",
        Value::String(_) => "string",
        Value::Array(_) | Value::Object(_) => "map[string]interface {}",
    };
    unmergeable(format!("expected a []interface {{}}, but received a {found}"))
}

/// Where in the schema a map of the patch stands.
#[derive(Clone, Copy)]
enum Place {
    Struct(&'static Type),
    /// A map with any keys.
    Map,
    /// The schema does not say.
    Free,
}

impl Place {
    fn of(shape: &Shape) -> Place {
        match shape {
            Shape::Map(_) => Place::Map,
            shape => shape.structure().map_or(Place::Free, Place::Struct),
        }
    }

    /// The place of a field's value, and for a list of its elements; and how the field is patched.
    fn below(self, key: &str) -> Result<(Place, Patch), PatchError> {
        let field = self.field(key)?;
        Ok(match &field.shape {
            Shape::List(item) => (Place::of(item), field.patch),
            shape => (Place::of(shape), field.patch),
        })
    }

    /// The field for a map or list that object and patch both have. As in kube-apiserver, only a field can be merged.
    fn field(self, key: &str) -> Result<&'static Field, PatchError> {
        let unknown = |structure: &str| {
            unmergeable(format!("unable to find api field in struct {structure} for the json field {key:?}"))
        };
        match self {
            Place::Struct(ty) => ty.field(key).ok_or_else(|| unknown(ty.name)),
            Place::Map => Err(unmergeable("merging an object in json but data type is not struct, instead is: map")),
            Place::Free => Err(unknown("RawExtension")),
        }
    }
}

fn merge_map(mut object: Object, mut patch: Object, place: Place) -> Result<Object, PatchError> {
    if !patch.keys().any(|key| key.starts_with('$')) {
        return merge_members(object, patch, place);
    }
    match patch.get(DIRECTIVE) {
        None => {}
        Some(directive) if directive == "replace" => {
            patch.remove(DIRECTIVE);
            return Ok(patch);
        }
        Some(directive) if directive == "delete" => return Ok(Object::new()),
        Some(directive) => return Err(unknown_directive(directive, &patch)),
    }
    retain_keys(&mut object, &mut patch)?;
    for (directive, name) in [(SET_ORDER, "setElementOrder list"), (DELETE_FROM_LIST, "primitive list")] {
        let word = directive.trim_end_matches('/');
        if patch.keys().any(|key| key.starts_with(word) && !key.starts_with(directive)) {
            return Err(bad(format!("invalid patch format of {name}")));
        }
    }
    merge_ordered_lists(&mut object, &mut patch, place)?;
    merge_members(object, patch, place)
}

/// Merges a patch whose only directives are deletions from lists.
fn merge_members(mut object: Object, patch: Object, place: Place) -> Result<Object, PatchError> {
    for (key, value) in patch {
        if let Some(key) = key.strip_prefix(DELETE_FROM_LIST) {
            if let (Some(Value::Array(items)), Value::Array(gone)) = (object.get_mut(key), &value) {
                same_type(items, gone)?;
                let gone: HashSet<String> = gone.iter().map(Value::to_string).collect();
                items.retain(|item| !gone.contains(&item.to_string()));
            }
            continue;
        }
        if value.is_null() {
            object.remove(&key);
            continue;
        }
        match (object.get_mut(&key), value) {
            (Some(Value::Object(old)), Value::Object(new)) => {
                let (below, how) = place.below(&key)?;
                *old = if how.replace { new } else { merge_map(std::mem::take(old), new, below)? };
            }
            (Some(Value::Array(old)), Value::Array(new)) => {
                let (below, how) = place.below(&key)?;
                let own = std::mem::take(old);
                *old = match how.key.filter(|_| how.merge).and_then(|key| counterparts(&own, &new, key)) {
                    Some(counterparts) => {
                        merge_short_list(own.into_vec(), new.into_vec(), &counterparts, below)?.into()
                    }
                    None if how.merge => merge_list(own.into_vec(), new.into_vec(), below, how)?.0.into(),
                    None => new,
                };
            }
            (old, new) => match (old, without_directives(new)) {
                (Some(old), Some(new)) => *old = new,
                (None, Some(new)) => drop(object.insert(key, new)),
                (_, None) => drop(object.remove(&key)),
            },
        }
    }
    Ok(object)
}

/// For each element of a patch, the position of the old one with its key. `None` unless both lists are short, have
/// no directives, and have a different string as the key of each element.
fn counterparts(old: &[Value], new: &[Value], key: &str) -> Option<Vec<Option<usize>>> {
    fn keys<'a>(list: &'a [Value], key: &str) -> Option<Vec<&'a str>> {
        let mut keys = Vec::with_capacity(list.len());
        for item in list {
            keys.push(item.get(key)?.as_str().filter(|own| !keys.contains(own))?);
        }
        Some(keys)
    }
    if old.len().max(new.len()) > SHORT_LIST || new.iter().any(|item| item.get(DIRECTIVE).is_some()) {
        return None;
    }
    let old = keys(old, key)?;
    let new = keys(new, key)?;
    Some(new.iter().map(|key| old.iter().position(|own| own == key)).collect())
}

/// [`merge_list`] without hash tables, for lists that have [`counterparts`].
fn merge_short_list(
    mut old: Vec<Value>,
    new: Vec<Value>,
    counterparts: &[Option<usize>],
    place: Place,
) -> Result<Vec<Value>, PatchError> {
    let mut merged = Vec::with_capacity(old.len() + new.len());
    // The elements that the patch does not name precede the first named one that they preceded before.
    let mut others = (0..old.len()).filter(|at| !counterparts.contains(&Some(*at))).peekable();
    for (item, counterpart) in new.into_iter().zip(counterparts) {
        while let Some(other) = others.next_if(|other| Some(*other) < *counterpart) {
            merged.push(old[other].take());
        }
        merged.push(match (counterpart.map(|at| old[at].take()), item) {
            (Some(Value::Object(own)), Value::Object(item)) => Value::Object(merge_map(own, item, place)?),
            (_, item) => item,
        });
    }
    merged.extend(others.map(|other| old[other].take()));
    Ok(merged)
}

/// `$retainKeys` lists all fields that remain; everything that the patch sets must be among them.
fn retain_keys(object: &mut Object, patch: &mut Object) -> Result<(), PatchError> {
    let Some(keys) = patch.remove(RETAIN_KEYS) else { return Ok(()) };
    let malformed = || bad("invalid patch format of retainKeys");
    let Value::Array(keys) = keys else { return Err(malformed()) };
    let keys: HashSet<&str> = keys.iter().filter_map(Value::as_str).collect();
    let kept = |key: &Text| keys.contains(key.as_str());
    let directive = |key: &Text| key.starts_with(DELETE_FROM_LIST) || key.starts_with(SET_ORDER);
    if patch.iter().any(|(key, value)| !value.is_null() && !directive(key) && !kept(key)) {
        return Err(malformed());
    }
    object.retain(|key, _| kept(key));
    Ok(())
}

/// Merges the lists whose order the patch gives with `$setElementOrder`.
fn merge_ordered_lists(object: &mut Object, patch: &mut Object, place: Place) -> Result<(), PatchError> {
    let directives: Vec<Text> = patch.keys().filter(|key| key.starts_with(SET_ORDER)).cloned().collect();
    for directive in directives {
        let order = take_list(patch, &directive)?.unwrap_or_default();
        let key = directive.strip_prefix(SET_ORDER).unwrap_or_default();
        let (below, how) = place.below(key)?;
        let original = take_list(object, key)?;
        let patched = take_list(patch, key)?;
        // kube-apiserver patches an object that has null in such a field.
        if original.is_none() && place.field(key)?.keep {
            return Err(no_list(&Value::Null));
        }
        check_order(patched.as_deref().unwrap_or_default(), &order, how.key)?;
        let is_empty = [&original, &patched].into_iter().flatten().all(Vec::is_empty);
        let (merged, server_order) = match (original, patched) {
            (None, None) => continue,
            _ if is_empty => return Err(unmergeable("no elements in any of the given slices")),
            (Some(original), None) => (original.clone(), original),
            (None, Some(patched)) => (patched.into_iter().filter_map(without_directives).collect(), Vec::new()),
            (Some(original), Some(patched)) if how.merge => merge_list(original, patched, below, how)?,
            (Some(original), Some(patched)) => (patched, original),
        };
        object.insert(key.into(), Value::Array(arrange(merged, &order, &server_order, how.key)?.into()));
    }
    Ok(())
}

fn take_list(map: &mut Object, key: &str) -> Result<Option<Vec<Value>>, PatchError> {
    match map.remove(key) {
        None => Ok(None),
        Some(Value::Array(items)) => Ok(Some(items.into_vec())),
        Some(other) => Err(no_list(&other)),
    }
}

/// The elements of the patch must come in the order that `$setElementOrder` gives.
fn check_order(patched: &[Value], order: &[Value], key: Option<&'static str>) -> Result<(), PatchError> {
    if patched.is_empty() || order.is_empty() {
        return Ok(());
    }
    let mut wanted = order.iter();
    for item in patched.iter().filter(|item| item.get(DIRECTIVE).is_none()) {
        let identity = identity(item, key)?;
        let mut found = false;
        for ordered in wanted.by_ref() {
            if self::identity(ordered, key)? == identity {
                found = true;
                break;
            }
        }
        if !found {
            let show = |items: &[Value]| go_text(&items.into());
            return Err(unmergeable(format!(
                "The order in patch list:\n{}\n doesn't match $setElementOrder list:\n{}\n",
                show(patched),
                show(order)
            )));
        }
    }
    Ok(())
}

/// The identity of a list element: the value of its merge key, or the element itself if it is a scalar.
fn identity(item: &Value, key: Option<&'static str>) -> Result<String, PatchError> {
    match (item, key) {
        (Value::Object(map), Some(key)) => match map.get(key) {
            Some(value) => Ok(value.to_string()),
            None => Err(unmergeable(format!("map: {} does not contain declared merge key: {key}", go_text(item)))),
        },
        (item, _) => Ok(item.to_string()),
    }
}

/// Merges two lists by the identities of their elements. Returns the merged list and the order of the server's
/// elements for a later `$setElementOrder`: elements that the patch adds take the places of those that it deletes.
fn merge_list(
    old: Vec<Value>,
    new: Vec<Value>,
    place: Place,
    how: Patch,
) -> Result<(Vec<Value>, Vec<Value>), PatchError> {
    same_type(&old, &new)?;
    if !old.iter().chain(&new).any(Value::is_object) {
        let mut seen = HashSet::new();
        let merged = old.iter().chain(&new).filter(|item| seen.insert(item.to_string())).cloned().collect();
        return Ok((arrange(merged, &new, &old, None)?, old));
    }
    let Some(key) = how.key else {
        let kind = if matches!(place, Place::Struct(_)) { "struct" } else { "string" };
        return Err(unmergeable(format!("cannot merge lists without merge key for {kind}")));
    };
    let before = old.len();
    let (mut merged, new) = apply_element_directives(old, new, key)?;
    let mut server_order: Vec<Value> = merged.iter().map(|item| only_key(item, key)).collect();
    let kept = merged.len();
    let mut places = HashMap::with_capacity(merged.len());
    for (at, item) in merged.iter().enumerate() {
        places.entry(identity(item, Some(key))?).or_insert(at);
    }
    let patch_order: Vec<Value> = new.iter().map(|item| only_key(item, key)).collect();
    let mut repeats: HashMap<usize, usize> = HashMap::new();
    for item in new {
        let name = identity(&item, Some(key))?;
        match (places.get(&name), item) {
            (Some(at), Value::Object(item)) => {
                let count = repeats.entry(*at).or_default();
                *count += 1;
                if *count > MAX_REPEATS {
                    return Err(bad(format!("more than {MAX_REPEATS} elements have the same merge key: {key}")));
                }
                if let Value::Object(old) = merged[*at].take() {
                    merged[*at] = Value::Object(merge_map(old, item, place)?);
                }
            }
            (_, item) => {
                // A new element is taken as it is; decoding drops its directives as unknown fields.
                places.insert(name, merged.len());
                merged.push(item);
            }
        }
    }
    let added: Vec<Value> =
        merged[kept..].iter().take(before.saturating_sub(kept)).map(|item| only_key(item, key)).collect();
    let merged = arrange(merged, &patch_order, &server_order, Some(key))?;
    server_order.extend(added);
    Ok((merged, server_order))
}

/// An element reduced to its merge key, which is all that ordering needs.
fn only_key(item: &Value, key: &'static str) -> Value {
    Value::Object(Object::from_iter(item.get(key).map(|value| (key.to_owned(), value.clone()))))
}

/// Handles the elements that are directives: deletes what they name, or replaces the list. Returns what the list is now
/// and the elements that remain to be merged into it.
fn apply_element_directives(
    mut old: Vec<Value>,
    new: Vec<Value>,
    key: &'static str,
) -> Result<(Vec<Value>, Vec<Value>), PatchError> {
    let mut rest = Vec::with_capacity(new.len());
    let mut gone = HashMap::new();
    let mut replace = false;
    for item in new {
        match item.get(DIRECTIVE) {
            None => rest.push(item),
            Some(directive) if directive == "delete" => {
                gone.insert(identity(&item, Some(key))?, ());
            }
            Some(directive) if directive == "replace" => replace = true,
            Some(directive) if directive == "merge" => {
                return Err(unmergeable("merging lists cannot yet be specified in the patch"));
            }
            Some(directive) => {
                let map = item.as_object().cloned().unwrap_or_default();
                return Err(unknown_directive(directive, &map));
            }
        }
    }
    if replace {
        return Ok((rest, Vec::new()));
    }
    if !gone.is_empty() {
        let mut kept = Vec::with_capacity(old.len());
        for item in old {
            if !gone.contains_key(&identity(&item, Some(key))?) {
                kept.push(item);
            }
        }
        old = kept;
    }
    Ok((old, rest))
}

/// Sorts a merged list: elements that the patch names are in the order of the patch, others in the order of the
/// server. Between the two groups the order of the server decides where it has both.
fn arrange(
    merged: Vec<Value>,
    patch_order: &[Value],
    server_order: &[Value],
    key: Option<&'static str>,
) -> Result<Vec<Value>, PatchError> {
    let ranks = |order: &[Value]| -> Result<HashMap<String, usize>, PatchError> {
        let mut ranks = HashMap::with_capacity(order.len());
        for (at, item) in order.iter().enumerate() {
            ranks.entry(identity(item, key)?).or_insert(at);
        }
        Ok(ranks)
    };
    let patch_ranks = ranks(patch_order)?;
    let server_ranks = ranks(server_order)?;
    let mut from_patch = Vec::new();
    let mut from_server = Vec::new();
    for item in merged {
        let name = identity(&item, key)?;
        let server_rank = server_ranks.get(&name).copied();
        match patch_ranks.get(&name) {
            Some(rank) => from_patch.push((*rank, server_rank, item)),
            None => from_server.push((server_rank.unwrap_or(usize::MAX), server_rank, item)),
        }
    }
    from_patch.sort_by_key(|(rank, ..)| *rank);
    from_server.sort_by_key(|(rank, ..)| *rank);
    let mut arranged = Vec::with_capacity(from_patch.len() + from_server.len());
    let mut server = from_server.into_iter().peekable();
    for (_, patch_rank, item) in from_patch {
        while let Some((.., earlier)) = server.next_if(|(_, rank, _)| rank.is_some() && *rank < patch_rank) {
            arranged.push(earlier);
        }
        arranged.push(item);
    }
    arranged.extend(server.map(|(_, _, item)| item));
    Ok(arranged)
}

/// What a directive-laden value adds where nothing was before: nulls and directives mean nothing there.
fn without_directives(mut value: Value) -> Option<Value> {
    remove_directives(&mut value).then_some(value)
}

/// Returns whether the value itself stays.
fn remove_directives(value: &mut Value) -> bool {
    let is_directive =
        |key: &str| key == RETAIN_KEYS || key.starts_with(DELETE_FROM_LIST) || key.starts_with(SET_ORDER);
    match value {
        Value::Object(map) if map.contains_key(DIRECTIVE) => return false,
        Value::Object(map) => {
            map.retain(|key, value| !value.is_null() && !is_directive(key) && remove_directives(value))
        }
        Value::Array(items) => items.retain_mut(remove_directives),
        _ => {}
    }
    true
}

fn same_type(old: &[Value], new: &[Value]) -> Result<(), PatchError> {
    let mut first = None;
    for item in old.iter().chain(new) {
        if item.is_array() && first.is_none() {
            return Err(PatchError::Unprocessable("lists of lists are not supported".to_owned()));
        }
        let kind = std::mem::discriminant(item);
        if *first.get_or_insert(kind) != kind {
            let lists = go_text(&Value::from_iter([old, new]));
            return Err(unmergeable(format!("list element types are not identical: {lists}")));
        }
    }
    Ok(())
}

fn unknown_directive(directive: &Value, map: &Object) -> PatchError {
    let map = go_text(&Value::Object(map.clone()));
    unmergeable(format!("unknown patch type: {} in map: {map}", go_text(directive)))
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;
    use proptest::prelude::*;

    use super::*;

    fn list(member: &'static str) -> impl Strategy<Value = Vec<Value>> {
        let names = prop::sample::subsequence(vec!["a", "b", "c", "d", "e", "f"], 0..=6).prop_shuffle();
        names.prop_map(move |names| names.into_iter().map(|name| json!({"name": name, member: 1})).collect())
    }

    proptest! {
        #[test]
        fn short_lists_merge_as_long_ones_do(old in list("old"), new in list("new")) {
            let counterparts = counterparts(&old, &new, "name").unwrap();
            let short = merge_short_list(old.clone(), new.clone(), &counterparts, Place::Free).unwrap();
            let how = Patch { merge: true, key: Some("name"), ..Patch::default() };
            prop_assert_eq!(short, merge_list(old, new, Place::Free, how).unwrap().0);
        }
    }
}
