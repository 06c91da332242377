//! Bodies that write nothing but the status of an object and its annotations.

use serde_json::{Map, Value};

use crate::{json_scan, validate};

/// What such a body has.
pub(crate) struct StatusBody {
    /// Preconditions that are still to be checked.
    pub uid: Option<Value>,
    pub version: Option<Value>,
    /// One string at least, and nothing else. `None` if the stored ones stay.
    pub annotations: Option<Map<String, Value>>,
    pub status: Value,
}

impl StatusBody {
    /// `None` for any other patch, and for one with duplicate fields.
    pub fn of_patch(body: &[u8]) -> Option<StatusBody> {
        let mut patch = object(body)?;
        let status = patch.remove("status").filter(Value::is_object)?;
        let mut metadata = match patch.remove("metadata") {
            None => Map::new(),
            Some(Value::Object(metadata)) => metadata,
            Some(_) => return None,
        };
        let uid = metadata.remove("uid");
        let version = metadata.remove("resourceVersion");
        let annotations = match metadata.remove("annotations") {
            None => None,
            Some(Value::Object(annotations)) => Some(strings(annotations)?),
            Some(_) => return None,
        };
        // A directive that removes the status leaves no member, which its defaults cannot express.
        let is_all = patch.is_empty() && metadata.is_empty() && status.get("$patch").is_none();
        is_all.then_some(StatusBody { uid, version, annotations, status })
    }

    /// Reads a replacement in which all other members have the text that they have in the `served` object, also the
    /// resource version. It may leave out `managedFields`.
    pub fn of_replacement(body: &[u8], served: &str) -> Option<StatusBody> {
        // Go's encoder ends an object with a line feed.
        let body = std::str::from_utf8(body.strip_suffix(b"\n").unwrap_or(body)).ok()?;
        let mut sent = MemberTexts::read(body)?;
        let mut stored = MemberTexts::read(served)?;
        let status = sent.take("status")?;
        stored.take("status");
        let mut sent_metadata = MemberTexts::read(sent.take("metadata")?)?;
        let mut stored_metadata = MemberTexts::read(stored.take("metadata")?)?;
        let annotations = sent_metadata.take("annotations");
        let before = stored_metadata.take("annotations");
        let entries = sent_metadata.take("managedFields");
        let stored_entries = stored_metadata.take("managedFields");
        if sent_metadata != stored_metadata || sent != stored || (entries.is_some() && entries != stored_entries) {
            return None;
        }
        let annotations = if annotations == before { None } else { Some(strings(object(annotations?.as_bytes())?)?) };
        Some(StatusBody { uid: None, version: None, annotations, status: object(status.as_bytes())?.into() })
    }
}

/// Parses an object without duplicate fields.
fn object(text: &[u8]) -> Option<Map<String, Value>> {
    match validate::parse_strict(text).ok()? {
        (Value::Object(members), duplicates) if duplicates.is_empty() => Some(members),
        _ => None,
    }
}

fn strings(members: Map<String, Value>) -> Option<Map<String, Value>> {
    (!members.is_empty() && members.values().all(Value::is_string)).then_some(members)
}

/// Name and value of each member of an object, in the order of the names. The values are not checked.
#[derive(PartialEq)]
struct MemberTexts<'a>(Vec<(&'a [u8], &'a str)>);

impl<'a> MemberTexts<'a> {
    /// `None` for an empty object, a duplicate name, or anything but one comma between two members.
    fn read(object: &'a str) -> Option<MemberTexts<'a>> {
        let mut members = Vec::with_capacity(16);
        let mut end = 0;
        for (name, range) in json_scan::members(object.as_bytes(), 0) {
            let separator = if end == 0 { b'{' } else { b',' };
            if object.as_bytes().get(end) != Some(&separator) || range.start != end + name.len() + r#","":"#.len() {
                return None;
            }
            end = range.end;
            members.push((name, object.get(range)?));
        }
        members.sort_unstable_by_key(|(name, _)| *name);
        let is_unique = members.is_sorted_by(|left, right| left.0 < right.0);
        (is_unique && end > 0 && object.get(end..) == Some("}")).then_some(MemberTexts(members))
    }

    fn take(&mut self, name: &str) -> Option<&'a str> {
        let at = self.0.iter().position(|(own, _)| *own == name.as_bytes())?;
        Some(self.0.remove(at).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVED: &str = concat!(
        r#"{"kind":"K","metadata":{"resourceVersion":"7","annotations":{"a":"1"},"managedFields":[{}],"name":"n"},"#,
        r#""spec":{"b":[1]},"status":{"c":2}}"#,
    );

    #[test]
    fn each_changed_replacement_is_refused_or_differs_only_in_status_and_annotations() {
        let noise =
            ["", " ", ",", "\"", "\\", "}", "{", "]", "1", "é", r#""kind":"K","#, r#""status":{},"#, r#""c":1,"#];
        let mut accepted = 0;
        for at in 0..SERVED.len() {
            for (added, end) in noise.iter().flat_map(|added| [(*added, at), (*added, at + 1)]) {
                let text = [&SERVED[..at], added, &SERVED[end..]].concat();
                let Some(body) = StatusBody::of_replacement(text.as_bytes(), SERVED) else { continue };
                let mut expected: Value = serde_json::from_str(SERVED).unwrap();
                expected["status"] = body.status;
                if let Some(annotations) = body.annotations {
                    expected["metadata"]["annotations"] = annotations.into();
                }
                assert_eq!(validate::parse_strict(text.as_bytes()).ok(), Some((expected, Vec::new())), "{text}");
                accepted += 1;
            }
        }
        assert!(accepted > SERVED.len(), "{accepted}");
    }

    #[test]
    fn a_replacement_may_have_another_order_and_lack_the_entries() {
        let mut object: Value = serde_json::from_str(SERVED).unwrap();
        crate::field_manager::take_entries(&mut object);
        assert!(StatusBody::of_replacement(format!("{object}\n").as_bytes(), SERVED).is_some());
    }
}
