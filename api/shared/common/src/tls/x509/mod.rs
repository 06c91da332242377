//! Certificates as Go's library accepts them. Common `openssl` commands create certificates that stricter verifiers
//! refuse: version 1 without extensions, a CA certificate used by a client, or a self-signed certificate.

mod chain;
pub(super) mod der;
mod key_forms;
mod name_constraints;
mod names;
mod public_key;
mod request;
mod signature;
mod subject;

pub(crate) use chain::{Purpose, verify};
pub use key_forms::{kubeconfig_key, pkcs8_key};
pub use names::common_name;
pub(crate) use names::verify_name;
pub use public_key::{CertificateContents, KeyAlgorithm, PublicKey};
pub use request::CertificateRequest;
pub(crate) use signature::verify_handshake;
pub use subject::Subject;

use std::net::IpAddr;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, OtherError};
use x509_parser::asn1_rs::Any;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use name_constraints::ParsedConstraints;

/// Last number of extension ids under 2.5.29 that Go's library knows. These extensions may be critical even if they are
/// not evaluated.
const KNOWN: &[u64] = &[14, 15, 17, 19, 30, 31, 32, 33, 35, 36, 37, 54];

/// A parsed certificate.
#[derive(Debug)]
pub(crate) struct Certificate {
    pub der: CertificateDer<'static>,
    /// The subject as text.
    pub name: String,
    /// Unsigned big-endian integer.
    pub serial: Vec<u8>,
    pub names: SubjectAltNames,
    not_before: i64,
    not_after: i64,
    is_version_3: bool,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    /// The signed part, DER.
    signed: Vec<u8>,
    signature_algorithm: Vec<u8>,
    signature: Vec<u8>,
    key: Key,
    authority: Option<Authority>,
    /// Whether the key may sign certificates; `None` if the key usage is not restricted.
    may_sign: Option<bool>,
    /// Allowed purposes; `None` allows all.
    purposes: Option<Vec<Purpose>>,
    limits: Option<ParsedConstraints>,
    /// A critical extension that is not supported.
    unknown_critical: Option<String>,
    needs_policy: bool,
}

/// Basic constraints.
#[derive(Debug)]
struct Authority {
    is_authority: bool,
    /// Maximum number of intermediate CAs below this one.
    most_below: Option<u32>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Key {
    /// Content of the algorithm identifier, DER.
    pub algorithm: Vec<u8>,
    pub bits: Vec<u8>,
}

/// Subject alternative names of a certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SubjectAltNames {
    pub dns: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
    /// Whether the certificate has this extension.
    pub are_given: bool,
}

impl Certificate {
    /// Parses a certificate.
    ///
    /// # Errors
    /// The invalid field.
    pub fn parse(der: &CertificateDer<'_>) -> Result<Certificate, String> {
        let (rest, parsed) =
            X509Certificate::from_der(der).map_err(|error| format!("malformed certificate: {error}"))?;
        if !rest.is_empty() {
            return Err("malformed certificate: trailing data".into());
        }
        let body = &parsed.tbs_certificate;
        if body.raw_serial().first().is_some_and(|first| first & 0x80 != 0) {
            return Err("its serial number is negative".into());
        }
        let signature_algorithm = outer_algorithm(der).ok_or("malformed signature algorithm")?;
        if body.signature != parsed.signature_algorithm {
            return Err("its two signature algorithms differ".into());
        }
        let mut certificate = Certificate {
            der: der.clone().into_owned(),
            name: body.subject.to_string(),
            serial: body.serial.to_bytes_be(),
            names: SubjectAltNames::default(),
            not_before: body.validity.not_before.timestamp(),
            not_after: body.validity.not_after.timestamp(),
            is_version_3: body.version == X509Version::V3,
            subject: body.subject.as_raw().to_vec(),
            issuer: body.issuer.as_raw().to_vec(),
            signed: body.as_ref().to_vec(),
            signature_algorithm,
            signature: parsed.signature_value.data.to_vec(),
            key: Key::parse(body.subject_pki.raw).ok_or("malformed public key")?,
            authority: None,
            may_sign: None,
            purposes: None,
            limits: None,
            unknown_critical: None,
            needs_policy: false,
        };
        let mut seen = std::collections::HashSet::new();
        for extension in body.extensions() {
            if !seen.insert(extension.oid.to_id_string()) {
                return Err(format!("its extension {} comes twice", extension.oid));
            }
            let is_known = certificate.extend(&extension.oid.to_id_string(), extension.parsed_extension())?;
            if extension.critical && !is_known {
                certificate.unknown_critical = Some(extension.oid.to_id_string());
            }
        }
        Ok(certificate)
    }

