//! Hands etcd's data directory and peer URL over to Kelson's member, and back.

use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow, ensure};
use kelson_store::SharedDirectory;
use kelson_wire::pb::etcdserverpb::{MemberListRequest, MemberListResponse, MemberUpdateRequest, MemberUpdateResponse};

use super::local::LocalMachine;
use crate::adopt::layout::{CLIENT_PORT, ETCD, MEMBER, Manifests, with_port};
use crate::remote::cluster::retry;

/// Fails if an operator has restored a snapshot or returned to etcd by hand, so that Kelson's data may be unwanted.
pub fn check_single_data_set(local: &LocalMachine<'_>) -> Result<()> {
    let directory = SharedDirectory::new(&local.etcd_dir);
    let etcd = &local.manifests[ETCD];
    if !directory.has_etcd_data()? {
        return Ok(());
    }
    let is_between_steps = local.manifests.contains_key(MEMBER) || !etcd.is_active;
    let is_wanted = directory.has_data_at_top()
        || !is_between_steps && (!etcd.pod.runs_kelson() || directory.has_restored_snapshot());
    ensure!(
        !is_wanted,
        "{0} holds two data sets: Kelson's, and one in {0}/member that was restored or started by hand. Choose one as \
         \"Two data sets\" in docs/tasks/adopt.md describes",
        local.etcd_dir.display()
    );
    Ok(())
}

/// Moves the data of the stopped member to where the `wanted` manifests expect it.
pub fn place(local: &LocalMachine<'_>, wanted: &Manifests) -> Result<()> {
    let directory = SharedDirectory::new(&local.etcd_dir);
    let store = &wanted.get(MEMBER).unwrap_or(&wanted[ETCD]).pod;
    if !store.runs_kelson() {
        return Ok(());
    }
    let etcd_data = path_for_etcd_data(local)?;
    if store.host_file("data-dir")? == local.etcd_dir {
        Ok(directory.move_up(&etcd_data)?)
    } else {
        Ok(directory.move_down(&etcd_data)?)
    }
}

/// The first `member` folder is from before the adoption. A later one is from an abandoned revert.
fn path_for_etcd_data(local: &LocalMachine<'_>) -> Result<PathBuf> {
    let first = local.original_etcd_data(local.record()?.context("the adoption has no record")?.started);
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    Ok(if first.exists() { local.etcd_dir.join(format!("member.abandoned-{now}")) } else { first })
}

/// Sets the peer URL of this machine's member, through any member that answers.
pub async fn advertise(local: &LocalMachine<'_>, peer_url: &str) -> Result<()> {
    let attempt = async || {
        let mut failure = anyhow!("the store has no members");
        for member in std::iter::once(&local.member).chain(&local.request.members) {
            for endpoint in [with_port(&member.client_url, CLIENT_PORT)?, member.client_url.clone()] {
                match update_member(local, &endpoint, peer_url).await {
                    Ok(()) => return Ok(()),
                    Err(error) => failure = error,
                }
            }
        }
        Err(failure)
    };
    retry(local.request.ready_timeout, attempt).await.with_context(|| format!("cannot set the peer URL {peer_url}"))
}

async fn update_member(local: &LocalMachine<'_>, endpoint: &str, peer_url: &str) -> Result<()> {
    let (transfer, _) = local.connect(endpoint).await?;
    let request = MemberListRequest { linearizable: false };
    let listed: MemberListResponse = transfer.unary("/etcdserverpb.Cluster/MemberList", request).await?;
    let own = listed.members.iter().find(|member| member.name == local.member.name);
    let own = own.with_context(|| format!("the store has no member named {}", local.member.name))?;
    if own.peer_ur_ls != [peer_url] {
        let request = MemberUpdateRequest { id: own.id, peer_ur_ls: vec![peer_url.into()] };
        let _: MemberUpdateResponse = transfer.unary("/etcdserverpb.Cluster/MemberUpdate", request).await?;
    }
    Ok(())
}
