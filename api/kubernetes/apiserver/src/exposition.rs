//! Metrics that the API server shares with the other programs of a control plane.

use std::fmt::Display;
use std::ops::Range;
use std::time::SystemTime;

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_wire::kube::timestamp;

use crate::version;

/// Writes `kubernetes_build_info` for a release, given by its major, minor and patch number.
pub fn write_build_info(page: &mut TextWriter, release: (u32, u32, u32)) {
    const NAME: &str = "kubernetes_build_info";
    let labels: [(&str, &dyn Display); 9] = [
        ("build_date", &version::BUILD_DATE),
        ("compiler", &version::COMPILER),
        ("git_commit", &""),
        ("git_tree_state", &"clean"),
        ("git_version", &version::git_version(release)),
        ("go_version", &""),
        ("major", &release.0),
        ("minor", &release.1),
        ("platform", &version::platform()),
    ];
    page.describe(NAME, Kind::Gauge, "The version of Kubernetes that this program implements.");
    page.sample(NAME, &labels, 1);
}

/// Writes the period in which a certificate is valid. `certificate` is its label.
pub fn write_validity(page: &mut TextWriter, certificate: &str, period: &Range<SystemTime>) {
    for (name, help, time) in [
        ("kelson_certificate_start_timestamp_seconds", "Start of the validity of a certificate.", period.start),
        ("kelson_certificate_expiration_timestamp_seconds", "End of the validity of a certificate.", period.end),
    ] {
        page.describe(name, Kind::Gauge, help);
        page.sample(name, &[("certificate", &certificate)], timestamp::to_unix(time).0);
    }
}
