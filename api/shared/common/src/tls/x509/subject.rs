//! Subjects of certificates and of requests for them. Approval, signing, admission and authentication all read them
//! here, with the results of Go's `pkix.Name`.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::der::{self, OBJECT_IDENTIFIER, SEQUENCE, SET};

/// Attribute types, as the content of their object identifiers.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const SERIAL_NUMBER: &[u8] = &[0x55, 4, 5];
const ORGANIZATION: &[u8] = &[0x55, 4, 10];
/// 1.3.6.1.4.1.57683.2, which Kubernetes defines.
const USER_UID: &[u8] = &[0x2b, 6, 1, 4, 1, 0x83, 0xc2, 0x53, 2];
/// Types with several values that a signer keeps, in Go's order: country, province, locality, street, postal code,
/// organization and unit.
const LISTS: [&[u8]; 7] =
    [&[0x55, 4, 6], &[0x55, 4, 8], &[0x55, 4, 7], &[0x55, 4, 9], &[0x55, 4, 17], ORGANIZATION, &[0x55, 4, 11]];

const UTF8_STRING: u8 = 0x0c;
const NUMERIC_STRING: u8 = 0x12;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const BMP_STRING: u8 = 0x1e;

/// A distinguished name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Types and values in the order of the encoding.
    attributes: Vec<(Vec<u8>, String)>,
}

/// What happens to values that are none of the six string types.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OtherTypes {
    /// In certificates.
    Refuse,
    /// In requests.
    Skip,
}

impl Subject {
    /// The subject of a certificate, which need not be valid.
    ///
    /// # Errors
    /// The certificate is malformed, or a value of its subject is no valid string.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Subject, String> {
        let (_, parsed) =
            X509Certificate::from_der(certificate).map_err(|error| format!("malformed certificate: {error}"))?;
        Subject::parse(parsed.subject().as_raw(), OtherTypes::Refuse)
    }

    pub(super) fn parse(mut name: &[u8], others: OtherTypes) -> Result<Subject, String> {
        const INVALID: &str = "x509: invalid RDNSequence";
        let mut sets = der::take(&mut name, SEQUENCE).ok_or(INVALID)?.content;
        let mut attributes = Vec::new();
        while !sets.is_empty() {
            let mut set = der::take(&mut sets, SET).ok_or(INVALID)?.content;
            while !set.is_empty() {
                let mut pair = der::take(&mut set, SEQUENCE).ok_or(INVALID)?.content;
                let kind = der::take(&mut pair, OBJECT_IDENTIFIER).ok_or(INVALID)?.content;
                let value = der::take_any(&mut pair).ok_or(INVALID)?;
                let invalid = |why: &str| format!("{INVALID}: invalid attribute value: {why}");
                match text(value.tag, value.content) {
                    Some(text) => attributes.push((kind.to_vec(), text.map_err(invalid)?)),
                    None if others == OtherTypes::Skip => {}
                    None => return Err(invalid(&format!("unsupported string type: {}", value.tag))),
                }
            }
        }
        Ok(Subject { attributes })
    }

    fn values(&self, wanted: &'static [u8]) -> impl Iterator<Item = &str> {
        self.attributes.iter().filter(move |(kind, _)| kind == wanted).map(|(_, value)| value.as_str())
    }

    /// The last common name, which is the user. Empty if there is none.
    pub fn common_name(&self) -> &str {
        self.values(COMMON_NAME).last().unwrap_or_default()
    }

    /// The organizations, which are the user's groups.
    pub fn organizations(&self) -> impl Iterator<Item = &str> {
        self.values(ORGANIZATION)
    }

    /// The values of the attribute for a user's uid.
    pub fn uids(&self) -> impl Iterator<Item = &str> {
        self.values(USER_UID)
    }

    /// The subject that a signer writes, DER. As with Kubernetes' signers, it has one common name and only the standard
    /// types, so that no reader finds in it what the approver has not seen. A uid is not among them.
    pub fn to_signed(&self) -> Vec<u8> {
        let lists = LISTS.map(|kind| (kind, self.values(kind).collect::<Vec<_>>()));
        let last = |kind| (kind, Vec::from_iter(self.values(kind).last().filter(|value| !value.is_empty())));
        let sets = lists.into_iter().chain([last(COMMON_NAME), last(SERIAL_NUMBER)]);
        let sets = sets.filter(|(_, values)| !values.is_empty()).flat_map(|(kind, values)| {
            let mut pairs: Vec<_> = values.into_iter().map(|value| encode_attribute(kind, value)).collect();
            // DER orders the elements of a set.
            pairs.sort();
            der::encode(SET, &pairs.concat())
        });
        der::encode(SEQUENCE, &sets.collect::<Vec<_>>())
    }
}

fn encode_attribute(kind: &[u8], value: &str) -> Vec<u8> {
    let tag = if value.bytes().all(is_printable) { PRINTABLE_STRING } else { UTF8_STRING };
    der::encode(SEQUENCE, &[der::encode(OBJECT_IDENTIFIER, kind), der::encode(tag, value.as_bytes())].concat())
}

