use ring::hmac;
use serde_json::{Value, json};

use super::algorithm::{ALGORITHMS, ecdsa_from_der, ecdsa_to_der};
use super::*;
use crate::tls::local_certificate::private_key;

/// The private keys among the files of `openssl`.
fn keys() -> impl Iterator<Item = (&'static str, JwsPrivateKey)> {
    let cases = include_str!("../openssl.txt").split("\n## ").skip(1);
    cases.filter_map(|case| {
        let (name, files) = case.split_once('\n')?;
        JwsPrivateKey::read("key.pem", files.as_bytes()).ok().map(|key| (name, key))
    })
}

#[test]
fn signatures_verify_with_the_public_half_only() {
    let mut algorithms = std::collections::BTreeSet::new();
    for (name, key) in keys() {
        algorithms.insert(key.public().algorithm());
        let signature = key.sign(b"message").unwrap();
        assert!(key.public().verify(b"message", &signature), "{name}");
        assert!(!key.public().verify(b"massage", &signature), "{name}");
        assert!(!key.public().verify(b"message", &signature[1..]), "{name}");
    }
    assert_eq!(algorithms.into_iter().collect::<Vec<_>>(), ["ES256", "ES384", "ES512", "RS256"]);
}

#[test]
fn short_integers_keep_their_place() {
    for length in [32, 66] {
        let mut fixed = vec![0; 2 * length];
        fixed[length - 1] = 0x80;
        fixed[2 * length - 1] = 1;
        assert_eq!(ecdsa_from_der(&ecdsa_to_der(&fixed), length), Some(fixed));
        let full = vec![0xff; 2 * length];
        assert_eq!(ecdsa_from_der(&ecdsa_to_der(&full), length), Some(full));
    }
    assert_eq!(ecdsa_from_der(&ecdsa_to_der(&[0xff; 64]), 31), None);
}

#[test]
fn web_keys_have_the_parts_of_their_kind() {
    for (name, key) in keys() {
        let jwk = key.public().to_jwk("one");
        assert_eq!((&jwk["kid"], &jwk["use"]), (&json!("one"), &json!("sig")));
        let parts: &[&str] = if jwk["kty"] == "RSA" { &["n", "e"] } else { &["crv", "x", "y"] };
        assert!(parts.iter().all(|part| jwk[part].as_str().is_some_and(|text| !text.is_empty())), "{name}: {jwk}");
    }
}

#[test]
fn short_numbers_of_a_signature_are_filled_up() {
    let der = [0x30, 7, 2, 1, 5, 2, 2, 0, 0xff];
    assert_eq!(ecdsa_from_der(&der, 4), Some(vec![0, 0, 0, 5, 0, 0, 0, 0xff]));
    for wrong in [&der[..8], &[0x30, 0], &[0x31, 7, 2, 1, 5, 2, 2, 0, 0xff], &[0x30, 6, 2, 1, 5, 2, 1], &[]] {
        assert_eq!(ecdsa_from_der(wrong, 4), None);
    }
    assert_eq!(ecdsa_from_der(&[0x30, 9, 2, 5, 1, 2, 3, 4, 5, 2, 0], 4), None, "too long");
}

#[test]
fn a_key_signs_and_verifies_only_with_the_algorithms_of_its_kind() {
    let cases = include_str!("../openssl.txt").split("\n## ");
    let mut unused: Vec<_> = ALGORITHMS.iter().collect();
    for der in cases.filter_map(|case| private_key(case.as_bytes()).ok()) {
        unused.retain(|algorithm| {
            let Ok(Some(key)) = JwsPrivateKey::for_algorithm(&der, algorithm) else { return true };
            let text = sign_token(&key, "{}", "{}").unwrap();
            let token = CompactToken::parse(&text, Base64Rules::Canonical).unwrap();
            assert!(token.is_signed_by(key.public()), "{}", algorithm.name);

            let web_key = WebKey::parse(&key.public().to_jwk("one"));
            assert_eq!(web_key.is_none(), algorithm.name == "EdDSA");
            for name in ALGORITHMS.iter().map(|other| other.name).chain(["none", "HS256", ""]) {
                assert!(web_key.iter().all(|key| key.has_signed(&token, name) == (name == algorithm.name)), "{name}");
            }
            false
        });
    }
    assert_eq!(unused.iter().map(|algorithm| algorithm.name).collect::<Vec<_>>(), ["ES512"], "ring lacks P-521");
}

#[test]
fn short_rsa_keys_verify_only_with_their_default_algorithm() {
    let (_, key) = keys().find(|(_, key)| key.public().key.rsa_bits() == Some(1024)).unwrap();
    let text = sign_token(&key, "{}", "{}").unwrap();
    let token = CompactToken::parse(&text, Base64Rules::Canonical).unwrap();
    assert!(token.is_signed_by(key.public()));

    let chosen = JwsPublicKey::for_algorithm(&key.public().der(), SignatureAlgorithm::named("RS256").unwrap());
    assert!(!token.is_signed_by(&chosen.unwrap()));
    assert!(!WebKey::parse(&key.public().to_jwk("")).unwrap().has_signed(&token, "RS256"));
}

#[test]
fn each_reader_accepts_its_own_spellings() {
    let rules = [Base64Rules::Canonical, Base64Rules::AllowPadding, Base64Rules::AllowTrailingBits];
    for (text, expected) in [
        ("e30.e30.", [true, true, true]),
        ("e30.e30=.AA==", [false, true, false]),
        ("e30.e31.AB", [false, false, true]),
        ("e30.e30", [false; 3]),
        ("e30.e30.e30.AA", [false; 3]),
    ] {
        let claims = |rules| CompactToken::parse(text, rules)?.claims::<Value>();
        assert_eq!(rules.map(|rules| claims(rules).is_some()), expected, "{text}");
    }
}

#[test]
fn a_secret_verifies_only_its_own_tokens() {
    let secret = |text: &[u8]| hmac::Key::new(hmac_algorithm("HS256").unwrap(), text);
    let text = sign_token_with_secret(&secret(b"one"), "{}", "[]");
    let token = CompactToken::parse(&text, Base64Rules::Canonical).unwrap();
    assert!(token.is_signed_with_secret(&secret(b"one")) && !token.is_signed_with_secret(&secret(b"two")));
    assert!(token.has_header("{}") && !token.has_header("{ }"));
    assert_eq!(detach(&text), text.replace(".W10.", ".."));
}
