//! The TCP sockets of this network namespace with their processes, from `/proc`. All functions block.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::{fs, io};

use kelson_common::file::unless_absent;

/// States in the kernel's tables.
const ESTABLISHED: &str = "01";
const LISTEN: &str = "0A";

/// A listener, or one end of an established connection.
pub(super) struct TcpSocket {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    pub is_listener: bool,
    pub user: u32,
    /// `None` for a process in another container, or of another user unless this one is root.
    pub process: Option<u32>,
}

impl TcpSocket {
    /// Whether this is a listener for `address` of this machine.
    pub fn accepts(&self, address: SocketAddr) -> bool {
        let has_ip = self.local.ip().is_unspecified() || self.local.ip() == address.ip();
        self.is_listener && has_ip && self.local.port() == address.port()
    }

    pub fn program(&self) -> Option<String> {
        let name = fs::read_to_string(format!("/proc/{}/comm", self.process?)).ok()?;
        Some(name.trim().escape_debug().to_string())
    }
}

/// Whether `address` is on this machine. A bind would also succeed for other addresses with `ip_nonlocal_bind`, so the
/// source address of the route decides. No packet is sent.
pub(super) fn is_local(address: SocketAddr) -> bool {
    let any = if address.is_ipv4() { IpAddr::from([0_u8; 4]) } else { IpAddr::from([0_u8; 16]) };
    let source =
        UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    source.is_ok_and(|source| source.ip() == address.ip() || source.ip().is_loopback())
}

/// The ID of this process in `/proc`, which may be of another namespace.
pub(super) fn own_process() -> Option<u32> {
    fs::read_link("/proc/self").ok()?.to_str()?.parse().ok()
}

pub(super) fn list() -> io::Result<Vec<TcpSocket>> {
    let ipv4 = fs::read_to_string("/proc/net/tcp")?;
    let ipv6 = unless_absent(fs::read_to_string("/proc/net/tcp6"))?.unwrap_or_default();
    let processes = processes_by_inode()?;
    Ok(ipv4.lines().chain(ipv6.lines()).filter_map(|line| parse(line, &processes)).collect())
}

fn processes_by_inode() -> io::Result<HashMap<String, u32>> {
    let mut processes = HashMap::new();
    for entry in fs::read_dir("/proc")?.flatten() {
        let Ok(process) = entry.file_name().to_string_lossy().parse() else { continue };
        let Ok(descriptors) = fs::read_dir(entry.path().join("fd")) else { continue };
        for target in descriptors.flatten().filter_map(|descriptor| fs::read_link(descriptor.path()).ok()) {
            let inode = target.to_str().and_then(|target| target.strip_prefix("socket:[")?.strip_suffix(']'));
            processes.extend(inode.map(|inode| (inode.to_owned(), process)));
        }
    }
    Ok(processes)
}

fn parse(line: &str, processes: &HashMap<String, u32>) -> Option<TcpSocket> {
    let columns: Vec<_> = line.split_whitespace().collect();
    let [_, local, remote, state @ (ESTABLISHED | LISTEN), _, _, _, user, _, inode, ..] = columns[..] else {
        return None;
    };
    Some(TcpSocket {
        local: parse_address(local)?,
        remote: parse_address(remote)?,
        is_listener: state == LISTEN,
        user: user.parse().ok()?,
        process: processes.get(inode).copied(),
    })
}

/// The kernel prints each 32 bits of an address as a hexadecimal number in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}
