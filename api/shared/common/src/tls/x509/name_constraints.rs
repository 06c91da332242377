//! Name constraints of CAs. As in Go's library, each constraint applies to the alternative names of all certificates
//! below the CA.

use std::net::IpAddr;

use x509_parser::extensions::{GeneralName, GeneralSubtree, NameConstraints};

use super::{Certificate, address};

/// Constraints of one CA.
#[derive(Debug, Default)]
pub(super) struct ParsedConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

#[derive(Debug, Default)]
struct Subtrees {
    dns: Vec<String>,
    emails: Vec<String>,
    uris: Vec<String>,
    /// Network address and mask.
    networks: Vec<(IpAddr, IpAddr)>,
}

impl ParsedConstraints {
    /// Returns the constraints, and whether all their name types are supported.
    pub fn parse(found: &NameConstraints<'_>) -> Result<(ParsedConstraints, bool), String> {
        let count = |subtrees: &Option<Vec<_>>| subtrees.as_ref().map_or(0, Vec::len);
        if count(&found.permitted_subtrees) + count(&found.excluded_subtrees) == 0 {
            return Err("its name constraints are empty".into());
        }
        let (permitted, permitted_known) = Subtrees::parse(found.permitted_subtrees.as_deref().unwrap_or_default())?;
        let (excluded, excluded_known) = Subtrees::parse(found.excluded_subtrees.as_deref().unwrap_or_default())?;
        Ok((ParsedConstraints { permitted, excluded }, permitted_known && excluded_known))
    }

    fn check(&self, certificate: &Certificate) -> Result<(), String> {
        let ParsedConstraints { permitted, excluded } = self;
        let refuse = |name: &str, fits: bool, is_excluded: bool| {
            let why = match (fits, is_excluded) {
                (true, false) => return Ok(()),
                (false, _) => "lies outside of the name constraints of its authority",
                (true, true) => "is excluded by the name constraints of its authority",
            };
            Err(format!("{name} {why}"))
        };
        let names = &certificate.names;
        for name in &names.addresses {
            let within = |networks: &[(IpAddr, IpAddr)]| networks.iter().any(|network| is_within(*name, *network));
            let fits = permitted.networks.is_empty() || within(&permitted.networks);
            refuse(&name.to_string(), fits, within(&excluded.networks))?;
        }
        for name in &names.dns {
            if !is_domain(name, false) {
                return Err(format!("{name:?} is not a host name"));
            }
            let fits = permitted.dns.is_empty() || permitted.dns.iter().any(|domain| is_below(domain, name));
            refuse(name, fits, excluded.dns.iter().any(|domain| is_below(domain, name) || covers(name, domain)))?;
        }
        for uri in &names.uris {
            let host = host(uri).ok_or_else(|| format!("{uri} has no host to hold against name constraints"))?;
            let fits = permitted.uris.is_empty() || permitted.uris.iter().any(|domain| is_below(domain, host));
            refuse(uri, fits, excluded.uris.iter().any(|domain| is_below(domain, host)))?;
        }
        for email in &names.emails {
            let (local, domain) = mailbox(email).ok_or_else(|| format!("{email:?} is not an email address"))?;
            let is_in = |limit: &String| match mailbox(limit) {
                Some((name, host)) => name == local && domain.eq_ignore_ascii_case(host),
                None => is_below(limit, domain),
            };
            let fits = permitted.emails.is_empty() || permitted.emails.iter().any(is_in);
            refuse(email, fits, excluded.emails.iter().any(is_in))?;
        }
        Ok(())
    }
}

/// Checks each certificate of a chain, starting with the leaf, against the constraints of the CAs above it.
pub(super) fn check(chain: &[&Certificate]) -> Result<(), String> {
    for (at, certificate) in chain.iter().enumerate().filter(|(_, certificate)| certificate.names.are_given) {
        for limits in chain[at + 1..].iter().filter_map(|above| above.limits.as_ref()) {
            limits.check(certificate)?;
        }
    }
    Ok(())
}

