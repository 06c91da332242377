//! Where the makers publish the programs of a node. The names are those of their release scripts.

use std::fmt;

use anyhow::{Context, Result};
use kelson_clusters::cluster::version::Version;
use kelson_programs::flags::tool::go_architecture;

/// The release that the suites run, with the runc and the network plugins that its own tests use.
const CONTAINERD: &str = "2.4.3";
const RUNC: &str = "1.5.3";
const NETWORK_PLUGINS: &str = "1.9.1";
/// A node packs this program as the image that the manifests of CoreDNS name, so the two versions must be equal.
const COREDNS: &str = "1.14.2";
/// The release in the nodes of kind 0.33.
const CRICTL: &str = "1.36.0";

/// Programs that are downloaded together, into one folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// kubelet and kube-proxy. Also CoreDNS and crictl, because a node looks for them beside its kubelet.
    Kubernetes(Version),
    Containerd,
    Runc,
    NetworkPlugins,
    Kubectl(Version),
}

/// One published file. Its paths begin with the maker's host name.
pub(super) struct Artifact {
    pub path: String,
    /// The file with its SHA-256.
    pub checksums: String,
    pub content: Content,
}

pub(super) enum Content {
    /// The file is this program.
    Program(&'static str),
    /// The file is a gzipped tar archive with these programs, among others.
    Archive(&'static [&'static str]),
}

impl Artifact {
    /// An artifact whose checksum is in a file with the same name and this ending.
    fn new(path: String, ending: &str, content: Content) -> Artifact {
        Artifact { checksums: format!("{path}.{ending}"), path, content }
    }

    pub fn file_name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    pub fn programs(&self) -> Vec<&'static str> {
        match self.content {
            Content::Program(program) => vec![program],
            Content::Archive(programs) => programs.to_vec(),
        }
    }
}

impl Component {
    /// All that a node of this version needs.
    pub fn of_node(version: Version) -> [Component; 4] {
        [Component::Kubernetes(version), Component::Containerd, Component::Runc, Component::NetworkPlugins]
    }

    /// [`Component::of_node`] for a version as a test cluster takes it: `1.36`, `1.36.1` or nothing.
    pub fn of_request(version: &str) -> Result<[Component; 4]> {
        Ok(Component::of_node(Version::resolve_for_tests(version)?))
    }

    /// kubectl in any release.
    pub fn kubectl(version: &str) -> Result<Component> {
        Version::parse(version).map(Component::Kubectl).context("kubectl needs a full version, such as v1.36.1")
    }

    pub fn programs(self) -> Vec<&'static str> {
        self.artifacts().iter().flat_map(Artifact::programs).collect()
    }

    /// Name of its folder in the cache.
    pub(super) fn folder_name(self) -> String {
        format!("{}-{}", self.to_string().replace(' ', "-").to_lowercase(), go_architecture())
    }

    pub(super) fn artifacts(self) -> Vec<Artifact> {
        let architecture = go_architecture();
        let release = |repository: &str, version: &str| format!("github.com/{repository}/releases/download/v{version}");
        let kubernetes = |version: Version, program: &'static str| {
            let path = format!("dl.k8s.io/release/v{version}/bin/linux/{architecture}/{program}");
            Artifact::new(path, "sha256", Content::Program(program))
        };

        match self {
            Component::Kubernetes(version) => {
                let dns = release("coredns/coredns", COREDNS);
                let dns = format!("{dns}/coredns_{COREDNS}_linux_{architecture}.tgz");
                let tools = release("kubernetes-sigs/cri-tools", CRICTL);
                let crictl = format!("{tools}/crictl-v{CRICTL}-linux-{architecture}.tar.gz");
                vec![
                    kubernetes(version, "kubelet"),
                    kubernetes(version, "kube-proxy"),
                    Artifact::new(dns, "sha256", Content::Archive(&["coredns"])),
                    Artifact::new(crictl, "sha256", Content::Archive(&["crictl"])),
                ]
            }
            Component::Containerd => {
                // The other archive needs a recent glibc.
                let folder = release("containerd/containerd", CONTAINERD);
                let path = format!("{folder}/containerd-static-{CONTAINERD}-linux-{architecture}.tar.gz");
                let content = Content::Archive(&["containerd", "containerd-shim-runc-v2", "ctr"]);
                vec![Artifact::new(path, "sha256sum", content)]
            }
            Component::Runc => {
                let folder = release("opencontainers/runc", RUNC);
                let path = format!("{folder}/runc.{architecture}");
                vec![Artifact {
                    path,
                    checksums: format!("{folder}/runc.sha256sum"),
                    content: Content::Program("runc"),
                }]
            }
            Component::NetworkPlugins => {
                let folder = release("containernetworking/plugins", NETWORK_PLUGINS);
                let path = format!("{folder}/cni-plugins-linux-{architecture}-v{NETWORK_PLUGINS}.tgz");
                let content = Content::Archive(&["bridge", "host-local", "loopback", "portmap", "ptp"]);
                vec![Artifact::new(path, "sha256", content)]
            }
            Component::Kubectl(version) => vec![kubernetes(version, "kubectl")],
        }
    }
}

impl fmt::Display for Component {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Component::Kubernetes(version) => write!(formatter, "Kubernetes {version}"),
            Component::Containerd => write!(formatter, "containerd {CONTAINERD}"),
            Component::Runc => write!(formatter, "runc {RUNC}"),
            Component::NetworkPlugins => write!(formatter, "CNI plugins {NETWORK_PLUGINS}"),
            Component::Kubectl(version) => write!(formatter, "kubectl {version}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_node::dns;

    #[test]
    fn coredns_has_the_version_of_the_image_that_it_becomes() {
        assert!(dns::manifests(dns::DEFAULT_ADDRESS).contains(&format!("/coredns:v{}\n", super::COREDNS)));
    }
}
