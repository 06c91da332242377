//! Findings about one machine. Kelson's own programs judge the flags, as they would at their start.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use anyhow::{Result, ensure};
use kelson_kube::FeatureGates;
use kelson_programs::apiserver::trial;
use kelson_programs::standalone::trial::{of_controller_manager, of_scheduler};
use kelson_wire::pb::etcdserverpb::{AlarmRequest, AlarmResponse};

use super::local::{LocalMachine, MANIFESTS};
use super::{pods, settings};
use crate::adopt::layout::{
    API_SERVER, CLIENT_PORT, CONTROLLER_MANAGER, Direction, ETCD, KUBERNETES, METRICS_PORT, PEER_PORT, SCHEDULER,
    host_and_port,
};
use crate::adopt::protocol::Finding::{self, Blocker, Warning};
use crate::adopt::protocol::Layout;
use crate::adopt::static_pod::StaticPod;

pub async fn of_programs(local: &LocalMachine<'_>) -> Result<Vec<Finding>> {
    let minor = local.manifests[API_SERVER].pod.image_minor()?;
    let oldest = FeatureGates::OLDEST_MINOR;
    let newest = FeatureGates::NEWEST_MINOR;
    if !(oldest..=newest).contains(&minor) {
        return Ok(vec![Blocker(format!("Kelson serves Kubernetes 1.{oldest} to 1.{newest}, and not 1.{minor}"))]);
    }
    let planner = local.planner();
    let adopted = match planner.member(Direction::FromEtcd).and_then(|_| planner.arrange(Layout::Adopted)) {
        Ok(adopted) => adopted,
        Err(error) => return Ok(vec![Blocker(format!("{error:#}"))]),
    };

    let mut findings = settings::of_store(&local.etcd, &adopted[ETCD].pod);
    findings.extend(settings::of_api_server(&adopted[API_SERVER].pod));
    for name in KUBERNETES.into_iter().chain([ETCD]) {
        findings.extend(settings::of_variables(&planner.original(name)?));
    }
    findings.extend(check_store_urls(local, &adopted[API_SERVER].pod).err().map(blocker));
    let scratch = tempfile::tempdir()?;
    for name in KUBERNETES {
        let arguments = adopted[name].pod.host_arguments();
        let warn = |warnings: Vec<String>| {
            findings.extend(warnings.iter().map(|warning| Warning(format!("{name}: {warning}"))));
        };
        let tried = match name {
            CONTROLLER_MANAGER => of_controller_manager(&arguments).map(warn),
            SCHEDULER => of_scheduler(&arguments).map(warn),
            _ => match trial::check_flags(&arguments).map(warn) {
                Ok(()) => trial::start(&arguments, &scratch.path().join("audit.log")).await.map(drop),
                refused => refused,
            },
        };
        match tried {
            Ok(()) => {}
            Err(error) if has_moved_file(&local.manifests[name].pod.original()?, &error) => {
                findings.push(Warning(format!("{name}: only its pod can read all its files: {error:#}")));
            }
            Err(error) => findings.push(Blocker(format!("{name}: {error:#}"))),
        }
    }
    Ok(findings)
}

fn blocker(error: anyhow::Error) -> Finding {
    Blocker(format!("{error:#}"))
}

fn check_store_urls(local: &LocalMachine<'_>, api_server: &StaticPod) -> Result<()> {
    let (_, own_port) = host_and_port(&local.member.client_url)?;
    let mut known = vec![("127.0.0.1", own_port), ("::1", own_port), ("localhost", own_port)];
    for member in &local.request.members {
        known.push(host_and_port(&member.client_url)?);
    }
    for url in api_server.required_flag("etcd-servers")?.split(',') {
        ensure!(known.contains(&host_and_port(url)?), "{url} in --etcd-servers is external: use `kelson migrate`");
    }
    Ok(())
}

/// Whether a start has failed at a path that is another one on the machine, for example one in a configuration file.
fn has_moved_file(pod: &StaticPod, error: &anyhow::Error) -> bool {
    let text = format!("{error:#}");
    let is_moved = |path: &&str| pod.host_path(path).as_deref() != Some(Path::new(path));
    let mounts = pod.container().volume_mounts().iter().map(|mount| mount.mount_path());
    mounts.filter(is_moved).any(|path| text.split([' ', '"', ':']).any(|word| Path::new(word).starts_with(path)))
}

pub async fn of_machine(local: &LocalMachine<'_>) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let health = pods::check_ready(local).await.map_err(|error| error.context("the control plane is not ready"));
    let checked = if health.is_ok() { check_etcd(local).await } else { health };
    findings.extend(checked.err().map(blocker));

    for port in [CLIENT_PORT, PEER_PORT, METRICS_PORT] {
        if let Err(error) = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)) {
            findings.push(Blocker(format!("Kelson's store needs the port {port}: {error}")));
        }
    }
    if local.data_dir().exists() {
        findings.push(Blocker(format!("{} is left from an earlier store: move it away", local.data_dir().display())));
    }
    if kelson_store::SharedDirectory::new(&local.etcd_dir).has_data_at_top() {
        let path = local.etcd_dir.display();
        findings.push(Blocker(format!("{path} has files that Kelson's store would use: move all but `member` away")));
    }

    // The kubelet runs each file whose name does not begin with a dot, also a backup copy.
    for entry in fs::read_dir(MANIFESTS)? {
        let entry = entry?;
        let file = entry.file_name().to_string_lossy().into_owned();
        let Some(pod) = fs::read(entry.path()).ok().and_then(|text| StaticPod::parse_any(&text).ok()) else { continue };
        let name = pod.name();
        if local.manifests.contains_key(name) && file != format!("{name}.yaml") && !file.starts_with('.') {
            findings.push(Blocker(format!("{MANIFESTS}/{file} also defines the pod {name}: move it away")));
        }
    }
    Ok(findings)
}

async fn check_etcd(local: &LocalMachine<'_>) -> Result<()> {
    let (transfer, _) = local.connect(&local.member.client_url).await?;
    let listed: AlarmResponse = transfer.unary("/etcdserverpb.Maintenance/Alarm", AlarmRequest::default()).await?;
    ensure!(listed.alarms.is_empty(), "etcd has an alarm: see `etcdctl alarm list`");
    local.check_disk(&local.member.client_url).await
}