impl Subtrees {
    fn parse(found: &[GeneralSubtree<'_>]) -> Result<(Subtrees, bool), String> {
        let mut subtrees = Subtrees::default();
        let mut are_known = true;
        let domain = |name: &str| match is_domain(name, true) {
            true => Ok(name.to_owned()),
            false => Err(format!("its name constraint {name:?} is malformed")),
        };
        for subtree in found {
            match &subtree.base {
                GeneralName::DNSName(name) => subtrees.dns.push(domain(name)?),
                GeneralName::URI(name) => subtrees.uris.push(domain(name)?),
                GeneralName::RFC822Name(name) if mailbox(name).is_some() => subtrees.emails.push((*name).to_owned()),
                GeneralName::RFC822Name(name) => subtrees.emails.push(domain(name)?),
                GeneralName::IPAddress(bytes) => {
                    let (network, mask) = bytes.split_at(bytes.len() / 2);
                    let parsed = address(network).zip(address(mask)).filter(|(_, mask)| is_mask(*mask));
                    subtrees.networks.push(parsed.ok_or("its name constraint has a malformed network")?);
                }
                GeneralName::Invalid(..) => return Err("its name constraints are malformed".into()),
                _ => are_known = false,
            }
        }
        Ok((subtrees, are_known))
    }
}

/// Whether a mask consists of ones followed by zeros.
fn is_mask(mask: IpAddr) -> bool {
    let bits = match mask {
        IpAddr::V4(mask) => u128::from(mask.to_bits()) << 96,
        IpAddr::V6(mask) => mask.to_bits(),
    };
    bits.leading_ones() == bits.count_ones()
}

fn is_within(address: IpAddr, (network, mask): (IpAddr, IpAddr)) -> bool {
    match (address, network, mask) {
        (IpAddr::V4(address), IpAddr::V4(network), IpAddr::V4(mask)) => {
            address.to_bits() & mask.to_bits() == network.to_bits() & mask.to_bits()
        }
        (IpAddr::V6(address), IpAddr::V6(network), IpAddr::V6(mask)) => {
            address.to_bits() & mask.to_bits() == network.to_bits() & mask.to_bits()
        }
        _ => false,
    }
}

/// Whether `name` equals `domain` or is a subdomain. A domain with a leading dot matches only subdomains; an empty one
/// matches everything.
fn is_below(domain: &str, name: &str) -> bool {
    let Some(start) = name.len().checked_sub(domain.len()) else { return false };
    let (front, end) = name.as_bytes().split_at(start);
    end.eq_ignore_ascii_case(domain.as_bytes())
        && (domain.is_empty() || domain.starts_with('.') || front.is_empty() || front.ends_with(b"."))
}

/// Whether the wildcard `name` would match the excluded `domain`.
fn covers(name: &str, domain: &str) -> bool {
    let rest = name.strip_prefix('*').filter(|rest| rest.starts_with('.'));
    rest.zip(domain.find('.')).is_some_and(|(rest, dot)| domain[dot..].eq_ignore_ascii_case(rest))
}

fn is_domain(name: &str, is_constraint: bool) -> bool {
    if name.is_empty() {
        return true;
    }
    let name = if is_constraint { name.strip_prefix('.').unwrap_or(name) } else { name };
    name.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// Splits an email address into local part and domain.
fn mailbox(email: &str) -> Option<(&str, &str)> {
    let (local, domain) = email.rsplit_once('@')?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~.".contains(&byte);
    let is_local = !local.is_empty() && local.bytes().all(is_plain) && local.split('.').all(|part| !part.is_empty());
    (is_local && !domain.is_empty() && is_domain(domain, false)).then_some((local, domain))
}

/// Host of a URI, unless it is an IP address.
fn host(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = host.split_once(':').map_or(host, |(host, _)| host);
    let is_name =
        !host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err() && is_domain(host, false);
    is_name.then_some(host)
}
