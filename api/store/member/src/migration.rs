//! The start of a member under `kelson migrate --follow` or `--to`.

use std::time::Duration;

use kelson_common::file::sync_parent;
use kelson_etcd::Listener;
use kelson_follow::SourceOptions;
use kelson_follow::migration::{self, FOLDER, Migration, Relays, Replacement, Restrictions, START_AGAIN, Side};
use kelson_raft::{Config, Node};

use crate::cluster::ClusterIdentity;
use crate::directory::DirectoryState;
use crate::listeners::{self, ListenerAddress};
use crate::settings::MemberSettings;
use crate::tls::{self, TlsSide};
use crate::url::Url;
use crate::{cluster, log, member_config};

/// Pause between two attempts to join the coordinator.
const JOIN_PAUSE: Duration = Duration::from_millis(250);

/// The reason why `kelson store` refuses a copy.
const UNFINISHED: &str = "this member is part of a migration, and etcd may still take writes: start it with \
                          `kelson migrate --follow` until the cut-over is complete";

/// The reason why `kelson store` refuses a member on the way back.
const GONE_BACK: &str = "this member is part of a migration back to etcd, which may have newer writes: start it with \
                         `kelson migrate --to`, or delete its data when no client uses it any more";

const UNKNOWN_SIDE: &str = "it is unknown whether etcd or Kelson has the current data, so delete nothing yet. Start the \
                            other members, and then this one again. If they are lost, see docs/tasks/migrate.md";

/// The remedy of a member that keeps running, and whose log may be read in a later phase.
const CHECK_PHASE: &str = "check the disk. To replace the member, follow the section Failures of docs/tasks/migrate.md";

const MEMBERSHIP_COMMAND: &str = "etcdctl member";

/// The words with which the store's remedies begin.
const REMEDY_STARTS: [&str; 4] = ["; to recover, ", ": remove it (", ". Restore all members", ". Keep a copy"];

/// The ports of a migrating member. They stay open between its runs, so that relayed clients do not notice those.
pub struct Ports {
    listeners: Vec<Listener>,
    addresses: Vec<ListenerAddress>,
    relays: Relays,
}

impl Ports {
    /// # Errors
    /// As [`listeners::bind`].
    pub fn bind(settings: &mut MemberSettings, source: &SourceOptions) -> Result<Ports, String> {
        let (listeners, addresses) = listeners::bind(settings)?;
        let max_sockets = member_config::server_options(settings)?.max_connections;
        let relays = Relays::new(source, requires_certificates(settings), &listeners, max_sockets);
        Ok(Ports { listeners, addresses, relays: relays.map_err(|error| format!("cannot relay: {error}"))? })
    }

    /// The listeners for one run.
    ///
    /// # Errors
    /// If the process may open no more files.
    pub fn lend(&self) -> Result<(Vec<Listener>, Vec<ListenerAddress>), String> {
        let listeners: std::io::Result<_> = self.listeners.iter().map(migration::duplicate).collect();
        Ok((listeners.map_err(|error| format!("cannot listen: {error}"))?, self.addresses.clone()))
    }
}

/// Imports etcd's snapshot if this member is the coordinator, or waits until that has added it. A member with data
/// needs neither, unless a new copy replaces it.
///
/// # Errors
/// If the flags or the directory do not fit a migration, or the import fails.
pub async fn prepare(
    settings: &MemberSettings,
    found: DirectoryState,
    source: &SourceOptions,
    ports: &Ports,
) -> Result<(Config, Migration), String> {
    check_schemes(settings, source)?;
    let (mut config, members) = if source.is_target() {
        (open_for_way_back(settings, found).await?, Vec::new())
    } else {
        let identity = cluster::new_cluster(settings)?;
        let config = match Replacement::load(&settings.data_path()).map_err(|error| error.to_string())? {
            Some(replacement) => {
                check_clients(settings, source).await?;
                ports.relays.start();
                replace_copy(settings, &identity, replacement).await?
            }
            None => open_copy(settings, found, source, &identity).await?,
        };
        (config, identity.members)
    };

    let quota = u64::try_from(member_config::quota_bytes(settings)).unwrap_or(u64::MAX);
    let migration = Migration::new(source.clone(), members, quota, requires_certificates(settings), &mut config);
    let migration = migration.map_err(|error| error.to_string())?.with_restrictions(restricting_flags(settings));
    Ok((config, migration.with_relays(ports.relays.clone()).with_restriction(restriction(settings))))
}

fn create_folder(settings: &MemberSettings) -> Result<(), String> {
    let folder = settings.data_path().join(FOLDER);
    let created = std::fs::create_dir_all(&folder).and_then(|()| sync_parent(&folder));
    created.map_err(|error| format!("cannot create {}: {error}", folder.display()))
}

