//! Requests for certificates (PKCS #10), with the results of Go's `x509.ParseCertificateRequest`.

use std::collections::HashSet;
use std::net::IpAddr;

use x509_parser::asn1_rs::BitString;
use x509_parser::prelude::{AlgorithmIdentifier, FromDer, SubjectPublicKeyInfo, X509Error};

use super::der::{self, BIT_STRING, BOOLEAN, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET};
use super::subject::{OtherTypes, Subject};
use super::{Key, SubjectAltNames, address};
use crate::tls::pem;

const LABEL: &str = "CERTIFICATE REQUEST";
const MALFORMED: &str = "x509: malformed certificate request";
/// Tag of the attributes of a request.
const ATTRIBUTES: u8 = 0xa0;
/// 1.2.840.113549.1.9.14.
const EXTENSION_REQUEST: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 14];
/// 2.5.29.17.
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 29, 17];
/// Tags of the kinds of alternative names that Go reads.
const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const ADDRESS: u8 = 0x87;

/// A parsed request.
#[derive(Debug)]
pub struct CertificateRequest {
    pub subject: Subject,
    pub names: SubjectAltNames,
    /// SubjectPublicKeyInfo, DER.
    pub public_key_info: Vec<u8>,
    /// The signed part, DER.
    signed: Vec<u8>,
    /// AlgorithmIdentifier, DER.
    signature_algorithm: Vec<u8>,
    signature: Vec<u8>,
}

/// The result of verifying a signature.
enum Verdict {
    Right,
    Wrong(&'static str),
    Unsupported,
}

impl CertificateRequest {
    /// Parses the first PEM block. The signature is not checked.
    ///
    /// # Errors
    /// The block is no request or malformed. A text with several requests is refused, too: readers of PEM differ in
    /// which blocks they skip, so that an approver could see one request and the signer another.
    pub fn from_pem(text: &[u8]) -> Result<CertificateRequest, String> {
        let block = pem::blocks(text).into_iter().next().filter(|block| block.label == LABEL);
        let block = block.ok_or_else(|| format!("PEM block type must be {LABEL}"))?;
        if memchr::memmem::find_iter(text, &format!("-----BEGIN {LABEL}")).count() > 1 {
            return Err(format!("more than one PEM block of type {LABEL}: send each in a request of its own"));
        }
        CertificateRequest::from_der(&block.der)
    }

    /// Parses a request in DER. The signature is not checked.
    ///
    /// # Errors
    /// The request is malformed.
    pub fn from_der(mut input: &[u8]) -> Result<CertificateRequest, String> {
        let mut request = der::take(&mut input, SEQUENCE).ok_or(MALFORMED)?.content;
        if !input.is_empty() {
            return Err("asn1: syntax error: trailing data".into());
        }
        let signed = der::take(&mut request, SEQUENCE).ok_or(MALFORMED)?;
        let algorithm = der::take(&mut request, SEQUENCE).ok_or(MALFORMED)?;
        // The first byte of a bit string is the number of unused bits.
        let signature = der::take(&mut request, BIT_STRING).and_then(|bits| bits.content.strip_prefix(&[0]));
        let mut info = signed.content;
        der::take(&mut info, INTEGER).ok_or(MALFORMED)?;
        let subject = Subject::parse(der::take(&mut info, SEQUENCE).ok_or(MALFORMED)?.encoded, OtherTypes::Skip)?;
        let key = der::take(&mut info, SEQUENCE).ok_or(MALFORMED)?;
        let attributes = der::take(&mut info, ATTRIBUTES).ok_or(MALFORMED)?;
        Ok(CertificateRequest {
            subject,
            names: requested_names(attributes.content)?,
            public_key_info: key.encoded.to_vec(),
            signed: signed.encoded.to_vec(),
            signature_algorithm: algorithm.encoded.to_vec(),
            signature: signature.ok_or(MALFORMED)?.to_vec(),
        })
    }

    /// Checks that the owner of the public key signed the request.
    ///
    /// # Errors
    /// The signature is wrong, or of a kind that is not supported.
    pub fn check_signature(&self) -> Result<(), String> {
        match self.verify() {
            Verdict::Right => Ok(()),
            Verdict::Wrong(why) => Err(why.into()),
            Verdict::Unsupported => Err("the kind of signature is not supported: sign the request with SHA-256".into()),
        }
    }

    /// [`CertificateRequest::check_signature`] that accepts kinds of signatures which only other signers can check.
    ///
    /// # Errors
    /// The signature is wrong.
    pub fn check_known_signature(&self) -> Result<(), String> {
        if let Verdict::Wrong(why) = self.verify() { Err(why.into()) } else { Ok(()) }
    }

