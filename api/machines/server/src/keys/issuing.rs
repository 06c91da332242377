//! Signs certificates with the exact name of their CA.
//!
//! Verifiers compare names byte by byte. rcgen keeps one value for each type of attribute, so it cannot write a name
//! like `DC=com, DC=example`. It writes the certificate with placeholders, and the names are put in afterwards.

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::pem_blocks;
use rcgen::{CertificateParams, Issuer, KeyIdMethod, KeyPair, SigningKey};
use x509_parser::asn1_rs::{Any, BitString, FromDer, Sequence, ToDer};
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

/// Positions in a TBSCertificate of version 3 (RFC 5280, section 4.1).
const ALGORITHM: usize = 2;
const ISSUER: usize = 3;
const SUBJECT: usize = 5;

/// How other certificates refer to a CA.
pub struct CaReference {
    /// DER.
    pub name: Vec<u8>,
    key_id: Option<Vec<u8>>,
}

impl CaReference {
    /// Reads a certificate in PEM.
    pub fn of(certificate: &str) -> Result<CaReference> {
        let blocks = pem_blocks(certificate.as_bytes());
        let (_, parsed) = parse_x509_certificate(&blocks.first().context("a CA is damaged")?.der)?;
        let key_id = parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        Ok(CaReference { name: parsed.subject().as_raw().into(), key_id })
    }

    pub fn key_id_method(&self) -> KeyIdMethod {
        self.key_id.clone().map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
    }

    /// A certificate of this CA for `key`, PEM. `subject` replaces the name in `params`.
    pub fn issue(
        &self,
        own_key: &KeyPair,
        mut params: CertificateParams,
        subject: Option<&[u8]>,
        key: &KeyPair,
    ) -> Result<String> {
        let mut placeholder = CertificateParams::default();
        placeholder.key_identifier_method = self.key_id_method();
        params.use_authority_key_identifier_extension = true;
        let draft = params.signed_by(key, &Issuer::new(placeholder, own_key))?;

        let mut fields = elements(elements(draft.der())?[0])?;
        fields[ISSUER] = &self.name;
        fields[SUBJECT] = subject.unwrap_or(fields[SUBJECT]);
        let signed = sequence(&fields)?;
        let signature = BitString::new(0, &own_key.sign(&signed)?).to_der_vec()?;
        Ok(certificate_pem(&sequence(&[&signed, fields[ALGORITHM], &signature])?))
    }
}

fn elements(sequence: &[u8]) -> Result<Vec<&[u8]>> {
    let mut content = Any::from_der(sequence)?.1.data;
    let mut found = Vec::new();
    while !content.is_empty() {
        let (rest, _) = Any::from_der(content)?;
        found.push(&content[..content.len() - rest.len()]);
        content = rest;
    }
    Ok(found)
}

fn sequence(elements: &[&[u8]]) -> Result<Vec<u8>> {
    Ok(Sequence::new(elements.concat().into()).to_der_vec()?)
}

pub fn certificate_pem(der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}
