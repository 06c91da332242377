//! The program under the names `kube-apiserver` and `etcd`, as envtest and installers start it.

use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kelson_kube::pki::{Authority, kubeconfig};
use tempfile::TempDir;

use crate::cluster::{KELSON, START, free_port};
use crate::kubectl::Kubectl;
use crate::poll;
use crate::program::Program;

/// Longest stop with open watches; the real one needs up to 20 s for it.
const STOP: Duration = Duration::from_secs(2);

fn link(folder: &Path, name: &str) -> PathBuf {
    let link = folder.join(name);
    symlink(KELSON, &link).expect("a link");
    link
}

/// Runs `kube-apiserver` with arguments that end it at once.
fn ends(arguments: &[&str]) -> (Option<i32>, String, String) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = Command::new(link(folder.path(), "kube-apiserver")).args(arguments).output().expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn it_answers_as_kube_apiserver_to_what_tools_ask() {
    assert_eq!(ends(&["--version"]), (Some(0), "Kubernetes v1.37.3\n".into(), String::new()));
    let (code, help, _) = ends(&["--help"]);
    assert!(code == Some(0) && help.contains("--etcd-servers") && !help.contains("--insecure-port"), "{help}");
    assert_eq!(ends(&["--nonsense=1"]), (Some(1), String::new(), "Error: unknown flag: --nonsense\n".into()));
    let (code, _, errors) = ends(&["--secure-port=6443"]);
    assert!(code == Some(1) && errors.contains("--etcd-servers must be specified"), "{errors}");
}

#[test]
fn an_incomplete_audit_configuration_is_reported() {
    let warns = |flags: &[&str]| ends(flags).2.contains("No audit events are recorded");
    let flags = ["--audit-policy-file=policy.yaml", "--audit-log-path=-"];
    assert_eq!([warns(&flags[..1]), warns(&flags[1..]), warns(&flags)], [true, true, false]);
}

#[test]
fn a_restriction_that_would_not_hold_ends_the_start() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let authority = Authority::open(folder.path()).expect("an authority");
    authority.admin().expect("a certificate");
    std::fs::write(folder.path().join("empty"), "").expect("a file");
    // An accepted command line ends at the store's address, before any connection.
    let needed = "--etcd-servers=none --bind-address=127.0.0.1 --cert-dir=DIR --service-account-issuer=i \
                  --service-account-key-file=DIR/ca.key --service-account-signing-key-file=DIR/ca.key";
    let kubelets = "--kubelet-client-certificate=DIR/admin.crt --kubelet-client-key=DIR/admin.key \
                    --kubelet-certificate-authority=DIR/empty";
    let mut accepted = Vec::new();
    for (flags, error) in [
        ("--runtime-config=api/all=true", "--etcd-servers"),
        ("--runtime-config=api/all=false", "invalid runtime-config with only api/all=false"),
        ("--runtime-config=batch/v1=no", "invalid value batch/v1=no"),
        ("--feature-gates=AllBeta=false --requestheader-uid-headers=X-Remote-Uid", "requires the"),
        ("--emulated-version=1.32", "is not between"),
        ("--audit-log-mode=strict", "allowed modes are"),
        ("--service-account-max-token-expiration=-1h", "between 1 hour and"),
        ("--service-account-jwks-uri=http://example.test", "requires https scheme"),
        ("--requestheader-extra-headers-prefix=a,", "empty value in"),
        ("--client-ca-file=DIR/ca.crt --requestheader-client-ca-file=DIR/ca.crt", "overlapping certificates"),
        ("--admission-control=AlwaysDeny --disable-admission-plugins=Priority", "mutually exclusive"),
        ("--tls-curve-preferences=30", "none of the key exchange groups"),
        (kubelets, "is empty"),
    ] {
        let line = format!("{needed} --secure-port={} {flags}", free_port());
        let words: Vec<_> = line.split(' ').map(|word| word.replace("DIR", &folder.path().to_string_lossy())).collect();
        let (code, _, errors) = ends(&words.iter().map(String::as_str).collect::<Vec<_>>());
        if code != Some(1) || !errors.contains(error) {
            accepted.push((flags, errors));
        }
    }
    assert_eq!(accepted, []);
}

