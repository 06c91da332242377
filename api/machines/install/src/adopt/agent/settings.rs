//! Findings about the flags and environment variables that Kelson would not carry over. They never quote the value of
//! a variable, which can have a password.

use kelson_common::strconv::parse_bool;
use kelson_common::yaml;
use kelson_objects::{List, json_object};
use kelson_programs::apiserver::trial::ProxyVariables;

use crate::adopt::etcd_flags::{self, Setting, Successor};
use crate::adopt::layout::{API_SERVER, ETCD, SCHEDULER, TLS_FLAGS};
use crate::adopt::protocol::Finding::{self, Blocker, Warning};
use crate::adopt::static_pod::StaticPod;

/// The gates of etcd that take effect in Kelson's store.
const EFFECTIVE_GATES: [&str; 3] = ["CompactHashCheck", "InitialCorruptCheck", "SetMemberLocalAddr"];
const PROXY_VARIABLES: [&str; 6] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"];
const CA_VARIABLES: [&str; 2] = ["SSL_CERT_DIR", "SSL_CERT_FILE"];

#[json_object]
struct SchedulerConfiguration {
    extenders: List<Extender>,
}

#[json_object]
struct Extender {
    url_prefix: String,
}

/// `store` is the pod that takes the place of `etcd`.
pub fn of_store(etcd: &StaticPod, store: &StaticPod) -> Vec<Finding> {
    let mut findings = Vec::new();
    let original = etcd_flags::settings(etcd);
    let idle = |name: &str| Warning(format!("etcd: {name} has no effect here"));
    for setting in &original {
        let name = setting.name();
        match setting.successor() {
            _ if is_refused(setting) => {
                findings.push(Blocker(format!("etcd: {name} is not adopted: remove it, or use `kelson migrate`")));
            }
            Successor::Flag(flag) if TLS_FLAGS.contains(&flag) && setting.variable.is_some() => {
                findings.push(Blocker(format!("etcd: {name} cannot be verified: replace it with --{flag}")));
            }
            Successor::Flag("feature-gates") => {
                let gates = setting.value.split(',').filter_map(|pair| Some(pair.split_once('=')?.0.trim()));
                let without_effect = gates.filter(|gate| !EFFECTIVE_GATES.contains(gate));
                findings.extend(without_effect.map(|gate| idle(&format!("the gate {gate} in {name}"))));
            }
            Successor::Gate(gate) if !EFFECTIVE_GATES.contains(&gate) => findings.push(idle(&name)),
            Successor::Removed => findings.push(idle(&name)),
            _ => {}
        }
    }

    let mut translated = etcd_flags::settings(store);
    translated.retain(|setting| setting.variable.is_none() || setting.successor() != Successor::Unknown);
    let arguments = translated.iter().map(|Setting { flag, value, .. }| format!("--{flag}={}", store.expand(value)));
    match kelson_store::check_flags(&arguments.collect::<Vec<_>>()) {
        Ok(flags) => {
            let is_idle = |setting: &&Setting| flags.iter().any(|flag| setting.successor() == Successor::Flag(flag));
            findings.extend(original.iter().filter(is_idle).map(|setting| idle(&setting.name())));
        }
        Err(why) => findings.push(Blocker(format!("etcd: {why}"))),
    }
    findings
}

/// Whether a setting hides the others, keeps data elsewhere, or restricts clients in a way that a relay cannot.
fn is_refused(Setting { flag, value, .. }: &Setting) -> bool {
    match flag.as_str() {
        "client-cert-allowed-hostname" | "client-crl-file" | "config-file" => !value.is_empty(),
        "experimental-enable-v2v3" | "listen-client-http-urls" | "wal-dir" => !value.is_empty(),
        "cors" | "host-whitelist" => !value.is_empty() && !value.split(',').any(|entry| entry == "*"),
        "enable-v2" | "force-new-cluster" => parse_bool(value) != Some(false),
        _ => false,
    }
}

