//! kubeadm's ClusterConfiguration: the flags of the control plane, their files, and the address ranges.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_common::cidr;
use kelson_common::strconv::parse_bool;
use kelson_kube::RuntimeConfig;
use kelson_programs::{apiserver, standalone};
use serde::Deserialize;

use super::cluster_file::{Flags, TranslatedFile};
use super::document::{Document, pairs};
use super::networking::{IP_FAMILY, IPV4_FIRST};
use super::refusals::Refusals;
use crate::kind::config::ExtraMount;

/// Flags that ask for what the control plane always does.
const GIVEN: [&str; 1] = ["apiServer.extraArgs.enable-aggregator-routing=true"];
/// Projects open these ports for a Prometheus that their tests seldom read.
const NO_METRICS_PORT: &str = "the control plane has no pods, and only the API server has a port with metrics";
/// The highest `v` for which the components log what they always do in a test cluster.
const USUAL_VERBOSITY: u32 = 3;

/// A folder of the node in a component's pod. Components are no pods here, so it only leads from one path to another.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ExtraVolume {
    host_path: PathBuf,
    mount_path: PathBuf,
}

pub struct ControlPlane<'a> {
    pub document: Document,
    /// Those of the first control-plane node.
    pub mounts: &'a [ExtraMount],
    pub file: &'a mut TranslatedFile,
    pub refusals: &'a mut Refusals,
}

