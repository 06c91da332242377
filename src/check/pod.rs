//! The pod that an operator plays: its account and its readiness probe.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_objects::Object;
use kelson_objects::core::Container;
use kelson_wire::kube::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::run::{Workload, find_container};

/// The default of a kubelet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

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
    pub async fn read(
        client: &Client,
        namespace: &str,
        workload: &str,
        container: Option<&str>,
    ) -> Result<OperatorPod> {
        let template = Workload::parse(workload).map_err(anyhow::Error::msg)?.template(client, namespace).await;
        let pod = template
            .with_context(|| format!("operator: `setup` must create {workload} in the namespace {namespace}"))?;
        let account = Some(pod.spec().service_account_name()).filter(|name| !name.is_empty()).unwrap_or("default");
        Ok(OperatorPod { account: account.into(), probe: Probe::of(find_container(&pod, container)?) })
    }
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
