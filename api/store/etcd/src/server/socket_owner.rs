//! Finds the user that owns the other end of a TCP connection on this machine.
//!
//! The kernel reports the user of a socket through `sock_diag(7)`, and more slowly in `/proc/net/tcp`. A socket that no
//! process has open is reported as root's, so only sockets with an inode count.

use std::io::{self, BufRead, BufReader, Read};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};

use socket2::{Domain, Protocol, Socket, Type};

/// Netlink message type of a query, and of its answer.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// Sizes in bytes of `nlmsghdr`, `inet_diag_req_v2` and `inet_diag_msg`.
const HEADER_BYTES: usize = 16;
const QUERY_BYTES: usize = 56;
const ANSWER_BYTES: usize = 72;
/// States of a socket that has completed its handshake and can receive: ESTABLISHED, FIN_WAIT1 and FIN_WAIT2.
const CONNECTED: [u8; 3] = [1, 4, 5];

/// A socket as the kernel lists it.
#[derive(Debug, PartialEq, Eq)]
struct SocketEntry {
    local: SocketAddr,
    remote: SocketAddr,
    state: u8,
    user: u32,
    inode: u64,
}

/// Checks that a client on this machine runs as the user of this process. Blocks.
///
/// A client on another machine has no local user and passes. It cannot reach a loopback address.
///
/// # Errors
/// The reason for the log, if the client is another user's or its user is unknown.
pub(super) fn check_client(stream: &TcpStream) -> Result<(), String> {
    let unknown = |error: io::Error| format!("the user of the client is unknown: {error}");
    let server = stream.local_addr().map_err(unknown)?;
    let client = stream.peer_addr().map_err(unknown)?;
    if !server.ip().to_canonical().is_loopback() && is_remote(client) {
        return Ok(());
    }
    let user = owner(canonical(client), canonical(server)).map_err(unknown)?;
    // The addresses identify the client only while this end is connected. After a reset, a socket of another user may
    // have taken them.
    stream.peer_addr().map_err(unknown)?;
    let own = rustix::process::geteuid().as_raw();
    if user != own {
        return Err(format!(
            "the client runs as user {user}, and this port serves only user {own}; run it as that user"
        ));
    }
    if stands_for_unmapped_users(own) {
        return Err(format!(
            "all users outside this user namespace appear as user {own}; start Kelson as another user"
        ));
    }
    Ok(())
}

/// Whether the address is certainly not one of this machine.
fn is_remote(mut address: SocketAddr) -> bool {
    address.set_ip(address.ip().to_canonical());
    address.set_port(0);
    UdpSocket::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Whether the kernel also reports `user` for the users that the user namespace of this process does not map.
fn stands_for_unmapped_users(user: u32) -> bool {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    user == read("/proc/sys/kernel/overflowuid").trim().parse().unwrap_or(65_534)
        && !read("/proc/self/uid_map").split_whitespace().eq(["0", "0", "4294967295"])
}

/// The address without IPv6 scope and flow label, and as IPv4 if it is a mapped one.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The user of the open and connected socket with these addresses.
fn owner(local: SocketAddr, remote: SocketAddr) -> io::Result<u32> {
    // A query without a match returns a listener on the same port, if there is one.
    let is_wanted = |entry: &SocketEntry| entry.local == local && entry.remote == remote;
    let is_open = |entry: &SocketEntry| entry.inode != 0 && CONNECTED.contains(&entry.state);
    let entry = match query(local, remote).ok().filter(is_wanted) {
        Some(entry) => Some(entry),
        // Some kernels lack `sock_diag`, and a query does not find sockets that are bound to a device.
        None => listed().find(is_wanted),
    };
    entry.filter(is_open).map(|entry| entry.user).ok_or_else(|| io::Error::other("it has no open socket"))
}

/// Asks `sock_diag` for one socket.
fn query(local: SocketAddr, remote: SocketAddr) -> io::Result<SocketEntry> {
    let family = if local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut message = Vec::with_capacity(HEADER_BYTES + QUERY_BYTES);
    message.extend(((HEADER_BYTES + QUERY_BYTES) as u32).to_ne_bytes());
    message.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    message.extend((libc::NLM_F_REQUEST as u16).to_ne_bytes());
    // Sequence number and sender.
    message.extend([0; 8]);
    message.extend([family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    // All states.
    message.extend([0xff; 4]);
    message.extend(local.port().to_be_bytes());
    message.extend(remote.port().to_be_bytes());
    for address in [local.ip(), remote.ip()] {
        match address {
            IpAddr::V4(address) => message.extend(address.octets().into_iter().chain([0; 12])),
            IpAddr::V6(address) => message.extend(address.octets()),
        }
    }
    // No interface and no cookie.
    message.extend([0; 4]);
    message.extend([0xff; 8]);

    let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
    let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM.nonblocking(), Some(protocol))?;
    // The kernel answers before the call returns. Other processes need CAP_NET_ADMIN to send to this socket.
    socket.send(&message)?;
    let mut answer = [0; 512];
    let length = socket.read(&mut answer)?;
    parse_answer(&answer[..length]).ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Parses a netlink message with an `inet_diag_msg`; `None` for an error message.
fn parse_answer(message: &[u8]) -> Option<SocketEntry> {
    let body = message.get(HEADER_BYTES..HEADER_BYTES + ANSWER_BYTES)?;
    if message[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return None;
    }
    let address_bytes = if i32::from(body[0]) == libc::AF_INET { 4 } else { 16 };
    let address = |port: usize, ip: usize| {
        socket_address(&body[ip..ip + address_bytes], u16::from_be_bytes([body[port], body[port + 1]]))
    };
    let number = |at: usize| body[at..at + 4].try_into().ok().map(u32::from_ne_bytes);
    let local = address(4, 8)?;
    let remote = address(6, 24)?;
    Some(SocketEntry { local, remote, state: body[1], user: number(64)?, inode: number(68)?.into() })
}

fn socket_address(octets: &[u8], port: u16) -> Option<SocketAddr> {
    let ip = <[u8; 4]>::try_from(octets).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from));
    Some(SocketAddr::new(ip.ok()?.to_canonical(), port))
}

/// All TCP sockets in `/proc`.
fn listed() -> impl Iterator<Item = SocketEntry> {
    let files = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|path| std::fs::File::open(path).ok());
    files.flat_map(|file| BufReader::new(file).lines().map_while(Result::ok)).filter_map(|line| parse_line(&line))
}

