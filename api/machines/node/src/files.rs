//! Configuration files for unmodified kubelet, containerd and kube-proxy. Those in JSON are valid YAML, too.

use std::fs::{DirBuilder, File, TryLockError};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use kelson_common::cidr::{self, IpNet};
use kelson_common::file::replace_private;
use serde_json::{Map, Value, json};

use crate::features::{NodeFeatures, PodNetwork};
use crate::image::PAUSE;
use crate::lifecycle::places::Places;
use crate::machine::NodeMachine;
use crate::network::addresses::IpFamily;

/// Bridge to which the pods of this machine are connected.
pub const BRIDGE: &str = "kelson0";
/// Name of the pod network in the configuration of the network plugins.
pub const NETWORK: &str = "kelson";
/// What containerd makes of the network's template, and the gap in the template.
const NETWORK_FILE: &str = "network/10-containerd-net.conflist";
const RANGES: &str =
    "[{{range $at, $range := .PodCIDRRanges}}{{if $at}}, {{end}}[{\"subnet\": \"{{$range}}\"}]{{end}}]";
const PROXY_TOKEN: &str = "kube-proxy.token";

/// Makes containerd write a pulled image to the disk before it records it. A power cut would leave empty files in it.
pub const DURABLE_IMAGES: &str = "
[plugins.'io.containerd.cri.v1.images']
image_pull_with_sync_fs = true
use_local_image_pull = true
";

/// Replaces a file by one that its owner alone can read. An equal one stays, also on a full disk.
pub(crate) fn replace(file: &Path, text: &str) -> Result<()> {
    if std::fs::read(file).is_ok_and(|present| present == text.as_bytes()) {
        return Ok(());
    }
    replace_private(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Paths in the node's folder.
#[derive(Clone, Debug)]
pub struct NodeLayout {
    pub folder: PathBuf,
}

impl NodeLayout {
    fn text(&self, path: &str) -> String {
        self.folder.join(path).display().to_string()
    }

    /// Whether the folder has the files of a node, also of one that has never started its programs.
    pub fn has_files(&self) -> bool {
        self.has_node() || [PROXY_TOKEN, crate::password::FILE].iter().any(|name| self.config(name).exists())
    }

    /// Socket of containerd.
    pub(crate) fn socket(&self) -> String {
        self.text("run/containerd.sock")
    }

    /// A configuration file.
    pub(crate) fn config(&self, name: &str) -> PathBuf {
        self.folder.join("config").join(name)
    }

    /// The file with the endpoint of another runtime than the node's own containerd.
    pub(crate) fn runtime_record(&self) -> PathBuf {
        self.config("runtime-endpoint")
    }

    /// Whether a node has run in the folder.
    pub(crate) fn has_node(&self) -> bool {
        self.config("containerd.toml").exists() || self.runtime_record().exists()
    }

    /// Credentials that the kubelet got for its certificate request.
    pub(crate) fn kubelet_credentials(&self) -> PathBuf {
        self.config("kubelet.kubeconfig")
    }

    /// The token of kube-proxy and of the node's agents.
    pub(crate) fn proxy_token(&self) -> PathBuf {
        self.config(PROXY_TOKEN)
    }

    /// The kubeconfig with that token. It is written before the kubelet starts.
    pub fn proxy_kubeconfig(&self) -> PathBuf {
        self.config("kube-proxy.kubeconfig")
    }

    /// Chooses the password with which the node claims its name, so that another disk can take the node over.
    ///
    /// # Errors
    /// The folder cannot be written to.
    pub fn set_password(&self, password: &str) -> Result<()> {
        self.create()?;
        self.write(crate::password::FILE, password)
    }

    /// The default folder of local volumes.
    pub(crate) fn volumes(&self) -> PathBuf {
        self.folder.join("volumes")
    }

    /// Has an empty file for each local volume whose folder this node has seen.
    pub(crate) fn volume_records(&self) -> PathBuf {
        self.config("volumes")
    }

    /// Creates the folders, for their owner alone.
    pub(crate) fn create(&self) -> Result<()> {
        for folder in ["config/certificates", "log"].map(|folder| self.folder.join(folder)) {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
            created.with_context(|| format!("cannot use {}", folder.display()))?;
        }
        Ok(())
    }

    /// Keeps other processes out of the folder until the result is dropped.
    pub(crate) fn lock(&self) -> Result<File> {
        let shown = self.folder.display();
        let folder = File::open(&self.folder).with_context(|| format!("cannot use {shown}"))?;
        if let Err(TryLockError::WouldBlock) = folder.try_lock() {
            bail!("the node in {shown} still runs; stop its process or its systemd unit first");
        }
        Ok(folder)
    }

    /// Replaces a configuration file by one that its owner alone can read. An equal one stays, also on a full disk.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        replace(&self.config(name), text)
    }

    pub(crate) fn write_proxy_token(&self, token: &str) -> Result<()> {
        self.write(PROXY_TOKEN, token)
    }

    /// Log of a program.
    pub(crate) fn log(&self, program: &str) -> PathBuf {
        self.folder.join("log").join(format!("{program}.log"))
    }
}

/// Settings that the user chooses.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// Address of the cluster's DNS Service.
    pub cluster_dns: Ipv4Addr,
    /// `key=value`.
    pub labels: Vec<String>,
    /// `key=value:effect`.
    pub taints: Vec<Taint>,
    /// Whether the kubelet evicts pods and deletes unused images when the disk is nearly full.
    pub frees_disk: bool,
    /// Fields that replace those of the kubelet's configuration, such as `maxPods`.
    pub kubelet: Map<String, Value>,
    /// In a cluster of `kelson server`, the servers choose them.
    pub features: NodeFeatures,
    /// Absolute path of the folder for local volumes; `None` for one in the node's folder.
    pub volume_dir: Option<PathBuf>,
    /// An address outside of a NAT that leads to this machine.
    pub external_address: Option<Ipv4Addr>,
    pub vxlan_port: u16,
    /// The loopback port at which the node's programs reach the servers of `kelson server`.
    pub balancer_port: u16,
}

