//! Certificate files for tests.

use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};

/// A certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// Paths of a certificate and its key.
pub struct Files {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Files {
    pub fn cert(&self) -> String {
        self.cert.display().to_string()
    }

    pub fn key(&self) -> String {
        self.key.display().to_string()
    }
}

impl Authority {
    pub fn new(name: &str) -> Authority {
        let mut wanted = CertificateParams::new(Vec::<String>::new()).expect("parameters");
        wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        wanted.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        Authority { issuer: CertifiedIssuer::self_signed(wanted, key).expect("a certificate") }
    }

    /// Writes the certificate of the authority.
    pub fn write(&self, path: &Path) -> String {
        std::fs::write(path, self.issuer.pem()).expect("written");
        path.display().to_string()
    }

    /// Issues a certificate for `localhost`, 127.0.0.1 and `names`, valid for servers and clients.
    pub fn identity(&self, folder: &Path, common_name: &str, names: &[&str]) -> Files {
        let hosts: Vec<_> = ["localhost", "127.0.0.1"].iter().chain(names).copied().collect();
        self.identity_for(folder, common_name, &hosts)
    }

    /// Issues a certificate for these names and addresses only.
    pub fn identity_for(&self, folder: &Path, common_name: &str, hosts: &[&str]) -> Files {
        let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
        self.issue(folder, common_name, CertificateParams::new(hosts).expect("parameters"))
    }

    /// Issues a certificate, and writes a revocation list that has only this one.
    pub fn revoked_identity(&self, folder: &Path, list: &Path) -> Files {
        let serial_number = rcgen::SerialNumber::from_slice(&[7]);
        let mut wanted = CertificateParams::default();
        wanted.serial_number = Some(serial_number.clone());
        let revocation_time = wanted.not_before;
        let revoked =
            rcgen::RevokedCertParams { serial_number, revocation_time, reason_code: None, invalidity_date: None };
        let revocations = rcgen::CertificateRevocationListParams {
            this_update: wanted.not_before,
            next_update: wanted.not_after,
            crl_number: rcgen::SerialNumber::from_slice(&[1]),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        let signed = revocations.signed_by(&*self.issuer).expect("a revocation list");
        std::fs::write(list, signed.pem().expect("PEM")).expect("written");
        self.issue(folder, "revoked", wanted)
    }

    fn issue(&self, folder: &Path, common_name: &str, mut wanted: CertificateParams) -> Files {
        wanted.distinguished_name.push(DnType::CommonName, common_name);
        wanted.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().expect("a key");
        let signed = wanted.signed_by(&key, &*self.issuer).expect("a certificate");
        std::fs::create_dir_all(folder).expect("a folder");
        let files = Files { cert: folder.join("cert.pem"), key: folder.join("key.pem") };
        std::fs::write(&files.cert, signed.pem()).expect("written");
        std::fs::write(&files.key, key.serialize_pem()).expect("written");
        files
    }
}

/// A self-signed X.509 version 1 certificate, as common `openssl` one-liners create it.
pub fn version_1(folder: &Path) -> Files {
    let cases = include_str!("../../api/shared/common/src/tls/openssl.txt").split("\n## ");
    let case = cases.into_iter().find_map(|case| case.strip_prefix("version 1\n")).expect("a certificate of version 1");
    let (cert, key) = case.split_once("# key.pem\n").expect("a certificate and a key");
    std::fs::create_dir_all(folder).expect("a folder");
    let files = Files { cert: folder.join("cert.pem"), key: folder.join("key.pem") };
    std::fs::write(&files.cert, cert).expect("written");
    std::fs::write(&files.key, key).expect("written");
    files
}
