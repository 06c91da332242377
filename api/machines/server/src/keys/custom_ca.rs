//! A CA that the administrator provides for the API and its clients.
//!
//! Invariants:
//! - Kelson never replaces it, or signs its certificate again, unless a command names the replacement.
//! - Only the CA itself vouches for clients. Its issuers do not, so a sibling CA cannot make administrators.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kelson_common::tls::{Verifier, explain, pem_blocks, pkcs8_key};
use rcgen::{KeyPair, PublicKeyData};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use x509_parser::prelude::{X509Certificate, X509Version, parse_x509_certificate};

use super::authority::{Authority, LeafSpec, validity};
use super::issuing::certificate_pem;

/// Most certificates from the CA to its root.
const MAX_CHAIN: usize = 8;

/// A checked CA with its key and its chain. It has no `Debug`, so that it cannot reach a log.
#[derive(Clone)]
pub struct CustomCa(pub(crate) Authority);

impl CustomCa {
    /// Reads the contents of PEM files that together have one private key, its certificate, and the certificates of
    /// all issuers up to the root, in any order.
    ///
    /// # Errors
    /// Why the CA cannot serve a cluster at `now`, with the remedy. The text has no part of the key.
    pub fn parse(files: &[impl AsRef<[u8]>], now: SystemTime) -> Result<CustomCa> {
        let texts = files.iter().map(|file| pem_text(file.as_ref())).collect::<Result<Vec<_>>>()?;
        read(&texts.join("\n"), now).map(CustomCa)
    }

    /// The subject of its certificate.
    pub fn subject(&self) -> &str {
        &self.0.name
    }

    /// When its certificate or that of an issuer ends.
    pub fn expires(&self) -> SystemTime {
        self.0.chain().filter_map(validity).map(|period| period.end).min().unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// One file for [`CustomCa::parse`]. It is a secret.
    pub(crate) fn reveal(&self) -> String {
        self.0.chain().chain([self.0.key.as_str()]).collect()
    }
}

fn pem_text(file: &[u8]) -> Result<String> {
    let text = match file {
        // Windows PowerShell writes UTF-16.
        [0xff, 0xfe, rest @ ..] => String::from_utf16le_lossy(rest),
        _ => String::from_utf8_lossy(file).into(),
    };
    // `cat` leaves byte order marks, and joins two markers where a file lacks its last line end.
    let text = text.replace('\u{feff}', "").replace("-----BEGIN ", "\n-----BEGIN ");

    let begun = text.matches("-----BEGIN ").count();
    ensure!(
        begun > 0,
        "a file is not in PEM format: convert DER with `openssl x509 -inform DER` or `openssl pkey -inform DER`, and \
         PKCS #12 with `openssl pkcs12 -nodes`"
    );
    ensure!(pem_blocks(text.as_bytes()).len() == begun, "a PEM block is damaged or cut off: copy the file again");
    Ok(text)
}

fn read(text: &str, now: SystemTime) -> Result<Authority> {
    let key = private_key(text)?;
    let blocks = pem_blocks(text.as_bytes());
    let mut certificates = Vec::new();
    for block in blocks.iter().filter(|block| block.label.ends_with("CERTIFICATE")) {
        let (_, certificate) = parse_x509_certificate(&block.der).ok().context("a certificate is malformed")?;
        if !certificates.contains(&certificate) {
            certificates.push(certificate);
        }
        ensure!(
            certificates.len() <= MAX_CHAIN,
            "there are over {MAX_CHAIN} certificates: keep the CA and its issuers"
        );
    }
    ensure!(
        !certificates.is_empty(),
        "there is no certificate: name its file with --ca-cert; convert PKCS #7 with `openssl pkcs7 -print_certs`"
    );

    let chain = order(certificates, &key, now)?;
    let mut issuers: Vec<_> = chain.iter().map(|certificate| certificate_pem(certificate.as_raw())).collect();
    let certificate = issuers.remove(0);
    let name = chain[0].subject().to_string();
    let authority = Authority { name, certificate, key: key.serialize_pem(), issuers: Some(issuers) };
    try_out(&authority, now)?;
    Ok(authority)
}

fn private_key(text: &str) -> Result<KeyPair> {
    let mut blocks = pem_blocks(text.as_bytes());
    blocks.retain(|block| block.label.ends_with("PRIVATE KEY"));
    blocks.dedup();
    match &blocks[..] {
        [] => bail!("there is no private key: name its file with --ca-key"),
        [block] if block.is_encrypted || block.label.starts_with("ENCRYPTED") => {
            bail!("the private key is encrypted: decrypt it, as with `--ca-key <(openssl pkey -in FILE)`")
        }
        [_] => {}
        _ => bail!("there are several private keys: keep only that of the CA"),
    }

    let key = pkcs8_key(text).and_then(|der| KeyPair::try_from(der).ok());
    key.filter(|key| key.algorithm() != &rcgen::PKCS_ED25519).context(
        "the private key cannot be used: it must be RSA with 2048, 3072 or 4096 bits, or ECDSA with the named curve \
         P-256 or P-384 and its public half; sign an intermediate CA with such a key",
    )
}

/// The certificates from that of `key` to the root.
fn order<'a>(mut rest: Vec<X509Certificate<'a>>, key: &KeyPair, now: SystemTime) -> Result<Vec<X509Certificate<'a>>> {
    let public = key.subject_public_key_info();
    let own = rest.iter().position(|certificate| certificate.public_key().raw == public);
    let mut current = rest.remove(own.context("the private key belongs to none of the certificates: check --ca-key")?);
    let mut chain = Vec::new();
    loop {
        check(&current, now)?;
        let issuer = current.issuer().to_string();
        let wanted = current.issuer().as_raw().to_vec();
        let is_root = wanted == current.subject().as_raw();
        chain.push(current);
        if is_root {
            break;
        }

        let found = rest.iter().position(|certificate| certificate.subject().as_raw() == wanted);
        let missing = || format!("the certificate of the issuer \"{issuer}\" is missing: append it to --ca-cert");
        current = rest.remove(found.with_context(missing)?);
    }

    if let Some(other) = rest.first() {
        bail!(
            "the key is that of \"{}\", so a certificate of \"{}\" is not part of the CA's chain: check --ca-key, or \
             remove that certificate",
            chain[0].subject(),
            other.subject()
        );
    }
    Ok(chain)
}

