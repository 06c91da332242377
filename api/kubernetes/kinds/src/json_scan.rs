//! Reads JSON text in place: where a member starts and ends, without building values.
//!
//! The read path never parses an object: the resource version is spliced into the stored bytes, selectors look at
//! byte ranges. Text comes from the store, so it may be anything: a malformed text yields fewer members, never a panic.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::LazyLock;

use kelson_common::json::string_end;
pub use kelson_common::json::value_end;
use memchr::memmem::Finder;

/// Members of one JSON object, in their order in the text.
pub struct Members<'a> {
    text: &'a [u8],
    at: usize,
}

/// Iterates over the object whose `{` is at `at` (leading white space allowed). Ranges are positions in `text`.
pub fn members(text: &[u8], at: usize) -> Members<'_> {
    let at = skip_space(text, at);
    let at = if text.get(at) == Some(&b'{') { at + 1 } else { text.len() };
    Members { text, at }
}

impl<'a> Members<'a> {
    /// The next key, and the start of its value.
    fn next_key(&self) -> Option<(&'a [u8], usize)> {
        let mut at = skip_space(self.text, self.at);
        if self.text.get(at) == Some(&b',') {
            at = skip_space(self.text, at + 1);
        }
        if self.text.get(at) != Some(&b'"') {
            return None;
        }
        let end = string_end(self.text, at)?;
        let key = &self.text[at + 1..end - 1];
        let colon = skip_space(self.text, end);
        if self.text.get(colon) != Some(&b':') {
            return None;
        }
        Some((key, skip_space(self.text, colon + 1)))
    }
}

impl<'a> Iterator for Members<'a> {
    /// The key as written between its quotes, and the range of its value.
    type Item = (&'a [u8], Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, start) = self.next_key()?;
        self.at = value_end(self.text, start)?;
        Some((key, start..self.at))
    }
}

/// The ranges of the elements of the array whose `[` is at `at`.
pub fn elements(text: &[u8], at: usize) -> impl Iterator<Item = Range<usize>> {
    let mut separator = b'[';
    let mut at = at;
    std::iter::from_fn(move || {
        at = skip_space(text, at);
        if text.get(at) != Some(&separator) {
            return None;
        }
        let start = skip_space(text, at + 1);
        at = value_end(text, start).filter(|end| *end > start)?;
        separator = b',';
        Some(start..at)
    })
}

/// Reads the object at `at` in one pass. `read` gets each key and the start of its value, and returns the end of that
/// value. The result is the position after the object; `None` if it is malformed.
pub(crate) fn read_members(
    text: &[u8],
    at: usize,
    mut read: impl FnMut(&[u8], usize) -> Option<usize>,
) -> Option<usize> {
    let mut members = members(text, at);
    while let Some((key, start)) = members.next_key() {
        members.at = read(key, start)?;
    }
    let end = skip_space(text, members.at);
    (text.get(end) == Some(&b'}')).then_some(end + 1)
}

/// [`read_members`] for the array whose `[` is at `at`.
pub(crate) fn read_elements(text: &[u8], at: usize, mut read: impl FnMut(usize) -> Option<usize>) -> Option<usize> {
    let mut at = skip_space(text, at + 1);
    while *text.get(at)? != b']' {
        let end = skip_space(text, read(at).filter(|end| *end > at)?);
        at = skip_space(text, end + usize::from(text.get(end) == Some(&b',')));
    }
    Some(at + 1)
}

/// Appends an object without the members of these names. The text behind the last of them is copied unread.
pub fn append_without(text: &[u8], names: &[&str], to: &mut Vec<u8>) {
    let mut members = members(text, 0);
    let mut missing = names.len();
    let mut is_first = true;
    to.push(b'{');
    while missing > 0 {
        let start = members.at;
        let Some((name, value)) = members.next() else { break };
        if names.iter().any(|omitted| omitted.as_bytes() == name) {
            missing -= 1;
        } else {
            append_members(&text[start..value.end], is_first, to);
            is_first = false;
        }
    }
    append_members(&text[members.at..], is_first, to);
}

/// Appends a part of an object. It loses its leading comma if it comes first.
fn append_members(part: &[u8], is_first: bool, to: &mut Vec<u8>) {
    let part = part.trim_ascii_start();
    to.extend_from_slice(part.strip_prefix(b",").filter(|_| is_first).unwrap_or(part));
}

