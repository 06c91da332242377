//! Builds and verifies certificate chains with the rules of Go's `x509.Certificate.Verify`.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_parser::extensions::ExtendedKeyUsage;

use super::{Certificate, name_constraints, reason};

/// Maximum number of signature checks per chain. Crafted certificates can have very many possible chains.
const MAX_SIGNATURES: usize = 100;

/// Purpose that a certificate is presented for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
    Any,
    /// A purpose without a meaning for TLS.
    Other,
}

impl Purpose {
    pub(super) fn of(usage: &ExtendedKeyUsage<'_>) -> Option<Vec<Purpose>> {
        let other = usage.code_signing || usage.email_protection || usage.time_stamping || usage.ocsp_signing;
        let found = [
            (usage.server_auth, Purpose::Server),
            (usage.client_auth, Purpose::Client),
            (usage.any, Purpose::Any),
            (other || !usage.other.is_empty(), Purpose::Other),
        ];
        let found: Vec<_> = found.into_iter().filter(|(is_set, _)| *is_set).map(|(_, purpose)| purpose).collect();
        Some(found).filter(|found| !found.is_empty())
    }

    fn name(self) -> &'static str {
        if self == Purpose::Server { "serverAuth" } else { "clientAuth" }
    }
}

/// Searches a chain from `leaf` through the `sent` certificates to one of `roots`.
///
/// # Errors
/// The problem of the first chain, if none is valid.
pub(crate) fn verify(
    leaf: &Certificate,
    sent: &[Certificate],
    roots: &[Certificate],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let mut search = Search { sent, roots, purpose, now, signatures: 0, refusal: None };
    search.check(leaf, 0)?;
    // A certificate that is trusted itself needs no CA, and need not be one.
    if roots.iter().any(|root| root.der == leaf.der) {
        return search.accept(&[leaf]);
    }
    if search.extend(&mut vec![leaf]) {
        return Ok(());
    }
    Err(search.refusal.unwrap_or(CertificateError::UnknownIssuer))
}

impl Certificate {
    /// Checks the validity period.
    pub fn check_time(&self, now: UnixTime) -> Result<(), CertificateError> {
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let time = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
        if seconds < self.not_before {
            return Err(CertificateError::NotValidYetContext { time: now, not_before: time(self.not_before) });
        }
        if seconds > self.not_after {
            return Err(CertificateError::ExpiredContext { time: now, not_after: time(self.not_after) });
        }
        Ok(())
    }
}

struct Search<'a> {
    sent: &'a [Certificate],
    roots: &'a [Certificate],
    purpose: Purpose,
    now: UnixTime,
    signatures: usize,
    refusal: Option<CertificateError>,
}

impl<'a> Search<'a> {
    /// Whether the chain can be completed up to a root.
    fn extend(&mut self, chain: &mut Vec<&'a Certificate>) -> bool {
        let roots = self.roots.iter().map(|root| (root, true));
        for (parent, is_root) in roots.chain(self.sent.iter().map(|sent| (sent, false))) {
            let Some(child) = chain.last().filter(|child| child.issuer == parent.subject) else { continue };
            if chain
                .iter()
                .any(|known| known.subject == parent.subject && known.key == parent.key && known.names == parent.names)
            {
                continue;
            }
            self.signatures += 1;
            if self.signatures > MAX_SIGNATURES {
                self.refusal.get_or_insert_with(|| reason("its chain has too many signatures to check".into()));
                return false;
            }
            let fits = self.is_authority(parent, is_root);
            let fits = fits.and_then(|()| child.check_signature(parent));
            if let Err(why) = fits.and_then(|()| self.check(parent, chain.len())) {
                self.refusal.get_or_insert(why);
                continue;
            }
            chain.push(parent);
            let is_complete = if is_root {
                self.accept(chain).map_err(|why| self.refusal.get_or_insert(why)).is_ok()
            } else {
                self.extend(chain)
            };
            chain.pop();
            if is_complete {
                return true;
            }
        }
        false
    }

    /// Checks that a certificate may sign others. Version 1 has no basic constraints; such a certificate is a CA if it
    /// is a root.
    fn is_authority(&self, parent: &Certificate, is_root: bool) -> Result<(), CertificateError> {
        let name = &parent.name;
        match &parent.authority {
            Some(found) if found.is_authority => {}
            None if is_root && !parent.is_version_3 => {}
            _ => {
                return Err(reason(format!(
                    "\"{name}\" is not a CA: its certificate lacks the basic constraint CA:TRUE"
                )));
            }
        }
        if parent.may_sign == Some(false) {
            return Err(reason(format!("\"{name}\" may not sign certificates: its key usage lacks keyCertSign")));
        }
        Ok(())
    }

    /// Checks one certificate of a chain. `above`: number of certificates below it.
    fn check(&self, certificate: &Certificate, above: usize) -> Result<(), CertificateError> {
        if certificate.unknown_critical.is_some() {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        certificate.check_time(self.now)?;
        // The leaf does not count.
        let most = certificate.authority.as_ref().and_then(|found| found.most_below);
        if most.is_some_and(|most| above.saturating_sub(1) > most as usize) {
            return Err(reason(format!("too many authorities below \"{}\": see its pathlen", certificate.name)));
        }
        Ok(())
    }

    /// Checks a complete chain.
    fn accept(&self, chain: &[&Certificate]) -> Result<(), CertificateError> {
        if let Some(found) = chain.iter().find(|certificate| certificate.needs_policy) {
            return Err(reason(format!("\"{}\" requires policies, which are not supported", found.name)));
        }
        for certificate in chain.iter().rev() {
            let Some(purposes) = &certificate.purposes else { continue };
            if !purposes.contains(&Purpose::Any) && !purposes.contains(&self.purpose) {
                return Err(reason(format!(
                    "\"{}\" is not for this use: its extended key usage lacks {}",
                    certificate.name,
                    self.purpose.name()
                )));
            }
        }
        name_constraints::check(chain).map_err(reason)
    }
}
