//! Changes of a stored object in its JSON text, for writes that change little of it.

use std::ops::Range;

use crate::json_scan;

/// What is put into the text, or taken out of it.
pub struct Edit {
    pub at: Range<usize>,
    pub text: String,
}

/// The text with all edits, which may not overlap. Edits at one position stay in their order.
pub fn apply(text: &[u8], mut edits: Vec<Edit>) -> Option<Vec<u8>> {
    edits.sort_by_key(|edit| edit.at.start);
    let added: usize = edits.iter().map(|edit| edit.text.len()).sum();
    let mut edited = Vec::with_capacity(text.len() + added);
    let mut from = 0;
    for edit in edits {
        edited.extend_from_slice(text.get(from..edit.at.start)?);
        edited.extend_from_slice(edit.text.as_bytes());
        from = edit.at.end;
    }
    edited.extend_from_slice(text.get(from..)?);
    Some(edited)
}

/// Takes a member out of an object; `value` is where its value is. `None` if there is white space before the value.
pub fn remove(text: &[u8], name: &str, value: &Range<usize>) -> Option<Edit> {
    let before = text.get(..value.start)?.strip_suffix(b"\":")?.strip_suffix(name.as_bytes())?.strip_suffix(b"\"")?;
    let at = match (before.last()?, text.get(value.end)?) {
        (_, b',') => before.len()..value.end + 1,
        (b',', b'}') => before.len() - 1..value.end,
        (b'{', b'}') => before.len()..value.end,
        _ => return None,
    };
    Some(Edit { at, text: String::new() })
}

/// Takes the resource version out of an object as it is served. `None` if it has another uid (an empty one fits all),
/// or is being deleted.
pub fn without_version(object: &[u8], metadata: usize, uid: &str) -> Option<Edit> {
    let mut version = None;
    let mut same = uid.is_empty();
    for (key, range) in json_scan::members(object, metadata) {
        match key {
            b"deletionTimestamp" => return None,
            b"resourceVersion" => version = Some(range),
            b"uid" => same |= json_scan::scalar(&object[range]) == Some(uid),
            _ => {}
        }
    }
    remove(object, "resourceVersion", &version.filter(|_| same)?)
}

/// Inserts a member into the object at `object`, in the order of names. `None` if the member exists, or if `accept`
/// refuses another one.
pub fn insert(
    text: &[u8],
    object: usize,
    name: &str,
    value: &str,
    accept: impl Fn(&[u8], &[u8]) -> bool,
) -> Option<Edit> {
    if text.get(object) != Some(&b'{') {
        return None;
    }
    let mut next = None;
    let mut end = object + 1;
    for (key, range) in json_scan::members(text, object) {
        if key == name.as_bytes() || !accept(key, &text[range.clone()]) {
            return None;
        }
        if next.is_none() && key > name.as_bytes() {
            next = Some(start_of(text, key));
        }
        end = range.end;
    }
    Some(match next {
        Some(at) => Edit { at: at..at, text: format!("\"{name}\":{value},") },
        None => {
            let comma = if end == object + 1 { "" } else { "," };
            Edit { at: end..end, text: format!("{comma}\"{name}\":{value}") }
        }
    })
}

/// Where the member whose key is this part of `text` starts, with its quote.
fn start_of(text: &[u8], key: &[u8]) -> usize {
    key.as_ptr() as usize - text.as_ptr() as usize - 1
}
