//! `RangeAllocation`: the object in which kube-apiserver keeps allocated node ports. No API serves it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::yaml;
use kelson_tree::{Value, json};

use super::{MAGIC, Reader};

/// A range, and one bit for each of its values.
#[derive(Debug, PartialEq, Eq)]
pub struct RangeAllocation {
    /// For ports, `FIRST-LAST`.
    pub range: String,
    pub data: Vec<u8>,
}

impl RangeAllocation {
    /// Reads a stored value in protobuf, JSON or YAML. `None` if it is none of these.
    pub fn decode(stored: &[u8]) -> Option<RangeAllocation> {
        let Some(envelope) = stored.strip_prefix(MAGIC) else {
            let object: Value = serde_json::from_slice(stored).or_else(|_| yaml::decode(stored)).ok()?;
            let data = STANDARD.decode(object["data"].as_str().unwrap_or_default()).ok()?;
            return Some(RangeAllocation { range: object["range"].as_str()?.into(), data });
        };
        let object = field(envelope, 2)?;
        Some(RangeAllocation { range: str::from_utf8(field(object, 2)?).ok()?.into(), data: field(object, 3)?.into() })
    }

    /// The value to store. kube-apiserver reads JSON whatever it writes.
    pub fn to_json(&self) -> String {
        let data = STANDARD.encode(&self.data);
        json!({"apiVersion": "v1", "kind": "RangeAllocation", "metadata": {}, "range": self.range, "data": data})
            .to_string()
    }
}

/// The bytes of a field, which are empty if it is absent. `None` if the message is malformed.
fn field(message: &[u8], wanted: u32) -> Option<&[u8]> {
    let mut reader = Reader(message);
    while let Some((number, wire)) = reader.key().ok()? {
        if number == wanted {
            return reader.bytes(wire, "RangeAllocation").ok();
        }
        reader.skip(wire).ok()?;
    }
    Some(&[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_encodings_are_read() {
        let stored =
            b"k8s\0\n\x15\n\x02v1\x12\x0fRangeAllocation\x12\x13\n\0\x12\x0b30000-32767\x1a\x02\x01\x80\x1a\0\"\0";
        let allocation = RangeAllocation { range: "30000-32767".into(), data: vec![1, 128] };
        assert_eq!(RangeAllocation::decode(stored).as_ref(), Some(&allocation));
        assert_eq!(RangeAllocation::decode(allocation.to_json().as_bytes()), Some(allocation));
        assert_eq!(RangeAllocation::decode(&stored[..35]), None);
    }
}
