//! Kubernetes' libraries for URLs, IP addresses and networks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail, no_overload};
use crate::value::network::{parse_cidr, parse_ip};
use crate::value::{List, Map, Url, Value};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        url(string) URL; {isURL|isIP|isCIDR|ip.isCanonical}(string) bool
        URL . get{Scheme|Host|Hostname|Port|EscapedPath}() string; URL . getQuery() map(string, list(string))
        ip(string) IP; IP . family() int
        IP . is{Unspecified|Loopback|LinkLocalMulticast|LinkLocalUnicast|GlobalUnicast}() bool
        cidr(string) CIDR; CIDR . ip() IP; CIDR . masked() CIDR; CIDR . prefixLength() int
        CIDR . containsIP({string|IP}) bool; CIDR . containsCIDR({string|CIDR}) bool",
    run,
};

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let ip = |text: &str| parse_ip(text).map_err(EvaluationError::new);
    let cidr = |text: &str| parse_cidr(text).map_err(EvaluationError::new);
    // The parsers copy their text, and quote it in errors.
    call.meter.work(call.arguments.iter().map(Value::bytes).sum())?;
    Ok(match (call.name, call.arguments) {
        ("url", [Value::String(text)]) => match Url::parse(text) {
            Ok(url) => Value::Url(url.into()),
            Err(problem) => return fail(format!("URL parse error during conversion from string: {problem}")),
        },
        ("isURL", [Value::String(text)]) => Value::Bool(Url::parse_request(text).is_ok()),
        ("getScheme", [Value::Url(url)]) => url.scheme.clone().into(),
        ("getHost", [Value::Url(url)]) => url.host.clone().into(),
        ("getHostname", [Value::Url(url)]) => url.name_and_port().0.to_string().into(),
        ("getPort", [Value::Url(url)]) => url.name_and_port().1.to_string().into(),
        ("getEscapedPath", [Value::Url(url)]) => url.path.clone().into(),
        ("getQuery", [Value::Url(url)]) => query(call, url)?,
        ("ip", [Value::String(text)]) => Value::Ip(ip(text)?),
        ("isIP", [Value::String(text)]) => Value::Bool(parse_ip(text).is_ok()),
        ("ip.isCanonical", [Value::String(text)]) => Value::Bool(ip(text)?.to_string() == **text),
        ("family", [Value::Ip(address)]) => Value::Int(if address.is_ipv4() { 4 } else { 6 }),
        (class, [Value::Ip(address)]) => Value::Bool(is_in_class(*address, class)),
        ("cidr", [Value::String(text)]) => Value::Cidr(cidr(text)?),
        ("isCIDR", [Value::String(text)]) => Value::Bool(parse_cidr(text).is_ok()),
        ("ip", [Value::Cidr(network)]) => Value::Ip(network.addr()),
        ("masked", [Value::Cidr(network)]) => Value::Cidr(network.trunc()),
        ("prefixLength", [Value::Cidr(network)]) => Value::Int(network.prefix_len().into()),
        ("containsIP", [Value::Cidr(network), Value::Ip(address)]) => Value::Bool(network.contains(address)),
        // Kubernetes loses the reason why the address is malformed.
        ("containsIP", [Value::Cidr(network), Value::String(text)]) => {
            Value::Bool(network.contains(&ip(text).or_else(|_| no_overload())?))
        }
        ("containsCIDR", [Value::Cidr(network), Value::Cidr(other)]) => Value::Bool(network.contains(other)),
        ("containsCIDR", [Value::Cidr(network), Value::String(text)]) => Value::Bool(network.contains(&cidr(text)?)),
        _ => return call.mismatch(),
    })
}

fn query<'v>(call: &Invocation<'_, 'v>, url: &Url) -> Outcome<Value<'v>> {
    let mut lists: BTreeMap<String, List<'v>> = BTreeMap::new();
    for (name, value) in url.parameters() {
        lists.entry(name).or_insert_with(List::empty).set(usize::MAX, value.into(), call.meter)?;
    }
    let mut map = Map::empty(None);
    lists.into_iter().try_for_each(|(name, values)| map.set(name.into(), Some(Value::List(values)), call.meter))?;
    Ok(Value::Map(map))
}

fn is_in_class(address: IpAddr, class: &str) -> bool {
    match (class, address) {
        ("isUnspecified", _) => address.is_unspecified(),
        ("isLoopback", _) => address.is_loopback(),
        ("isLinkLocalMulticast", IpAddr::V4(address)) => address.octets()[..3] == [224, 0, 0],
        ("isLinkLocalMulticast", IpAddr::V6(address)) => address.segments()[0] & 0xff0f == 0xff02,
        ("isLinkLocalUnicast", IpAddr::V4(address)) => address.is_link_local(),
        ("isLinkLocalUnicast", IpAddr::V6(address)) => address.is_unicast_link_local(),
        (_, IpAddr::V4(address)) if address.is_broadcast() => false,
        _ => {
            let special = ["isUnspecified", "isLoopback", "isLinkLocalUnicast"];
            !address.is_multicast() && !special.iter().any(|class| is_in_class(address, class))
        }
    }
}