fn check(certificate: &X509Certificate<'_>, now: SystemTime) -> Result<()> {
    let name = certificate.subject();
    ensure!(
        certificate.is_ca() || certificate.version() == X509Version::V1,
        "\"{name}\" is not a CA: sign it with the extension basicConstraints=critical,CA:TRUE"
    );
    // A server that joins later, or gets another address, would lock its clients out.
    ensure!(
        matches!(certificate.name_constraints(), Ok(None)),
        "\"{name}\" has name constraints, but servers need names like `kubernetes` and addresses like 127.0.0.1: use a \
         CA without constraints"
    );

    let start = certificate.validity().not_before;
    let end = certificate.validity().not_after;
    ensure!(start.to_datetime() <= now, "\"{name}\" is valid only from {start}: check the clock, or wait");
    ensure!(end.to_datetime() > now, "\"{name}\" has expired at {end}: check the clock, or renew it");
    Ok(())
}

/// Signs a certificate and verifies it up to the root, which checks signatures, usages and path lengths.
fn try_out(authority: &Authority, now: SystemTime) -> Result<()> {
    let spec = LeafSpec { name: "trial", hosts: vec!["kubernetes".into()], is_client: true, ..LeafSpec::default() };
    let leaf = authority.sign(spec, now, Duration::from_secs(60))?;
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes());
    let leaf = der(&leaf.certificate)?;
    let sent = authority.intermediates().map(der).collect::<Result<Vec<_>, _>>()?;

    let verifier = Verifier::new("the root", authority.chain().last().unwrap_or_default().as_bytes())?;
    let time = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH)?);
    let as_server = verifier.verify_server_cert(&leaf, &sent, &ServerName::try_from("kubernetes")?, &[], time);
    let verified = as_server.and_then(|_| verifier.verify_client_cert(&leaf, &sent, time));
    verified.map(drop).map_err(|error| {
        anyhow!("the certificates of this CA would be refused: {}", explain(&std::io::Error::other(error)))
    })
}
