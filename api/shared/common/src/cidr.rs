//! Address ranges in CIDR notation, such as `10.0.0.0/8`, with the parsing rules of Go and Kubernetes.
//!
//! | function | leading zeros | host bits | upstream |
//! |---|---|---|---|
//! | [`parse`], [`parse_ipv4`] | error | kept | `netip.ParsePrefix` |
//! | [`parse_sloppy`] | ignored | kept | `ParseCIDRSloppy`: flags and stored objects |
//! | [`parse_subnet`] | error | error | strict validation of API fields |
//!
//! The results are types of `ipnet`; `trunc` clears their host bits. Their own `FromStr` follows none of these rules.

use std::net::IpAddr;

pub use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// Reason why a text is not accepted as a range. The messages are those of Kubernetes' validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CidrError {
    #[error("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)")]
    Malformed,
    /// Some programs read `010` as ten, others as eight.
    #[error("must not have leading 0s in IP or prefix length")]
    LeadingZeros,
    #[error("must not have an IPv4-mapped IPv6 address")]
    Ipv4Mapped,
    #[error("must not have bits set beyond the prefix length")]
    HostBits,
}

/// Parses a range without leading zeros. The address keeps its host bits.
pub fn parse(text: &str) -> Option<IpNet> {
    let (address, length) = text.split_once('/')?;
    if length.len() > 1 && length.starts_with('0') {
        return None;
    }
    IpNet::new(address.parse().ok()?, prefix_length(length)?).ok()
}

/// Like [`parse`], for IPv4 only.
pub fn parse_ipv4(text: &str) -> Option<Ipv4Net> {
    match parse(text)? {
        IpNet::V4(range) => Some(range),
        IpNet::V6(_) => None,
    }
}

/// Parses a range whose numbers may have leading zeros; they are not octal. The address keeps its host bits.
pub fn parse_sloppy(text: &str) -> Option<IpNet> {
    let (address, length) = text.split_once('/')?;
    IpNet::new(parse_ip_sloppy(address)?, prefix_length(length)?).ok()
}

/// Parses a range that all programs read in the same way.
///
/// # Errors
/// Returns the first rule that the text violates, in the order of [`CidrError`].
pub fn parse_subnet(text: &str) -> Result<IpNet, CidrError> {
    match parse(text) {
        None if parse_sloppy(text).is_some() => Err(CidrError::LeadingZeros),
        None => Err(CidrError::Malformed),
        Some(range) if range.addr().to_canonical() != range.addr() => Err(CidrError::Ipv4Mapped),
        Some(range) if range.addr() != range.network() => Err(CidrError::HostBits),
        Some(range) => Ok(range),
    }
}

/// Parses an address whose numbers may have leading zeros; they are not octal.
pub fn parse_ip_sloppy(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let stripped: String = text.split_inclusive(['.', ':']).map(without_leading_zeros).collect();
        stripped.parse().ok()
    })
}

fn without_leading_zeros(mut number: &str) -> &str {
    while number.starts_with('0') && number.as_bytes().get(1).is_some_and(u8::is_ascii_hexdigit) {
        number = &number[1..];
    }
    number
}

/// Parses decimal digits. Rust's own parser also accepts a sign.
fn prefix_length(text: &str) -> Option<u8> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(range: Option<IpNet>) -> Option<String> {
        range.map(|range| range.to_string())
    }

    #[test]
    fn subnets_are_accepted_by_all_rules() {
        for text in ["10.0.0.0/8", "0.0.0.0/0", "192.0.2.1/32", "2001:db8::/64", "::/0", "::1/128"] {
            for range in [parse(text), parse_sloppy(text), parse_subnet(text).ok()] {
                assert_eq!(shown(range).as_deref(), Some(text));
            }
            assert_eq!(parse_ipv4(text).is_some(), !text.contains(':'), "{text}");
        }
    }

    #[test]
    fn malformed_ranges_are_refused_by_all_rules() {
        let lengths = ["10.0.0.0", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/+8", "10.0.0.0/-0", "::/129", "::/8/8"];
        let addresses = ["", "/8", "10.0.0/8", "256.0.0.0/8", " 10.0.0.0/8", "0x1.0.0.0/8", "fe80::1%eth0/64"];
        for text in lengths.into_iter().chain(addresses) {
            assert_eq!((parse(text), parse_sloppy(text)), (None, None), "{text}");
            assert_eq!(parse_subnet(text), Err(CidrError::Malformed), "{text}");
        }
    }

    #[test]
    fn leading_zeros_are_decimal_where_they_are_allowed() {
        for (text, meant) in [
            ("010.000.0.0/8", "10.0.0.0/8"),
            ("10.0.0.0/008", "10.0.0.0/8"),
            ("2001:00db8::/32", "2001:db8::/32"),
            ("::ffff:010.0.0.0/104", "::ffff:10.0.0.0/104"),
        ] {
            assert_eq!(shown(parse_sloppy(text)).as_deref(), Some(meant));
            assert_eq!((parse(text), parse_subnet(text)), (None, Err(CidrError::LeadingZeros)), "{text}");
        }
    }

    #[test]
    fn a_subnet_has_no_host_bits_and_no_mapped_address() {
        assert_eq!(shown(parse("10.1.2.3/8")).as_deref(), Some("10.1.2.3/8"));
        assert_eq!(parse_subnet("10.1.2.3/8"), Err(CidrError::HostBits));
        assert_eq!(parse_subnet("2001:db8::1/64"), Err(CidrError::HostBits));
        assert_eq!(parse_subnet("::ffff:10.1.2.3/104"), Err(CidrError::Ipv4Mapped));
    }
}