/// A control plane with envtest's own flags.
pub struct Plane {
    pub folder: TempDir,
    pub kubeconfig: PathBuf,
    pub port: u16,
    etcd: Program,
    pub api: Program,
}

impl Plane {
    fn start() -> Plane {
        Plane::with(&[])
    }

    /// With further flags, which replace those of envtest.
    pub fn with(flags: &[String]) -> Plane {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let client = free_port();
        let peer = free_port();
        let port = free_port();
        let path = |name: &str| folder.path().join(name).display().to_string();
        let store = format!("http://127.0.0.1:{client}");
        let mut etcd = Command::new(link(folder.path(), "etcd"));
        etcd.args([
            format!("--advertise-client-urls={store}"),
            format!("--data-dir={}", path("data")),
            format!("--listen-client-urls={store}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
            "--unsafe-no-fsync=true".into(),
        ]);
        let etcd = Program::start("etcd", &mut etcd);

        // envtest has one authority for the serving certificate and another one for clients.
        let serving = Authority::open(&folder.path().join("certificates")).expect("an authority");
        serving.server(&[], std::net::Ipv4Addr::new(10, 0, 0, 1).into()).expect("a certificate");
        let clients = Authority::ephemeral().expect("an authority");
        std::fs::write(path("certificates/client-cert-auth-ca.crt"), clients.certificate()).expect("a file");
        let key = rcgen::KeyPair::generate().expect("a key");
        std::fs::write(path("certificates/sa-signer.key"), key.serialize_pem()).expect("a file");
        let signer = rcgen::CertificateParams::default().self_signed(&key).expect("a certificate");
        std::fs::write(path("certificates/sa-signer.crt"), signer.pem()).expect("a file");
        let mut api = Command::new(link(folder.path(), "kube-apiserver"));
        api.args([
            "--allow-privileged=true".into(),
            "--authorization-mode=RBAC".into(),
            "--bind-address=127.0.0.1".into(),
            format!("--cert-dir={}", path("certificates")),
            format!("--client-ca-file={}", path("certificates/client-cert-auth-ca.crt")),
            "--disable-admission-plugins=ServiceAccount".into(),
            format!("--etcd-servers={store}"),
            format!("--secure-port={port}"),
            format!("--service-account-issuer=https://127.0.0.1:{port}/"),
            format!("--service-account-key-file={}", path("certificates/sa-signer.crt")),
            format!("--service-account-signing-key-file={}", path("certificates/sa-signer.key")),
            "--service-cluster-ip-range=10.0.0.0/24".into(),
        ]);
        let mut api = Program::start("kube-apiserver", api.args(flags));
        api.wait_for("Serving securely on", START);
        let user = clients.client("admin", "admin", &["system:masters"]).expect("a certificate");
        let file = folder.path().join("kubeconfig");
        let text = kubeconfig(&format!("https://127.0.0.1:{port}"), serving.certificate(), &user);
        std::fs::write(&file, text).expect("a kubeconfig");
        Plane { folder, kubeconfig: file, port, etcd, api }
    }
}

#[test]
fn envtest_gets_a_control_plane_that_stops_with_open_watches() {
    let mut plane = Plane::start();
    let Some(kubectl) = Kubectl::new(&plane.kubeconfig) else { return };
    kubectl.ok(&["get", "namespace", "default"]);
    let service = kubectl.ok(&["get", "service", "kubernetes", "-o", "jsonpath={.spec.clusterIP}"]);
    assert_eq!(service, "10.0.0.1");

    let mut watch = Command::new(std::env::var_os("KELSON_TEST_KUBECTL").expect("it is set"));
    watch.env("KUBECONFIG", &plane.kubeconfig).env("HOME", plane.folder.path());
    let watching = Program::start("kubectl", watch.args(["get", "namespaces", "--watch"]));
    poll::until("the watch has begun", START, || match watching.output() {
        text if text.contains("default") => Ok(()),
        text => Err(text),
    });
    // envtest ends the API server first.
    for program in [&mut plane.api, &mut plane.etcd] {
        let began = Instant::now();
        program.signal(libc::SIGTERM);
        program.ended(START);
        assert!(began.elapsed() < STOP, "{:?}\n{}", began.elapsed(), program.output());
    }
}

impl Plane {
    /// What OpenSSL's client prints about a handshake and a request. `None` if the handshake fails.
    fn handshake(&self, flags: &[&str]) -> Option<String> {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-ign_eof", "-connect", &format!("127.0.0.1:{}", self.port)]).args(flags);
        let (mut client, mut input) = Program::start_with_input("openssl", &mut command);
        // The client has ended if the handshake has failed.
        let _ = input.write_all(b"GET /livez HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
        client.ended(START);
        Some(client.output()).filter(|output| output.contains("HTTP/1.1 200"))
    }
}

#[test]
fn the_flags_of_tls_decide_what_clients_are_offered() {
    if Command::new("openssl").arg("version").output().is_err() {
        kelson_skip::skip("the test of the TLS flags", "openssl");
        return;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let certificate = |host: &str| {
        let key = rcgen::KeyPair::generate().expect("a key");
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, host);
        let path = folder.path().join(host).display().to_string();
        std::fs::write(format!("{path}.crt"), params.self_signed(&key).expect("a certificate").pem()).expect("a file");
        std::fs::write(format!("{path}.key"), key.serialize_pem()).expect("a file");
        format!("--tls-sni-cert-key={path}.crt,{path}.key")
    };
    let plane = Plane::with(&[
        format!("{}:*.example.test", certificate("wildcard")),
        certificate("api.example.test"),
        "--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_GCM_SHA256".into(),
        "--disable-http2-serving".into(),
        "--strict-transport-security-directives=max-age=60,preload".into(),
    ]);
    let output = plane.handshake(&["-tls1_2", "-alpn", "h2,http/1.1"]).expect("TLS 1.2");
    for expected in ["ECDHE-ECDSA-AES256-GCM-SHA384", "ALPN protocol: http/1.1", "security: max-age=60; preload"] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    assert_eq!(plane.handshake(&["-tls1_2", "-cipher", "ECDHE-ECDSA-AES128-GCM-SHA256"]), None);
    let subject = |name: &str| {
        let output = plane.handshake(&["-servername", name]).expect("a response");
        let line = output.lines().find(|line| line.starts_with("subject=")).expect("a subject");
        line.rsplit('=').next().unwrap_or_default().trim().to_owned()
    };
    assert_eq!([subject("API.example.test"), subject("b.example.test")], ["api.example.test", "wildcard"]);
    assert_eq!(subject("a.b.example.test"), subject("localhost"));

    let plane = Plane::with(&["--tls-min-version=VersionTLS13".into(), "--tls-curve-preferences=24,4588".into()]);
    assert!(
        plane.handshake(&["-groups", "X25519:P-256"]).is_none() && plane.handshake(&["-groups", "P-384"]).is_some()
    );
    assert!(Plane::start().handshake(&["-groups", "P-521"]).is_some());
    assert!(plane.handshake(&["-tls1_2"]).is_none() && plane.handshake(&["-tls1_3"]).is_some());
}

#[test]
fn it_stops_at_once_when_the_store_is_gone() {
    let mut plane = Plane::start();
    plane.etcd.signal(libc::SIGKILL);
    plane.etcd.ended(START);
    let began = Instant::now();
    plane.api.signal(libc::SIGTERM);
    plane.api.ended(START);
    assert!(began.elapsed() < 2 * STOP, "{:?}\n{}", began.elapsed(), plane.api.output());
}

#[test]
fn the_assets_directory_has_links_to_this_program() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let directory = folder.path().join("assets");
    let output = Command::new(KELSON).arg("envtest").arg(&directory).output().expect("kelson starts");
    let expected = format!("export KUBEBUILDER_ASSETS={}\n", directory.display());
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    for (name, sign) in [("kube-apiserver", "Kubernetes v1.37.3"), ("etcd", "etcd Version: ")] {
        let output = Command::new(directory.join(name)).arg("--version").output().expect("the link starts");
        let mut text = String::new();
        (&output.stdout[..]).read_to_string(&mut text).expect("text");
        assert!(text.starts_with(sign), "{name}: {text}");
    }
}
