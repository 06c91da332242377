//! The manifests of a machine in each [`Layout`]. All are derived from the present ones, without any I/O.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::etcd_flags;
use super::protocol::{Layout, Member, Program};
use super::static_pod::{StaticPod, minor_of};

pub const ETCD: &str = "etcd";
pub const API_SERVER: &str = "kube-apiserver";
pub const CONTROLLER_MANAGER: &str = "kube-controller-manager";
pub const SCHEDULER: &str = "kube-scheduler";
pub const KUBERNETES: [&str; 3] = [API_SERVER, CONTROLLER_MANAGER, SCHEDULER];
/// The pod of Kelson's member while etcd needs its own pod and ports.
pub const MEMBER: &str = "kelson-store";
/// The pod that runs the tool of etcd's image once.
pub const RESTORE: &str = "kelson-restore";

/// The ports of [`MEMBER`]. In the pod of etcd, the store listens on both peer ports, so that its peer URL can change
/// while it runs.
pub const CLIENT_PORT: u16 = 2479;
pub const PEER_PORT: u16 = 2480;
pub const METRICS_PORT: u16 = 2481;
/// The data directory of [`MEMBER`] is inside of etcd's, which is often a disk of its own. Release 0.3.0 also uses it
/// in the pod of etcd.
pub const DATA_FOLDER: &str = kelson_store::SharedDirectory::SUBFOLDER;
/// Flags that a relay cannot apply. [`MEMBER`] accepts them only if etcd has them on its command line.
pub const TLS_FLAGS: [&str; 3] = ["cipher-suites", "tls-max-version", "tls-min-version"];

#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    pub pod: StaticPod,
    /// Whether it is in the kubelet's folder.
    pub is_active: bool,
}

/// By the names of the pods. Only [`MEMBER`] can be absent.
pub type Manifests = BTreeMap<&'static str, Manifest>;

/// The side to which the member beside etcd moves the data.
#[derive(Clone, Copy, PartialEq)]
pub enum Direction {
    FromEtcd,
    ToEtcd,
}

/// Derives the pods of one machine.
pub struct Planner<'a> {
    pub present: &'a Manifests,
    pub program: &'a Program,
    pub members: &'a [Member],
}

