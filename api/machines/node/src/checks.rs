//! Whether this machine can be a node. The checks change nothing: they try the kernel in namespaces of their own.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::process::CommandExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::features::{NodeFeatures, PodNetwork};
use crate::files::NodeLayout;
use crate::programs::{NETWORK_PLUGINS, NodePrograms};
use crate::runtime::cri::RuntimeEndpoint;
use crate::runtime::external::{self, NETWORK_FOLDER, NETWORK_NAME};

/// Free bytes below which no container starts, and below which few images fit.
const LEAST_DISK: u64 = 64 << 20;
const LITTLE_DISK: u64 = 2 << 30;
/// The kubelet's default for `imagefs.available`, in percent.
const EVICTION_PERCENT: u64 = 15;
const KUBELET_PORTS: [u16; 2] = [10_248, 10_250];
const PROXY_PORTS: [u16; 2] = [10_249, 10_256];

/// The result of one check.
#[derive(Clone, Debug)]
pub struct Finding {
    pub subject: String,
    /// `None` if all is well.
    pub fault: Option<Fault>,
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub problem: String,
    pub remedy: String,
    /// Whether a node cannot run with it.
    pub is_fatal: bool,
}

impl Finding {
    fn new(subject: &str, result: Result<(), String>, remedy: &str) -> Finding {
        let fault = result.err().map(|problem| Fault { problem, remedy: remedy.into(), is_fatal: true });
        Finding { subject: subject.into(), fault }
    }

    fn fatal_if(mut self, is_fatal: bool) -> Finding {
        self.fault.iter_mut().for_each(|fault| fault.is_fatal = is_fatal);
        self
    }
}

/// All checks for a node in `folder`. Blocks for a fraction of a second.
pub fn machine(program_dirs: &[PathBuf], folder: &Path, features: &NodeFeatures) -> Vec<Finding> {
    machine_with(program_dirs, folder, features, None)
}

/// [`machine`] for a node that is to use the runtime at `endpoint`.
pub fn machine_with(
    program_dirs: &[PathBuf],
    folder: &Path,
    features: &NodeFeatures,
    endpoint: Option<RuntimeEndpoint>,
) -> Vec<Finding> {
    let is_root = rustix::process::geteuid().is_root();
    let programs = NodePrograms::for_node(program_dirs, folder, endpoint);
    let found = programs.as_ref().map(drop).map_err(ToString::to_string);
    // The PATH of sudo often lacks this program.
    let own = std::env::current_exe().unwrap_or_else(|_| "kelson".into());
    let with_sudo = format!("use sudo {}", kelson_common::shell_words::quote_path(&own));
    let mut findings = vec![
        Finding::new("root", holds(is_root, "only root can run containers"), &with_sudo),
        Finding::new("programs", found, "install them, or name their folder with --program-dir"),
    ];
    if let (true, Ok(programs)) = (is_root, programs) {
        findings.extend(basics(&programs, folder));
        // A node that has run reports DiskPressure by its own thresholds.
        let disk = file_system(folder).filter(|_| !has_node(folder));
        findings.extend(disk.map(|disk| eviction(disk.f_bavail, disk.f_blocks)));
        findings.extend(of_runtime(&programs, folder));
        findings.extend(of_features(&programs, folder, features));
    }
    findings
}

/// Logs the faults that a node can run with.
///
/// # Errors
/// All other faults, each with its remedy.
pub(crate) fn require(findings: Vec<Finding>) -> Result<()> {
    let mut fatal = String::new();
    for Finding { subject, fault } in findings {
        match fault {
            Some(Fault { problem, remedy, is_fatal: true }) => fatal += &format!("\n  {subject}: {problem}; {remedy}"),
            Some(Fault { problem, remedy, .. }) => tracing::warn!("{subject}: {problem}; {remedy}"),
            None => {}
        }
    }
    ensure!(fatal.is_empty(), "this machine cannot be a node:{fatal}");
    Ok(())
}

/// What every node needs.
pub(crate) fn basics(programs: &NodePrograms, folder: &Path) -> Vec<Finding> {
    let tried = |program: &str, arguments: &str| isolated(programs, program, arguments, "");
    let has_line = |file: &str, word: &str| {
        std::fs::read_to_string(file).is_ok_and(|text| text.split_whitespace().any(|found| found == word))
    };
    let has_overlay = has_line("/proc/filesystems", "overlay") || can_load("overlay");
    let has_groups = ["memory", "pids"].iter().all(|controller| {
        has_line("/sys/fs/cgroup/cgroup.controllers", controller)
            || Path::new("/sys/fs/cgroup").join(controller).is_dir()
    });
    let mut findings = vec![
        Finding::new("veth", tried("ip", "link add name k0 type veth peer name k1"), &module("veth", "VETH")),
        Finding::new("NAT", tried("iptables", "-w -t nat -A POSTROUTING -j MASQUERADE"), &module("nf_nat", "NF_NAT")),
        Finding::new("overlayfs", holds(has_overlay, "the kernel lacks it"), &module("overlay", "OVERLAY_FS"))
            .fatal_if(programs.endpoint.is_none()),
        Finding::new(
            "control groups",
            holds(has_groups, "the controllers memory and pids are not both in /sys/fs/cgroup"),
            "add `cgroup_enable=memory cgroup_memory=1` to the kernel's command line, and restart the machine",
        ),
        disk(folder),
    ];
    findings.extend(ports(folder, KUBELET_PORTS));
    findings
}