impl ControlPlane<'_> {
    pub fn translate(mut self) -> Result<()> {
        self.file.api_server_flags = self.flags("apiServer", apiserver::check_flag)?;
        self.file.controller_manager_flags = self.flags("controllerManager", standalone::check_controller_flag)?;
        self.file.scheduler_flags = self.flags("scheduler", standalone::check_scheduler_flag)?;
        self.file.pod_cidr = self.subnet("podSubnet", "podCidr")?;
        self.file.service_cidr = self.subnet("serviceSubnet", "serviceCidr")?;
        self.document.take_if("/networking/dnsDomain", "cluster.local");

        self.file.api_server_names = self.document.take("/apiServer/certSANs")?;
        self.file.api_server_names.retain(|name| !matches!(name.as_str(), "localhost" | "127.0.0.1"));
        self.add_store()?;
        self.refusals.add_remaining("", &self.document.0, "this field of ClusterConfiguration has no counterpart");
        Ok(())
    }

    fn add_store(&mut self) -> Result<()> {
        for (name, value) in self.document.take_flags("/etcd/local/extraArgs")? {
            let setting = format!("etcd.local.extraArgs.{name}");
            let invalid = || format!("invalid {setting}: {value:?}");
            let store = &mut self.file.store;
            match name.as_str() {
                "unsafe-no-fsync" => {
                    store.get_or_insert_default().unsafe_no_fsync = parse_bool(&value).with_context(invalid)?
                }
                "quota-backend-bytes" => {
                    store.get_or_insert_default().quota_backend_bytes = value.parse().with_context(invalid)?
                }
                "listen-metrics-urls" => self.refusals.warn(&setting, NO_METRICS_PORT),
                _ => self.refusals.add(&setting, "the store takes only unsafe-no-fsync and quota-backend-bytes"),
            }
        }
        Ok(())
    }

    fn flags(&mut self, component: &str, check: fn(String) -> Result<()>) -> Result<Flags> {
        let volumes: Vec<ExtraVolume> = self.document.take(&format!("/{component}/extraVolumes"))?;
        let mut flags = Flags::new();
        for (name, value) in self.document.take_flags(&format!("/{component}/extraArgs"))? {
            let setting = format!("{component}.extraArgs.{name}");
            if let Some(reason) = without_effect(component, &name) {
                self.refusals.warn(&setting, reason);
                continue;
            }
            let translated = match (component, name.as_str()) {
                _ if GIVEN.contains(&format!("{setting}={value}").as_str()) => Ok(()),
                (_, "v") => check_verbosity(&value),
                (_, "feature-gates") => self.add_gates(&value),
                ("apiServer", "runtime-config") => self.add_apis(&value),
                _ => check(format!("{name}={value}"))
                    .and_then(|()| self.on_machine(value, &volumes))
                    .map(|value| flags.entry(name.clone()).or_default().push(value)),
            };
            if let Err(reason) = translated {
                self.refusals.add(&setting, format!("{reason:#}"));
            }
        }

        // A policy without its log would fail the start, also after the user has skipped the refused path.
        let has_target = ["audit-log-path", "audit-webhook-config-file"].iter().any(|name| flags.contains_key(*name));
        if !has_target && flags.remove("audit-policy-file").is_some() {
            self.refusals.add("apiServer.extraArgs.audit-policy-file", "it needs an audit-log-path in extraMounts");
        }
        Ok(flags)
    }

    fn add_gates(&mut self, list: &str) -> Result<()> {
        for (gate, value) in pairs(list) {
            let is_on = parse_bool(value).with_context(|| format!("{gate} must be true or false"))?;
            let shared = *self.file.feature_gates.entry(gate.into()).or_insert(is_on);
            ensure!(shared == is_on, "all components have the same gates: give {gate} one value");
        }
        Ok(())
    }

    fn add_apis(&mut self, list: &str) -> Result<()> {
        let with_value = pairs(list).map(|(api, value)| (api, if value.is_empty() { "true" } else { value }));
        let mut apis: std::collections::BTreeMap<_, _> =
            with_value.map(|(api, value)| (api.to_owned(), value.to_owned())).collect();
        for api in RuntimeConfig::parse(&apis).map_err(anyhow::Error::msg)?.unavailable() {
            self.refusals.add(&format!("runtimeConfig.{api}"), "Kelson does not serve this version of the API");
            apis.remove(api);
        }
        self.file.runtime_config.append(&mut apis);
        Ok(())
    }

    /// Follows a path from the component's pod through the node to the machine. Other values stay as they are.
    fn on_machine(&self, value: String, volumes: &[ExtraVolume]) -> Result<String> {
        if !value.starts_with('/') {
            return Ok(value);
        }
        let volumes = volumes.iter().map(|volume| (&volume.mount_path, &volume.host_path));
        let in_node = source(Path::new(&value), volumes).unwrap_or_else(|| value.into());
        let mounts = self.mounts.iter().map(|mount| (&mount.container_path, &mount.host_path));
        let path = source(&in_node, mounts).with_context(|| {
            format!("the control plane runs on the machine: add extraMounts for the folder of {}", in_node.display())
        })?;
        Ok(std::path::absolute(path)?.display().to_string())
    }

    /// The IPv4 range of a field. Its IPv6 range goes to the field `target` of `ipv6`.
    fn subnet(&mut self, field: &str, target: &'static str) -> Result<Option<String>> {
        let list: String = self.document.take(&format!("/networking/{field}"))?;
        let mut found = None;
        for text in list.split_terminator(',') {
            let range = cidr::parse(text).with_context(|| format!("invalid {field}: {text:?} is not a valid CIDR"))?;
            if range.addr().is_ipv6() {
                if found.is_none() {
                    self.refusals.add(IP_FAMILY, IPV4_FIRST);
                }
                let earlier = self.file.ipv6.insert(target, text.into());
                ensure!(earlier.is_none(), "invalid {field}: it has two IPv6 ranges");
            } else {
                ensure!(found.replace(range.trunc().to_string()).is_none(), "invalid {field}: it has two IPv4 ranges");
            }
        }
        Ok(found)
    }
}

/// What holds in place of a flag with which projects make Kubernetes' components faster, or expose their metrics.
fn without_effect(component: &str, flag: &str) -> Option<&'static str> {
    match (component, flag) {
        ("controllerManager" | "scheduler", "kube-api-qps" | "kube-api-burst") => Some("requests have no rate limit"),
        ("controllerManager" | "scheduler", "bind-address") => Some(NO_METRICS_PORT),
        ("controllerManager", "namespace-sync-period") => Some("a terminating namespace is checked within 15 s"),
        _ => None,
    }
}

fn check_verbosity(level: &str) -> Result<()> {
    let is_usual = level.parse::<u32>()? <= USUAL_VERBOSITY;
    ensure!(
        is_usual,
        "the log has level {USUAL_VERBOSITY}: for more, create the first cluster with KELSON_LOG=kelson=debug"
    );
    Ok(())
}

/// Where a path leads under the innermost of the mounts, each a target and its source.
fn source<'a>(path: &Path, mounts: impl Iterator<Item = (&'a PathBuf, &'a PathBuf)>) -> Option<PathBuf> {
    let covering = mounts.filter_map(|(target, source)| Some((source, path.strip_prefix(target).ok()?)));
    let (source, rest) = covering.min_by_key(|(_, rest)| rest.components().count())?;
    Some(source.components().chain(rest.components()).collect())
}
