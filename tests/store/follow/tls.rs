//! Certificates and restrictions of clients in a migration.

use std::io::Read;
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::super::certificates::Authority;
use super::members::{Members, assert_refused, kelson};
use crate::cluster::{KELSON, START};
use crate::poll;

const SERVER: &str = "--cert-file=@/good/cert.pem --key-file=@/good/key.pem";
const CLIENT: &str = "--cert=@/good/cert.pem --key=@/good/key.pem";
const CLIENT_AUTH: &str = "--client-cert-auth --trusted-ca-file=@/ca.pem";

struct Certificates(TempDir);

impl Certificates {
    fn new() -> Certificates {
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        let authority = Authority::new("etcd");
        authority.write(&at("ca.pem"));
        authority.identity(&at("good"), "good", &[]);
        authority.identity_for(&at("misnamed"), "misnamed", &["other.test"]);
        let other = Authority::new("other");
        other.write(&at("other.pem"));
        other.identity(&at("foreign"), "foreign", &[]);
        Certificates(folder)
    }

    /// Splits `line`, in which `@` is the folder.
    fn words(&self, line: &str) -> Vec<String> {
        line.split_whitespace().map(|word| word.replace('@', self.0.path().to_str().unwrap())).collect()
    }

    fn etcd(&self, flags: &str) -> Option<Members> {
        let mut etcd = Members { is_secure: true, ..Members::etcd(1)? };
        etcd.command.extend(self.words(&format!("{SERVER} {flags}")));
        Some(etcd.started())
    }

    fn following(&self, etcd: &Members, flags: &str) -> Members {
        let line = format!("migrate --follow --from={} --cacert=@/ca.pem {CLIENT} -- {SERVER} {flags}", etcd.url(0));
        Members { command: [vec![KELSON.into()], self.words(&line)].concat(), is_secure: true, ..Members::kelson(1) }
    }

    fn read(&self, store: &Members, flags: &str) -> Result<String, String> {
        let words =
            self.words(&format!("snapshot save @/read.db --cacert=@/ca.pem --endpoints={} {flags}", store.url(0)));
        kelson(&words.iter().map(String::as_str).collect::<Vec<_>>())
    }
}

#[track_caller]
fn assert_no_start(ours: &mut Members, expected: &str) {
    let program = ours.begin(0);
    poll::until("the refusal", START, || {
        assert!(!program.output().contains("ready to serve"), "it has started in spite of: {expected}");
        program.exited().ok_or(())
    });
    assert!(!program.ended(START).success() && program.output().contains(expected), "{}", program.output());
}

#[test]
fn certificates_that_would_fail_after_the_cut_over_are_refused_at_the_start() {
    let files = Certificates::new();
    let Some(etcd) = files.etcd(CLIENT_AUTH) else { return };
    for (flags, expected) in [
        ("--cert-file=@/foreign/cert.pem --key-file=@/foreign/key.pem", "name a --cert-file"),
        ("--cert-file=@/misnamed/cert.pem --key-file=@/misnamed/key.pem", "has signed for 127.0.0.1"),
        ("--trusted-ca-file=@/other.pem", "name a --trusted-ca-file"),
    ] {
        assert_no_start(&mut files.following(&etcd, flags), expected);
    }

    let mut ours = files.following(&etcd, CLIENT_AUTH).started();
    ours.wait_for_copy(1);
    files.read(&ours, CLIENT).unwrap();
    files.read(&ours, "").unwrap_err();
    ours.migrate(0, &["cut-over", "--max-pause=1m"]).unwrap();
    ours.group.members[0].program.as_mut().unwrap().wait_for("the migration is complete", START);
    ours.group.kill(0);
    ours.command.push("--client-cert-allowed-hostname=localhost".into());
    files.read(&ours.started(), CLIENT).unwrap();
}

