//! From flags to the settings of the gateway.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_common::cidr::{self, IpNet};
use kelson_kube::{Config, Feature, GatewayOptions, LeadershipTimers, MetricFilter};

use super::files::{config_file, content};
use super::values::FlagValues;
use super::{access, adopted, certificates, features, serving, store};
use crate::certificates::Certificates;

/// Open requests after a signal get this long to end. Watches and other streams end at once.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// The admission plugin that limits each kubelet to its own node and pods.
const NODE_RESTRICTION: &str = "NodeRestriction";
/// The range without `--service-cluster-ip-range`.
const DEFAULT_SERVICES: &str = "10.0.0.0/24";

/// The gateway's settings; `advertise` is where clients in the cluster reach it. `managed` is the authority of
/// `--manage-pki`.
///
/// # Errors
/// If a file cannot be read.
pub fn config(values: &FlagValues, managed: Option<&Certificates>, advertise: SocketAddr) -> Result<Config> {
    let ranges = service_ranges(values).map_err(anyhow::Error::msg)?;
    let places = |name: &str| usize::try_from(values.number(name)).unwrap_or(0);
    // As upstream, 0 is no limit.
    let limit = |name: &str| if places(name) == 0 { usize::from(u16::MAX) } else { places(name) };
    let gates = features::gates(values).map_err(anyhow::Error::msg)?;
    let follows_encryption = values.switch("encryption-provider-config-automatic-reload");
    let identity_host = if values.is_kelson() { peer_name(values, advertise)? } else { host_name() };
    Ok(Config {
        advertise,
        version: adopted::version(values, gates.emulated_minor())?.unwrap_or(Config::default().version),
        features: gates,
        identity_host: identity_host.filter(|_| gates.enabled(Feature::APIServerIdentity)),
        leadership_timers: LeadershipTimers {
            lease_duration: values.duration("coordinated-leadership-lease-duration"),
            renew_deadline: values.duration("coordinated-leadership-renew-deadline"),
            retry_period: values.duration("coordinated-leadership-retry-period"),
        },
        runtime_config: features::runtime_config(values).map_err(anyhow::Error::msg)?,
        metric_filter: metric_filter(values).map_err(anyhow::Error::msg)?,
        store_prefix: values.text("etcd-prefix"),
        store_overrides: store::overrides(values)?,
        data_as_protobuf: values.text("storage-media-type") == "application/vnd.kubernetes.protobuf",
        encryption: config_file(values, "encryption-provider-config", follows_encryption)?,
        egress_selector: config_file(values, "egress-selector-config-file", false)?,
        priority_and_fairness: values.switch("enable-priority-and-fairness"),
        node_ports: values.ports("service-node-port-range"),
        event_ttl: values.duration("event-ttl"),
        max_reads: limit("max-requests-inflight"),
        max_writes: limit("max-mutating-requests-inflight"),
        request_timeout: values.duration("request-timeout"),
        min_watch_timeout: match values.number("min-request-timeout") {
            ..=0 => Duration::MAX,
            seconds => Duration::from_secs(seconds.unsigned_abs()),
        },
        shutdown_grace: SHUTDOWN_GRACE,
        shutdown_delay: values.duration("shutdown-delay-duration"),
        strict_transport_security: serving::strict_transport_security(values)?,
        allows_privileged: values.switch("allow-privileged"),
        compaction_interval: values.duration("etcd-compaction-interval"),
        lists_any_version: values.switch("watch-cache"),
        kubelet_client: certificates::kubelet_client(values, managed)?,
        kubelet_address_types: match values.is_set("kubelet-preferred-address-types") {
            true => values.list("kubelet-preferred-address-types"),
            false => Config::default().kubelet_address_types,
        },
        authentication: access::authentication(values, managed)?,
        authorization_modes: access::authorization(values)?,
        authorization_webhook: access::authorization_webhook(values)?,
        authorization_policy: super::files::content(values, "authorization-policy-file")?,
        authorization_file: config_file(values, "authorization-config", true)?,
        audit: access::audit(values)?,
        is_audit_log_strict: values.text("audit-log-mode") == "blocking-strict",
        audit_webhook: access::audit_webhook(values)?,
        admission: config_file(values, "admission-control-config-file", false)?,
        enabled_admission_plugins: enabled_admission_plugins(values),
        disabled_admission_plugins: values.list("disable-admission-plugins"),
        not_ready_toleration_seconds: values.number("default-not-ready-toleration-seconds"),
        unreachable_toleration_seconds: values.number("default-unreachable-toleration-seconds"),
        proxy_client: certificates::proxy_client(values, managed)?,
        client_ca: certificates::client_ca(values, managed)?,
        // For Kelson's controllers, scheduler and simulated nodes. No flag sets these.
        component_roles: values.is_kelson(),
        pods_through_kubelets: values.is_kelson(),
        resource_metrics: values.is_kelson(),
        ..Config::default().with_service_ranges(&ranges)
    })
}

