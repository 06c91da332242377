//! IPv4 ranges in the properties of clusters and in API models.

use kelson_common::cidr::{self, IpNet, Ipv4Net};

/// Parses `10.0.0.0/16` as Go's `net.ParseCIDR` does: only the prefix length may have leading zeros. The address keeps
/// its host bits.
pub fn parse(text: &str) -> Option<Ipv4Net> {
    let IpNet::V4(range) = cidr::parse_sloppy(text)? else { return None };
    text.starts_with(&format!("{}/", range.addr())).then_some(range)
}

/// Range of the pods on real nodes: the upper half of a cluster's pod range, and at most a /16 of it. Simulated nodes
/// begin at the lower end. A /24 or less is not divided, because a node needs a /24.
pub fn real_pod_range(pods: Ipv4Net) -> Ipv4Net {
    let half = pods.subnets(pods.prefix_len() + 1).ok().filter(|_| pods.prefix_len() < 24).and_then(Iterator::last);
    let half = half.unwrap_or(pods);
    Ipv4Net::new(half.network(), half.prefix_len().max(16)).unwrap_or(half)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_prefix_length_may_have_leading_zeros() {
        assert_eq!(parse("10.1.2.3/016").map(|range| range.to_string()).as_deref(), Some("10.1.2.3/16"));
        for text in ["010.0.0.0/8", "10.0.0.01/8", "10.0.0.0/+8", "10.0.0.0/33", "10.0.0.0", "::ffff:10.0.0.0/104"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn real_pods_are_in_the_upper_half_of_the_range() {
        let range = |text: &str| real_pod_range(parse(text).unwrap()).to_string();
        assert_eq!(range("10.128.0.0/9"), "10.192.0.0/16");
        assert_eq!(range("10.244.0.0/16"), "10.244.128.0/17");
        assert_eq!(range("10.244.7.0/24"), "10.244.7.0/24");
    }
}
