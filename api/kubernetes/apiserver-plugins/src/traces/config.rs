//! The file format TracingConfiguration.

use serde::Deserialize;

use crate::config_file::{self, ACCESS_VERSIONS};

pub(super) const MILLION: u32 = 1_000_000;
const DEFAULT_ENDPOINT: &str = "localhost:4317";
/// The port of a gRPC target that names none.
const DEFAULT_PORT: u16 = 443;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct TracingFile {
    endpoint: Option<String>,
    sampling_rate_per_million: i32,
}

/// Where a collector listens, without TLS.
#[derive(Debug, PartialEq)]
pub(super) enum Collector {
    /// `HOST:PORT`.
    Tcp(String),
    /// A path, or an abstract name that begins with `@`.
    Unix(String),
}

#[derive(Debug, PartialEq)]
pub(super) struct TracingConfiguration {
    pub collector: Collector,
    pub rate_per_million: u32,
}

impl TracingConfiguration {
    pub fn parse(text: &str) -> Result<TracingConfiguration, String> {
        let file: TracingFile = config_file::decode(text, "TracingConfiguration", &ACCESS_VERSIONS)?;
        let rate = file.sampling_rate_per_million;
        let invalid = |why: &str| format!("samplingRatePerMillion: Invalid value: {rate}: sampling rate {why}");
        let rate_per_million = u32::try_from(rate).map_err(|_| invalid("must be positive"))?;
        if rate_per_million > MILLION {
            return Err(invalid("per million must be less than or equal to one million"));
        }
        let endpoint = file.endpoint.as_deref().unwrap_or(DEFAULT_ENDPOINT);
        let collector = Collector::parse(endpoint).ok_or_else(|| {
            format!("endpoint: Invalid value: {endpoint:?}: use HOST:PORT, or the scheme dns, unix or unix-abstract")
        })?;
        Ok(TracingConfiguration { collector, rate_per_million })
    }
}

impl Collector {
    /// Reads a target by gRPC's rules for names. The host's resolver is the only one, so `dns://SERVER/` is refused.
    fn parse(target: &str) -> Option<Collector> {
        let (scheme, rest) = target.split_once(':').unwrap_or_default();
        let path = rest.strip_prefix("//").unwrap_or(rest);
        let address = match scheme {
            "unix" | "unix-abstract" if path.is_empty() => return None,
            "unix" => return Some(Collector::Unix(path.into())),
            "unix-abstract" => return Some(Collector::Unix(format!("@{path}"))),
            "dns" => path.strip_prefix('/').unwrap_or(path),
            _ => target,
        };
        let authority: http::uri::Authority = address.parse().ok().filter(|_| !address.contains('@'))?;
        match authority.port_u16() {
            Some(_) if authority.host().is_empty() => Some(Collector::Tcp(format!("localhost{address}"))),
            Some(_) => Some(Collector::Tcp(address.into())),
            None => (authority.host() == address).then(|| Collector::Tcp(format!("{address}:{DEFAULT_PORT}"))),
        }
    }
}
