//! Both cut-overs, through the socket in the data directory of this machine's member.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kelson_follow::migration::{self, CutOver, CutOverReport, GoBack, MigrationStatus};
use kelson_process::progress::count;
use kelson_wire::pb::etcdserverpb::{AlarmRequest, AlarmResponse, AlarmType, MemberListRequest, MemberListResponse};

use super::local::{self, LocalMachine};
use super::pods::await_ready;
use crate::adopt::layout::{CLIENT_PORT, Direction, ETCD, MEMBER, PEER_PORT, host_and_port, with_port};
use crate::adopt::protocol::Phase;
use crate::remote::cluster::retry;

/// The members of the store in the pod of etcd. While the data moves, the record has them.
pub async fn hosts(local: &LocalMachine<'_>) -> Result<BTreeMap<String, String>> {
    let listed = listed_hosts(local);
    match local.record()? {
        None => listed.await.context("cannot list the members of etcd"),
        Some(record) if local.manifests[ETCD].pod.runs_kelson() => Ok(listed.await.unwrap_or(record.hosts)),
        Some(record) => Ok(record.hosts),
    }
}

async fn listed_hosts(local: &LocalMachine<'_>) -> Result<BTreeMap<String, String>> {
    let (transfer, _) = local.connect(&local.member.client_url).await?;
    let request = MemberListRequest { linearizable: false };
    let listed: MemberListResponse = transfer.unary("/etcdserverpb.Cluster/MemberList", request).await?;
    let mut hosts = BTreeMap::new();
    for member in listed.members {
        let is_voter = !member.is_learner && !member.name.is_empty();
        ensure!(is_voter, "the member {:x} has not joined: remove it with `etcdctl member remove`", member.id);
        let (host, _) = host_and_port(member.peer_ur_ls.first().map_or("", String::as_str))?;
        ensure!(hosts.insert(member.name, host.to_owned()).is_none(), "two members have the same name");
    }
    Ok(hosts)
}

/// A member that runs already may relay an API server, so it is left alone.
pub fn follow(local: &LocalMachine<'_>) -> Result<()> {
    if local.manifests.contains_key(MEMBER) {
        return Ok(());
    }
    local::activate(&local.planner().member(Direction::FromEtcd)?)
}

pub async fn await_copy(local: &LocalMachine<'_>) -> Result<()> {
    let is_complete = async || {
        let status = migration::status(&local.data_dir()).await?;
        if let Some(error) = &status.error {
            bail!("{error}");
        }
        let MigrationStatus { voters, members, .. } = status;
        ensure!(voters == members, "{voters} of {members} members vote; they must reach each other's port {PEER_PORT}");
        Ok(())
    };
    await_ready(local, MEMBER, is_complete).await
}

pub async fn cut_over(local: &LocalMachine<'_>, max_pause: Duration, ignores_clients: bool) -> Result<String> {
    let mut request = CutOver::default();
    request.max_pause = max_pause;
    request.ignores_clients = ignores_clients;
    Ok(describe(&request.run(&local.data_dir()).await?))
}

pub async fn go_back(local: &LocalMachine<'_>, max_pause: Duration) -> Result<String> {
    await_ready(local, ETCD, async || local.check_store(&local.member.client_url).await).await?;
    let mut request = GoBack::default();
    request.max_pause = max_pause;
    // The settings of both stores come from the same manifest.
    request.ignores_settings = true;
    Ok(describe(&request.run(&local.data_dir()).await?))
}

fn describe(report: &CutOverReport) -> String {
    let CutOverReport { revision, compared_keys, pause_seconds, .. } = report;
    let keys = count(*compared_keys, "key");
    format!("{keys} are equal at revision {revision}; writes paused for {pause_seconds:.2} s")
}

pub async fn settle(local: &LocalMachine<'_>, recorded: Phase) -> Result<Phase> {
    let ask = async || match recorded {
        Phase::CuttingOver => after_cut_over(local).await,
        _ => after_way_back(local).await,
    };
    retry(local.request.ready_timeout, ask).await
}

/// etcd has the alarm CORRUPT from before the commit, and keeps it.
async fn after_cut_over(local: &LocalMachine<'_>) -> Result<Phase> {
    let check_etcd = async {
        let (transfer, _) = local.connect(&local.member.client_url).await?;
        // The default action lists the alarms, through raft.
        let listed: AlarmResponse = transfer.unary("/etcdserverpb.Maintenance/Alarm", AlarmRequest::default()).await?;
        ensure!(listed.alarms.iter().all(|alarm| alarm.alarm() != AlarmType::Corrupt), "it has the alarm CORRUPT");
        Ok(())
    };
    let Err(obstacle) = check_etcd.await else { return Ok(Phase::Copying) };

    let status = migration::status(&local.data_dir()).await?;
    let reason = status.error.unwrap_or_default();
    ensure!(status.phase == "serving", "etcd takes no writes ({obstacle:#}), and Kelson is {} {reason}", status.phase);
    Ok(Phase::Adopted)
}

/// The commit is an entry of Kelson's log. A member that has just started knows it only after a linearizable read.
async fn after_way_back(local: &LocalMachine<'_>) -> Result<Phase> {
    let read = local.check_store(&with_port(&local.member.client_url, CLIENT_PORT)?).await;
    match migration::status(&local.data_dir()).await?.phase.as_str() {
        "relaying" => Ok(Phase::Returned),
        "serving" => read.map(|()| Phase::Adopted),
        other => bail!("Kelson is {other}"),
    }
}
