//! Certificate authorities, and the certificates that they sign. Keys are ECDSA P-256.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use kelson_kube::pki::Identity;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde::{Deserialize, Serialize};

use super::random::random_hex;

/// How long an authority is valid.
pub const CA_LIFE: Duration = Duration::from_secs(3650 * 24 * 3600);
/// Certificates are valid from this long before they are signed, for clocks that are behind.
const BACKDATE: Duration = Duration::from_secs(3600);

/// A certificate authority with its key, both PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The common name. It is unique, so that clients find the issuer of a certificate in a bundle.
    name: String,
    pub certificate: String,
    pub key: String,
}

/// What a certificate is to say.
#[derive(Default)]
pub struct LeafSpec<'a> {
    pub name: &'a str,
    pub group: Option<&'a str>,
    /// The UID of the user, in the attribute that Kubernetes reads.
    pub uid: Option<&'a str>,
    /// Names and addresses of a server; empty for a client.
    pub hosts: Vec<String>,
    pub is_client: bool,
}

impl Authority {
    /// A new authority for a purpose.
    pub fn generate(purpose: &str, now: SystemTime) -> Result<Authority> {
        let (name, key) = (format!("kelson-{purpose}-ca-{}", random_hex::<4>()?), KeyPair::generate()?);
        let certificate = authority_params(&name, now).self_signed(&key)?.pem();
        Ok(Authority { name, certificate, key: key.serialize_pem() })
    }

    /// A certificate of `successor` as an intermediate authority. With it, clients that trust only this authority
    /// accept the servers of the successor.
    pub fn cross_sign(&self, successor: &Authority, now: SystemTime) -> Result<String> {
        let mut params = authority_params(&successor.name, now);
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&KeyPair::from_pem(&successor.key)?, &self.issuer()?)?.pem())
    }

    /// A new key with a certificate that is valid from `now` for `life`.
    pub fn sign(&self, spec: LeafSpec<'_>, now: SystemTime, life: Duration) -> Result<Identity> {
        let is_server = !spec.hosts.is_empty();
        let mut params = CertificateParams::new(spec.hosts)?;
        params.distinguished_name = subject(spec.name, spec.group);
        if let Some(uid) = spec.uid {
            params.distinguished_name.push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]), uid);
        }
        (params.not_before, params.not_after) = (validity_time(now - BACKDATE), validity_time(now + life));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.extend(is_server.then_some(ExtendedKeyUsagePurpose::ServerAuth));
        params.extended_key_usages.extend(spec.is_client.then_some(ExtendedKeyUsagePurpose::ClientAuth));
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(Identity { certificate: params.signed_by(&key, &self.issuer()?)?.pem(), key: key.serialize_pem() })
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>> {
        Ok(Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?)
    }
}

/// The path length has no limit, because a successor is cross-signed.
fn authority_params(name: &str, now: SystemTime) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = subject(name, None);
    (params.not_before, params.not_after) = (validity_time(now - BACKDATE), validity_time(now + CA_LIFE));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    params
}

fn validity_time(at: SystemTime) -> time::OffsetDateTime {
    at.into()
}

fn subject(name: &str, group: Option<&str>) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    if let Some(group) = group {
        subject.push(DnType::OrganizationName, group);
    }
    subject.push(DnType::CommonName, name);
    subject
}
