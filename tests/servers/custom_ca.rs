//! A CA of the user's own. OpenSSL makes the files, and verifies the server.

use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use kelson_server::CustomCa;
use tempfile::TempDir;

use super::*;

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const CA: &str = "-addext basicConstraints=critical,CA:TRUE -addext keyUsage=keyCertSign";
const BELOW_ROOT: &str = "-CA root.crt -CAkey root.key";

/// A folder with `root`, and `cluster` below it.
struct Pki(TempDir);

impl Pki {
    fn new() -> Pki {
        let pki = Pki(tempfile::tempdir().expect("a folder"));
        pki.make("root", "rsa:2048", CA);
        pki.make("cluster", P384, &format!("{CA} {BELOW_ROOT}"));
        pki.run("cat cluster.crt root.crt >chain.crt");
        pki
    }

    fn attempt(&self, script: &str) -> Result<Vec<u8>, String> {
        let mut shell = Command::new("sh");
        let output = shell.args(["-ec", script]).current_dir(&self.0).stdin(Stdio::null()).output().expect("a shell");
        if output.status.success() { Ok(output.stdout) } else { Err(String::from_utf8_lossy(&output.stderr).into()) }
    }

    fn run(&self, script: &str) -> Vec<u8> {
        self.attempt(script).expect(script)
    }

    /// Writes NAME.crt and NAME.key. The subject repeats an attribute, as those of Active Directory do.
    fn make(&self, name: &str, key: &str, flags: &str) {
        self.run(&format!(
            "openssl req -config /dev/null -x509 -nodes -days 400 -subj /DC=test/DC=example/O=system:masters/CN={name} \
             -newkey {key} -keyout {name}.key -out {name}.crt {flags}"
        ));
    }

    fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    /// Reads the output of a script as a CA, and returns its subject.
    fn parse(&self, script: &str) -> Result<String, String> {
        let parsed = CustomCa::parse(&[self.run(script)], SystemTime::now());
        parsed.map(|custom| custom.subject().into()).map_err(|error| format!("{error:#}"))
    }

    /// Waits until OpenSSL accepts the server with only these CAs.
    fn expect_trust(&self, machine: &Machine, bundle: &[u8]) {
        std::fs::write(self.path("trusted.crt"), bundle).expect("a file");
        let address = &machine.address;
        let flags = format!("-verify_return_error -verify_ip {address} -CAfile trusted.crt");
        poll::until("a handshake", START, || self.attempt(&format!("openssl s_client {flags} {address}:{API_PORT}")));
    }

    /// An administrator whose certificate `issuer` has signed.
    fn user(&self, machine: &Machine, issuer: &str) -> Kubeconfig {
        self.make("user", P256, &format!("-CA {issuer}.crt -CAkey {issuer}.key -addext extendedKeyUsage=clientAuth"));
        let client_certificate = self.run(&format!("cat user.crt {issuer}.crt"));
        Kubeconfig { client_certificate, client_key: self.run("cat user.key"), ..machine.kubeconfig() }
    }
}

