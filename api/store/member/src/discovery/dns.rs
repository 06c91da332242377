//! SRV records by the system's resolver configuration (`resolv.conf(5)`): the standard library only asks for addresses.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use ring::rand::{SecureRandom, SystemRandom};

/// Types of records, RFC 1035, 2782 and 6891.
const SRV: u16 = 33;
const OPT: u16 = 41;
const INTERNET: u16 = 1;
/// Bytes that fit into a datagram on any usual path.
const DATAGRAM: u16 = 1232;
const HEAD: usize = 12;
/// Bounds that glibc has, too.
const MAX_SERVERS: usize = 3;
const MAX_ATTEMPTS: u32 = 5;
const MAX_TIMEOUT: u64 = 30;

/// Where a service is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    pub priority: u16,
    pub weight: u16,
    /// With the dot that ends a full name.
    pub target: String,
    pub port: u16,
}

/// Servers, and how to ask them.
#[derive(Debug, PartialEq, Eq)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with fewer dots is first looked for in the domains of `search`.
    ndots: usize,
    timeout: Duration,
    attempts: u32,
}

/// Why there is no answer.
enum Failure {
    /// There is no such name, or none with such records.
    Absent,
    /// The server could not be asked, or could not find out.
    Server(String),
}

impl Resolver {
    /// That of this machine.
    pub fn system() -> Resolver {
        Resolver::parse(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
    }

    fn parse(text: &str) -> Resolver {
        let mut found = Resolver {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
        };
        for line in text.lines() {
            let mut words = line.split([';', '#']).next().unwrap_or_default().split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let address = words.next().and_then(|address| address.parse::<IpAddr>().ok());
                    found.servers.extend(address.map(|address| SocketAddr::new(address, 53)));
                }
                Some("search" | "domain") => found.search = words.map(str::to_owned).collect(),
                Some("options") => words.filter_map(|word| word.split_once(':')).for_each(|(name, value)| {
                    let Ok(value) = value.parse::<u32>() else { return };
                    match name {
                        "ndots" => found.ndots = value.min(15) as usize,
                        "timeout" => found.timeout = Duration::from_secs(u64::from(value).clamp(1, MAX_TIMEOUT)),
                        "attempts" => found.attempts = value.clamp(1, MAX_ATTEMPTS),
                        _ => {}
                    }
                }),
                _ => {}
            }
        }
        found.servers.truncate(MAX_SERVERS);
        if found.servers.is_empty() {
            found.servers.push((Ipv4Addr::LOCALHOST, 53).into());
        }
        found
    }

    /// Looks the services of a name up; the preferred ones first.
    ///
    /// # Errors
    /// Go's text: the name, the server and the reason.
    pub fn services(&self, name: &str) -> Result<Vec<Service>, String> {
        let mut last = (Failure::Absent, self.servers[0]);
        for full in self.names(name) {
            match self.ask(&full) {
                Ok(mut found) => {
                    found.sort();
                    return Ok(found);
                }
                // Another name may still be known.
                Err(failure) => last = failure,
            }
        }
        let why = match &last.0 {
            Failure::Absent => "no such host",
            Failure::Server(why) => why,
        };
        Err(format!("lookup {name} on {}: {why}", last.1))
    }

    /// The full names that a name may stand for, in the order in which they are tried.
    fn names(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let plain = format!("{name}.");
        let below = self.search.iter().map(|domain| format!("{name}.{}.", domain.trim_end_matches('.')));
        let mut names: Vec<_> = below.collect();
        let at = if name.matches('.').count() >= self.ndots { 0 } else { names.len() };
        names.insert(at, plain);
        names
    }

    fn ask(&self, name: &str) -> Result<Vec<Service>, (Failure, SocketAddr)> {
        let mut failure = (Failure::Absent, self.servers[0]);
        for _ in 0..self.attempts {
            for &server in &self.servers {
                match self.exchange(name, server) {
                    Ok(found) => return Ok(found),
                    Err(Failure::Absent) => return Err((Failure::Absent, server)),
                    Err(other) => failure = (other, server),
                }
            }
        }
        Err(failure)
    }

    fn exchange(&self, name: &str, server: SocketAddr) -> Result<Vec<Service>, Failure> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Failure::Server("i/o timeout".into()),
            _ => Failure::Server(crate::sockets::plain(&error)),
        };
        let mut id = [0; 2];
        SystemRandom::new().fill(&mut id).map_err(|_| Failure::Server("no random numbers".into()))?;
        let question = question(id, name).ok_or_else(|| Failure::Server("invalid domain name".into()))?;
        let answer = self.by_datagram(&question, server).map_err(failed)?;
        match read(&question, &answer) {
            Some(Answer { is_cut: true, .. }) => {
                let answer = self.by_stream(&question, server).map_err(failed)?;
                judge(read(&question, &answer))
            }
            answer => judge(answer),
        }
    }

    fn by_datagram(&self, question: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
        let local: IpAddr =
            if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { std::net::Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((local, 0))?;
        socket.connect(server)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.send(question)?;
        let mut answer = vec![0; usize::from(DATAGRAM)];
        loop {
            let length = socket.recv(&mut answer)?;
            // Answers to other questions may be late ones, or forged.
            if read(question, &answer[..length]).is_some() {
                answer.truncate(length);
                return Ok(answer);
            }
        }
    }

    fn by_stream(&self, question: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect_timeout(&server, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        let length = u16::try_from(question.len()).unwrap_or(u16::MAX);
        stream.write_all(&[&length.to_be_bytes()[..], question].concat())?;
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
        stream.read_exact(&mut answer)?;
        Ok(answer)
    }
}

/// A question for the services of a name; `None` for what is no name.
fn question(id: [u8; 2], name: &str) -> Option<Vec<u8>> {
    // Recursion desired; one question, and one record that says how long an answer may be.
    let mut out = [&id[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 1]].concat();
    for label in name.trim_end_matches('.').split('.') {
        let length = u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?;
        out.push(length);
        out.extend(label.as_bytes());
    }
    out.push(0);
    out.extend([SRV, INTERNET].map(u16::to_be_bytes).concat());
    out.push(0);
    out.extend([OPT, DATAGRAM].map(u16::to_be_bytes).concat());
    out.extend([0; 6]);
    (out.len() < HEAD + 255 + 15).then_some(out)
}

struct Answer {
    code: u8,
    /// The rest is to be had over TCP.
    is_cut: bool,
    found: Vec<Service>,
}

fn judge(answer: Option<Answer>) -> Result<Vec<Service>, Failure> {
    match answer {
        Some(Answer { code: 0, found, .. }) if !found.is_empty() => Ok(found),
        Some(Answer { code: 0 | 3, .. }) => Err(Failure::Absent),
        Some(Answer { .. }) => Err(Failure::Server("server misbehaving".into())),
        None => Err(Failure::Server("cannot unmarshal DNS message".into())),
    }
}

/// Reads the answer to a question; `None` for what is none.
fn read(question: &[u8], answer: &[u8]) -> Option<Answer> {
    let number = |at: usize| answer.get(at..at + 2)?.try_into().ok().map(u16::from_be_bytes);
    let end = question.len() - 11;
    let is_response = answer.get(2)? & 0x80 != 0;
    // The question comes back, perhaps in other letters.
    let same = answer.get(HEAD..end).is_some_and(|asked| asked.eq_ignore_ascii_case(&question[HEAD..end]));
    if answer[..2] != question[..2] || !is_response || !same {
        return None;
    }
    let mut read = Answer { code: answer[3] & 0xf, is_cut: answer[2] & 2 != 0, found: Vec::new() };
    let mut at = end;
    for _ in 0..number(6)? {
        at = name(answer, at)?.1;
        let kind = number(at)?;
        let length = usize::from(number(at + 8)?);
        at += 10;
        if kind == SRV {
            let (target, _) = name(answer, at + 6)?;
            read.found.push(Service { priority: number(at)?, weight: number(at + 2)?, port: number(at + 4)?, target });
        }
        at += length;
    }
    Some(read)
}

/// A name, which may go on at an earlier place, and where the field ends.
fn name(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let mut text = String::new();
    let mut end = None;
    loop {
        let length = usize::from(*message.get(at)?);
        match length {
            0 => return Some((if text.is_empty() { ".".into() } else { text }, end.unwrap_or(at + 1))),
            0xc0.. => {
                let earlier = (length & 0x3f) << 8 | usize::from(*message.get(at + 1)?);
                end = end.or(Some(at + 2));
                // Each step leads back, so that there is an end.
                at = Some(earlier).filter(|earlier| *earlier < at)?;
            }
            _ => {
                text.push_str(str::from_utf8(message.get(at + 1..at + 1 + length)?).ok()?);
                text.push('.');
                at += 1 + length;
            }
        }
        if text.len() > 255 {
            return None;
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use std::collections::HashMap;
    use std::net::TcpListener;

    /// A server on a loopback port with these services by full name. Answers with more than one service need TCP.
    pub fn server(services: HashMap<&'static str, Vec<(&'static str, u16)>>) -> Resolver {
        let (udp, tcp) = loop {
            let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
            if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()) {
                break (udp, tcp);
            }
        };
        let address = udp.local_addr().unwrap();
        let answer = move |question: &[u8], is_stream: bool| {
            let found = services.get(name(question, HEAD).unwrap().0.as_str()).cloned().unwrap_or_default();
            let is_cut = found.len() > 1 && !is_stream;
            let count = if is_cut { 0 } else { found.len() as u8 };
            let code = if found.is_empty() { 3 } else { 0 };
            let mut out =
                [&question[..2], &[0x81 | u8::from(is_cut) << 1, 0x80 | code, 0, 1, 0, count, 0, 0, 0, 0]].concat();
            out.extend(&question[HEAD..question.len() - 11]);
            for (target, port) in found.iter().take(count.into()) {
                let mut data = [0, 0, 0, 5].to_vec();
                data.extend(port.to_be_bytes());
                for label in target.split('.').filter(|label| !label.is_empty()) {
                    data.push(label.len() as u8);
                    data.extend(label.as_bytes());
                }
                data.push(0);
                // The name is that of the question.
                out.extend([0xc0, HEAD as u8, 0, 33, 0, 1, 0, 0, 0, 9, 0, data.len() as u8]);
                out.extend(data);
            }
            out
        };
        let over_tcp = answer.clone();
        std::thread::spawn(move || {
            let mut question = [0; 512];
            while let Ok((length, from)) = udp.recv_from(&mut question) {
                udp.send_to(b"\0\0 is no answer", from).unwrap();
                udp.send_to(&answer(&question[..length], false), from).unwrap();
            }
        });
        std::thread::spawn(move || {
            for mut stream in tcp.incoming().flatten() {
                let mut length = [0; 2];
                stream.read_exact(&mut length).unwrap();
                let mut question = vec![0; u16::from_be_bytes(length).into()];
                stream.read_exact(&mut question).unwrap();
                let answer = over_tcp(&question, true);
                stream.write_all(&[&(answer.len() as u16).to_be_bytes()[..], &answer].concat()).unwrap();
            }
        });
        Resolver { servers: vec![address], search: vec!["example.test".into()], ..Resolver::parse("") }
    }

    #[test]
    fn services_are_found_over_both_transports_and_below_search_domains() {
        let resolver = server(HashMap::from([
            ("_one._tcp.example.test.", vec![("a.example.test", 2380)]),
            ("_two._tcp.example.test.", vec![("b.example.test", 2380), ("a.example.test", 2381)]),
        ]));
        let found = |name: &str| {
            resolver.services(name).map(|found| {
                found.into_iter().map(|service| format!("{}:{}", service.target, service.port)).collect::<Vec<_>>()
            })
        };
        assert_eq!(found("_one._tcp.example.test").unwrap(), ["a.example.test.:2380"]);
        assert_eq!(found("_two._tcp").unwrap(), ["a.example.test.:2381", "b.example.test.:2380"]);
        let absent = found("_three._tcp.example.test").unwrap_err();
        assert!(
            absent.starts_with("lookup _three._tcp.example.test on 127.0.0.1:") && absent.ends_with(": no such host")
        );
        assert!(found("a..b").unwrap_err().ends_with("invalid domain name"));
    }

    #[test]
    fn the_configuration_is_that_of_resolv_conf() {
        let text = "# x\nnameserver 192.0.2.1\nnameserver ::1 ; y\nsearch a.test b.test.\noptions ndots:5 timeout:1 attempts:99\n";
        let resolver = Resolver::parse(text);
        assert_eq!(resolver.servers, ["192.0.2.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
        assert_eq!((resolver.timeout, resolver.attempts), (Duration::from_secs(1), MAX_ATTEMPTS));
        assert_eq!(resolver.names("_x._tcp"), ["_x._tcp.a.test.", "_x._tcp.b.test.", "_x._tcp."]);
        assert_eq!(resolver.names("a.b.c.d.e.f"), ["a.b.c.d.e.f.", "a.b.c.d.e.f.a.test.", "a.b.c.d.e.f.b.test."]);
        assert_eq!(resolver.names("a."), ["a."]);
        assert_eq!(Resolver::parse("").servers, ["127.0.0.1:53".parse().unwrap()]);
    }
}
