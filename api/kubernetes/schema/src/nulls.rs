//! The members that Go's encoder writes as `null`: unset pointers, lists and maps without `omitempty`, and unset times.
//!
//! Stored objects leave them out, so that the rest of the server has one form for "not set". They are added where an
//! object leaves the server, to its text or to its tree. Both ways have the same result, and adding twice adds nothing.

use std::sync::OnceLock;

use serde_json::Value;

use crate::json_scan::{read_elements, read_members, value_end};
use crate::schema::{self, Field, Shape, Type};
use crate::versions::{self, RELEASES};

/// Structures below each other at most. It exceeds the depth of all text that the JSON parser reads.
const MAX_DEPTH: usize = 128;
/// The first minor version that omits an unset `creationTimestamp`.
const OMITS_CREATION: u32 = 34;

impl Field {
    /// Whether Kubernetes 1.`minor` writes `null` if the field is not set.
    pub fn is_null_when_unset(&self, minor: u32) -> bool {
        let is_kept = self.is_kept_in(minor);
        match self.shape {
            Shape::Time if self.name == "creationTimestamp" => minor < OMITS_CREATION,
            Shape::Time | Shape::MicroTime | Shape::Any => is_kept || !self.optional,
            Shape::List(_) | Shape::Map(_) | Shape::Bytes => is_kept,
            _ => is_kept && self.optional,
        }
    }
}

/// What matters of one structure, with one bit for the position of each field.
#[derive(Clone, Copy, Default, PartialEq)]
struct Plan {
    /// The fields that are null if they are not set.
    own: u64,
    /// The fields that have such a one below them.
    below: u64,
}

/// For each release, the plan of each structure.
static PLANS: [OnceLock<Vec<Plan>>; RELEASES.len()] = [const { OnceLock::new() }; RELEASES.len()];

fn plans(minor: u32) -> Vec<Plan> {
    let mut known = vec![Plan::default(); schema::types().len()];
    loop {
        let plan = |ty: &Type| {
            let mut plan = Plan::default();
            for (position, field) in ty.fields.iter().enumerate() {
                let holds_one = field.shape.held().is_some_and(|held| known[held] != Plan::default());
                plan.own |= u64::from(field.is_null_when_unset(minor)) << position;
                plan.below |= u64::from(holds_one) << position;
            }
            Plan { own: plan.own & !ty.absent_in(|| minor), ..plan }
        };
        let next: Vec<Plan> = schema::types().iter().map(plan).collect();
        if next == known {
            return known;
        }
        known = next;
    }
}

fn plan_of(ty: &Type, minor: u32) -> Plan {
    PLANS[versions::position(minor)].get_or_init(|| plans(minor))[ty.index]
}

/// The fields whose bits are set, with their positions.
fn fields(ty: &Type, mut set: u64) -> impl Iterator<Item = (usize, &Field)> {
    std::iter::from_fn(move || {
        let position = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some((position, &ty.fields[position]))
    })
}

/// Whether [`add`] would change an object.
pub fn lacks_any(object: &Value, ty: &Type, minor: u32) -> bool {
    let Value::Object(members) = object else { return false };
    let plan = plan_of(ty, minor);
    let lacks_below = |field: &Field| members.get(field.name).is_some_and(|one| lacks_in(one, &field.shape, minor));

    fields(ty, plan.own).any(|(_, field)| !members.contains_key(field.name))
        || fields(ty, plan.below).any(|(_, field)| lacks_below(field))
}

fn lacks_in(value: &Value, shape: &Shape, minor: u32) -> bool {
    match (shape, value) {
        (Shape::List(item), Value::Array(values)) => values.iter().any(|value| lacks_in(value, item, minor)),
        (Shape::Map(item), Value::Object(values)) => values.values().any(|value| lacks_in(value, item, minor)),
        _ => shape.structure().is_some_and(|ty| lacks_any(value, ty, minor)),
    }
}

/// Adds the nulls of Kubernetes 1.`minor` to an object.
pub fn add(object: &mut Value, ty: &Type, minor: u32) {
    let Value::Object(members) = object else { return };
    let plan = plan_of(ty, minor);
    for (_, field) in fields(ty, plan.below) {
        if let Some(value) = members.get_mut(field.name) {
            add_in(value, &field.shape, minor);
        }
    }
    for (_, field) in fields(ty, plan.own) {
        members.entry(field.name).or_insert(Value::Null);
    }
}

