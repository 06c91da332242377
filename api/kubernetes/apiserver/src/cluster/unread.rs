//! Members of an object that stay text while a patch changes the others.

use std::ops::Range;

use bytes::Bytes;
use serde_json::Value;

use crate::json_scan;

/// The name of a member of the object, and that of one of its own members, such as `status` and `images`.
pub(crate) type MemberPath = (&'static str, &'static str);

/// The members that were cut out of a text, in the order of their paths.
#[derive(Default)]
pub(crate) struct UnreadMembers(Vec<(MemberPath, Bytes)>);

impl UnreadMembers {
    /// Returns the text without those of the `wanted` members that it has. `None` if it is not compact JSON.
    pub fn cut(text: &Bytes, wanted: &[MemberPath]) -> Option<(Vec<u8>, UnreadMembers)> {
        let mut unread = Vec::with_capacity(wanted.len());
        let rest = rewrite_parents(text, wanted, 0, |parent, members| {
            members.retain(|(name, value)| {
                let path = wanted.iter().find(|path| path.0 == parent && path.1.as_bytes() == *name);
                unread.extend(path.map(|path| (*path, text.slice_ref(value))));
                path.is_none()
            });
        })?;
        unread.sort_by_key(|(path, _)| *path);
        Some((rest, UnreadMembers(unread)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes what defaults have put in the place of these members.
    pub fn remove_from(&self, object: &mut Value) {
        for ((parent, name), _) in &self.0 {
            if let Some(Value::Object(members)) = object.get_mut(parent) {
                members.remove(*name);
            }
        }
    }

    /// Returns a text with these members, which replace those of the same names. `None` if it lacks one's parent.
    pub fn put_back(&self, text: &[u8]) -> Option<Vec<u8>> {
        let paths: Vec<MemberPath> = self.0.iter().map(|(path, _)| *path).collect();
        let added = self.0.iter().map(|((_, name), value)| name.len() + value.len() + r#","":"#.len()).sum();
        let mut missing = paths.len();
        let whole = rewrite_parents(text, &paths, added, |parent, members| {
            members.retain(|(name, _)| !paths.iter().any(|path| path.0 == parent && path.1.as_bytes() == *name));
            for ((_, name), value) in self.0.iter().filter(|(path, _)| path.0 == parent) {
                members.push((name.as_bytes(), value));
                missing = missing.saturating_sub(1);
            }
            members.sort_by_key(|(name, _)| *name);
        })?;
        (missing == 0).then_some(whole)
    }
}

/// Names and values of the members of an object.
type Members<'a> = Vec<(&'a [u8], &'a [u8])>;

/// Copies a text, and lets `change` decide about the members of each parent in `paths`. The result can be `growth`
/// bytes longer without a further allocation.
fn rewrite_parents<'a>(
    text: &'a [u8],
    paths: &[MemberPath],
    growth: usize,
    mut change: impl FnMut(&str, &mut Members<'a>),
) -> Option<Vec<u8>> {
    let mut result = Vec::with_capacity(text.len() + growth);
    let mut copied = 0;
    for (name, range) in json_scan::members(text, 0) {
        let Some((parent, _)) = paths.iter().find(|path| path.0.as_bytes() == name) else { continue };
        let mut members = members_of(text, &range)?;
        change(parent, &mut members);

        result.extend_from_slice(&text[copied..=range.start]);
        for (at, (name, value)) in members.into_iter().enumerate() {
            let opening: &[u8] = if at == 0 { b"\"" } else { b",\"" };
            [opening, name, b"\":", value].iter().for_each(|part| result.extend_from_slice(part));
        }
        copied = range.end - 1;
    }
    result.extend_from_slice(&text[copied..]);
    Some(result)
}

/// `None` unless the members are all that the value at `range` consists of.
fn members_of<'a>(text: &'a [u8], range: &Range<usize>) -> Option<Members<'a>> {
    let members: Members<'_> =
        json_scan::members(text, range.start).map(|(name, value)| (name, &text[value])).collect();
    let length: usize = members.iter().map(|(name, value)| name.len() + value.len() + r#","":"#.len()).sum();
    (text.get(range.start) == Some(&b'{') && length.max(1) + 1 == range.len()).then_some(members)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const PATHS: [MemberPath; 5] = [("m", "a"), ("m", "z"), ("s", "a"), ("s", "b"), ("s", "c")];

    fn object() -> Value {
        json!({"k": {"a": 1}, "m": {"a": {"s": "}\""}, "n": "é"}, "s": {"a": [], "b": "\\", "c": null}})
    }

    #[test]
    fn any_members_can_be_cut_out_and_put_back() {
        let text = Bytes::from(object().to_string());
        for chosen in 0..1 << PATHS.len() {
            let is_chosen = |(at, _): &(usize, MemberPath)| chosen & (1 << at) != 0;
            let wanted: Vec<_> = PATHS.into_iter().enumerate().filter(is_chosen).map(|(_, path)| path).collect();
            let mut expected = object();
            for (parent, name) in &wanted {
                expected[parent].as_object_mut().unwrap().remove(*name);
            }

            let (rest, unread) = UnreadMembers::cut(&text, &wanted).unwrap();
            assert_eq!(rest, expected.to_string().as_bytes());
            assert_eq!(unread.put_back(&rest).unwrap(), text);
            assert_eq!(unread.put_back(&text).unwrap(), text, "no member is there twice");
            let mut tree = object();
            unread.remove_from(&mut tree);
            assert_eq!(tree, expected);
        }
    }

    #[test]
    fn no_member_is_lost_in_an_unusual_text() {
        let text = object().to_string();
        let (_, unread) = UnreadMembers::cut(&text.clone().into(), &PATHS).unwrap();
        assert!(unread.put_back(br#"{"m":{}}"#).is_none() && unread.put_back(br#"{"m":{},"s":null}"#).is_none());

        for at in (0..text.len()).filter(|at| text.is_char_boundary(*at)) {
            for noise in [" ", ",", "\"", "}", "{", "1"] {
                let damaged = Bytes::from([&text[..at], noise, &text[at..]].concat());
                let Some((rest, unread)) = UnreadMembers::cut(&damaged, &PATHS) else { continue };
                let Ok(before) = serde_json::from_slice::<Value>(&damaged) else { continue };
                assert_eq!(serde_json::from_slice::<Value>(&unread.put_back(&rest).unwrap()).unwrap(), before);
            }
        }
    }
}
