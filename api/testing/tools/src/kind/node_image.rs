//! `kind build node-image`. Nodes boot from no image, but that of a release differs from others only in its version of
//! Kubernetes. So a build downloads the programs of that version, and records the version under the image's name.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use kelson_clusters::test_cluster::TestProfile;
use kelson_host::{downloads, node_programs};
use kelson_programs::envtest::version::Version;
use kelson_programs::flags::tool::go_architecture;

use super::commandline::Invocation;

const DEFAULT_IMAGE: &str = "kindest/node:latest";
/// Longest name of an image, in bytes. It becomes that of a file.
const MAX_NAME: usize = 200;

/// `is_real`: whether the nodes will need programs.
pub fn build(invocation: &Invocation, is_real: bool) -> Result<()> {
    let arguments = &invocation.arguments;
    ensure!(arguments.operands.len() <= 1, "accepts at most 1 arg(s), received {}", arguments.operands.len());
    let is_release = arguments.non_empty("type").is_none_or(|kind| kind == "release");
    let release = arguments.operands.first().and_then(|source| Version::parse(source.trim_start_matches('v')));
    let Some(version) = release.filter(|_| is_release) else {
        bail!(
            "only the image of a release, such as v1.36.1, can be built. For another build of Kubernetes, put its \
             kubelet and kube-proxy into KELSON_PROGRAM_DIR; the control plane stays Kelson's"
        )
    };
    ensure!(version.is_served(), "choose a version from {}", Version::served_range());
    ensure!(arguments.non_empty("base-image").is_none(), "nodes have no base image: use extraMounts for their files");
    let own = go_architecture();
    ensure!(arguments.non_empty("arch").is_none_or(|arch| arch == own), "nodes run on this machine: use --arch {own}");
    let image = arguments.non_empty("image").unwrap_or(DEFAULT_IMAGE);
    let record = record_of(image)?;

    if is_real {
        node_programs::choose(&mut TestProfile::default(), &version.to_string())?;
    }
    let written = std::fs::create_dir_all(record.parent().unwrap_or(&record))
        .and_then(|()| kelson_common::file::replace(&record, version.to_string(), 0o644));
    written.with_context(|| format!("cannot write {}", record.display()))?;
    eprintln!("Image {image:?} now stands for Kubernetes {version} in `kind create cluster`. Docker does not have it.");
    Ok(())
}

/// The published image with the version of a built one.
pub fn published_equivalent(image: &str) -> Option<String> {
    let version = Version::parse(&std::fs::read_to_string(record_of(image).ok()?).ok()?)?;
    Some(format!("kindest/node:v{version}"))
}

/// The file with the version of an image.
fn record_of(image: &str) -> Result<PathBuf> {
    let is_plain = image.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:".contains(&byte));
    ensure!(is_plain && image.len() <= MAX_NAME, "{image:?} is not an image name: write it as NAME:TAG");

    let has_tag = image.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let name = format!("{}{}", image.replace('/', "%"), if has_tag { "" } else { ":latest" });
    Ok(downloads::cache_folder()?.join("node-images").join(name))
}