fn add_in(value: &mut Value, shape: &Shape, minor: u32) {
    match (shape, value) {
        (Shape::List(item), Value::Array(values)) => values.iter_mut().for_each(|value| add_in(value, item, minor)),
        (Shape::Map(item), Value::Object(values)) => values.values_mut().for_each(|value| add_in(value, item, minor)),
        (shape, value) => shape.structure().into_iter().for_each(|ty| add(value, ty, minor)),
    }
}

/// One absent member. It has 8 bytes, because caches keep the gaps of their objects.
#[derive(Clone, Copy, Debug)]
struct Gap {
    /// Position of the brace that ends its structure.
    at: u32,
    /// Positions in [`schema::types`] and in the fields of that type.
    structure: u16,
    field: u8,
}

/// The places at which the text of one object lacks a null, in their order.
#[derive(Clone, Debug, Default)]
pub struct Gaps(Box<[Gap]>);

impl Gaps {
    /// Reads the text of an object once. Malformed text has no gaps.
    pub fn find(text: &[u8], ty: &Type, minor: u32) -> Gaps {
        if plan_of(ty, minor) == Plan::default() {
            return Gaps::default();
        }
        let mut search = GapSearch { text, minor, depth: 0, found: Vec::new() };
        search.structure(0, ty).map_or_else(Gaps::default, |_| Gaps(search.found.into()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `text`, which must be the one that was read, with its nulls.
    pub fn fill(&self, text: &[u8]) -> Vec<u8> {
        /// Bytes of `,"lastTransitionTime":null`. Few members are longer.
        const USUAL_MEMBER: usize = 26;
        let mut filled = Vec::with_capacity(text.len() + USUAL_MEMBER * self.0.len());
        let mut copied = 0;
        for gap in &self.0 {
            filled.extend_from_slice(&text[copied..gap.at as usize]);
            copied = gap.at as usize;
            if !filled.trim_ascii_end().ends_with(b"{") {
                filled.push(b',');
            }
            let name = schema::types()[usize::from(gap.structure)].fields[usize::from(gap.field)].name;
            ["\"", name, "\":null"].iter().for_each(|part| filled.extend_from_slice(part.as_bytes()));
        }
        filled.extend_from_slice(&text[copied..]);
        filled
    }
}

/// Each method reads the value that starts at `at`, and returns the position after it; `None` if it is malformed.
struct GapSearch<'a> {
    text: &'a [u8],
    minor: u32,
    /// Number of the structures that have begun and not ended.
    depth: usize,
    found: Vec<Gap>,
}

impl GapSearch<'_> {
    fn structure(&mut self, at: usize, ty: &Type) -> Option<usize> {
        if self.depth == MAX_DEPTH {
            return None;
        }
        let text = self.text;
        let plan = plan_of(ty, self.minor);
        let mut missing = plan.own;

        self.depth += 1;
        let end = read_members(text, at, |name, start| {
            let known = fields(ty, plan.own | plan.below).find(|(_, field)| field.name.as_bytes() == name);
            let Some((position, field)) = known else { return value_end(text, start) };
            missing &= !(1 << position);
            if plan.below & (1 << position) == 0 { value_end(text, start) } else { self.value(start, &field.shape) }
        })?;
        self.depth -= 1;

        let brace = u32::try_from(end - 1).ok()?;
        let structure = u16::try_from(ty.index).ok()?;
        self.found.extend(fields(ty, missing).map(|(position, _)| Gap { at: brace, structure, field: position as u8 }));
        Some(end)
    }

    fn value(&mut self, at: usize, shape: &Shape) -> Option<usize> {
        let text = self.text;
        match (shape, text.get(at)?) {
            (Shape::List(item), b'[') => read_elements(text, at, |start| self.value(start, item)),
            (Shape::Map(item), b'{') => read_members(text, at, |_, start| self.value(start, item)),
            (Shape::Struct(_), b'{') => self.structure(at, shape.structure()?),
            _ => value_end(text, at),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::{Extreme, sample};

    fn filled(text: &str, ty: &Type, minor: u32) -> Value {
        serde_json::from_slice(&Gaps::find(text.as_bytes(), ty, minor).fill(text.as_bytes())).unwrap()
    }

    /// Removes about one member in four, by a linear congruential generator.
    fn thin_out(value: &mut Value, state: &mut u64) {
        match value {
            Value::Object(members) => members.retain(|_, member| {
                thin_out(member, state);
                *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                *state >> 62 != 0
            }),
            Value::Array(elements) => elements.iter_mut().for_each(|element| thin_out(element, state)),
            _ => {}
        }
    }

    #[test]
    fn unset_times_lists_and_pointers_become_null() {
        let role = schema::kind("rbac.authorization.k8s.io", "v1", "Role").unwrap();
        assert_eq!(filled("{ }", role, 37), json!({"rules": null}));
        assert_eq!(filled(r#"{"rules":[]}"#, role, 37), json!({"rules": []}));
        assert_eq!(filled(r#"{"kind":"{"}"#, role, 37), json!({"kind": "{", "rules": null}));

        let claim = schema::kind("", "v1", "PersistentVolumeClaim").unwrap();
        let text = r#"{"spec":{"dataSource":{"name":"a"}},"status":{"conditions":[{"lastProbeTime":"b"}]}}"#;
        let expected = json!({
            "spec": {"dataSource": {"name": "a", "apiGroup": null}},
            "status": {"conditions": [{"lastProbeTime": "b", "lastTransitionTime": null}]},
        });
        assert_eq!(filled(text, claim, 37), expected);
    }

    #[test]
    fn only_versions_before_1_34_write_an_unset_time_of_creation() {
        let ty = schema::kind("", "v1", "PodTemplate").unwrap();
        let text = r#"{"template":{"metadata":{}}}"#;
        assert_eq!(filled(text, ty, 33), json!({"template": {"metadata": {"creationTimestamp": null}}}));
        assert_eq!(filled(text, ty, 34), json!({"template": {"metadata": {}}}));
    }

    #[test]
    fn a_field_is_null_only_in_the_versions_that_do_not_omit_it() {
        let slice = schema::kind("resource.k8s.io", "v1", "ResourceSlice").unwrap();
        assert_eq!(filled(r#"{"spec":{}}"#, slice, 34), json!({"spec": {"devices": null}}));
        assert_eq!(filled(r#"{"spec":{}}"#, slice, 35), json!({"spec": {}}));

        let claim = schema::kind("resource.k8s.io", "v1beta2", "ResourceClaim").unwrap();
        let with = |result: Value| json!({"status": {"allocation": {"devices": {"results": [result]}}}});
        let text = with(json!({})).to_string();
        assert_eq!(filled(&text, claim, 33), with(json!({"adminAccess": null})));
        assert_eq!(filled(&text, claim, 34), with(json!({})));
    }

    #[test]
    fn the_text_and_the_tree_of_each_kind_get_the_same_nulls() {
        let mut state = 1;
        let mut changed = 0;
        // The samples of definitions are huge, because schemas contain schemas in many ways.
        let is_tried = |ty: &&Type| ty.is_kind && !ty.name.ends_with("List") && ty.package().alias != "apiextensions";
        for ty in schema::types().iter().filter(is_tried) {
            let full = sample(ty, Extreme::Largest);
            for minor in [33, 37] {
                let mut object = full.clone();
                thin_out(&mut object, &mut state);
                let mut expected = object.clone();
                add(&mut expected, ty, minor);

                assert_eq!(filled(&object.to_string(), ty, minor), expected, "{}", ty.name);
                assert_eq!(filled(&format!("{object:#}"), ty, minor), expected, "{}", ty.name);
                assert_eq!(lacks_any(&object, ty, minor), object != expected, "{}", ty.name);
                assert!(Gaps::find(expected.to_string().as_bytes(), ty, minor).is_empty(), "{}", ty.name);
                changed += usize::from(object != expected);
            }
        }
        assert!(changed > 20, "{changed}");
    }

    #[test]
    fn text_that_is_cut_off_has_no_gaps() {
        let ty = schema::kind("", "v1", "Pod").unwrap();
        let text = br#"{"spec":{},"status":{"conditions":[{"type":"Ready"},{}]}}"#;
        assert!(!Gaps::find(text, ty, 37).is_empty());
        assert!((0..text.len()).all(|length| Gaps::find(&text[..length], ty, 37).is_empty()));
    }
}