/// Parses a line of `/proc/net/tcp`. An address consists of hexadecimal 32-bit words in the machine's byte order.
fn parse_line(line: &str) -> Option<SocketEntry> {
    let address = |text: &str| {
        let (words, port) = text.split_once(':')?;
        let mut octets = Vec::with_capacity(16);
        for at in (0..words.len()).step_by(8) {
            octets.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
        }
        socket_address(&octets, u16::from_str_radix(port, 16).ok()?)
    };
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, remote, state, _, _, _, user, _, inode, ..] = fields[..] else { return None };
    Some(SocketEntry {
        local: address(local)?,
        remote: address(remote)?,
        state: u8::from_str_radix(state, 16).ok()?,
        user: user.parse().ok()?,
        inode: inode.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener};

    use super::*;

    /// The client's and the server's end of a connection.
    fn connection(listen: &str, connect: &str) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind((listen, 0)).unwrap();
        let client = TcpStream::connect((connect, listener.local_addr().unwrap().port())).unwrap();
        (client, listener.accept().unwrap().0)
    }

    #[test]
    fn both_sources_know_the_owner_in_all_address_families() {
        let mut addresses = vec![("127.0.0.1", "127.0.0.1"), ("127.0.0.2", "127.0.0.2")];
        // Containers may have no IPv6.
        if TcpListener::bind("[::1]:0").is_ok() {
            addresses.extend([("::1", "::1"), ("::ffff:127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1")]);
        }
        for (listen, connect) in addresses {
            let (client, server) = connection(listen, connect);
            assert_eq!(check_client(&server), Ok(()), "{listen} {connect}");
            let local = canonical(client.local_addr().unwrap());
            let remote = canonical(client.peer_addr().unwrap());
            // A listing skips entries if other sockets close meanwhile.
            let found = (0..100).find_map(|_| listed().find(|entry| (entry.local, entry.remote) == (local, remote)));
            assert_eq!(found.as_ref().unwrap().user, rustix::process::geteuid().as_raw());
            assert_eq!(query(local, remote).ok(), found, "{listen} {connect}");
        }
    }

    #[test]
    fn a_client_that_only_ended_its_output_is_served_and_a_closed_one_is_not() {
        let (client, server) = connection("127.0.0.1", "127.0.0.1");
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(check_client(&server), Ok(()));
        drop(client);
        assert!(check_client(&server).unwrap_err().contains("unknown"));
    }

    #[test]
    fn a_listener_does_not_stand_in_for_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert!(owner(address, address).is_err());
        assert!(!is_remote(address));
    }
}