impl Planner<'_> {
    pub fn arrange(&self, layout: Layout) -> Result<Manifests> {
        let mut manifests = self.present.clone();
        for name in KUBERNETES {
            let mut pod = self.original(name)?;
            if matches!(layout, Layout::Relayed | Layout::Leaving) {
                pod.mark_interim()?;
                if name == API_SERVER {
                    set_port(&mut pod, "etcd-servers", CLIENT_PORT)?;
                }
            }
            if matches!(layout, Layout::Relayed | Layout::Adopted) {
                if pod.flag("emulated-version").is_none() {
                    let version = format!("1.{}", pod.image_minor()?);
                    pod.set_flag("emulated-version", &version)?;
                }
                if name == API_SERVER {
                    let release = pod.image_release()?;
                    pod.set_flag("adopted-version", &release)?;
                }
                pod.run_kelson(self.program, name)?;
            }
            manifests.insert(name, Manifest { pod, is_active: true });
        }

        match layout {
            Layout::Original | Layout::Relayed => {}
            Layout::Adopted => {
                let mut pod = self.store()?;
                pod.run_kelson(self.program, ETCD)?;
                manifests.insert(ETCD, Manifest { pod, is_active: true });
                manifests.remove(MEMBER);
            }
            Layout::Leaving => {
                manifests.insert(ETCD, Manifest { pod: self.original(ETCD)?, is_active: false });
                manifests.insert(MEMBER, Manifest { pod: self.member(Direction::ToEtcd)?, is_active: true });
            }
        }
        Ok(manifests)
    }

    /// Refuses the edits that the original would lose at the cost of data.
    pub fn original(&self, name: &str) -> Result<StaticPod> {
        let present = &self.present[name].pod;
        let original = present.original()?;
        if !present.runs_kelson() {
            return Ok(original);
        }

        if name == ETCD {
            let expected = data_dir(&original)?;
            let is_unmoved = [Some(expected.as_str()), original.flag("data-dir")].contains(&present.flag("data-dir"));
            ensure!(is_unmoved, "the store's --data-dir was changed: move its data to {expected}, and name that again");
        } else if let Some(emulated) = present.flag("emulated-version").and_then(minor_of) {
            let is_served = emulated <= original.image_minor()?;
            ensure!(is_served, "{name} serves Kubernetes 1.{emulated}: name an image of that version in its manifest");
        }
        Ok(original)
    }

    /// The pod of etcd with the flags for Kelson's store.
    fn store(&self) -> Result<StaticPod> {
        let mut pod = self.original(ETCD)?;
        etcd_flags::translate(&mut pod)?;

        // The data directory and the advertised URL stay, because etcd's runbooks and kubeadm rely on them.
        let own = pod.required_flag("listen-peer-urls")?.to_owned();
        set_port(&mut pod, "listen-peer-urls", PEER_PORT)?;
        let both = format!("{own},{}", pod.required_flag("listen-peer-urls")?);
        pod.set_flag("listen-peer-urls", &both)?;
        let peers: Vec<_> = self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        pod.set_flag("initial-cluster", &peers.join(","))?;
        // A member that has lost its data must not found an empty cluster.
        pod.set_flag("initial-cluster-state", "existing")?;
        Ok(pod)
    }

    /// The pod [`MEMBER`].
    pub fn member(&self, direction: Direction) -> Result<StaticPod> {
        let mut store = self.store()?;
        let etcd = self.original(ETCD)?;
        let own = member_of(&etcd)?;
        store.set_flag("data-dir", &data_dir(&etcd)?)?;
        store.set_flag("listen-peer-urls", etcd.required_flag("listen-peer-urls")?)?;
        for flag in ["listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster"] {
            set_port(&mut store, flag, PEER_PORT)?;
        }
        set_port(&mut store, "listen-client-urls", CLIENT_PORT)?;
        set_port(&mut store, "advertise-client-urls", CLIENT_PORT)?;
        if store.flag("listen-metrics-urls").is_some() {
            set_port(&mut store, "listen-metrics-urls", METRICS_PORT)?;
        }

        let others = self.members.iter().filter(|member| member.name != own.name);
        let urls: Vec<&str> = std::iter::once(&own).chain(others).map(|member| member.client_url.as_str()).collect();
        let mut command = vec!["kelson".to_owned(), "migrate".to_owned()];
        match direction {
            Direction::FromEtcd => command.extend(["--follow".to_owned(), format!("--from={}", urls.join(","))]),
            Direction::ToEtcd => command.push(format!("--to={}", urls.join(","))),
        }
        // kubeadm's certificate for peers is also one for clients.
        for (option, flag) in [("cacert", "trusted-ca-file"), ("cert", "peer-cert-file"), ("key", "peer-key-file")] {
            command.push(format!("--{option}={}", store.required_flag(flag)?));
        }
        command.push("--".into());
        command.extend(store.command().into_iter().skip(1));

        let mut pod = store.companion(MEMBER);
        pod.set_command(command);
        pod.run_kelson(self.program, "kelson")?;
        // The cut-over must see which processes are connected to etcd.
        pod.pod_mut().spec_mut().set_host_pid(direction == Direction::FromEtcd);
        Ok(pod)
    }
}

fn data_dir(etcd: &StaticPod) -> Result<String> {
    Ok(format!("{}/{DATA_FOLDER}", etcd.required_flag("data-dir")?.trim_end_matches('/')))
}

pub fn member_of(etcd: &StaticPod) -> Result<Member> {
    let only_url = |flag: &str| {
        let url = etcd.required_flag(flag)?;
        ensure!(url.starts_with("https://") && !url.contains(','), "--{flag} of etcd must be one https:// URL");
        Ok(url.to_owned())
    };
    Ok(Member {
        name: etcd.required_flag("name")?.into(),
        client_url: only_url("advertise-client-urls")?,
        peer_url: only_url("initial-advertise-peer-urls")?,
    })
}

/// The host of a URL, without the brackets of an IPv6 address, and its port.
pub fn host_and_port(url: &str) -> Result<(&str, u16)> {
    let parts = url.split_once("://").and_then(|(_, address)| address.trim_end_matches('/').rsplit_once(':'));
    let parsed = parts.and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    parsed.with_context(|| format!("{url} is not a URL with a host and a port"))
}

pub fn with_port(url: &str, port: u16) -> Result<String> {
    host_and_port(url)?;
    Ok(format!("{}:{port}", url.rsplit_once(':').unwrap_or_default().0))
}

fn set_port(pod: &mut StaticPod, flag: &str, port: u16) -> Result<()> {
    let urls: Vec<String> =
        pod.required_flag(flag)?.split(',').map(|url| with_port(url, port)).collect::<Result<_>>()?;
    pod.set_flag(flag, &urls.join(","))
}