/// Whether the JSON text that Kelson or Go writes has this string as it is. Go also escapes `<`, `>` and `&`.
pub fn is_never_escaped(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && !br#""\<>&"#.contains(&byte))
}

/// The range of the member called `key` of the object at `at`.
pub fn member(text: &[u8], at: usize, key: &str) -> Option<Range<usize>> {
    members(text, at).find(|(name, _)| *name == key.as_bytes()).map(|(_, range)| range)
}

/// The range of the value at a path of object keys, from the top.
pub fn path(text: &[u8], keys: &[&str]) -> Option<Range<usize>> {
    let Some((last, parents)) = keys.split_last() else { return Some(0..text.len()) };
    member(text, parents.iter().try_fold(0, |at, key| value_start(text, at, key))?, last)
}

/// Where the value of the member called `key` of the object at `at` starts. The value itself is not read.
pub fn value_start(text: &[u8], at: usize, key: &str) -> Option<usize> {
    let mut members = members(text, at);
    loop {
        let (name, start) = members.next_key()?;
        if name == key.as_bytes() {
            return Some(start);
        }
        members.at = value_end(text, start)?;
    }
}

/// What is between the quotes of a JSON string without escapes; a number or a literal as it stands. `None` for a
/// string with escapes, an object or an array.
pub fn scalar(raw: &[u8]) -> Option<&str> {
    let inner = match raw {
        [b'"', inner @ .., b'"'] if memchr::memchr(b'\\', inner).is_none() => inner,
        [b'"' | b'{' | b'[', ..] => return None,
        other => other,
    };
    std::str::from_utf8(inner).ok()
}

/// [`scalar`] that also resolves escapes.
pub fn unquoted(raw: &[u8]) -> Option<Cow<'_, str>> {
    scalar(raw).map(Cow::Borrowed).or_else(|| serde_json::from_slice::<String>(raw).ok().map(Cow::Owned))
}

fn skip_space(text: &[u8], mut at: usize) -> usize {
    while matches!(text.get(at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
        at += 1;
    }
    at
}

/// Paths that one pass looks for.
const PATHS: usize = u64::BITS as usize;

/// Looks for several members at once, in one pass over the text. `key` has the keys of each path from the object at
/// `at` down, by number of the path and depth. A path that is absent leaves its range in `found` as it is.
/// Returns false if the object is cut off or its members are malformed; those before that point are found.
pub fn find_all<'k>(
    text: &[u8],
    at: usize,
    key: &impl Fn(usize, usize) -> Option<&'k str>,
    found: &mut [Range<usize>],
) -> bool {
    let mut is_whole = true;
    for (pass, found) in found.chunks_mut(PATHS).enumerate() {
        let first = pass * PATHS;
        let wanted = u64::MAX >> (PATHS - found.len());
        let mut search = Search { text, key: |path: usize, depth: usize| key(first + path, depth), found };
        is_whole &= search.object(at, 0, wanted).is_some();
    }
    is_whole
}

struct Search<'a, K> {
    text: &'a [u8],
    key: K,
    found: &'a mut [Range<usize>],
}

impl<'k, K: Fn(usize, usize) -> Option<&'k str>> Search<'_, K> {
    /// Looks through the object at `at`, where the paths of the bits in `wanted` have arrived. Returns its end.
    fn object(&mut self, at: usize, depth: usize, wanted: u64) -> Option<usize> {
        let text = self.text;
        let mut at = skip_space(text, at);
        if text.get(at) != Some(&b'{') {
            return None;
        }
        at += 1;
        loop {
            at = skip_space(text, at);
            match text.get(at)? {
                b',' => at = skip_space(text, at + 1),
                b'}' => return Some(at + 1),
                _ => {}
            }
            if text.get(at) != Some(&b'"') {
                return None;
            }
            let end = string_end(text, at)?;
            let name = &text[at + 1..end - 1];
            let colon = skip_space(text, end);
            if text.get(colon) != Some(&b':') {
                return None;
            }
            let start = skip_space(text, colon + 1);
            let (here, below) = self.matching(name, depth, wanted);
            let end = match text.get(start)? {
                b'{' if below != 0 => self.object(start, depth + 1, below)?,
                _ => value_end(text, start)?,
            };
            for path in bits(here) {
                if self.found[path].is_empty() {
                    self.found[path] = start..end;
                }
            }
            at = end;
        }
    }

    /// The wanted paths that end with this member, and those that go on below it.
    fn matching(&self, name: &[u8], depth: usize, wanted: u64) -> (u64, u64) {
        let mut here = 0;
        let mut below = 0;
        for path in bits(wanted).filter(|path| (self.key)(*path, depth).is_some_and(|key| key.as_bytes() == name)) {
            match (self.key)(path, depth + 1) {
                None => here |= 1 << path,
                Some(_) => below |= 1 << path,
            }
        }
        (here, below)
    }
}