/// Flags without effect on which clients depend to reach the API.
pub fn of_api_server(pod: &StaticPod) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut refuse = |flag: &str, loss: &str| {
        findings.push(Blocker(format!("{API_SERVER}: Kelson ignores --{flag}, and would {loss}: remove the flag")));
    };
    if pod.flag("endpoint-reconciler-type") == Some("none") {
        refuse("endpoint-reconciler-type=none", "overwrite the endpoints of the Service kubernetes");
    }
    if pod.flag("kubernetes-service-node-port").is_some_and(|port| port != "0") {
        refuse("kubernetes-service-node-port", "not maintain that port");
    }
    findings
}

/// Names each variable of an original pod that loses its effect.
pub fn of_variables(pod: &StaticPod) -> Vec<Finding> {
    let program = pod.name();
    let mut findings = Vec::new();
    for entry in pod.container().env() {
        let name = entry.name();
        if requires_fips(name, entry.value()) {
            findings.push(Blocker(format!("{program}: Kelson has no FIPS mode: remove it from the variable {name}")));
        } else if !is_carried_over(pod, name) {
            findings.push(Warning(format!("{program}: the variable {name} has no effect here")));
        }
    }
    if program == ETCD {
        return findings;
    }

    let proxies = ProxyVariables::read(&|name| pod.variable(name).map(|value| pod.expand(value)));
    findings.extend(proxies.errors().iter().map(|error| Blocker(format!("{program}: {error}"))));
    let proxy = PROXY_VARIABLES[..4].iter().find(|name| pod.variable(name).is_some());
    if let Some(name) = proxy.filter(|_| program == API_SERVER) {
        findings.push(Warning(format!(
            "{program}: {name} applies to issuers and webhook URLs, but kubelets, pods and Services are called directly"
        )));
    }
    if program == SCHEDULER {
        findings.extend(of_extenders(pod, &proxies));
    }
    findings
}

fn requires_fips(name: &str, value: &str) -> bool {
    match name {
        "GODEBUG" => value.split(',').any(|setting| matches!(setting, "fips140=on" | "fips140=only")),
        "GOFIPS" | "GOLANG_FIPS" => value == "1",
        _ => false,
    }
}

fn is_carried_over(pod: &StaticPod, name: &str) -> bool {
    // The kubelet, or the tools of the image, use these.
    let reference = format!("$({name})");
    if name == "PATH" || name.starts_with("ETCDCTL_") || pod.command().iter().any(|word| word.contains(&reference)) {
        return true;
    }
    let is_flag = |setting: &Setting| setting.name() == name && setting.successor() != Successor::Unknown;
    match pod.name() {
        ETCD => etcd_flags::settings(pod).iter().any(is_flag),
        API_SERVER => PROXY_VARIABLES.contains(&name) || CA_VARIABLES.contains(&name),
        _ => PROXY_VARIABLES.contains(&name),
    }
}

/// The scheduler calls its extenders without a proxy, and without the CAs that variables name.
fn of_extenders(scheduler: &StaticPod, proxies: &ProxyVariables) -> Vec<Finding> {
    // The trial of the scheduler reports a file that cannot be read.
    let text = scheduler.host_file("config").ok().and_then(|file| std::fs::read(file).ok()).unwrap_or_default();
    let file = SchedulerConfiguration::from(yaml::to_json(&text).map(|parsed| parsed.value).unwrap_or_default());
    let authorities = CA_VARIABLES.iter().find(|name| scheduler.variable(name).is_some());
    let mut findings = Vec::new();
    for (index, url) in file.extenders().iter().map(|extender| extender.url_prefix()).enumerate() {
        let start = format!("{SCHEDULER}: extenders[{index}] would be called without");
        if proxies.proxy_for_url(url).is_some() {
            findings.push(Blocker(format!("{start} HTTP_PROXY or HTTPS_PROXY: add its host to NO_PROXY")));
        }
        if let Some(name) = authorities.filter(|_| url.starts_with("https:")) {
            findings.push(Blocker(format!("{start} {name}: replace the variable with tlsConfig.caFile")));
        }
    }
    findings
}
