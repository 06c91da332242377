//! The parts of `apiServerAccessProfile` that a region enforces: authorized IP ranges and `disableRunCommand`.

use std::net::{IpAddr, Ipv4Addr};

use kelson_common::cidr::Ipv4Net;
use serde_json::Value;

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::ipv4_range;

const PROFILE: &str = "apiServerAccessProfile";
const RANGES: &str = "authorizedIPRanges";
const DISABLE_RUN_COMMAND: &str = "disableRunCommand";
/// Most ranges of a cluster, as in the public service.
const MAX_RANGES: usize = 200;

/// The addresses from which clients may reach a cluster's API server. The default allows all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizedRanges(Option<Vec<Ipv4Net>>);

impl AuthorizedRanges {
    /// Whether every address is allowed, because no range is set.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a client at this address is served.
    pub fn allows(&self, address: IpAddr) -> bool {
        let Some(ranges) = &self.0 else { return true };
        let IpAddr::V4(address) = address.to_canonical() else { return false };
        ranges.iter().any(|range| range.contains(&address))
    }
}

/// `192.0.2.0/24`, or one address.
fn parse_range(range: &Value) -> Option<Ipv4Net> {
    let text = range.as_str()?.trim();
    text.parse::<Ipv4Addr>().map(Ipv4Net::from).ok().or_else(|| ipv4_range::parse(text))
}

impl Cluster {
    fn access(&self, name: &str) -> &Value {
        self.properties.get(PROFILE).map_or(&Value::Null, |profile| &profile[name])
    }

    /// The clients outside of its virtual network that may connect: none without public access.
    pub fn authorized_ranges(&self) -> AuthorizedRanges {
        if self.has_public_access() { self.configured_ranges() } else { AuthorizedRanges(Some(Vec::new())) }
    }

    /// The ranges of its profile. A malformed one, which an earlier release may have stored, allows no address.
    pub(crate) fn configured_ranges(&self) -> AuthorizedRanges {
        AuthorizedRanges(match self.access(RANGES) {
            Value::Null => None,
            Value::Array(ranges) if ranges.is_empty() => None,
            Value::Array(ranges) => Some(ranges.iter().filter_map(parse_range).collect()),
            _ => Some(Vec::new()),
        })
    }

    /// Whether `runCommand` is allowed.
    pub fn allows_run_command(&self) -> bool {
        matches!(self.access(DISABLE_RUN_COMMAND), Value::Null | Value::Bool(false))
    }

    /// Checks the settings that a request has changed.
    pub(super) fn check_access(&self, before: Option<&Cluster>) -> ArmResult<()> {
        let changed = |name: &str| {
            Some(self.access(name)).filter(|new| !new.is_null() && before.is_none_or(|old| old.access(name) != *new))
        };
        let invalid = |name: &str, why: String| {
            let target = format!("{PROFILE}.{name}");
            Err(ArmError::parameter(&target, format!("The value of parameter {target} is invalid: {why}.")))
        };
        let Some(ranges) = changed(RANGES) else { return Ok(()) };
        let Some(ranges) = ranges.as_array().filter(|ranges| ranges.len() <= MAX_RANGES) else {
            return invalid(RANGES, format!("it must be a list of at most {MAX_RANGES} ranges"));
        };
        match ranges.iter().find(|range| parse_range(range).is_none()) {
            Some(range) => invalid(RANGES, format!("{range} is no IPv4 address or range such as 192.0.2.0/24")),
            None => Ok(()),
        }
    }
}