    fn verify(&self) -> Verdict {
        let Some(key) = Key::parse(&self.public_key_info) else { return Verdict::Wrong("x509: malformed public key") };
        let algorithm = der::take_any(&mut &self.signature_algorithm[..]).map_or(&[][..], |element| element.content);
        let is_right = match key.verifier(algorithm) {
            Some(known) => key.verify(known.signature_alg_id(), &self.signed, &self.signature),
            None => match self.verify_legacy() {
                Err(X509Error::SignatureUnsupportedAlgorithm) => return Verdict::Unsupported,
                result => result.is_ok(),
            },
        };
        match key.rsa_bits() {
            _ if is_right => Verdict::Right,
            Some(_) => Verdict::Wrong("crypto/rsa: verification error"),
            None => Verdict::Wrong("x509: ECDSA verification failure"),
        }
    }

    /// Verifies kinds of signatures that requests may have and certificates may not, such as RSA with SHA-1.
    fn verify_legacy(&self) -> Result<(), X509Error> {
        let (_, key) = SubjectPublicKeyInfo::from_der(&self.public_key_info)?;
        let (_, algorithm) = AlgorithmIdentifier::from_der(&self.signature_algorithm)?;
        x509_parser::verify::verify_signature(&key, &algorithm, &BitString::new(0, &self.signature), &self.signed)
    }

    /// The content of the extension `subjectAltName` that a signer writes; `None` without names. Kinds of names that
    /// [`CertificateRequest::names`] does not show are left out.
    pub fn signed_names(&self) -> Option<Vec<u8>> {
        let names = &self.names;
        let texts = |tag, list: &[String]| list.iter().flat_map(|name| der::encode(tag, name.as_bytes())).collect();
        let addresses = names.addresses.iter().flat_map(|address| match address {
            IpAddr::V4(address) => der::encode(ADDRESS, &address.octets()),
            IpAddr::V6(address) => der::encode(ADDRESS, &address.octets()),
        });
        let kinds: [Vec<u8>; 4] =
            [texts(DNS, &names.dns), texts(EMAIL, &names.emails), addresses.collect(), texts(URI, &names.uris)];
        (!names.are_empty()).then(|| der::encode(SEQUENCE, &kinds.concat()))
    }
}

/// The alternative names among the requested extensions.
fn requested_names(mut attributes: &[u8]) -> Result<SubjectAltNames, String> {
    let mut names = SubjectAltNames::default();
    let mut seen = HashSet::new();
    while !attributes.is_empty() {
        let attribute = der::take_any(&mut attributes).ok_or(MALFORMED)?;
        let Some(mut value) = extension_request(attribute.encoded) else { continue };
        let mut extensions = der::take(&mut value, SEQUENCE).ok_or(MALFORMED)?.content;
        while !extensions.is_empty() {
            let mut extension = der::take(&mut extensions, SEQUENCE).ok_or(MALFORMED)?.content;
            let id = der::take(&mut extension, OBJECT_IDENTIFIER).ok_or(MALFORMED)?.content;
            let _is_critical = der::take(&mut extension, BOOLEAN);
            let value = der::take(&mut extension, OCTET_STRING).ok_or(MALFORMED)?.content;
            if !seen.insert(id) {
                return Err("x509: certificate request contains duplicate requested extensions".into());
            }
            if id == SUBJECT_ALT_NAME {
                names = alternative_names(value)?;
            }
        }
    }
    Ok(names)
}

/// The values of an attribute that requests extensions. `None` for other attributes, and for malformed ones.
fn extension_request(mut attribute: &[u8]) -> Option<&[u8]> {
    let mut fields = der::take(&mut attribute, SEQUENCE)?.content;
    der::take(&mut fields, OBJECT_IDENTIFIER).filter(|id| id.content == EXTENSION_REQUEST)?;
    Some(der::take(&mut fields, SET)?.content).filter(|values| !values.is_empty())
}

fn alternative_names(mut value: &[u8]) -> Result<SubjectAltNames, String> {
    let mut list = der::take(&mut value, SEQUENCE).ok_or("x509: invalid subject alternative names")?.content;
    let mut names = SubjectAltNames { are_given: true, ..SubjectAltNames::default() };
    while !list.is_empty() {
        let name = der::take_any(&mut list).ok_or("x509: invalid subject alternative name")?;
        let text = |kind: &str| match str::from_utf8(name.content) {
            Ok(text) if text.is_ascii() => Ok(text.to_owned()),
            _ => Err(format!("x509: SAN {kind} is malformed")),
        };
        match name.tag {
            EMAIL => names.emails.push(text("rfc822Name")?),
            DNS => names.dns.push(text("dNSName")?),
            URI => names.uris.push(text("uniformResourceIdentifier")?),
            ADDRESS => {
                let invalid = || format!("x509: cannot parse IP address of length {}", name.content.len());
                names.addresses.push(address(name.content).ok_or_else(invalid)?.to_canonical());
            }
            _ => {}
        }
    }
    Ok(names)
}
