//! Writes the wire format of protobuf.

/// Wire types of the format.
const VARINT: u8 = 0;
const FIXED64: u8 = 1;
pub(super) const BYTES: u8 = 2;

/// Appends a number.
pub fn varint(mut number: u64, to: &mut Vec<u8>) {
    while number >= 0x80 {
        to.push((number as u8) | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

pub(super) fn key(field: u32, wire: u8, to: &mut Vec<u8>) {
    varint(u64::from(field) << 3 | u64::from(wire), to);
}

/// Appends a string, bytes or an encoded message.
pub fn bytes(field: u32, bytes: &[u8], to: &mut Vec<u8>) {
    key(field, BYTES, to);
    varint(bytes.len() as u64, to);
    to.extend_from_slice(bytes);
}

pub(super) fn number(field: u32, value: i64, to: &mut Vec<u8>) {
    key(field, VARINT, to);
    // Negative numbers are their 64-bit two's complement.
    varint(value as u64, to);
}

pub(super) fn double(field: u32, value: f64, to: &mut Vec<u8>) {
    key(field, FIXED64, to);
    to.extend_from_slice(&value.to_le_bytes());
}

/// Appends a message whose length is known only after it is written. Returns the result of `write`.
pub(super) fn nested<R>(field: u32, to: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    key(field, BYTES, to);
    // The length of most messages fits one byte.
    to.push(0);
    let start = to.len();
    let result = write(to);
    set_length(start, to);
    result
}

/// Puts the length of the message from `start` on into the byte before it, and moves the message if that is too small.
fn set_length(start: usize, to: &mut Vec<u8>) {
    let end = to.len();
    let mut rest = end - start;
    let further_bytes = rest.max(1).ilog2() as usize / 7;
    if further_bytes > 0 {
        to.resize(end + further_bytes, 0);
        to.copy_within(start..end, start + further_bytes);
    }

    for byte in &mut to[start - 1..start + further_bytes] {
        *byte = (rest & 0x7f) as u8 | if rest >= 0x80 { 0x80 } else { 0 };
        rest >>= 7;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_message_equals_its_bytes_at_each_size_of_the_length() {
        for length in [0, 1, 127, 128, 16_383, 16_384, (1 << 21) - 1, 1 << 21] {
            let content: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let mut written = vec![7];
            let mut wanted = vec![7];
            nested(17, &mut written, |to| to.extend_from_slice(&content));
            bytes(17, &content, &mut wanted);
            assert!(written == wanted, "{length}");
        }
    }
}
