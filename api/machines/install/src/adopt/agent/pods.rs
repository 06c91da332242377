//! Stops and starts static pods through the kubelet's folder.
//!
//! A pod is stopped until its port is closed. So whatever answers there afterwards is its successor, and a load
//! balancer sends no request to an API server without a store.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http::Request;
use kelson_wire::kube::{Kubeconfig, RestConfig, Transport};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::data;
use super::drain::{self, DRAIN_TIME};
use super::local::{self, LocalMachine, https_url, serving_address};
use crate::adopt::layout::{
    API_SERVER, CLIENT_PORT, CONTROLLER_MANAGER, ETCD, KUBERNETES, MEMBER, Manifests, PEER_PORT, SCHEDULER,
    host_and_port, with_port,
};
use crate::adopt::protocol::Layout;
use crate::adopt::static_pod::StaticPod;
use crate::remote::cluster::retry;

const LOGS: &str = "/var/log/pods";
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Least time without an API server. A load balancer that has not noticed its end sends requests to the successor
/// before that is ready. HAProxy needs 6 s by default.
const BALANCER_TIME: Duration = Duration::from_secs(8);
/// A container that has written so many logs keeps failing. The kubelet starts it that often in about 40 s.
const MAX_LOGS: usize = 4;
const LOGS_INTERVAL: Duration = Duration::from_secs(2);
/// The end of a log that an error quotes.
const QUOTED_BYTES: u64 = 8 << 10;
const QUOTED_LINES: usize = 8;

/// Brings the machine into a layout, or else back into the present one.
pub async fn switch(local: &LocalMachine<'_>, layout: Layout) -> Result<()> {
    let wanted = local.planner().arrange(layout)?;
    local.discard_work()?;
    let side_url = with_port(&local.member.peer_url, PEER_PORT)?;
    // The other members must still reach this one when it frees the port of etcd.
    if layout == Layout::Leaving && local.request.members.len() > 1 && !local.manifests.contains_key(MEMBER) {
        data::advertise(local, &side_url).await?;
    }
    let error = match (converge(local, &wanted).await, layout) {
        (Ok(()), Layout::Adopted) => return data::advertise(local, &local.member.peer_url).await,
        (Ok(()), Layout::Leaving) => return data::advertise(local, &side_url).await,
        (Ok(()), _) => return Ok(()),
        (Err(error), _) => error,
    };

    // An interrupted operation may have left programs stopped.
    let mut earlier = local.manifests.clone();
    let has_member = earlier.contains_key(MEMBER);
    for (name, manifest) in &mut earlier {
        manifest.is_active |= *name != ETCD || manifest.pod.runs_kelson() && !has_member;
    }
    if earlier == wanted {
        return Err(error);
    }
    match converge(&LocalMachine::read(local.request)?, &earlier).await {
        Ok(()) => bail!("{error:#}\nThe earlier manifests are back, and ready."),
        Err(second) => bail!("{error:#}\nThe earlier manifests are not ready either: {second:#}"),
    }
}

async fn converge(local: &LocalMachine<'_>, wanted: &Manifests) -> Result<()> {
    let present = &local.manifests;
    let differs = |name: &str| present.get(name) != wanted.get(name);
    let moves_store = differs(ETCD) || differs(MEMBER);
    // Without their API server, the other two would lose their Leases and end.
    let restarts_all = moves_store || differs(API_SERVER);
    let restarted: Vec<&str> = KUBERNETES.into_iter().filter(|name| restarts_all || differs(name)).collect();

    for name in restarted.iter().rev() {
        local::deactivate(&present[name].pod)?;
    }
    for name in &restarted {
        let (host, port) = serving_address(&present[name].pod)?;
        await_closed(local, name, &host, port).await?;
    }
    let closed = Instant::now();
    let api_server = &present[API_SERVER].pod;
    if restarts_all && !api_server.runs_kelson() {
        drain::finish(&api_server.command(), DRAIN_TIME).await;
    }
    if moves_store {
        move_store(local, wanted).await?;
    }
    if restarts_all && local.request.members.len() > 1 {
        sleep_until(closed + BALANCER_TIME).await;
    }

    for group in [&[API_SERVER][..], &[CONTROLLER_MANAGER, SCHEDULER]] {
        for name in group.iter().filter(|name| restarted.contains(name)) {
            local::activate(&wanted[name].pod)?;
        }
        for name in group {
            await_ready(local, name, async || check_program(local, &wanted[name].pod).await).await?;
        }
    }
    Ok(())
}

async fn move_store(local: &LocalMachine<'_>, wanted: &Manifests) -> Result<()> {
    let etcd = &wanted[ETCD];
    local::deactivate(&etcd.pod)?;
    let (host, port) = host_and_port(&local.member.client_url)?;
    await_closed(local, ETCD, host, port).await?;
    stop_member(local).await?;
    data::place(local, wanted)?;

    if etcd.is_active {
        local::activate(&etcd.pod)?;
    }
    let Some(member) = wanted.get(MEMBER) else {
        return await_ready(local, ETCD, async || local.check_store(&local.member.client_url).await).await;
    };
    local::activate(&member.pod)?;
    let url = with_port(&local.member.client_url, CLIENT_PORT)?;
    await_ready(local, MEMBER, async || local.check_store(&url).await).await
}

