//! The version of Kubernetes that the nodes' images stand for.

use std::collections::BTreeSet;

use kelson_programs::envtest::version::Version;

use super::refusals::Refusals;
use crate::kind::config::KindConfig;

/// The digests of `kindest/node` that were published with kind 0.31.0 to 0.33.0, for projects that name no tag.
const DIGESTS: [(&str, &str); 11] = [
    ("1.33.7", "d26ef333bdb2cbe9862a0f7c3803ecc7b4303d8cea8e814b481b09949d353040"),
    ("1.33.12", "3f5c8443c620245e4d355cfe09e96a91ead32ceaa569d3f1ca9edf0cb2fe2ff4"),
    ("1.34.3", "08497ee19eace7b4b5348db5c6a1591d7752b164530a36f855cb0f2bdcbadd48"),
    ("1.34.8", "02722c2dedddcfc00febf5d27fbeb9b7b2c14294c82109ff4a85d89ac9ba3256"),
    ("1.34.11", "44e222ee2132dab25ff87301682f89eb82c7880ea3a1bf543bfe9708fd08d67d"),
    ("1.35.0", "452d707d4862f52530247495d180205e029056831160e22870e37e3f6c1ac31f"),
    ("1.35.5", "ce977ae6d65918d0b58a5f8b5e940429c2ce42fa3a5619ec2bbc60b949c0ac95"),
    ("1.35.8", "07b2536e30b803ed61d1677a79df6115f798ce64c80f9e22f6ed45afd09323c0"),
    ("1.36.1", "3489c7674813ba5d8b1a9977baea8a6e553784dab7b84759d1014dbd78f7ebd5"),
    ("1.36.4", "099e049362a1526b2db71494e1947aae99bd16290d7c895f2b7ea312e3cbfaed"),
    ("1.37.0", "a1ed56cfb0e7b93589bdf97c8cd566405a265939e3620fc4f5de89adff580ae5"),
];

/// The version in the tags of the nodes' images, or else that of their digests.
pub fn version(config: &KindConfig, refusals: &mut Refusals) -> Option<Version> {
    let mut versions = BTreeSet::new();
    for image in config.nodes.iter().filter_map(|node| node.image.as_deref()) {
        let (tagged, digest) = image.split_once("@sha256:").unwrap_or((image, ""));
        let published = DIGESTS.iter().find(|(_, known)| *known == digest).map_or("", |(version, _)| *version);
        // A colon before the last slash is that of a registry's port.
        let (repository, tag) =
            tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((tagged, published));
        let version = Version::parse(tag.trim_start_matches('v')).filter(|version| version.is_served());
        if !repository.ends_with("kindest/node") {
            refusals
                .add("image", format!("nodes do not boot from {tagged}: use kindest/node, and extraMounts for files"));
        } else if version.is_none() {
            refusals.add("image", format!("{tagged} needs the tag of a version from {}", Version::served_range()));
        }
        versions.extend(version);
    }
    if versions.len() > 1 {
        refusals.add("image", "all nodes have one version: choose it with --image");
    }
    versions.pop_last()
}
