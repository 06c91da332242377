//! The pod that an operator plays: its account, its webhooks and its readiness probe.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_common::yaml;
use kelson_objects::Object;
use kelson_objects::core::{ConfigMap, Container};
use kelson_wire::kube::{ApplyOptions, Client, Gvr};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::run::{Workload, find_container};

/// The default of a kubelet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The ConfigMap with the settings of simulated nodes.
const SETTINGS: &str = "kelson-simulation";
const SETTINGS_NAMESPACE: &str = "kube-system";
const SETTINGS_KEY: &str = "simulation.yaml";

pub(super) struct OperatorPod {
    pub account: String,
    pub probe: Option<Probe>,
}

pub(super) struct Probe {
    port: u16,
    /// `None` if a connection is enough.
    path: Option<String>,
}

impl OperatorPod {
    pub async fn read(client: &Client, namespace: &str, workload: &str, container: Option<&str>) -> Result<Self> {
        let template = Workload::parse(workload)?.template(client, namespace).await;
        let pod = template
            .with_context(|| format!("operator: `setup` must create {workload} in the namespace {namespace}"))?;
        let account = Some(pod.spec().service_account_name()).filter(|name| !name.is_empty()).unwrap_or("default");
        Ok(OperatorPod { account: account.into(), probe: Probe::of(find_container(&pod, container)?) })
    }
}

/// Makes calls to simulated pods fail, unless the setup has decided on that. By default they are skipped, so objects
/// would pass the webhooks of an operator that is down.
pub(super) async fn refuse_simulated_calls(client: &Client) -> Result<()> {
    let existing: ConfigMap = match client.get(&Gvr::CONFIG_MAPS, SETTINGS_NAMESPACE, SETTINGS).await {
        Err(error) if error.is_not_found() => ConfigMap::default(),
        other => other?,
    };
    let text = existing.data().get(SETTINGS_KEY).unwrap_or("{}");
    let mut settings: Map<String, Value> = yaml::decode(text.as_bytes()).context(SETTINGS)?;
    settings.entry("calls").or_insert("fail".into());
    store_simulation(client, &settings.into()).await
}

/// Replaces the settings of the simulated nodes.
pub(super) async fn store_simulation(client: &Client, settings: &Value) -> Result<()> {
    let data = json!({SETTINGS_KEY: String::from_utf8(yaml::from_json(settings)?)?});
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": SETTINGS}, "data": data});
    let options = ApplyOptions { manager: "kelson-check", force: true };
    Ok(client.apply(&Gvr::CONFIG_MAPS.path(SETTINGS_NAMESPACE, SETTINGS, ""), options, &object).await?)
}

impl Probe {
    fn of(container: &Container) -> Option<Probe> {
        let probe = container.readiness_probe();
        let get = probe.http_get().present();
        let port = get.map_or(probe.tcp_socket().port(), |get| get.port());
        let named = container.ports().iter().find(|declared| Some(declared.name()) == port.as_str());
        let number = port.as_i64().or(named.map(|declared| declared.container_port()))?;

        let path = get.filter(|get| get.scheme() != "HTTPS").map(|get| get.path().trim_start_matches('/').into());
        Some(Probe { port: number.try_into().ok()?, path })
    }

    pub async fn succeeds(&self) -> bool {
        matches!(tokio::time::timeout(PROBE_TIMEOUT, self.send()).await, Ok(Ok(true)))
    }

    async fn send(&self) -> std::io::Result<bool> {
        let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
        let Some(path) = &self.path else { return Ok(true) };
        socket.write_all(format!("GET /{path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).await?;

        let mut start = [0; "HTTP/1.0 2".len()];
        socket.read_exact(&mut start).await?;
        Ok(matches!(start, [.., b'2' | b'3']))
    }
}