#[test]
fn a_cut_over_opens_the_store_to_clients_without_certificates_only_with_consent() {
    let files = Certificates::new();
    let Some(etcd) = files.etcd(&format!("{CLIENT_AUTH} --quota-backend-bytes=3000000000")) else { return };
    let ours = files.following(&etcd, "").started();
    ours.wait_for_copy(1);
    for expected in ["etcd requires client certificates", "--quota-backend-bytes=3000000000"] {
        assert_refused(ours.migrate(0, &["cut-over"]), expected);
    }
    let report = ours.migrate(0, &["cut-over", "--max-pause=1m", "--ignore-settings"]).unwrap();
    assert!(report["notes"].to_string().contains("discover members"), "{report}");
}

#[test]
fn a_restriction_of_clients_holds_or_is_refused() {
    const OPEN: &str = "answers clients without a certificate";
    let files = Certificates::new();
    let Some(mut etcd) = files.etcd("") else { return };
    for flags in [CLIENT_AUTH, "--trusted-ca-file=@/ca.pem"] {
        assert_no_start(&mut files.following(&etcd, flags), OPEN);
    }
    for flag in ["--client-cert-allowed-hostname=a.test", "--tls-min-version=TLS1.3", "--host-whitelist=a.test"] {
        assert_no_start(
            &mut files.following(&etcd, &format!("{CLIENT_AUTH} {flag}")),
            "cannot restrict relayed clients",
        );
    }

    let mut ours = files.following(&etcd, "").started();
    files.read(&ours, "").unwrap();
    ours.group.kill(0);
    ours.command.extend(files.words(CLIENT_AUTH));
    assert_no_start(&mut ours, OPEN);

    // The start cannot ask a stopped etcd.
    etcd.group.kill(0);
    let mut ours = ours.started();
    let etcd = etcd.started();
    files.read(&etcd, "").unwrap();
    files.read(&ours, "").unwrap_err();
    ours.group.members[0].program.as_mut().unwrap().wait_for(OPEN, START);
}

/// Starts the member while etcd is stopped, so that its relay has not checked etcd.
fn restarted(mut ours: Members, mut etcd: Members) -> (Members, Members) {
    ours.group.kill(0);
    etcd.group.kill(0);
    (ours.started(), etcd.started())
}

/// Opens 100 connections at once. Returns the seconds until the relay has ended all of them.
fn connect_in_a_burst(ours: &Members) -> u64 {
    let began = Instant::now();
    let address = ours.url(0).replace("https://", "");
    let connections = Vec::from_iter((0..100).map(|_| TcpStream::connect(&address).unwrap()));
    for mut connection in connections {
        connection.shutdown(Shutdown::Write).unwrap();
        connection.set_read_timeout(Some(Duration::from_secs(START))).unwrap();
        connection.read_to_end(&mut Vec::new()).unwrap();
    }
    began.elapsed().as_secs()
}

#[test]
fn clients_that_connect_at_once_share_one_check_of_etcd() {
    const CHECK: &str = "client didn't provide a certificate";
    const CHECK_TIMEOUT_SECONDS: u64 = 2;
    let files = Certificates::new();
    let Some(etcd) = files.etcd(CLIENT_AUTH) else { return };
    let ours = files.following(&etcd, CLIENT_AUTH).started();
    ours.wait_for_copy(1);

    let (ours, mut etcd) = restarted(ours, etcd);
    let seconds = connect_in_a_burst(&ours);
    let program = etcd.group.members[0].program.as_mut().unwrap();
    program.wait_for(CHECK, START);
    let checks = program.output().matches(CHECK).count() as u64;
    assert!(checks <= 1 + seconds / CHECK_TIMEOUT_SECONDS, "{checks} checks in {seconds} s");
    files.read(&ours, CLIENT).unwrap();

    let (ours, etcd) = restarted(ours, etcd);
    etcd.group.signal(0, libc::SIGSTOP);
    assert!(connect_in_a_burst(&ours) < 50 * CHECK_TIMEOUT_SECONDS, "the clients have checked in turn");
}
