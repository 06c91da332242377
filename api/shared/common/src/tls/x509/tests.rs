//! Each chain of `chains.txt` gets the same verdict as in Go's library.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::{Certificate, Purpose, verify, verify_name};
use crate::tls::explain;

const CHAINS: &str = include_str!("chains.txt");

#[derive(Default)]
struct Case<'a> {
    name: &'a str,
    /// Empty for a client certificate.
    host: &'a str,
    leaf: Vec<&'a str>,
    sent: Vec<&'a str>,
    roots: Vec<&'a str>,
    is_accepted: bool,
}

fn cases() -> (UnixTime, Vec<Case<'static>>) {
    let mut now = 0;
    let mut cases = Vec::new();
    for line in CHAINS.lines() {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        if word == "case" {
            cases.push(Case { name: rest, ..Case::default() });
        }
        let case = cases.last_mut();
        match (word, case) {
            ("now", _) => now = rest.parse().unwrap(),
            ("for", Some(case)) => case.host = rest.strip_prefix("server ").unwrap_or_default(),
            ("leaf", Some(case)) => case.leaf.push(rest),
            ("sent", Some(case)) => case.sent.push(rest),
            ("root", Some(case)) => case.roots.push(rest),
            ("accepted", Some(case)) => case.is_accepted = true,
            _ => {}
        }
    }
    (UnixTime::since_unix_epoch(Duration::from_secs(now)), cases)
}

fn parse(texts: &[&str]) -> Vec<Certificate> {
    let der = |text: &&str| CertificateDer::from(BASE64_STANDARD.decode(text).unwrap());
    texts.iter().map(|text| Certificate::parse(&der(text)).unwrap()).collect()
}

fn judge(case: &Case<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let purpose = if case.host.is_empty() { Purpose::Client } else { Purpose::Server };
    let leaf = parse(&case.leaf);
    let sent = parse(&case.sent);
    let roots = parse(&case.roots);
    verify(&leaf[0], &sent, &roots, purpose, now)?;
    if case.host.is_empty() { Ok(()) } else { verify_name(&leaf[0], &ServerName::try_from(case.host).unwrap()) }
}

#[test]
fn chains_are_judged_as_by_go() {
    let (now, cases) = cases();
    assert!(cases.len() > 100);
    for case in &cases {
        let verdict = judge(case, now);
        assert_eq!(verdict.is_ok(), case.is_accepted, "{}: {verdict:?}", case.name);
    }
}

#[test]
fn refusals_name_the_field_and_the_remedy() {
    let (now, cases) = cases();
    for (name, part) in [
        ("signed by one without basic constraints", "\"CN=bare\" is not a CA: its certificate lacks"),
        ("an authority that may not sign certificates", "lacks keyCertSign"),
        ("for servers, shown by a client", "its extended key usage lacks clientAuth"),
        ("pathlen 0 and another authority", "see its pathlen"),
        ("permitted example.com: notexample.com", "notexample.com lies outside of the name constraints"),
        ("expired", "expired"),
        ("a server called 127.0.0.2", "IP 127.0.0.1"),
    ] {
        let case = cases.iter().find(|case| case.name == name).unwrap();
        let error = rustls::Error::from(judge(case, now).unwrap_err());
        let why = explain(&std::io::Error::other(error));
        assert!(why.contains(part), "{name}: {why}");
    }
}
