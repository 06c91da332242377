//! The flags of kube-proxy as fields of its configuration. Beside a file, it ignores all flags but those of its log.

use anyhow::{Context, Result, bail, ensure};
use kelson_common::duration::GoDuration;
use kelson_common::strconv::{parse_bool, parse_int};
use serde_json::{Map, Value};

use super::Argument;

/// How a flag reaches kube-proxy.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// On the command line.
    Flag,
    /// As the value of the fields with these paths.
    Fields(&'static [&'static str], Value),
}

#[derive(Clone, Copy)]
enum ValueKind {
    Switch,
    Integer,
    Float,
    Duration,
    Text,
    List,
    Gates,
}

/// A flag that applies to both modes has a field for each.
const FIELDS: &[(&str, ValueKind, &[&str])] = &[
    ("bind-address-hard-fail", ValueKind::Switch, &["bindAddressHardFail"]),
    ("cluster-cidr", ValueKind::Text, &["clusterCIDR"]),
    ("config-sync-period", ValueKind::Duration, &["configSyncPeriod"]),
    ("conntrack-max-per-core", ValueKind::Integer, &["conntrack.maxPerCore"]),
    ("conntrack-min", ValueKind::Integer, &["conntrack.min"]),
    ("conntrack-tcp-be-liberal", ValueKind::Switch, &["conntrack.tcpBeLiberal"]),
    ("conntrack-tcp-timeout-close-wait", ValueKind::Duration, &["conntrack.tcpCloseWaitTimeout"]),
    ("conntrack-tcp-timeout-established", ValueKind::Duration, &["conntrack.tcpEstablishedTimeout"]),
    ("conntrack-udp-timeout", ValueKind::Duration, &["conntrack.udpTimeout"]),
    ("conntrack-udp-timeout-stream", ValueKind::Duration, &["conntrack.udpStreamTimeout"]),
    ("detect-local-mode", ValueKind::Text, &["detectLocalMode"]),
    ("feature-gates", ValueKind::Gates, &["featureGates"]),
    ("healthz-bind-address", ValueKind::Text, &["healthzBindAddress"]),
    ("iptables-localhost-nodeports", ValueKind::Switch, &["iptables.localhostNodePorts"]),
    ("iptables-masquerade-bit", ValueKind::Integer, &["iptables.masqueradeBit", "nftables.masqueradeBit"]),
    ("iptables-min-sync-period", ValueKind::Duration, &["iptables.minSyncPeriod", "nftables.minSyncPeriod"]),
    ("iptables-sync-period", ValueKind::Duration, &["iptables.syncPeriod", "nftables.syncPeriod"]),
    ("kube-api-burst", ValueKind::Integer, &["clientConnection.burst"]),
    ("kube-api-content-type", ValueKind::Text, &["clientConnection.contentType"]),
    ("kube-api-qps", ValueKind::Float, &["clientConnection.qps"]),
    ("masquerade-all", ValueKind::Switch, &["iptables.masqueradeAll", "nftables.masqueradeAll"]),
    ("metrics-bind-address", ValueKind::Text, &["metricsBindAddress"]),
    ("nodeport-addresses", ValueKind::List, &["nodePortAddresses"]),
    ("oom-score-adj", ValueKind::Integer, &["oomScoreAdj"]),
    ("pod-bridge-interface", ValueKind::Text, &["detectLocal.bridgeInterface"]),
    ("pod-interface-name-prefix", ValueKind::Text, &["detectLocal.interfaceNamePrefix"]),
    ("profiling", ValueKind::Switch, &["enableProfiling"]),
    ("proxy-mode", ValueKind::Text, &["mode"]),
    ("show-hidden-metrics-for-version", ValueKind::Text, &["showHiddenMetricsForVersion"]),
];

const MODES: &str = "a node runs kube-proxy with proxy-mode=iptables or nftables";

pub(super) fn effect(Argument { name, value }: &Argument) -> Result<Effect> {
    let refusal = match name.as_str() {
        "v" | "vmodule" | "logging-format" => return Ok(Effect::Flag),
        _ if name.starts_with("log-") => return Ok(Effect::Flag),
        "config" => Some("the node writes that file from the other flags"),
        "kubeconfig" | "master" => Some("kube-proxy reaches the servers with the node's credentials"),
        "hostname-override" => Some("kube-proxy must have the name of its node; use --name"),
        "bind-address" => Some("it stands for the address of the node; use --node-ip"),
        "cleanup" | "init-only" | "write-config-to" => Some("kube-proxy would end at once"),
        _ if name.starts_with("ipvs-") => Some(MODES),
        _ => None,
    };
    if let Some(reason) = refusal {
        bail!("Kelson decides {name} itself: {reason}");
    }
    ensure!(name != "proxy-mode" || ["iptables", "nftables"].contains(&value.as_str()), MODES);

    let row = FIELDS.iter().find(|(flag, ..)| flag == name);
    let (_, kind, paths) =
        row.with_context(|| format!("{name} is not a setting of kube-proxy: see `kube-proxy --help`"))?;
    let parsed = kind.parse(value).with_context(|| format!("{name} takes {}", kind.description()))?;
    Ok(Effect::Fields(paths, parsed))
}

impl ValueKind {
    fn parse(self, text: &str) -> Option<Value> {
        let items = || text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let gate = |item: &str| {
            let (name, state) = item.split_once('=')?;
            Some((name.trim().to_owned(), Value::from(parse_bool(state.trim())?)))
        };
        match self {
            ValueKind::Switch => parse_bool(text).map(Value::from),
            ValueKind::Integer => parse_int(text).ok().map(Value::from),
            ValueKind::Float => text.parse::<f64>().ok().filter(|number| number.is_finite()).map(Value::from),
            ValueKind::Duration => GoDuration::parse(text).ok().map(|_| text.into()),
            ValueKind::Text => Some(text.into()),
            ValueKind::List => Some(Value::from_iter(items())),
            ValueKind::Gates => items().map(gate).collect::<Option<Map<_, _>>>().map(Value::Object),
        }
    }

    fn description(self) -> &'static str {
        match self {
            ValueKind::Switch => "true or false",
            ValueKind::Integer => "a whole number",
            ValueKind::Float => "a number",
            ValueKind::Duration => "a duration such as 30s",
            ValueKind::Text | ValueKind::List => "a text",
            ValueKind::Gates => "NAME=true or NAME=false, separated by commas",
        }
    }
}

/// Sets the field at a path with dots. As with a repeated flag, lists and gates grow, and other values are replaced.
pub(super) fn set_field(fields: &mut Map<String, Value>, path: &str, value: &Value) {
    if let Some((parent, rest)) = path.split_once('.') {
        if let Value::Object(inner) = fields.entry(parent).or_insert_with(|| Map::new().into()) {
            set_field(inner, rest, value);
        }
        return;
    }
    match (fields.entry(path).or_insert(Value::Null), value) {
        (Value::Array(earlier), Value::Array(further)) => earlier.extend(further.iter().cloned()),
        (Value::Object(earlier), Value::Object(further)) => earlier.extend(further.clone()),
        (earlier, _) => *earlier = value.clone(),
    }
}
