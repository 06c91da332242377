//! A data directory from a snapshot.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use kelson_bolt::Db;
use kelson_common::umask;
use kelson_etcd::backup::{self, Restored};
use kelson_process::progress::Progress;
use kelson_raft::{Config, DataImport};
use kelson_store::{ClusterIdentity, Url};

/// Gives a member the IDs and the peers that follow from etcd's flags `--initial-*`.
pub fn in_new_cluster(member: Config, peer_urls: &[String], cluster: Option<&str>, token: &str) -> Result<Config> {
    let url =
        |text: &String| Url::parse(text).map_err(|why| anyhow::anyhow!("--initial-advertise-peer-urls {text}: {why}"));
    let mut urls: Vec<Url> = peer_urls.iter().map(url).collect::<Result<_>>()?;
    urls.sort();
    let mut members = BTreeMap::from([(member.name.clone(), urls.clone())]);
    if let Some(text) = cluster {
        members = kelson_store::members(text).map_err(|why| anyhow::anyhow!("--initial-cluster {text}: {why}"))?;
        let Some(named) = members.get(&member.name) else {
            let unknown = "couldn't find local name";
            bail!("{unknown} {:?} in the initial cluster configuration (--name, --initial-cluster)", member.name)
        };
        if *named != urls {
            let urls = peer_urls.join(",");
            bail!("--initial-cluster {text} does not match --initial-advertise-peer-urls {urls}");
        }
    }
    let ClusterIdentity { member_id: node_id, cluster_id, members: founders, .. } =
        kelson_store::identity(&member.name, &members, token);
    let peer_urls = urls.iter().map(ToString::to_string).collect();
    Ok(Config { node_id, cluster_id, peer_urls, founders, ..member })
}

/// Makes a data directory of a backend file, and says what is in it.
pub fn into(db: &Db, config: Config, bump: u64) -> Result<()> {
    umask::set_private();
    import(db, DataImport::begin(config).context("--data-dir")?, bump)
}

/// Fills a new data dir from `db`, and reports what it holds.
pub fn import(db: &Db, founding: DataImport, bump: u64) -> Result<()> {
    let folder = founding.path();
    let mut bar = Progress::bytes("restoring", db.size());
    let restored = backup::restore(db, founding, bump, |bytes| bar.set(bytes))?;
    bar.finish();
    kelson_store::mark_directory(&folder)?;
    report(&restored, &folder);
    Ok(())
}

/// Prints what a data directory holds now.
pub(crate) fn report(restored: &Restored, folder: &std::path::Path) {
    let Restored { revision, compacted, writes, leases, users, roles, alarms } = restored;
    let history = if *compacted > 0 { format!("history since {compacted}") } else { "all of its history".to_owned() };
    println!(
        "{} holds revision {revision} with {history}: {writes} writes, {leases} leases, {users} users, {roles} roles",
        folder.display()
    );
    if *alarms > 0 {
        println!("{alarms} alarms stand, as in the store that this came from; `etcdctl alarm disarm` ends them");
    }
}