impl NodeSettings {
    /// Linux's default for VXLAN.
    pub const VXLAN_PORT: u16 = 8472;
    pub const BALANCER_PORT: u16 = 6444;

    /// The settings of a node without labels and taints.
    pub fn new(cluster_dns: Ipv4Addr) -> NodeSettings {
        NodeSettings {
            cluster_dns,
            labels: Vec::new(),
            taints: Vec::new(),
            frees_disk: true,
            kubelet: Map::new(),
            features: NodeFeatures::default(),
            volume_dir: None,
            external_address: None,
            vxlan_port: Self::VXLAN_PORT,
            balancer_port: Self::BALANCER_PORT,
        }
    }

    /// Sets the address of the DNS Service in either family. `clusterDNS` in [`NodeSettings::kubelet`] has priority.
    pub fn set_cluster_dns(&mut self, address: IpAddr) {
        match address {
            IpAddr::V4(address) => self.cluster_dns = address,
            IpAddr::V6(_) => {
                self.kubelet.entry("clusterDNS").or_insert(json!([address]));
            }
        }
    }
}

/// A taint that the node registers with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taint {
    pub key: String,
    pub value: String,
    pub effect: String,
}

impl std::str::FromStr for Taint {
    type Err = String;

    fn from_str(text: &str) -> Result<Taint, String> {
        let (pair, effect) = text.rsplit_once(':').ok_or("is not KEY=VALUE:EFFECT")?;
        if !["NoSchedule", "PreferNoSchedule", "NoExecute"].contains(&effect) {
            return Err(format!("{effect:?} is not NoSchedule, PreferNoSchedule or NoExecute"));
        }
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Ok(Taint { key: key.into(), value: value.into(), effect: effect.into() })
    }
}

