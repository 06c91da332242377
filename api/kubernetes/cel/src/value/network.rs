//! IP addresses and networks in the strict forms of Go's `net/netip`. Of a malformed IPv6 address, the message does not
//! say what is wrong.

use std::net::{IpAddr, Ipv6Addr};

use kelson_common::cidr::IpNet;
use kelson_common::strconv::quote;

/// What is wrong with an IPv4 address.
fn ipv4_problem(text: &str) -> String {
    let mut rest = text;
    for count in 1.. {
        let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        if digits.len() > 1 && digits.starts_with('0') {
            return "IPv4 field has octet with leading zero".into();
        }
        if !digits.is_empty() && digits.parse::<u8>().is_err() {
            return "IPv4 field has value >255".into();
        }
        rest = match after.strip_prefix('.') {
            None if after.is_empty() => break,
            None => return format!("unexpected character (at {})", quote(after)),
            Some(next) if next.is_empty() || digits.is_empty() => {
                return format!("IPv4 field must have at least one digit (at {})", quote(after));
            }
            Some(_) if count == 4 => return "IPv4 address too long".into(),
            Some(next) => next,
        };
    }
    "IPv4 address too short".into()
}

/// An address, and whether it has a zone.
pub fn parse_zoned(text: &str) -> Result<(IpAddr, bool), String> {
    let parsed = match text.chars().find(|next| ".:%".contains(*next)) {
        Some('.') => text.parse().map(|address| (IpAddr::V4(address), false)).map_err(|_| ipv4_problem(text)),
        Some(':') => match text.split_once('%') {
            Some((_, "")) => Err("zone must be a non-empty string".into()),
            parts => {
                let address = parts.map_or(text, |(address, _)| address).parse::<Ipv6Addr>();
                address.map(|address| (address.into(), parts.is_some())).map_err(|_| "malformed IPv6 address".into())
            }
        },
        Some(_) => Err("missing IPv6 address".into()),
        None => Err("unable to parse IP".into()),
    };
    parsed.map_err(|problem: String| format!("ParseAddr({}): {problem}", quote(text)))
}

fn refuse_mapped(address: IpAddr, text: &str) -> Result<(), String> {
    match address.to_canonical() == address {
        true => Ok(()),
        false => Err(format!("IPv4-mapped IPv6 address {} is not allowed", quote(text))),
    }
}

pub fn parse_ip(text: &str) -> Result<IpAddr, String> {
    match parse_zoned(text) {
        Err(problem) => Err(format!("IP Address {} parse error during conversion from string: {problem}", quote(text))),
        Ok((_, true)) => Err(format!("IP address {} with zone value is not allowed", quote(text))),
        Ok((address, false)) => refuse_mapped(address, text).map(|()| address),
    }
}

pub fn parse_cidr(text: &str) -> Result<IpNet, String> {
    const CONTEXT: &str = "network address parse error during conversion from string";

    let parse = || {
        let (address, bits) = text.rsplit_once('/').ok_or("no '/'")?;
        let (address, false) = parse_zoned(address)? else {
            return Err("IPv6 zones cannot be present in a prefix".to_string());
        };
        let length = bits.parse::<i64>().ok().filter(|length| *length >= 0 && length.to_string() == bits);
        let length = length.ok_or_else(|| format!("bad bits after slash: {}", quote(bits)))?;
        let network = u8::try_from(length).ok().and_then(|length| IpNet::new(address, length).ok());
        network.ok_or_else(|| "prefix length out of range".to_string())
    };
    let network = parse().map_err(|problem| format!("{CONTEXT}: netip.ParsePrefix({}): {problem}", quote(text)));
    let network = network.and_then(|network| refuse_mapped(network.addr(), text).map(|()| network));
    network.map_err(|problem| format!("{CONTEXT}: {problem}"))
}
