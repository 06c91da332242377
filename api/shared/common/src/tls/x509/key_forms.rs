//! Private keys between PKCS #8 and the older forms that have one algorithm each: SEC 1 and PKCS #1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::der::{INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, encode, take};
use crate::tls::pem;

/// The identifiers of the algorithms, encoded. That of RSA has its empty parameters.
const EC_PUBLIC_KEY: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01";
const RSA_ENCRYPTION: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
/// Tag of the curve in a key in SEC 1.
const PARAMETERS: u8 = 0xa0;

fn first_key(content: &str) -> Option<Vec<u8>> {
    pem::blocks(content.as_bytes())
        .into_iter()
        .find(|block| block.label.ends_with("PRIVATE KEY"))
        .map(|block| block.der)
}

/// A private key in PEM as kubeconfigs have it: an elliptic one in SEC 1, because clients for Java take every key in
/// PKCS #8 for RSA. Any other text stays as it is.
pub fn kubeconfig_key(content: &str) -> String {
    let Some(key) = first_key(content).and_then(|der| sec1(&der)) else { return content.into() };
    let lines: Vec<_> = key.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----\n", lines.join("\n"))
}

fn sec1(mut pkcs8: &[u8]) -> Option<Vec<u8>> {
    let mut fields = take(&mut pkcs8, SEQUENCE)?.content;
    take(&mut fields, INTEGER)?;
    let curve = take(&mut fields, SEQUENCE)?.content.strip_prefix(EC_PUBLIC_KEY)?;
    let mut inner = take(&mut take(&mut fields, OCTET_STRING)?.content, SEQUENCE)?.content;
    let version = take(&mut inner, INTEGER)?;
    let secret = take(&mut inner, OCTET_STRING)?;
    take(&mut inner, PARAMETERS);
    Some(encode(SEQUENCE, &[version.encoded, secret.encoded, &encode(PARAMETERS, curve), inner].concat()))
}

/// The first private key of a text in PEM, in PKCS #8. `None` if there is none.
pub fn pkcs8_key(content: &str) -> Option<Vec<u8>> {
    let der = first_key(content)?;
    let mut fields = take(&mut &der[..], SEQUENCE)?.content;
    take(&mut fields, INTEGER)?;
    let algorithm = match *fields.first()? {
        INTEGER => RSA_ENCRYPTION.to_vec(),
        OCTET_STRING => {
            take(&mut fields, OCTET_STRING)?;
            [EC_PUBLIC_KEY, take(&mut take(&mut fields, PARAMETERS)?.content, OBJECT_IDENTIFIER)?.encoded].concat()
        }
        _ => return Some(der),
    };
    Some(encode(SEQUENCE, &[encode(INTEGER, &[0]), encode(SEQUENCE, &algorithm), encode(OCTET_STRING, &der)].concat()))
}
