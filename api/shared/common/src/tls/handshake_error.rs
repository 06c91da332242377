//! Explains failed TLS handshakes, with the remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
use x509_parser::time::ASN1Time;

/// Text for a handshake error. Other errors keep their text.
pub fn explain(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(why)) => certificate(why),
        Some(Error::AlertReceived(alert)) => refused(*alert),
        Some(Error::NoCertificatesPresented) => "the other side shows no certificate, and has to".into(),
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the other side does not speak TLS: is its URL http where https is needed?".into()
        }
        _ => error.to_string(),
    }
}

/// Text for an invalid certificate.
pub(super) fn certificate(why: &CertificateError) -> String {
    let date = |time: rustls::pki_types::UnixTime| {
        let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        ASN1Time::from_timestamp(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
    };
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the certificate, or one of its authorities, has expired: it was valid until {}", date(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "the certificate, or one of its authorities, is valid from {} on: is the clock of this machine right?",
            date(*not_before)
        ),
        CertificateError::UnknownIssuer => {
            "the certificate is signed by an unknown authority: add that one to the trusted CA file".into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let expected = expected.to_str();
            let presented = if presented.is_empty() { "no name or address".to_owned() } else { presented.join(", ") };
            let kind = if expected.parse::<std::net::IpAddr>().is_ok() { "IP" } else { "DNS" };
            format!(
                "the certificate is not valid for {expected}, but for {presented}: make one with {kind}:{expected} in its \
                 subjectAltName"
            )
        }
        CertificateError::BadSignature => "the signature does not fit: another authority of the same name?".into(),
        CertificateError::Revoked => "the certificate is revoked".into(),
        CertificateError::UnhandledCriticalExtension => "the certificate has an unknown critical extension".into(),
        CertificateError::Other(other) => other.0.to_string(),
        other => other.to_string(),
    }
}

/// Text for an alert from the other side.
fn refused(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired => "the other side wants a certificate, and none was shown".into(),
        AlertDescription::CertificateExpired => "the other side says that this certificate has expired".into(),
        AlertDescription::UnknownCA => "the other side does not know the authority of this certificate".into(),
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::DecryptError
        | AlertDescription::AccessDenied => format!(
            "the other side does not accept this certificate ({alert:?}), perhaps because it is not valid for the name or \
             address that was called: its log says more"
        ),
        other => format!("the other side refused: {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::ServerName;

    #[test]
    fn errors_name_the_remedy() {
        let text = |error: Error| explain(&io::Error::new(io::ErrorKind::InvalidData, error));
        let expected = ServerName::try_from("127.0.0.1").unwrap();
        let presented = vec!["DNS node.example.test".to_owned()];
        let other = text(CertificateError::NotValidForNameContext { expected, presented }.into());
        assert!(other.contains("not valid for 127.0.0.1, but for DNS node.example.test"), "{other}");
        assert!(other.contains("IP:127.0.0.1 in its subjectAltName"), "{other}");
        assert!(text(Error::AlertReceived(AlertDescription::BadCertificate)).contains("its log says more"));
        assert_eq!(explain(&io::Error::other("x")), "x");
    }
}