/// A kubelet with the address of another machine becomes Ready without any address, and its pods reach no other node.
pub(crate) fn address(address: IpAddr) -> Finding {
    let bound = UdpSocket::bind((address, 0));
    let is_foreign = bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable);
    let remedy = "choose one of `ip address` with --node-ip, or on a server with --advertise-address";
    Finding::new("address", holds(!is_foreign, &format!("{address} is not an address of this machine")), remedy)
}

/// What a node of a cluster with IPv6 needs.
pub(crate) fn ipv6_nat(programs: &NodePrograms) -> Finding {
    let tried = isolated(programs, "ip6tables", "-w -t nat -A POSTROUTING -j MASQUERADE", "");
    Finding::new("NAT for IPv6", tried, &module("ip6table_nat", "IP6_NF_NAT"))
}

/// What the parts need that can be switched off.
pub(crate) fn of_features(programs: &NodePrograms, folder: &Path, features: &NodeFeatures) -> Vec<Finding> {
    let tried = |program: &str, arguments: &str| isolated(programs, program, arguments, "");
    let has_vxlan = features.network == PodNetwork::Vxlan;
    let mut findings = Vec::new();
    if features.network != PodNetwork::External {
        findings.push(Finding::new("bridge", tried("ip", "link add name k0 type bridge"), &module("bridge", "BRIDGE")));
        let is_there = Path::new("/proc/sys/net/bridge").exists() || can_load("br_netfilter");
        let filtered = holds(is_there, "the kernel cannot apply rules to packets between the pods of one node");
        let remedy = module("br_netfilter", "BRIDGE_NETFILTER");
        findings.push(Finding::new("bridge filter", filtered, &remedy).fatal_if(features.network_policy));
        if programs.endpoint.is_some() {
            findings.extend(runtime_network(programs, folder));
        }
    }
    if has_vxlan {
        let remedy = format!("{}; servers with `--disable vxlan` do without", module("vxlan", "VXLAN"));
        findings.push(Finding::new("VXLAN", tried("ip", "link add name k0 type vxlan id 1 dstport 8472"), &remedy));
        findings.push(Finding::new("program bridge", tried("bridge", "fdb show"), "install the package iproute2"));
    }
    if has_vxlan || features.network_policy {
        let table =
            "table inet t {\n chain c {\n type filter hook forward priority 0;\n ct state related accept\n }\n}\n";
        let remedy = format!("install the package nftables, and {}", module("nf_tables", "NF_TABLES_INET"));
        findings.push(Finding::new("nftables", isolated(programs, "nft", "-f -", table), &remedy));
    }
    if features.proxy {
        findings.extend(ports(folder, PROXY_PORTS));
    }
    findings
}

/// What a node needs of another runtime than its own.
pub(crate) fn of_runtime(programs: &NodePrograms, folder: &Path) -> Vec<Finding> {
    let Some(endpoint) = &programs.endpoint else { return Vec::new() };
    let ask = || -> Result<_> {
        let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        executor.block_on(async { Ok((endpoint.sandboxes().await?.len(), endpoint.uses_systemd().await)) })
    };
    // The calling thread may belong to an executor already.
    let answer = std::thread::scope(|scope| scope.spawn(ask).join()).unwrap_or_else(|panic| resume_unwind(panic));
    let remedy = format!("start a runtime that serves CRI v1 at {endpoint}; Docker needs cri-dockerd for that");
    let reached = Finding::new("runtime", answer.as_ref().map(drop).map_err(ToString::to_string), &remedy);
    let Ok((pods, uses_systemd)) = answer else { return vec![reached] };

    let is_unused = pods == 0 || has_node(folder);
    let unused = holds(is_unused, &format!("the runtime has {pods} pods, which a new kubelet would delete"));
    let has_systemd = Path::new("/run/systemd/system").exists();
    let driver = if has_systemd { "systemd" } else { "cgroupfs" };
    // The kubelet takes the driver that the runtime reports.
    let fits = match uses_systemd {
        Some(uses_systemd) => holds(uses_systemd == has_systemd, "that of the runtime does not suit the machine"),
        None => Err("the runtime does not report it".into()),
    };
    vec![
        reached,
        Finding::new("runtime's pods", unused, "remove the other node, or run `crictl rmp --all --force`"),
        Finding::new("cgroup driver", fits, &format!("configure the runtime for {driver}"))
            .fatal_if(uses_systemd == Some(true)),
    ]
}