/// The positions of the bits that are set.
fn bits(mut set: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let next = (set != 0).then(|| set.trailing_zeros() as usize)?;
        set &= set - 1;
        Some(next)
    })
}

/// A copy of an object with its resource version in it.
pub struct Spliced {
    pub text: Vec<u8>,
    /// Where the digits of the resource version are.
    pub revision: Range<usize>,
    /// Length of what was put before the object.
    head: usize,
    /// The position in the object after which the copy differs in length, and by how much.
    cut: usize,
    growth: isize,
}

impl Spliced {
    /// Where a value of the original object is in the copy. Absent values stay absent.
    pub fn moved(&self, range: &Range<usize>) -> Range<usize> {
        let moved = |at: usize| {
            let growth = if at > self.cut { self.growth } else { 0 };
            (at + self.head).saturating_add_signed(growth)
        };
        if range.is_empty() { 0..0 } else { moved(range.start)..moved(range.end) }
    }
}

/// `before` + the stored object with `metadata.resourceVersion` set to `revision` + `after`. `None` if `stored` is
/// no JSON object with a metadata object in it.
pub fn splice(before: &[u8], stored: &[u8], revision: i64, after: &[u8]) -> Option<Spliced> {
    let start = value_start(stored, 0, "metadata")?;
    // An object that was written by hand may contain one: the member would then occur twice.
    static NAME: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"resourceVersion\""));
    let stale = NAME.find(&stored[start..]).and_then(|_| member(stored, start, "resourceVersion")).unwrap_or_default();
    splice_at(before, stored, (&(start..start), &stale), revision, after)
}