#[test]
fn a_ca_is_read_as_tools_write_it() {
    let pki = Pki::new();
    for (name, script) in [
        ("root", "cat root.key root.crt"),
        ("root", "cat root.crt; openssl rsa -traditional -in root.key"),
        ("root", "cat root.key; openssl x509 -in root.crt -trustout -addtrust serverAuth"),
        ("cluster", "cat root.crt cluster.key chain.crt"),
        ("cluster", "cat chain.crt; openssl ecparam -name secp384r1; openssl ec -in cluster.key"),
        ("cluster", "openssl x509 -text -in cluster.crt; cat root.crt cluster.key"),
        ("cluster", r#"for file in cluster.crt root.crt cluster.key; do printf %s "$(cat $file)"; done"#),
        ("cluster", r"for file in chain.crt cluster.key; do printf '\357\273\277'; sed 's/$/\r/' $file; done"),
        ("cluster", r"printf '\377\376'; cat chain.crt cluster.key | iconv -t UTF-16LE"),
        ("cluster", "sed 's/^/    /' chain.crt cluster.key"),
        (
            "cluster",
            "openssl pkcs12 -export -in chain.crt -inkey cluster.key -passout pass: | \
             openssl pkcs12 -nodes -passin pass:",
        ),
    ] {
        assert_eq!(pki.parse(script), Ok(format!("DC=test, DC=example, O=system:masters, CN={name}")), "{script}");
    }
}

#[test]
fn a_ca_that_cannot_serve_is_refused_with_the_reason() {
    let pki = Pki::new();
    let refused = |script: &str, reason: &str| {
        let error = pki.parse(script).expect_err(reason);
        assert!(error.contains(reason), "{reason}: {error}");
    };
    refused("cat chain.crt", "no private key");
    refused("cat cluster.key; openssl crl2pkcs7 -nocrl -certfile chain.crt", "openssl pkcs7");
    refused("cat chain.crt cluster.key root.key", "several private keys");
    refused("cat root.crt cluster.key", "belongs to none");
    refused("cat cluster.crt cluster.key", "CN=root\" is missing");
    refused("cat chain.crt root.key", "not part of the CA's chain");
    refused("cat cluster.key; sed '$d' chain.crt", "cut off");
    refused("openssl x509 -in root.crt -outform DER", "-inform DER");
    refused("cat root.crt; openssl pkey -in root.key -aes128 -passout pass:word", "is encrypted");
    refused("cat root.crt; openssl rsa -traditional -in root.key -aes128 -passout pass:word", "is encrypted");

    for (key, flags, reason) in [
        ("rsa:1024", CA, "must be RSA with 2048"),
        ("ed25519", CA, "must be RSA with 2048"),
        (P256, "-addext basicConstraints=CA:FALSE", "is not a CA"),
        (P256, &CA.replace("keyCertSign", "digitalSignature"), "lacks keyCertSign"),
        (P256, &format!("{CA} -addext extendedKeyUsage=serverAuth"), "extended key usage lacks"),
        (P256, &format!("{CA} -addext 'nameConstraints=permitted;DNS:example.test'"), "name constraints"),
    ] {
        pki.make("unfit", key, &format!("{flags} {BELOW_ROOT}"));
        refused("cat unfit.crt unfit.key root.crt", reason);
    }

    let file = [pki.run("cat chain.crt cluster.key")];
    let far = Duration::from_secs(500 * 24 * 3600);
    for (time, reason) in [(SystemTime::now() + far, "has expired"), (SystemTime::now() - far, "valid only from")] {
        assert!(CustomCa::parse(&file, time).is_err_and(|error| error.to_string().contains(reason)), "{reason}");
    }

    pki.make("root", "rsa:2048", &CA.replace("TRUE", "TRUE,pathlen:0"));
    refused("cat cluster.crt cluster.key root.crt", "another authority of the same name");
    pki.make("cluster", P256, &format!("{CA} {BELOW_ROOT}"));
    refused("cat cluster.crt cluster.key root.crt", "pathlen");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_keeps_its_custom_ca_until_a_command_names_the_next() {
    let runtime = &Runtime::new().expect("a runtime");
    let pki = Pki::new();
    let with_ca = |machine: &Machine, command: &[&str], certificate: &str, key: &str| {
        machine.admin(&[command, &["--ca-cert", &pki.path(certificate), "--ca-key", &pki.path(key)]].concat())
    };
    let import = |machine: &Machine| with_ca(machine, &["import-ca"], "chain.crt", "cluster.key");
    let mut machines = ["first", "second"].map(Machine::new);
    let [first, second] = &mut machines;
    first.configure("");
    import(first).expect("an import");
    first.start(&[QUIET]);
    assert!(import(first).expect_err("it is too late").contains("rotate ca"));
    second.join(&first.url(), &first.admin(&["token"]).expect("a token"));

    second.program.take().expect("it runs").kill();
    std::fs::remove_file(second.data().join("admin.kubeconfig")).expect("the file is deleted");
    let unneeded = with_ca(second, &["repair-certificates"], "root.crt", "root.key");
    assert!(unneeded.expect_err("the CA is valid").contains("no CA of yours has expired"));
    second.admin(&["repair-certificates"]).expect("a repair");
    second.start(&[]);

    let bundle = second.kubeconfig().certificate_authority;
    assert_eq!(bundle, pki.run("cat chain.crt"));
    pki.expect_trust(second, &pki.run("cat root.crt"));
    pki.make("sibling", P256, &format!("{CA} {BELOW_ROOT}"));
    for (issuer, code) in [("cluster", 200), ("root", 401), ("sibling", 401)] {
        expect_code(runtime, &pki.user(second, issuer), "/api/v1/secrets", code);
    }
    poll::until("a refusal", START, || {
        let error = first.admin(&["rotate", "ca"]).expect_err("no CA is named");
        if error.contains("--generate") { Ok(()) } else { Err(error) }
    });

    pki.make("next", "rsa:2048", CA);
    poll::until("the rotation ends", START, || with_ca(first, &["rotate", "ca"], "next.crt", "next.key"));
    assert_eq!(second.kubeconfig().certificate_authority, pki.run("cat next.crt"));
    pki.expect_trust(second, &pki.run("cat next.crt"));
    pki.expect_trust(second, &bundle);
    expect_code(runtime, &pki.user(second, "next"), "/api/v1/secrets", 200);
    expect_code(runtime, &pki.user(second, "cluster"), "/api/v1/secrets", 401);

    poll::until("the rotation ends", START, || first.admin(&["rotate", "ca", "--generate"]));
    expect_code(runtime, &pki.user(second, "next"), "/api/v1/secrets", 401);
}
