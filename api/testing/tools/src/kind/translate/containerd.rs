//! `containerdConfigPatches`: registry mirrors, and the settings that Kelson's nodes have anyway.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use kelson_schema::patch;
use serde_json::{Map, Value, json};

use super::document::Document;
use super::refusals::Refusals;
use crate::kind::config::{KindConfig, toml};

/// The CRI plugin in version 2 of containerd's file, and its two parts in version 3.
const CRI_PLUGINS: [&str; 3] =
    ["io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime"];
const NODE_PORTS: std::ops::RangeInclusive<u16> = 30000..=32767;

/// Returns the mirrors of each registry.
pub fn translate(config: &KindConfig, refusals: &mut Refusals) -> Result<BTreeMap<String, Vec<String>>> {
    let mut document = Document(patched(config)?);
    // The tables of both versions are read.
    document.take::<u32>("/version")?;

    let mut mirrors = BTreeMap::<String, Vec<String>>::new();
    for name in CRI_PLUGINS {
        let mut plugin = Document(document.take(&format!("/plugins/{name}"))?);
        plugin.take_if("/registry/config_path", "/etc/containerd/certs.d");
        plugin.take_if("/enable_cdi", true);
        plugin.take_if("/containerd/discard_unpacked_layers", false);
        plugin.take_if("/containerd/default_runtime_name", "runc");
        plugin.take_if("/containerd/snapshotter", "overlayfs");

        for (registry, mirror) in plugin.take::<Map<String, Value>>("/registry/mirrors")? {
            let setting = format!("containerd.registry.mirrors.{registry}");
            let mut mirror = Document(mirror);
            for endpoint in mirror.take::<Vec<String>>("/endpoint").context(setting.clone())? {
                let key = if registry == "*" { "_default" } else { &registry };
                match reachable(&registry, &endpoint) {
                    Ok(url) => mirrors.entry(key.into()).or_default().push(url),
                    Err(reason) => refusals.add(&setting, reason),
                }
            }
            refusals.add_remaining(&setting, &mirror.0, "a mirror has only `endpoint`");
        }
        let remedy = "use imagePullSecrets, or mount a folder with hosts.toml files at /etc/containerd/certs.d";
        refusals.add_remaining("containerd.registry", &plugin.take("/registry")?, remedy);
        refusals.add_remaining("containerd", &plugin.0, "only containerd's registries can be configured");
    }
    refusals.add_remaining("containerd", &document.0, "only containerd's registries can be configured");
    Ok(mirrors)
}

fn patched(config: &KindConfig) -> Result<Value> {
    let mut document = json!({"plugins": {CRI_PLUGINS[0]: {"containerd": {}}}});
    for (index, text) in config.containerd_config_patches.iter().enumerate() {
        let parsed = toml::parse(text).with_context(|| format!("containerdConfigPatches[{index}]"))?;
        document = patch::merge(document, parsed)?;
    }
    for (index, text) in config.containerd_json_patches.iter().enumerate() {
        let named = || format!("containerdConfigPatchesJSON6902[{index}]");
        document = patch::json(document, serde_json::from_str(text).with_context(named)?).with_context(named)?;
    }
    Ok(document)
}

/// The URL at which Kelson's nodes reach an endpoint. For them `localhost` is the machine.
fn reachable(registry: &str, endpoint: &str) -> Result<String, &'static str> {
    let url: http::Uri = endpoint.parse().map_err(|_| "the endpoint is not a URL")?;
    let host = url.host().ok_or("the endpoint has no host")?;
    let is_local = |host: &str| matches!(host, "localhost" | "127.0.0.1");
    let scheme = url.scheme_str().unwrap_or(if is_local(host) { "http" } else { "https" });
    if is_local(host) && url.port_u16().is_some_and(|port| NODE_PORTS.contains(&port)) {
        return Err("localhost is the machine here: map the node port to a hostPort below 30000, and name that");
    }
    // A host without a period is a container. A registry called localhost:PORT is that container's published port.
    let is_container = !is_local(host) && !host.contains(['.', ':']);
    if is_container && registry.split_once(':').is_some_and(|(name, _)| is_local(name)) {
        return Ok(format!("{scheme}://{registry}{}", url.path().trim_end_matches('/')));
    }
    Ok(if url.scheme().is_some() { endpoint.into() } else { format!("{scheme}://{endpoint}") })
}
