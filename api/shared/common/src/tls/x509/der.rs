//! DER elements, one level at a time.

use x509_parser::asn1_rs::{Any, FromDer};

pub(super) const BOOLEAN: u8 = 0x01;
pub(in crate::tls) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(in crate::tls) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// One element.
pub(in crate::tls) struct Element<'a> {
    /// The first byte: class, form and number.
    pub tag: u8,
    pub content: &'a [u8],
    /// The element with tag and length.
    pub encoded: &'a [u8],
}

/// Takes the first element off `input`.
pub(super) fn take_any<'a>(input: &mut &'a [u8]) -> Option<Element<'a>> {
    let whole = *input;
    let (rest, element) = Any::from_der(whole).ok()?;
    *input = rest;
    Some(Element { tag: *whole.first()?, content: element.data, encoded: &whole[..whole.len() - rest.len()] })
}

/// Takes the first element off `input` if it has this tag.
pub(in crate::tls) fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<Element<'a>> {
    if input.first() == Some(&tag) { take_any(input) } else { None }
}

/// Encodes an element.
pub(in crate::tls) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = &length[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, content].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_of_every_length_are_read_back() {
        for (length, head) in [(0, 2), (127, 2), (128, 3), (255, 3), (256, 4), (65_536, 5)] {
            let encoded = encode(OCTET_STRING, &vec![7; length]);
            assert_eq!(encoded.len(), head + length);
            assert_eq!(take(&mut &encoded[..], OCTET_STRING).unwrap().content.len(), length);
            assert!(take_any(&mut &encoded[..encoded.len() - 1]).is_none());
        }
    }
}
