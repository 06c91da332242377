//! Guards that etcd has added after an advisory. `docs/reference/advisories.md` lists them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use super::certificates::{Authority, Files};
use super::member::{ANYWHERE, Member, etcdctl};
use crate::cluster::{START, free_port, peer};

/// Whether a file below `path` contains the text.
fn is_stored(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| is_stored(&entry.expect("an entry").path(), text)),
        Err(_) => {
            let content = std::fs::read(path).expect("a file");
            // Most bytes are the zeros of preallocated files.
            let used = content.chunks(1 << 12).filter(|block| **block != [0; 1 << 12][..]).collect::<Vec<_>>().concat();
            String::from_utf8_lossy(&used).contains(text)
        }
    }
}

#[test]
fn no_password_reaches_the_log_or_the_disk() {
    const PASSWORD: &str = "Xq7-mV2_kz9Lp";
    const VALUE: &str = "Rb4-tW8_hc3Nd";
    let Some(program) = peer("KELSON_TEST_ETCDCTL", "passwords in the log") else { return };
    let verbose = ["--log-level=debug", "--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns"];
    let mut member = Member::ours(&[ANYWHERE, &verbose, &["--data-dir=data", "--bcrypt-cost=4"]].concat());
    let endpoint = member.client();
    for (line, succeeds) in [
        (format!("user add root:{PASSWORD}"), true),
        ("auth enable".to_owned(), true),
        (format!("--user=root:{PASSWORD} put key {VALUE}"), true),
        (format!("--user=root:{PASSWORD}x get key"), false),
    ] {
        let arguments: Vec<&str> = ["--endpoints", &endpoint].into_iter().chain(line.split(' ')).collect();
        let (is_done, output) = etcdctl(&program, &arguments);
        assert_eq!(is_done, succeeds, "{line}: {output}");
    }

    member.program.signal(libc::SIGTERM);
    member.program.ended(START);
    assert!(!member.program.output().contains(PASSWORD));
    let data = member.folder.path().join("data");
    assert!(is_stored(&data, VALUE), "the search finds what is stored");
    assert!(!is_stored(&data, PASSWORD));
}

#[test]
fn a_revoked_certificate_is_refused_when_http_has_its_own_port() {
    let Some(program) = peer("KELSON_TEST_ETCDCTL", "etcdctl over TLS") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let at = |name: &str| folder.path().join(name);
    let authority = Authority::new("authority");
    let trusted = authority.write(&at("ca.pem"));
    let server = authority.identity(&at("server"), "server", &[]);
    let valid = authority.identity(&at("valid"), "valid", &[]);
    let revoked = authority.revoked_identity(&at("revoked"), &at("list.pem"));
    let endpoint = format!("https://127.0.0.1:{}", free_port());
    let flags = [
        format!("--listen-client-urls={endpoint}"),
        format!("--listen-client-http-urls=https://127.0.0.1:{}", free_port()),
        format!("--cert-file={}", server.cert()),
        format!("--key-file={}", server.key()),
        format!("--trusted-ca-file={trusted}"),
        format!("--client-crl-file={}", at("list.pem").display()),
    ];
    let arguments: Vec<&str> = ANYWHERE.iter().copied().chain(flags.iter().map(String::as_str)).collect();
    let mut member = Member::ours(&arguments);
    member.program.wait_for("serving client traffic securely", START);

    let puts = |client: &Files, seconds: u32| {
        let (cert, key) = (client.cert(), client.key());
        let line = format!(
            "--endpoints={endpoint} --cacert={trusted} --cert={cert} --key={key} --dial-timeout={seconds}s \
             --command-timeout={seconds}s put a b"
        );
        etcdctl(&program, &line.split(' ').collect::<Vec<_>>()).0
    };
    assert!(puts(&valid, 30));
    assert!(!puts(&revoked, 2));
    member.program.wait_for("rejected connection on client endpoint", START);
}

#[test]
fn an_unfinished_tls_handshake_ends_its_connection() {
    /// The first byte of a TLS handshake.
    const HANDSHAKE_RECORD: u8 = 22;
    let mut member = Member::ours(&[ANYWHERE, &["--listen-client-urls", "https://127.0.0.1:0", "--auto-tls"]].concat());
    let mut stream = TcpStream::connect(member.address("serving client traffic securely")).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    stream.write_all(&[HANDSHAKE_RECORD]).expect("sent");
    stream.read_to_end(&mut Vec::new()).expect("the member closes the connection");
}