/// The gateway's optional parts. `--peer-ca-file` may name the generated serving certificate, so that one comes first.
///
/// # Errors
/// If a file cannot be read, or the address for peers is malformed.
pub fn options(values: &FlagValues, advertise: SocketAddr) -> Result<GatewayOptions> {
    let mut options = GatewayOptions::default();
    options.tracing = config_file(values, "tracing-config-file", false)?;
    options.peer_ca = content(values, "peer-ca-file")?;
    options.peer_address = peer_address(values, advertise)?;
    Ok(options)
}

/// Where other API servers reach this one, if it has one of the `--peer-*` flags.
fn peer_address(values: &FlagValues, advertise: SocketAddr) -> Result<Option<SocketAddr>> {
    let mut address = values.optional("peer-ca-file").map(|_| advertise);
    if let Some(text) = values.optional("peer-advertise-ip") {
        let ip = text.parse().ok().filter(|ip: &IpAddr| !ip.is_unspecified());
        let ip = ip.with_context(|| format!("--peer-advertise-ip {text:?} is not an address that peers can call"))?;
        address.get_or_insert(advertise).set_ip(ip);
    }
    if let Some(text) = values.optional("peer-advertise-port") {
        let port = text.parse().ok().filter(|port| *port != 0);
        let port = port.with_context(|| format!("--peer-advertise-port {text:?} is not a port from 1 to 65535"))?;
        address.get_or_insert(advertise).set_port(port);
    }
    Ok(address)
}

/// Stands for the host in the Lease by which kube-apiserver finds a peer. Servers can share a host name and
/// `--advertise-address`, but not their address for peers.
fn peer_name(values: &FlagValues, advertise: SocketAddr) -> Result<Option<String>> {
    let name = |address: SocketAddr| format!("peer-{}-{}", address.ip(), address.port()).replace(':', "-");
    Ok(peer_address(values, advertise)?.map(name))
}

fn metric_filter(values: &FlagValues) -> Result<MetricFilter, String> {
    let given = values.list("allow-metric-labels");
    let rules = given.iter().flat_map(|text| text.split('"')).filter(|rule| !rule.trim_matches(',').is_empty());
    let pairs = rules.map(|rule| match rule.split_once('=') {
        Some((key, allowed)) => Ok((key.to_owned(), allowed.to_owned())),
        None => Err(format!("--allow-metric-labels: {rule} must be formatted as key=value")),
    });
    MetricFilter::new(&values.list("disabled-metrics"), &pairs.collect::<Result<_, _>>()?)
}

fn host_name() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned())
}

/// The plugins that run beside upstream's default ones. `kelson apiserver` adds NodeRestriction unless it is disabled.
fn enabled_admission_plugins(values: &FlagValues) -> Vec<String> {
    let mut plugins = [values.list("enable-admission-plugins"), values.list("admission-control")].concat();
    let is_named = plugins.iter().chain(&values.list("disable-admission-plugins")).any(|name| name == NODE_RESTRICTION);
    if values.is_kelson() && !is_named {
        plugins.push(NODE_RESTRICTION.into());
    }
    plugins
}

