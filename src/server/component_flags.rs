//! The flags of components that `kelson server` reads itself, each as `NAME=VALUE`.

use anyhow::{Context, Result, ensure};
use kelson_common::strconv::parse_bool;
use kelson_server::PortFlags;

/// Switches of the API server that are always on. Hardening guides name them nevertheless.
const ALWAYS_ON: [&str; 2] = ["enable-bootstrap-token-auth", "service-account-lookup"];

/// The value of `flag` if it has this name.
pub fn value_of<'a>(flag: &'a str, name: &str) -> Option<&'a str> {
    let (given, value) = flag.split_once('=').unwrap_or((flag, "true"));
    (given.trim_start_matches('-').replace('_', "-") == name).then_some(value)
}

/// Removes a switch, and returns its last value.
pub fn take_switch(flags: &mut Vec<String>, name: &str) -> Result<Option<bool>> {
    let mut state = None;
    for value in flags.iter().filter_map(|flag| value_of(flag, name)) {
        state = Some(parse_bool(value).with_context(|| format!("{name} takes true or false"))?);
    }
    flags.retain(|flag| value_of(flag, name).is_none());
    Ok(state)
}

/// Removes `bind-address` and `secure-port`, and returns their last values.
pub fn take_port(flags: &mut Vec<String>) -> Result<PortFlags> {
    let last = |name: &str| flags.iter().rev().find_map(|flag| value_of(flag, name));
    let mut port = PortFlags::default();
    port.address = last("bind-address").map(str::parse).transpose().context("bind-address takes an IP address")?;
    port.port = last("secure-port").map(str::parse).transpose().context("secure-port takes 0 to 65535")?;
    flags.retain(|flag| value_of(flag, "bind-address").or(value_of(flag, "secure-port")).is_none());
    Ok(port)
}

/// Removes the switches of the API server that ask for what it does anyway.
pub fn take_implied(flags: &mut Vec<String>) -> Result<()> {
    for name in ALWAYS_ON {
        ensure!(take_switch(flags, name)? != Some(false), "{name} is always true in a server: remove it");
    }
    Ok(())
}