/// [`splice`] with known positions of `metadata` and of the resource version, which is empty if there is none.
pub fn splice_at(
    before: &[u8],
    stored: &[u8],
    (metadata, stale): (&Range<usize>, &Range<usize>),
    revision: i64,
    after: &[u8],
) -> Option<Spliced> {
    if stored.get(metadata.start) != Some(&b'{') {
        return None;
    }
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(revision);
    let mut text = Vec::with_capacity(before.len() + stored.len() + after.len() + digits.len() + 22);
    text.extend_from_slice(before);
    let (cut, rest) =
        if stale.is_empty() { (metadata.start + 1, metadata.start + 1) } else { (stale.start, stale.end) };
    text.extend_from_slice(&stored[..cut]);
    if stale.is_empty() {
        text.extend_from_slice(b"\"resourceVersion\":");
    }
    text.push(b'"');
    let at = text.len();
    text.extend_from_slice(digits.as_bytes());
    text.push(b'"');
    if stale.is_empty() && stored.get(skip_space(stored, rest)) != Some(&b'}') {
        text.push(b',');
    }
    let growth = (text.len() - before.len()).wrapping_sub(rest) as isize;
    text.extend_from_slice(&stored[rest..]);
    text.extend_from_slice(after);
    Some(Spliced { text, revision: at..at + digits.len(), head: before.len(), cut, growth })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::{Value, json};
    use proptest::prelude::*;

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            ".{0,6}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 24, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(".{0,4}", inner, 0..4)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_string_of_any_length_is_skipped(text in r#"[a#\]é\x00]{0,70}["\\]?[a"\\]{0,9}"#, rest in ".{0,9}") {
            let quoted = Value::from(text).to_string();
            prop_assert_eq!(value_end(format!("{quoted}{rest}").as_bytes(), 0), Some(quoted.len()));
        }

        #[test]
        fn splice_sets_only_the_resource_version(spec in value(), labels in value(), pretty: bool, stale: bool) {
            let mut object = json!({"apiVersion": "v1", "data": spec, "metadata": {"name": "a", "labels": labels}});
            if stale {
                object["metadata"]["resourceVersion"] = json!("7");
            }
            let text = if pretty { serde_json::to_vec_pretty(&object) } else { serde_json::to_vec(&object) }.unwrap();
            let spliced = splice(b"<", &text, 42, b">").unwrap();
            prop_assert_eq!(&spliced.text[spliced.revision.clone()], b"42");
            let inner = &spliced.text[1..spliced.text.len() - 1];
            object["metadata"]["resourceVersion"] = json!("42");
            prop_assert_eq!(kelson_tree::parse(inner).unwrap(), object);
        }

        #[test]
        fn many_members_are_found_in_one_pass(object in value(), labels in value(), revision: u32, stale: bool) {
            let mut object = json!({"a": object, "metadata": {"labels": labels, "name": "a"}, "z": {"labels": [1]}});
            if stale {
                object["metadata"]["resourceVersion"] = json!("7");
            }
            let text = serde_json::to_vec(&object).unwrap();
            let mut paths = vec![
                vec!["metadata"],
                vec!["metadata", "resourceVersion"],
                vec!["metadata", "labels"],
                vec!["z", "labels"],
                vec!["metadata", "name", "a"],
            ];
            // More than one pass looks for.
            paths.extend((0..PATHS).map(|_| vec!["z"]));
            let mut found = vec![0..0; paths.len()];
            find_all(&text, 0, &|path, depth| paths[path].get(depth).copied(), &mut found);
            for (keys, found) in paths.iter().zip(&found) {
                prop_assert_eq!(found, &path(&text, keys).unwrap_or_default());
            }
            let spliced = splice_at(b"<<", &text, (&found[0], &found[1]), i64::from(revision), b">").unwrap();
            prop_assert_eq!(&spliced.text, &splice(b"<<", &text, i64::from(revision), b">").unwrap().text);
            for at in [2, 3, 5] {
                prop_assert_eq!(&spliced.text[spliced.moved(&found[at])], &text[found[at].clone()]);
            }
        }

        #[test]
        fn members_agree_with_the_parser(object in prop::collection::btree_map("[a-z]{1,4}", value(), 0..5)) {
            let text = serde_json::to_vec(&object).unwrap();
            let found: Vec<_> = members(&text, 0)
                .map(|(key, range)| (key.to_vec(), kelson_tree::parse(&text[range]).unwrap()))
                .collect();
            let wanted: Vec<_> = object.into_iter().map(|(key, value)| (key.into_bytes(), value)).collect();
            prop_assert_eq!(found, wanted);
        }

        #[test]
        fn elements_agree_with_the_parser(list in prop::collection::vec(value(), 0..5), pretty: bool) {
            let text = if pretty { serde_json::to_vec_pretty(&list) } else { serde_json::to_vec(&list) }.unwrap();
            let found = elements(&text, 0).map(|range| kelson_tree::parse(&text[range]).unwrap());
            prop_assert_eq!(found.collect::<Vec<_>>(), list);
        }

        #[test]
        fn omitted_members_leave_the_others(
            mut object in prop::collection::btree_map("[a-e]", value(), 0..5),
            names in prop::sample::subsequence(vec!["a", "b", "c", "d", "e"], 0..4),
            pretty: bool,
        ) {
            let text = if pretty { serde_json::to_vec_pretty(&object) } else { serde_json::to_vec(&object) }.unwrap();
            let mut rest = Vec::new();
            append_without(&text, &names, &mut rest);
            object.retain(|name, _| !names.contains(&name.as_str()));
            prop_assert_eq!(kelson_tree::parse(&rest).unwrap(), json!(object));
        }

        #[test]
        fn garbage_never_panics(text in prop::collection::vec(prop::sample::select(b"{}[]\",:\\a1 ".to_vec()), 0..40)) {
            members(&text, 0).for_each(drop);
            elements(&text, 0).for_each(drop);
            append_without(&text, &["a"], &mut Vec::new());
            find_all(&text, 0, &|_, depth| ["a", "a"].get(depth).copied(), &mut [0..0, 0..0]);
            let _ = splice(b"", &text, 1, b"");
        }
    }

    #[test]
    fn empty_metadata_takes_no_comma() {
        let spliced = splice(b"", br#"{"metadata":{}}"#, 5, b"").unwrap();
        assert_eq!(spliced.text, br#"{"metadata":{"resourceVersion":"5"}}"#);
        assert!(splice(b"", b"k8s\0binary", 5, b"").is_none());
    }
}