fn is_printable(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&byte)
}

/// Decodes a value. `None` if its type is no string type that Go reads.
fn text(tag: u8, bytes: &[u8]) -> Option<Result<String, &'static str>> {
    let latin1 = || bytes.iter().copied().map(char::from).collect::<String>();
    let only = |is_allowed: fn(u8) -> bool, why| bytes.iter().copied().all(is_allowed).then(latin1).ok_or(why);
    Some(match tag {
        UTF8_STRING => String::from_utf8(bytes.to_vec()).map_err(|_| "invalid UTF-8 string"),
        NUMERIC_STRING => only(|byte| byte.is_ascii_digit() || byte == b' ', "invalid NumericString"),
        // Certificates in use have these two characters, which the standard excludes.
        PRINTABLE_STRING => only(|byte| is_printable(byte) || b"*&".contains(&byte), "invalid PrintableString"),
        T61_STRING => Ok(latin1()),
        IA5_STRING => only(|byte| byte.is_ascii(), "invalid IA5String"),
        BMP_STRING => ucs2(bytes).ok_or("invalid BMPString"),
        _ => return None,
    })
}

/// Decodes UCS-2 with an optional terminator. Surrogates and noncharacters are invalid.
fn ucs2(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.as_chunks::<2>() else { return None };
    let units = units.strip_suffix(&[[0, 0]]).unwrap_or(units).iter().map(|unit| u16::from_be_bytes(*unit));
    units.map(|unit| char::from_u32(unit.into()).filter(|_| !matches!(unit, 0xfdd0..=0xfdef | 0xfffe..))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Type, tag of the value, and value.
    type Attribute = (&'static [u8], u8, &'static [u8]);

    fn name(sets: &[&[Attribute]]) -> Vec<u8> {
        let pair = |(kind, tag, value): &Attribute| {
            der::encode(SEQUENCE, &[der::encode(OBJECT_IDENTIFIER, kind), der::encode(*tag, value)].concat())
        };
        let set = |set: &&[Attribute]| der::encode(SET, &set.iter().flat_map(pair).collect::<Vec<_>>());
        der::encode(SEQUENCE, &sets.iter().flat_map(set).collect::<Vec<_>>())
    }

    #[test]
    fn every_string_type_is_read_or_refused_as_in_go() {
        let cases: [(u8, &[u8], Option<&str>); 14] = [
            (UTF8_STRING, b"z\xc3\xa9", Some("zé")),
            (UTF8_STRING, b"z\xe9", None),
            (T61_STRING, b"z\xe9", Some("zé")),
            (PRINTABLE_STRING, b"*.a & b", Some("*.a & b")),
            (PRINTABLE_STRING, b"a_b", None),
            (NUMERIC_STRING, b"1 2", Some("1 2")),
            (NUMERIC_STRING, b"1a", None),
            (IA5_STRING, b"a@b", Some("a@b")),
            (IA5_STRING, b"\xc3\xa9", None),
            (BMP_STRING, b"\0z\0\xe9\0\0", Some("zé")),
            (BMP_STRING, b"\0z\0", None),
            (BMP_STRING, b"\xd8\x3d\xde\x00", None),
            (BMP_STRING, b"\xff\xfe", None),
            (0x1c, b"\0\0\0z", None),
        ];
        for (tag, value, wanted) in cases {
            let subject = Subject::parse(&name(&[&[(COMMON_NAME, tag, value)]]), OtherTypes::Refuse);
            assert_eq!(subject.as_ref().ok().map(Subject::common_name), wanted, "{tag} {value:?}");
        }
    }

    #[test]
    fn the_signed_subject_has_only_what_was_read() {
        let requested = name(&[
            &[(COMMON_NAME, UTF8_STRING, b"first"), (ORGANIZATION, BMP_STRING, b"\0b")],
            &[(USER_UID, UTF8_STRING, b"7"), (COMMON_NAME, UTF8_STRING, b"a@b"), (ORGANIZATION, IA5_STRING, b"a")],
            &[(ORGANIZATION, 0x1c, b"\0\0\0c")],
        ]);
        let subject = Subject::parse(&requested, OtherTypes::Skip).unwrap();
        assert_eq!((subject.common_name(), Vec::from_iter(subject.organizations())), ("a@b", vec!["b", "a"]));
        assert!(subject.uids().eq(["7"]));
        let signed = name(&[
            &[(ORGANIZATION, PRINTABLE_STRING, b"a"), (ORGANIZATION, PRINTABLE_STRING, b"b")],
            &[(COMMON_NAME, UTF8_STRING, b"a@b")],
        ]);
        assert_eq!(subject.to_signed(), signed);
        for length in 0..requested.len() {
            assert!(Subject::parse(&requested[..length], OtherTypes::Skip).is_err(), "{length}");
        }
    }
}