    /// Evaluates an extension; returns whether it is supported.
    fn extend(&mut self, id: &str, extension: &ParsedExtension<'_>) -> Result<bool, String> {
        match extension {
            ParsedExtension::BasicConstraints(found) => {
                self.authority = Some(Authority { is_authority: found.ca, most_below: found.path_len_constraint });
            }
            // A key usage without any bit restricts nothing, as in Go.
            ParsedExtension::KeyUsage(usage) => self.may_sign = (usage.flags != 0).then(|| usage.key_cert_sign()),
            ParsedExtension::ExtendedKeyUsage(usage) => self.purposes = Purpose::of(usage),
            ParsedExtension::SubjectAlternativeName(found) => {
                self.names = SubjectAltNames::parse(&found.general_names)?;
                return Ok(!self.names.are_empty());
            }
            ParsedExtension::NameConstraints(found) => {
                let (limits, are_all_known) = ParsedConstraints::parse(found)?;
                self.limits = Some(limits);
                return Ok(are_all_known);
            }
            ParsedExtension::PolicyConstraints(found) => self.needs_policy = found.require_explicit_policy.is_some(),
            ParsedExtension::ParseError { error }
                if matches!(id, "2.5.29.15" | "2.5.29.17" | "2.5.29.19" | "2.5.29.30" | "2.5.29.36" | "2.5.29.37") =>
            {
                return Err(format!("malformed extension {id}: {error}"));
            }
            _ => {
                let number = id.strip_prefix("2.5.29.").and_then(|number| number.parse().ok());
                return Ok(number.is_some_and(|number: u64| KNOWN.contains(&number)));
            }
        }
        Ok(true)
    }

    /// The subject, DER.
    pub fn subject(&self) -> &[u8] {
        &self.subject
    }

    /// The public key.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The public key alone.
    pub fn into_key(self) -> Key {
        self.key
    }
}

impl Key {
    /// `der`: a SubjectPublicKeyInfo.
    pub fn parse(der: &[u8]) -> Option<Key> {
        let (_, info) = Any::from_der(der).ok()?;
        let (rest, algorithm) = Any::from_der(info.data).ok()?;
        let (_, bits) = Any::from_der(rest).ok()?;
        // The first byte of a bit string is the number of unused bits.
        let (0, bits) = bits.data.split_first()? else { return None };
        Some(Key { algorithm: algorithm.data.to_vec(), bits: bits.to_vec() })
    }
}

/// Content of the algorithm identifier after the signed part.
fn outer_algorithm(der: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = Any::from_der(der).ok()?;
    let (rest, _) = Any::from_der(certificate.data).ok()?;
    let (_, algorithm) = Any::from_der(rest).ok()?;
    Some(algorithm.data.to_vec())
}

impl SubjectAltNames {
    /// Names of a certificate, which need not be valid.
    ///
    /// # Errors
    /// The invalid field of a malformed certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<SubjectAltNames, String> {
        Certificate::parse(certificate).map(|certificate| certificate.names)
    }

    fn parse(found: &[GeneralName<'_>]) -> Result<SubjectAltNames, String> {
        let mut names = SubjectAltNames { are_given: true, ..SubjectAltNames::default() };
        for name in found {
            match name {
                GeneralName::DNSName(name) => names.dns.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => {
                    names.addresses.push(address(bytes).ok_or("its subjectAltName has a malformed IP address")?);
                }
                GeneralName::RFC822Name(name) => names.emails.push((*name).to_owned()),
                GeneralName::URI(name) => names.uris.push((*name).to_owned()),
                GeneralName::Invalid(..) => return Err("its subjectAltName is malformed".into()),
                _ => {}
            }
        }
        Ok(names)
    }

    fn are_empty(&self) -> bool {
        self.dns.is_empty() && self.addresses.is_empty() && self.emails.is_empty() && self.uris.is_empty()
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

/// A certificate error with its own text.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct TextError(String);

fn reason(text: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(TextError(text))))
}

#[cfg(test)]
mod tests;