pub async fn stop_etcd(local: &LocalMachine<'_>) -> Result<()> {
    data::check_single_data_set(local)?;
    let etcd = &local.manifests[ETCD].pod;
    if etcd.runs_kelson() {
        return Ok(());
    }
    local::deactivate(etcd)?;
    for url in [&local.member.client_url, &local.member.peer_url] {
        let (host, port) = host_and_port(url)?;
        await_closed(local, ETCD, host, port).await?;
    }
    Ok(())
}

/// Returns when no process has Kelson's data directory.
pub async fn stop_member(local: &LocalMachine<'_>) -> Result<()> {
    local::remove(MEMBER)?;
    let (host, _) = host_and_port(&local.member.peer_url)?;
    await_closed(local, MEMBER, host, PEER_PORT).await?;
    let locks = [local.data_dir().join("lock"), local.etcd_dir.join("lock")];
    let is_locked = |lock: &PathBuf| File::open(lock).is_ok_and(|file| file.try_lock().is_err());
    let is_unlocked = async || {
        ensure!(!locks.iter().any(is_locked), "Kelson's member does not end");
        Ok(())
    };
    retry(local.request.ready_timeout, is_unlocked).await
}

pub async fn check_store(local: &LocalMachine<'_>) -> Result<()> {
    let servers = local.manifests[API_SERVER].pod.required_flag("etcd-servers")?;
    let (_, port) = host_and_port(servers.split(',').next().unwrap_or_default())?;
    local.check_store(&with_port(&local.member.client_url, port)?).await
}

pub async fn check_ready(local: &LocalMachine<'_>) -> Result<()> {
    check_store(local).await?;
    for name in KUBERNETES {
        let manifest = &local.manifests[name];
        ensure!(manifest.is_active, "{name} is stopped");
        check_program(local, &manifest.pod).await.context(name)?;
    }
    Ok(())
}

async fn check_program(local: &LocalMachine<'_>, pod: &StaticPod) -> Result<()> {
    let (context, path) = if pod.name() == API_SERVER {
        (local.administrator()?, "/readyz")
    } else {
        // These two sign their own certificates. The request has no credentials.
        let (host, port) = serving_address(pod)?;
        let mut config = Kubeconfig { server: https_url(&host, port), ..Kubeconfig::default() };
        config.options.insecure_skip_tls_verify = true;
        (RestConfig::from(config), "/healthz")
    };
    let transport = context.transport().map_err(anyhow::Error::from_boxed)?;
    let request = Request::get(path).body(Bytes::new())?;
    let response = timeout(PROBE_TIMEOUT, transport.call(request)).await?.map_err(anyhow::Error::from_boxed)?;
    ensure!(response.status().is_success(), "{}{path} answers {}", context.config.server, response.status());
    Ok(())
}

async fn await_closed(local: &LocalMachine<'_>, name: &str, host: &str, port: u16) -> Result<()> {
    let is_closed = async || match TcpStream::connect((host, port)).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => bail!("the port {port} is still open: see the kubelet's log"),
    };
    retry(local.request.ready_timeout, is_closed).await.with_context(|| format!("{name} has not stopped"))
}

/// Repeats `check`, unless the pod keeps failing. An error has the end of its log, which the kubelet deletes with it.
pub async fn await_ready<T>(local: &LocalMachine<'_>, name: &str, check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let since = SystemTime::now();
    let keeps_failing = async {
        let mut seen = BTreeSet::new();
        while seen.len() < MAX_LOGS {
            sleep(LOGS_INTERVAL).await;
            seen.extend(logs(name).into_iter().filter(|(written, _)| *written > since).map(|(_, path)| path));
        }
    };
    let ready = tokio::select! {
        ready = retry(local.request.ready_timeout, check) => ready,
        () = keeps_failing => Err(anyhow!("it keeps failing")),
    };
    ready.map_err(|error| match logs(name).into_iter().max().and_then(|(_, path)| end_of(&path)) {
        Some(end) => anyhow!("{name} is not ready: {error:#}; its log ends with:\n{end}"),
        None => anyhow!("{name} is not ready: {error:#}; it has no log, so see the kubelet's"),
    })
}

/// The logs of all runs of a static pod, with the times of their last lines.
fn logs(name: &str) -> Vec<(SystemTime, PathBuf)> {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().collect::<Vec<_>>();
    let prefix = format!("kube-system_{name}-");
    let mut pods = entries(Path::new(LOGS));
    pods.retain(|pod| pod.file_name().to_string_lossy().starts_with(&prefix));

    let files = pods.iter().flat_map(|pod| entries(&pod.path().join(name))).map(|file| file.path());
    let current = files.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    current.filter_map(|path| Some((fs::metadata(&path).ok()?.modified().ok()?, path))).collect()
}

fn end_of(log: &Path) -> Option<String> {
    let mut file = File::open(log).ok()?;
    file.seek(SeekFrom::Start(file.metadata().ok()?.len().saturating_sub(QUOTED_BYTES))).ok()?;
    let mut bytes = Vec::new();
    file.take(QUOTED_BYTES).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes).replace(|letter: char| letter.is_control() && letter != '\n', "");
    let lines: Vec<&str> = text.lines().collect();
    Some(lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n"))
}
