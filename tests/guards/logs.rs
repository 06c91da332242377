//! The most verbose log of the API server has no credentials.

use crate::apiserver::Plane;
use crate::cluster::START;
use crate::kubectl::Kubectl;

#[test]
fn the_most_verbose_log_has_no_token() {
    let mut plane = Plane::with(&["--v=10".to_owned()]);
    let Some(kubectl) = Kubectl::new(&plane.kubeconfig) else { return };
    kubectl.ok(&["create", "serviceaccount", "reader"]);
    let issued = kubectl.ok(&["create", "token", "reader"]);
    let forged = format!("{}AAAA", issued.trim());
    let server = format!("--server=https://127.0.0.1:{}", plane.port);
    for (token, is_valid) in [(issued.trim(), true), (forged.as_str(), false)] {
        let without_certificate = ["--kubeconfig=/dev/null", "--insecure-skip-tls-verify", &server, "--token", token];
        let (is_served, output) = kubectl.run(&[&without_certificate[..], &["get", "--raw", "/api"]].concat());
        assert_eq!(is_served, is_valid, "{output}");
    }

    plane.api.signal(libc::SIGTERM);
    plane.api.ended(START);
    let signature = issued.trim().rsplit('.').next().expect("a signature");
    assert!(!plane.api.output().contains(signature));
}
