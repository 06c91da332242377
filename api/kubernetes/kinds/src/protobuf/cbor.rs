//! Reads the CBOR (RFC 8949) in which kube-apiserver stores custom resources with the gate `CBORServingAndStorage`.
//!
//! Its encoder writes only definite lengths and no further tags, and writes Go's strings as byte strings.

use kelson_tree::{Map, Value};

use super::{DecodeError, Reader, float, lossy_text};

/// The tag "self-described CBOR".
pub(super) const MAGIC: &[u8] = b"\xd9\xd9\xf7";
/// Levels of lists and maps at most, which bounds the stack. The JSON parser has the same limit.
const MAX_DEPTH: usize = 128;

/// The major types.
const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const SIMPLE: u8 = 7;

pub(super) fn decode(stored: &[u8]) -> Result<Value, DecodeError> {
    let mut reader = Reader(stored.strip_prefix(MAGIC).ok_or_else(malformed)?);
    let value = item(&mut reader, MAX_DEPTH)?;
    if reader.0.is_empty() { Ok(value) } else { Err(malformed()) }
}

fn malformed() -> DecodeError {
    DecodeError::Invalid("cbor: the value is malformed, or has no JSON form".into())
}

fn item(reader: &mut Reader<'_>, depth: usize) -> Result<Value, DecodeError> {
    let depth = depth.checked_sub(1).ok_or(DecodeError::TooDeep)?;
    let head = reader.take(1)?[0];
    let additional = head & 0x1f;
    let argument = match additional {
        0..24 => u64::from(additional),
        24..28 => reader.take(1 << (additional - 24))?.iter().fold(0, |high, byte| (high << 8) | u64::from(*byte)),
        _ => return Err(malformed()),
    };
    Ok(match (head >> 5, additional) {
        (UNSIGNED, _) => argument.into(),
        (NEGATIVE, _) => (-1 - i64::try_from(argument).map_err(|_| malformed())?).into(),
        (BYTES | TEXT, _) => lossy_text(reader.take(argument)?).into(),
        (ARRAY, _) => (0..argument).map(|_| item(reader, depth)).collect::<Result<_, _>>()?,
        (MAP, _) => (0..argument).map(|_| member(reader, depth)).collect::<Result<Map, _>>()?.into(),
        (SIMPLE, 20) => false.into(),
        (SIMPLE, 21) => true.into(),
        (SIMPLE, 22) => Value::Null,
        (SIMPLE, 25) => float(half_precision(argument as u16)),
        (SIMPLE, 26) => float(f32::from_bits(argument as u32).into()),
        (SIMPLE, 27) => float(f64::from_bits(argument)),
        _ => return Err(malformed()),
    })
}

fn member(reader: &mut Reader<'_>, depth: usize) -> Result<(String, Value), DecodeError> {
    let Value::String(key) = item(reader, depth)? else { return Err(malformed()) };
    Ok((key.into(), item(reader, depth)?))
}

/// A finite number with one bit for its sign, five for its exponent and ten for its fraction.
fn half_precision(bits: u16) -> f64 {
    let exponent = i32::from((bits >> 10) & 0x1f);
    let implicit_bit = if exponent == 0 { 0 } else { 0x400 };
    let magnitude = f64::from((bits & 0x3ff) | implicit_bit) * 2f64.powi(exponent.max(1) - 25);
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}