async fn open_for_way_back(settings: &MemberSettings, found: DirectoryState) -> Result<Config, String> {
    if found == DirectoryState::Empty {
        let path = settings.data_path();
        return Err(format!("{} has no store: name the --data-dir of a member that has run", path.display()));
    }
    create_folder(settings)?;
    member_config::raft_config(settings, found).await
}

async fn open_copy(
    settings: &MemberSettings,
    found: DirectoryState,
    source: &SourceOptions,
    identity: &ClusterIdentity,
) -> Result<Config, String> {
    let path = settings.data_path();
    let is_empty = found == DirectoryState::Empty || path.join("unfinished").exists();
    if !is_empty && !path.join(FOLDER).exists() {
        return Err(format!("{} has a store that does not follow an etcd: name a new --data-dir", path.display()));
    }
    if is_empty {
        check_clients(settings, source).await?;
    }
    create_folder(settings)?;

    if is_empty && identity.members[0].name != settings.name {
        return join(settings, identity, false).await;
    }
    if is_empty {
        let new = MemberSettings { initial_cluster_state: "new".into(), ..settings.clone() };
        let config = member_config::raft_config(&new, DirectoryState::Empty).await?;
        let alone = Config { founders: Vec::new(), ..config };
        migration::import(source, alone).await.map_err(|error| match error {
            kelson_follow::Error::Transfer(_) => {
                format!("cannot copy etcd: {error}; check that it runs, and the URL and credentials of --from")
            }
            _ => format!("cannot copy etcd: {error}"),
        })?;
    }
    member_config::raft_config(settings, DirectoryState::Member).await
}

async fn replace_copy(
    settings: &MemberSettings,
    identity: &ClusterIdentity,
    replacement: Replacement,
) -> Result<Config, String> {
    let failed = |error| format!("cannot replace the copy of etcd: {error}");
    let reopened = member_config::raft_config(settings, DirectoryState::Member).await?;
    let peer_urls = identity.peer_urls.iter().map(ToString::to_string).collect();
    replacement.apply(Config { node_id: identity.member_id, peer_urls, ..reopened.clone() }).await.map_err(failed)?;
    let config = if replacement.has_copy() { reopened } else { join(settings, identity, true).await? };
    Replacement::remove(&settings.data_path()).map_err(failed)?;
    Ok(config)
}

/// Checks a member with data, whose flags may have changed. After the cut-over any flags fit.
///
/// # Errors
/// If the flags do not fit an unfinished migration.
pub async fn check_restart(
    settings: &MemberSettings,
    node: &Node,
    source: Option<&SourceOptions>,
) -> Result<(), String> {
    let is_unfinished = migration::is_unfinished(node);
    match source {
        None if is_unfinished => Err(UNFINISHED.into()),
        None if migration::is_going_back(node) => Err(GONE_BACK.into()),
        Some(source) if source.is_target() && is_unfinished => Err(UNFINISHED.into()),
        Some(source) if source.is_target() => Ok(()),
        Some(source) if is_unfinished || node.reader().applied().is_none() => check_clients(settings, source).await,
        _ => Ok(()),
    }
}

/// Runs [`check_restart`] before `--force-new-cluster` discards the other members.
///
/// # Errors
/// As [`check_restart`].
pub async fn check_forced_start(
    settings: &MemberSettings,
    config: &Config,
    source: Option<&SourceOptions>,
) -> Result<(), String> {
    if !config.force_new_cluster || !config.keep_ids || !settings.data_path().join(FOLDER).exists() {
        return Ok(());
    }
    // The forced start reports the failure, or repairs it.
    let Ok(node) = Node::open(Config { force_new_cluster: false, ..config.clone() }).await else { return Ok(()) };
    let checked = check_restart(settings, &node, source).await;
    let _ = node.shutdown().await;
    checked
}

/// Replaces a remedy that changes members, unless Kelson serves. Otherwise its commands would be meant for the copy,
/// but sent to etcd.
pub async fn adapt_remedy(failure: String, settings: &MemberSettings, source: Option<&SourceOptions>) -> String {
    let Some(source) = source.filter(|_| failure.contains(MEMBERSHIP_COMMAND)) else { return failure };
    let members = cluster::members(&settings.initial_cluster).unwrap_or_default();
    let mut others = cluster::identity(&settings.name, &members, "").members;
    others.retain(|member| member.name != settings.name);
    let side = match tls::dial(settings) {
        Ok(dial) => migration::serving_side(source, &dial, &others, &settings.data_path()).await,
        Err(_) => None,
    };
    let remedy = match side {
        Some(Side::Kelson) => return format!("{failure}. Start the replacement with `kelson store`"),
        Some(Side::Etcd) if source.is_target() => "etcd has all data, so point this member's clients to etcd".into(),
        Some(Side::Etcd) => format!("etcd has all data, so {START_AGAIN}"),
        _ => UNKNOWN_SIDE.to_owned(),
    };
    with_remedy(&failure, &remedy)
}