/// Whether another runtime will use the node's pod network. CRI does not report the folders that it reads.
fn runtime_network(programs: &NodePrograms, folder: &Path) -> [Finding; 2] {
    let other = external::other_network(Path::new(NETWORK_FOLDER));
    let is_preferred = other.as_deref().is_some_and(|name| name < NETWORK_NAME);
    let alone = other.map_or(Ok(()), |name| Err(format!("pods may get the network of {NETWORK_FOLDER}/{name}")));
    let has_plugins = NETWORK_PLUGINS.iter().all(|name| Path::new("/opt/cni/bin").join(name).is_file());
    let remedy = format!("make sure that the runtime looks in {}", programs.network.display());
    [
        Finding::new("network configuration", alone, "remove that file, or start the servers with --disable network")
            .fatal_if(is_preferred && !has_node(folder)),
        Finding::new("network plugins", holds(has_plugins, "they are not in /opt/cni/bin"), &remedy).fatal_if(false),
    ]
}

fn holds(condition: bool, problem: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(problem.into()) }
}

fn module(name: &str, option: &str) -> String {
    format!("run `modprobe {name}`, or use a kernel with CONFIG_{option}")
}

fn can_load(module: &str) -> bool {
    Command::new("modprobe").args(["--dry-run", module]).output().is_ok_and(|output| output.status.success())
}

/// Runs a program in a new network namespace, which ends with it.
fn isolated(programs: &NodePrograms, program: &str, arguments: &str, input: &str) -> Result<(), String> {
    let mut command = Command::new(programs.path(program));
    command.args(arguments.split(' ')).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let isolate = || {
        // SAFETY: unshare(2) is a system call that accesses no memory.
        match unsafe { libc::unshare(libc::CLONE_NEWNET) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    };
    // SAFETY: the closure makes one system call and reads `errno`. It neither allocates nor takes locks.
    unsafe { command.pre_exec(isolate) };
    let failed = |error| format!("cannot start {program} in a network namespace: {error}");
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // The exit code says why it has not read it.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output().map_err(failed)?;
    let printed = String::from_utf8_lossy(&output.stderr);
    holds(output.status.success(), &format!("{program} says {:?}", printed.lines().next().unwrap_or_default()))
}

/// A node that has run must start on a full disk, too: its kubelet then makes room.
fn disk(folder: &Path) -> Finding {
    let free = file_system(folder).map_or(u64::MAX, |found| found.f_bavail.saturating_mul(found.f_frsize));
    let problem = format!("{} MiB are free for {}", free >> 20, folder.display());
    let finding = Finding::new("disk", holds(free >= LITTLE_DISK, &problem), "make room, or choose another --data-dir");
    finding.fatal_if(free < LEAST_DISK && !has_node(folder))
}

/// Whether a kubelet with the default thresholds keeps its pods on a disk with these numbers of blocks.
fn eviction(free: u64, all: u64) -> Finding {
    let percent = free.saturating_mul(100).checked_div(all).unwrap_or(100);
    let problem = format!("{percent} % of the disk are free, and the kubelet evicts pods below {EVICTION_PERCENT} %");
    let remedy = "make room, or add --kubelet-arg 'eviction-hard=imagefs.available<2Gi,nodefs.available<2Gi,\
                  nodefs.inodesFree<5%,memory.available<100Mi'";
    Finding::new("disk pressure", holds(percent >= EVICTION_PERCENT, &problem), remedy).fatal_if(false)
}

fn file_system(folder: &Path) -> Option<rustix::fs::StatVfs> {
    folder.ancestors().find_map(|folder| rustix::fs::statvfs(folder).ok())
}

fn has_node(folder: &Path) -> bool {
    NodeLayout { folder: folder.into() }.has_node()
}

/// Not for a folder with a node, whose programs may have the ports.
fn ports(folder: &Path, numbers: [u16; 2]) -> impl Iterator<Item = Finding> {
    numbers.into_iter().filter(move |_| !has_node(folder)).map(|port| {
        let bound = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).map(drop).map_err(|error| error.to_string());
        let remedy = format!("stop the program that `ss -ltnp sport {port}` names, such as another kubelet");
        Finding::new(&format!("port {port}"), bound, &remedy)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_disk_with_a_small_free_share_gets_a_warning() {
        let fault = eviction(28_000, 252_000).fault.unwrap();
        assert!(fault.problem.starts_with("11 %") && !fault.is_fatal, "{fault:?}");
        assert!(eviction(15, 100).fault.is_none() && eviction(0, 0).fault.is_none());
    }

    #[test]
    fn all_fatal_faults_are_named_with_their_remedies() {
        let listener = TcpListener::bind("0.0.0.0:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut findings: Vec<Finding> = ports(Path::new("/nonexistent"), [port, 0]).collect();
        findings.push(Finding::new("VXLAN", Err("unknown device".into()), &module("vxlan", "VXLAN")));
        findings.push(Finding::new("disk", Err("little".into()), "make room").fatal_if(false));
        let text = require(findings.clone()).unwrap_err().to_string();
        assert!(text.contains(&format!("`ss -ltnp sport {port}`")) && text.contains("`modprobe vxlan`"), "{text}");
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(require(findings.split_off(3)).is_ok());
    }
}