/// The kubelet's configuration.
pub fn kubelet(layout: &NodeLayout, machine: &NodeMachine, settings: &NodeSettings) -> Value {
    let taints = settings.taints.iter();
    let taints: Vec<Value> =
        taints.map(|taint| json!({"key": taint.key, "value": taint.value, "effect": taint.effect})).collect();
    let mut config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {
            "anonymous": {"enabled": false},
            "webhook": {"enabled": true},
            "x509": {"clientCAFile": layout.text("config/ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "cgroupDriver": machine.cgroup_driver(),
        "clusterDNS": [settings.cluster_dns],
        "clusterDomain": "cluster.local",
        "containerRuntimeEndpoint": format!("unix://{}", layout.socket()),
        "failCgroupV1": false,
        "failSwapOn": false,
        "podLogsDir": Places::of(&layout.folder).pod_logs.path().display().to_string(),
        "registerWithTaints": taints,
        "rotateCertificates": true,
        "serverTLSBootstrap": true,
    });
    if !settings.frees_disk {
        config["imageGCHighThresholdPercent"] = json!(100);
        // These replace all defaults. That of the memory stays.
        config["evictionHard"] = json!({
            "imagefs.available": "0%",
            "memory.available": "100Mi",
            "nodefs.available": "0%",
            "nodefs.inodesFree": "0%",
        });
    }
    for (field, value) in &settings.kubelet {
        config[field] = value.clone();
    }
    config
}

/// kube-proxy's configuration.
pub fn kube_proxy(layout: &NodeLayout, machine: &NodeMachine, network: PodNetwork) -> Value {
    json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": layout.text("config/kube-proxy.kubeconfig")},
        "mode": "iptables",
        // It selects the primary family until the Node has addresses, and that of the health port.
        "bindAddress": IpFamily::of(machine.address).unspecified(),
        "hostnameOverride": machine.name,
        "detectLocalMode": if network == PodNetwork::External { "NodeCIDR" } else { "BridgeInterface" },
        "detectLocal": {"bridgeInterface": BRIDGE},
        // Zeros leave the system's settings as they are.
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    })
}

/// Where containerd keeps images and containers.
pub(crate) fn containerd_root(layout: &NodeLayout, is_standard: bool) -> PathBuf {
    if is_standard { "/var/lib/containerd".into() } else { layout.folder.join("containerd") }
}

/// containerd's configuration (TOML), for a socket of its own. Its folders are the node's own unless `is_standard`.
pub fn containerd(
    layout: &NodeLayout,
    machine: &NodeMachine,
    network_plugins: &Path,
    network: PodNetwork,
    is_standard: bool,
) -> String {
    // Strings of JSON are strings of TOML.
    let quoted = |text: &str| Value::from(text).to_string();
    let path = |path: &str| quoted(&layout.text(path));
    let mut plugins = quoted(&network_plugins.display().to_string());
    let mut network_folder = path("config/network");
    let mut template = path("config/network.template");
    if network == PodNetwork::External {
        // Where network plugins install themselves.
        (network_folder, template) = (quoted("/etc/cni/net.d"), quoted(""));
    }
    if (is_standard || network == PodNetwork::External) && network_plugins != Path::new("/opt/cni/bin") {
        plugins.insert_str(0, "\"/opt/cni/bin\", ");
    }

    let root = containerd_root(layout, is_standard);
    let state = match is_standard {
        true => PathBuf::from("/run/containerd"),
        false => Places::of(&layout.folder).run.path().join("containerd"),
    };
    let handlers: &[&str] = if is_standard { &["runc", "test-handler"] } else { &["runc"] };
    let runtimes: String = handlers.iter().map(|handler| runc_handler(handler, machine.has_systemd)).collect();
    format!(
        "version = 3
root = {root}
state = {state}

[grpc]
address = {socket}

[plugins.'io.containerd.cri.v1.images'.pinned_images]
sandbox = {pause}

[plugins.'io.containerd.cri.v1.images'.registry]
config_path = '/etc/containerd/certs.d'

[plugins.'io.containerd.cri.v1.runtime']
restrict_oom_score_adj = {restrict_oom_score}
netns_mounts_under_state_dir = {has_own_namespaces}

[plugins.'io.containerd.cri.v1.runtime'.cni]
bin_dirs = [{plugins}]
conf_dir = {network_folder}
conf_template = {template}
use_internal_loopback = true
{runtimes}",
        root = quoted(&root.display().to_string()),
        state = quoted(&state.display().to_string()),
        socket = quoted(&layout.socket()),
        pause = quoted(PAUSE),
        restrict_oom_score = !machine.can_lower_oom_score,
        has_own_namespaces = !is_standard,
    )
}

