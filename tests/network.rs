//! A network for tests: one network namespace per member, connected by a bridge. Single links can be cut. Needs root
//! privileges. Removed when dropped.

use std::ffi::OsStr;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

/// Properties of a slow link: delay and loss if the kernel has netem, else a low bandwidth.
const DELAY: &[&str] = &["netem", "delay", "60ms", "20ms", "loss", "2%"];
const NARROW: &[&str] = &["tbf", "rate", "512kbit", "burst", "16kb", "latency", "400ms"];

/// A link of 1 MB/s with a queue of 500 ms.
const MEGABYTE: &[&str] = &["tbf", "rate", "8mbit", "burst", "32kb", "latency", "500ms"];

/// Hosts on one bridge, which the test can reach as well.
pub struct Network {
    /// Prefix of all device names. Unique per network.
    tag: String,
    /// Third byte of the IPv4 addresses.
    subnet: u8,
    hosts: usize,
}

fn ip(arguments: &[&str]) -> Result<Output, String> {
    let output = Command::new("ip").args(arguments).output().map_err(|error| format!("ip: {error}"))?;
    if output.status.success() { Ok(output) } else { Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()) }
}

fn run(line: &str) -> Result<(), String> {
    ip(&line.split_whitespace().collect::<Vec<_>>()).map(drop).map_err(|why| format!("ip {line}: {why}"))
}

impl Network {
    /// Creates a network with `hosts` hosts. Returns `None`, and prints what is skipped, without the necessary
    /// privileges.
    pub fn new(hosts: usize) -> Option<Network> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let pid = std::process::id();
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let subnet = ((pid + 97 * number) % 250) as u8 + 1;
        let network = Network { tag: format!("kl{}x{number}", pid % 100_000), subnet, hosts };
        match network.make() {
            Ok(()) => Some(network),
            Err(why) => {
                kelson_skip::skip(&format!("a network with faults ({why})"), "network namespaces");
                None
            }
        }
    }

    fn make(&self) -> Result<(), String> {
        let tag = &self.tag;
        let bridge = format!("{}b", self.tag);
        run(&format!("link add {bridge} type bridge"))?;
        run(&format!("addr add {}/24 dev {bridge}", self.address_of(1)))?;
        run(&format!("link set {bridge} up"))?;
        for host in 0..self.hosts {
            let space = self.space(host);
            let near = format!("{tag}v{host}");
            let address = self.address(host);
            run(&format!("netns add {space}"))?;
            run(&format!("link add {near} type veth peer name eth0 netns {space}"))?;
            run(&format!("link set {near} master {bridge} up"))?;
            run(&format!("-n {space} addr add {address}/24 dev eth0"))?;
            run(&format!("-n {space} link set eth0 up"))?;
            run(&format!("-n {space} link set lo up"))?;
        }
        Ok(())
    }

    fn space(&self, host: usize) -> String {
        format!("{}n{host}", self.tag)
    }

    fn address_of(&self, last: usize) -> String {
        format!("10.213.{}.{last}", self.subnet)
    }

    /// IPv4 address of a host.
    pub fn address(&self, host: usize) -> String {
        self.address_of(host + 2)
    }

    /// Builds a command that runs on a host.
    pub fn command(&self, host: usize, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.space(host)]).arg(program);
        command
    }

    /// Number of bytes that a host has sent over TCP without an acknowledgement.
    pub fn unacknowledged(&self, host: usize) -> u64 {
        let sockets = self.command(host, "cat").arg("/proc/net/tcp").output().expect("cat starts");
        // The fifth column is `tx_queue:rx_queue` in hexadecimal. For a listening socket (state 0A) it counts
        // connections.
        let queued = |line: &str| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let state = columns.get(3)?;
            let queues = columns.get(4)?;
            let sent = u64::from_str_radix(queues.split(':').next()?, 16).ok()?;
            (*state != "0A").then_some(sent)
        };
        String::from_utf8_lossy(&sockets.stdout).lines().skip(1).filter_map(queued).sum()
    }

    /// Cuts the link from one host to another in this direction only.
    pub fn cut(&self, from: usize, to: usize) {
        let cut = run(&format!("-n {} route add blackhole {}/32", self.space(from), self.address(to)));
        cut.expect("a way is cut once");
    }

    /// Makes everything slow that a host sends. Some packets are lost if the kernel supports that.
    pub fn slow(&self, host: usize) {
        if !self.shape(host, DELAY) && !self.shape(host, NARROW) {
            kelson_skip::skip("a slow link (netem or tbf)", "traffic shaping");
        }
    }

    /// Limits the sending bandwidth of a host to 1 MB/s. Returns `false`, and prints what is skipped, if the kernel
    /// does not support that.
    pub fn narrow(&self, host: usize) -> bool {
        let narrow = self.shape(host, MEGABYTE);
        if !narrow {
            kelson_skip::skip("a link of 1 MB/s (tbf)", "traffic shaping");
        }
        narrow
    }

    fn shape(&self, host: usize, kind: &[&str]) -> bool {
        let mut command = self.command(host, "tc");
        command.args(["qdisc", "replace", "dev", "eth0", "root"]).args(kind);
        command.output().is_ok_and(|output| output.status.success())
    }

    /// Restores all links.
    pub fn heal(&self) {
        for host in 0..self.hosts {
            let space = self.space(host);
            // Fails if there is no such route.
            let _ = run(&format!("-n {space} route flush type blackhole"));
            let _ = self.command(host, "tc").args(["qdisc", "del", "dev", "eth0", "root"]).output();
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in 0..self.hosts {
            let _ = run(&format!("netns del {}", self.space(host)));
        }
        let _ = run(&format!("link del {}b", self.tag));
    }
}