/// Like [`adapt_remedy`], for a failure that does not stop the member.
pub fn adapt_logged_remedy(message: &mut String) {
    if message.contains(MEMBERSHIP_COMMAND) {
        *message = with_remedy(message, CHECK_PHASE);
    }
}

fn with_remedy(failure: &str, remedy: &str) -> String {
    let end = REMEDY_STARTS.iter().filter_map(|start| failure.find(start)).min().unwrap_or(failure.len());
    format!("{}. This member is part of a migration: {remedy}", &failure[..end])
}

fn has_tls(settings: &MemberSettings) -> bool {
    settings.listen_client_urls.iter().any(Url::is_secure)
}

fn requires_certificates(settings: &MemberSettings) -> bool {
    settings.client_tls.client_cert_auth || (has_tls(settings) && !settings.client_tls.trusted_ca_file.is_empty())
}

/// Restrictions of clients must hold before the cut-over, and etcd's clients must be able to connect after it.
async fn check_clients(settings: &MemberSettings, source: &SourceOptions) -> Result<(), String> {
    if let Some(flag) = restriction(settings) {
        return Err(format!(
            "{flag} cannot restrict relayed clients: set it on etcd, and add it here after the cut-over"
        ));
    }
    if let Some(flag) = restricting_flags(settings).first_unenforced(source).await {
        return Err(format!(
            "--{flag} cannot restrict relayed clients: run etcd with the same value on its command line, or add the \
             flag here after the cut-over"
        ));
    }
    if requires_certificates(settings) {
        migration::check_client_auth(source).await.map_err(|error| error.to_string())?;
    }
    if has_tls(settings)
        && let Some(server) = tls::source(settings, TlsSide::Client)?
    {
        for url in settings.advertise_client_urls.iter().flatten().filter(|url| !url.is_unix()) {
            let (host, _) = url.host_port()?;
            migration::check_handshake(source, &*server, host).await.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

/// A restriction that only a configuration file can set, so that it cannot be verified in etcd.
fn restriction(settings: &MemberSettings) -> Option<&'static str> {
    (!settings.client_tls.allowed_cn.is_empty()).then_some("allowed-cn of client-transport-security")
}

fn restricting_flags(settings: &MemberSettings) -> Restrictions {
    Restrictions::new(has_tls(settings), &|flag| match flag {
        "client-crl-file" => settings.client_tls.crl_file.clone(),
        "client-cert-allowed-hostname" => settings.client_tls.allowed_hostname.join(","),
        "cipher-suites" => settings.cipher_suites.join(","),
        "tls-min-version" => settings.tls_min_version.clone(),
        "tls-max-version" => settings.tls_max_version.clone(),
        "cors" => settings.cors.join(","),
        "host-whitelist" => settings.host_whitelist.join(","),
        _ => String::new(),
    })
}

/// The relay does not add or remove TLS. A port for TLS must not lead to an etcd without it.
fn check_schemes(settings: &MemberSettings, source: &SourceOptions) -> Result<(), String> {
    for endpoint in source.endpoints() {
        let etcd = Url::parse(endpoint).map_err(|why| format!("etcd's URL {endpoint}: {why}"))?;
        let mut urls = settings.listen_client_urls.iter().chain(&settings.listen_client_http_urls);
        if let Some(url) = urls.find(|url| url.is_secure() != etcd.is_secure()) {
            return Err(format!("the clients of {url} are relayed to {etcd}: use TLS for both or for neither"));
        }
    }
    Ok(())
}

/// With `is_replacing`, members of the former copy may still know this one.
async fn join(settings: &MemberSettings, identity: &ClusterIdentity, is_replacing: bool) -> Result<Config, String> {
    let coordinator = &identity.members[0].name;
    let joining = MemberSettings { initial_cluster_state: "existing".into(), ..settings.clone() };
    let mut logged = String::new();
    loop {
        match member_config::raft_config(&joining, DirectoryState::Empty).await {
            Err(why) if is_replacing || why != kelson_raft::already_bootstrapped(identity.member_id) => {
                if why != logged {
                    let message = format!("waiting until {coordinator} has copied etcd");
                    log::info(&message, &[("reason", why.as_str().into())]);
                    logged = why;
                }
                tokio::time::sleep(JOIN_PAUSE).await;
            }
            joined => return joined,
        }
    }
}