/// The ranges of Service addresses: one, or one of each family. The first has the default family.
pub fn service_ranges(values: &FlagValues) -> Result<Vec<IpNet>, String> {
    let given = values.text("service-cluster-ip-range");
    let text = if given.is_empty() { DEFAULT_SERVICES } else { &given };
    let mut ranges = Vec::new();
    for (at, range) in text.split(',').map(str::trim).enumerate() {
        let parsed = cidr::parse_sloppy(range);
        let range = parsed.ok_or_else(|| format!("service-cluster-ip-range[{at}] is not a valid cidr: {range}"))?;
        if range.max_prefix_len() - range.prefix_len() < 2 {
            return Err("specified --service-cluster-ip-range is too small: it must have at least 4 addresses".into());
        }
        ranges.push(range.trunc());
    }
    match ranges[..] {
        [_] | [IpNet::V4(_), IpNet::V6(_)] | [IpNet::V6(_), IpNet::V4(_)] => Ok(ranges),
        [_, _] => {
            Err("--service-cluster-ip-range[0] and --service-cluster-ip-range[1] must be of different IP family".into())
        }
        _ => Err("--service-cluster-ip-range must not contain more than two entries".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::flags::ProgramName;
    use super::*;
    use crate::flags::commandline::parse_line;

    fn read(line: &str) -> FlagValues {
        parse_line(ProgramName::KubeApiserver, line)
    }

    #[test]
    fn flags_of_kubeadm_reach_the_gateway() {
        let line = "--service-cluster-ip-range=10.96.0.0/12,fd00::/108 --service-node-port-range=31000-31100 \
                    --max-requests-inflight=0 --request-timeout=30s --event-ttl=10m --etcd-compaction-interval=0";
        let advertise = "192.0.2.1:6443".parse().unwrap();
        let config = config(&read(line), None, advertise).unwrap();
        assert_eq!(config.service_ranges(), ["10.96.0.0/12", "fd00::/108"].map(|range| cidr::parse(range).unwrap()));
        assert_eq!(config.node_ports, (31_000, 31_100));
        assert_eq!(config.max_reads, 65_535);
        assert_eq!(config.request_timeout, Duration::from_secs(30));
        assert_eq!((config.advertise, config.event_ttl), (advertise, Duration::from_secs(600)));
        assert!(config.compaction_interval.is_zero());
    }

    #[test]
    fn the_deprecated_list_of_admission_plugins_is_enabled() {
        let config =
            config(&read("--admission-control=NodeRestriction"), None, "192.0.2.1:6443".parse().unwrap()).unwrap();
        assert_eq!(config.enabled_admission_plugins, ["NodeRestriction"]);
    }

    /// The settings of `kelson apiserver` with these flags, and its authority in `folder`.
    fn of_kelson(folder: &std::path::Path, line: &str) -> (Result<Config>, Certificates) {
        let address = "127.0.0.1:6443".parse().unwrap();
        let managed = Certificates::open(folder, address).unwrap();
        (config(&parse_line(ProgramName::Kelson, line), Some(&managed), address), managed)
    }

    #[test]
    fn kelson_apiserver_is_known_to_peers_by_an_address_that_they_can_call() {
        let folder = tempfile::tempdir().unwrap();
        let name = |line: &str| of_kelson(folder.path(), line).0.map(|config| config.identity_host);
        assert_eq!(name("").unwrap(), None);
        assert_eq!(name("--peer-advertise-ip=::1").unwrap().unwrap(), "peer---1-6443");
        assert_eq!(name("--peer-advertise-port=7443").unwrap().unwrap(), "peer-127.0.0.1-7443");
        assert!(name("--peer-advertise-ip=0.0.0.0").is_err() && name("--peer-advertise-port=0").is_err());
    }

    #[test]
    fn kubelets_are_verified_also_with_another_client_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let identity = of_kelson(folder.path(), "").1.kubelet_client().unwrap().identity;
        let [certificate, key] = ["own.crt", "own.key"].map(|name| folder.path().join(name).display().to_string());
        std::fs::write(&certificate, &identity.certificate).unwrap();
        std::fs::write(&key, &identity.key).unwrap();
        let line = format!("--kubelet-client-certificate={certificate} --kubelet-client-key={key}");
        let (config, managed) = of_kelson(folder.path(), &line);
        assert_eq!(config.unwrap().kubelet_client.unwrap().authority, managed.ca_pem());
    }

    #[test]
    fn the_defaults_of_kelson_apiserver_are_those_of_kelson_dev() {
        let folder = tempfile::tempdir().unwrap();
        let (config, managed) = of_kelson(folder.path(), "");
        let config = config.unwrap();
        let dev = crate::components::gateway_config(&managed, config.advertise).unwrap();
        assert_eq!(format!("{config:#?}"), format!("{dev:#?}"));
        // `Debug` leaves these out.
        let tokens = |config: Config| {
            let found = config.authentication;
            let keys = (found.signing_key, found.service_account_keys, found.static_tokens);
            (keys, found.jwks_uri, found.max_token_expiration, found.extend_token_expiration)
        };
        assert!(tokens(config) == tokens(dev));
    }

    #[test]
    fn flags_of_kelson_apiserver_keep_its_safe_defaults() {
        let folder = tempfile::tempdir().unwrap();
        let ca = folder.path().join("ca.crt").display().to_string();
        let line = format!("--enable-admission-plugins=AlwaysPullImages --service-account-key-file={ca}");
        let (config, managed) = of_kelson(folder.path(), &line);
        let config = config.unwrap();
        assert_eq!(config.enabled_admission_plugins, ["AlwaysPullImages", "NodeRestriction"]);
        assert!(config.authentication.service_account_keys.contains(&managed.service_account_key().unwrap()));
        let disabled = of_kelson(folder.path(), "--disable-admission-plugins=NodeRestriction").0.unwrap();
        assert!(disabled.enabled_admission_plugins.is_empty());
        let line = format!("--requestheader-client-ca-file={ca} --requestheader-allowed-names=");
        let error = of_kelson(folder.path(), &line).0.unwrap_err().to_string();
        assert!(error.contains("overlapping certificates"), "{error}");
    }

    #[test]
    fn service_ranges_are_checked() {
        let range = |text: &str| service_ranges(&read(&format!("--service-cluster-ip-range={text}")));
        assert_eq!(range("010.0.0.7/24"), Ok(vec![cidr::parse("10.0.0.0/24").unwrap()]));
        assert_eq!(range("fd00::/64,10.0.0.0/8").map(|ranges| ranges.len()), Ok(2));
        for wrong in ["10.0.0.0/+24", "10.0.0.0", "10.0.0.0/40", "10.0.0.0/31", "fd00::/108,fd01::/108"] {
            assert!(range(wrong).is_err(), "{wrong}");
        }
    }
}