/// The tables of a runtime handler that runs runc.
fn runc_handler(name: &str, has_systemd: bool) -> String {
    let table = format!("plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.{name}");
    format!("\n[{table}]\nruntime_type = 'io.containerd.runc.v2'\n\n[{table}.options]\nSystemdCgroup = {has_systemd}\n")
}

/// Template of the pod network. containerd fills in the address range when the kubelet has learned it from the Node.
/// `mtu` is in bytes; `None` for that of Ethernet.
pub fn network(layout: &NodeLayout, mtu: Option<u64>, families: &[IpFamily]) -> String {
    let routes = Value::from_iter(families.iter().map(|family| json!({"dst": family.choose("0.0.0.0/0", "::/0")})));
    let ranges = "RANGES";
    let config = json!({
        "cniVersion": "1.0.0",
        "name": NETWORK,
        "plugins": [
            {
                "type": "bridge",
                "bridge": BRIDGE,
                "mtu": mtu.unwrap_or(1500),
                "isGateway": true,
                // A Node that is created anew can get another range.
                "forceAddress": true,
                "ipMasq": true,
                "hairpinMode": true,
                "ipam": {
                    "type": "host-local",
                    "dataDir": layout.text("addresses"),
                    "ranges": ranges,
                    "routes": routes,
                },
            },
            {"type": "portmap", "capabilities": {"portMappings": true}},
        ],
    });
    config.to_string().replace(&format!("{ranges:?}"), RANGES)
}

/// Fills in the template again where containerd has done so before, with `ranges` or else those of that time.
/// Without the file a node that starts again would not be Ready, and its pods would leave their Services.
///
/// # Errors
/// A file cannot be read or written.
pub fn refresh_network(layout: &NodeLayout, ranges: &[IpNet]) -> Result<()> {
    let file = layout.config(NETWORK_FILE);
    let config: Value =
        std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
    let subnet = |at| cidr::parse(config.pointer(&format!("/plugins/0/ipam/ranges/{at}/0/subnet"))?.as_str()?);
    let present: Vec<IpNet> = (0..IpFamily::BOTH.len()).map_while(subnet).collect();
    if present.is_empty() {
        if ranges.is_empty() {
            // containerd does not run yet, and makes the file only if there is none.
            let _ = std::fs::remove_file(file);
        }
        return Ok(());
    }
    if !ranges.is_empty() && present.starts_with(ranges) {
        return Ok(());
    }
    let ranges = if ranges.is_empty() { &present } else { ranges };
    layout.write(NETWORK_FILE, &filled_network(layout, ranges)?)
}

