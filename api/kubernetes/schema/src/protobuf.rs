//! Kubernetes' encoding of objects in protobuf.

use kelson_kinds::protobuf;
pub use kelson_kinds::protobuf::{DecodeError, RangeAllocation, encode_text, stored_json};
use serde_json::Value;

/// Encodes an object with `apiVersion` and `kind`. `None` if the kind has no protobuf form.
pub fn encode(object: &Value) -> Option<Vec<u8>> {
    protobuf::encode(&object.into())
}

/// Decodes a whole body into an object with `apiVersion` and `kind`.
///
/// # Errors
/// If it is no such body, or of a kind that is not known.
pub fn decode(body: &[u8]) -> Result<Value, DecodeError> {
    protobuf::decode(body).map(Value::from)
}

/// The parts of an encoded object.
pub mod encode {
    use kelson_kinds::protobuf::encode;
    pub use kelson_kinds::protobuf::encode::{bytes, event, head, message_of_text, varint};
    use serde_json::Value;

    use crate::schema::Type;

    /// A whole object.
    pub fn object(value: &Value, ty: &'static Type) -> Vec<u8> {
        encode::object(&value.into(), ty)
    }

    /// An object without `apiVersion` and `kind`, as lists have it.
    pub fn message(value: &Value, ty: &'static Type) -> Vec<u8> {
        encode::message(&value.into(), ty)
    }
}