/// The template of the pod network with the node's ranges.
pub fn filled_network(layout: &NodeLayout, ranges: &[IpNet]) -> Result<String> {
    let ranges = Value::from_iter(ranges.iter().map(|range| json!([{"subnet": range.to_string()}]))).to_string();
    Ok(std::fs::read_to_string(layout.config("network.template"))?.replace(RANGES, &ranges))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> NodeMachine {
        let address = Ipv4Addr::new(192, 0, 2, 1).into();
        NodeMachine {
            name: "worker".into(),
            address,
            further: Default::default(),
            has_systemd: false,
            can_lower_oom_score: false,
        }
    }

    #[test]
    fn the_kubelet_keeps_pods_out_of_reserved_memory_by_its_default() {
        let settings = NodeSettings::new(Ipv4Addr::LOCALHOST);
        let config = kubelet(&NodeLayout { folder: "/node".into() }, &machine(), &settings);
        assert_eq!(config.get("enforceNodeAllocatable"), None);
    }

    #[test]
    fn the_network_is_a_template_with_one_gap() {
        let text = network(&NodeLayout { folder: "/node".into() }, None, &[IpFamily::V4]);
        let filled = text.split_once("[{{").zip(text.rsplit_once("{{end}}]")).map(|((before, _), (_, after))| {
            serde_json::from_str::<Value>(&format!("{before}[[{{\"subnet\": \"10.112.0.0/24\"}}]]{after}")).unwrap()
        });
        assert_eq!(filled.unwrap()["plugins"][0]["ipam"]["ranges"][0][0]["subnet"], "10.112.0.0/24");
    }

    #[test]
    fn the_network_keeps_its_range_through_a_start_until_the_node_has_another() {
        let folder = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: folder.path().into() };
        std::fs::create_dir_all(layout.config("network")).unwrap();
        layout.write("network.template", &network(&layout, Some(1450), &[IpFamily::V4])).unwrap();
        layout
            .write(
                NETWORK_FILE,
                &network(&layout, None, &[IpFamily::V4]).replace(RANGES, r#"[[{"subnet": "10.1.0.0/24"}]]"#),
            )
            .unwrap();
        for (range, expected) in [(None, "10.1.0.0/24"), (cidr::parse("10.2.0.0/24"), "10.2.0.0/24")] {
            refresh_network(&layout, range.as_slice()).unwrap();
            let config: Value = serde_json::from_slice(&std::fs::read(layout.config(NETWORK_FILE)).unwrap()).unwrap();
            assert_eq!(config["plugins"][0]["ipam"]["ranges"][0][0]["subnet"], expected);
            assert_eq!(config["plugins"][0]["mtu"], 1450);
        }

        refresh_network(&layout, &crate::addresses::ranges("10.2.0.0/24,fd00:1::/64")).unwrap();
        refresh_network(&layout, &[]).unwrap();
        assert!(std::fs::read_to_string(layout.config(NETWORK_FILE)).unwrap().contains("fd00:1::/64"));
    }

    #[test]
    fn unusual_paths_stay_quoted() {
        let text = containerd(
            &NodeLayout { folder: "/a \"b\"".into() },
            &machine(),
            Path::new("/usr/lib/cni"),
            PodNetwork::Routes,
            false,
        );
        assert!(text.contains("\nroot = \"/a \\\"b\\\"/containerd\"\n"), "{text}");
        assert!(text.contains("\nrestrict_oom_score_adj = true\n"), "{text}");
    }

    #[test]
    fn taints_are_checked() {
        let taint = Taint { key: "gpu".into(), value: "yes".into(), effect: "NoSchedule".into() };
        assert_eq!("gpu=yes:NoSchedule".parse(), Ok(taint));
        assert_eq!("gpu:NoExecute".parse::<Taint>().map(|taint| taint.value), Ok(String::new()));
        assert!("gpu=yes".parse::<Taint>().is_err() && "gpu=yes:Never".parse::<Taint>().is_err());
        let taints = vec!["gpu:NoExecute".parse().unwrap()];
        let cluster_dns = Ipv4Addr::new(10, 96, 0, 10);
        let mut settings = NodeSettings { taints, ..NodeSettings::new(cluster_dns) };
        settings.kubelet.insert("maxPods".into(), 30.into());
        let config = kubelet(&NodeLayout { folder: "/node".into() }, &machine(), &settings);
        assert_eq!(config["registerWithTaints"][0]["effect"], "NoExecute");
        assert_eq!(config["containerRuntimeEndpoint"], "unix:///node/run/containerd.sock");
        assert_eq!(config["maxPods"], 30);
        assert_eq!(config.get("evictionHard"), None);
        settings.frees_disk = false;
        let config = kubelet(&NodeLayout { folder: "/node".into() }, &machine(), &settings);
        assert_eq!(config["evictionHard"]["nodefs.available"], "0%");
    }
}
