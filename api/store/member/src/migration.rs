//! The start of a member under `kelson migrate --follow`.

use std::time::Duration;

use kelson_common::file::sync_parent;
use kelson_follow::SourceOptions;
use kelson_follow::migration::{self, FOLDER, Migration, START_AGAIN};
use kelson_raft::{Config, Node};

use crate::directory::DirectoryState;
use crate::settings::MemberSettings;
use crate::tls::{self, TlsSide};
use crate::url::Url;
use crate::{cluster, log, member_config};

/// Pause between two attempts to join the coordinator.
const JOIN_PAUSE: Duration = Duration::from_millis(250);

/// The reason why `kelson store` refuses a copy.
const UNFINISHED: &str = "this member is part of a migration, and etcd may still take writes: start it with \
                          `kelson migrate --follow` until the cut-over is complete";

/// Imports etcd's snapshot if this member is the coordinator, or waits until that has added it. A member with data
/// needs neither.
///
/// # Errors
/// If the flags or the directory do not fit a migration, or the import fails.
pub async fn prepare(
    settings: &MemberSettings,
    found: DirectoryState,
    source: &SourceOptions,
) -> Result<(Config, Migration), String> {
    check_schemes(settings, source)?;
    let identity = cluster::new_cluster(settings)?;
    let path = settings.data_path();
    let is_empty = found == DirectoryState::Empty || path.join("unfinished").exists();
    let folder = path.join(FOLDER);
    if !is_empty && !folder.exists() {
        return Err(format!("{} has a store that does not follow an etcd: name a new --data-dir", path.display()));
    }
    if is_empty {
        check_clients(settings, source).await?;
    }
    let created = std::fs::create_dir_all(&folder).and_then(|()| sync_parent(&folder));
    created.map_err(|error| format!("cannot create {}: {error}", folder.display()))?;

    let coordinator = &identity.members[0].name;
    let mut config = if is_empty && *coordinator != settings.name {
        join(settings, coordinator, identity.member_id).await?
    } else {
        if is_empty {
            let new = MemberSettings { initial_cluster_state: "new".into(), ..settings.clone() };
            let config = member_config::raft_config(&new, DirectoryState::Empty).await?;
            let alone = Config { founders: Vec::new(), ..config };
            migration::import(source, alone).await.map_err(|error| format!("cannot copy etcd: {error}"))?;
        }
        member_config::raft_config(settings, DirectoryState::Member).await?
    };
    let quota = u64::try_from(member_config::quota_bytes(settings)).unwrap_or(u64::MAX);
    let migration =
        Migration::new(source.clone(), identity.members, quota, requires_certificates(settings), &mut config);
    Ok((config, migration.map_err(|error| error.to_string())?))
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

/// Corrects a remedy that changes members. Before the cut-over its commands would change those of etcd.
pub fn adapt_remedy(failure: String, source: Option<&SourceOptions>) -> String {
    if source.is_none() || !failure.contains("etcdctl member") {
        return failure;
    }
    format!("{failure}. That holds only after the cut-over. Before it etcdctl reaches etcd, so instead {START_AGAIN}")
}

fn has_tls(settings: &MemberSettings) -> bool {
    settings.listen_client_urls.iter().any(Url::is_secure)
}

fn requires_certificates(settings: &MemberSettings) -> bool {
    settings.client_tls.client_cert_auth || (has_tls(settings) && !settings.client_tls.trusted_ca_file.is_empty())
}

/// Restrictions of clients must hold before the cut-over, and etcd's clients must be able to connect after it.
async fn check_clients(settings: &MemberSettings, source: &SourceOptions) -> Result<(), String> {
    check_restrictions(settings)?;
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

/// Refuses the restrictions that the relay can neither apply nor verify in etcd.
fn check_restrictions(settings: &MemberSettings) -> Result<(), String> {
    let restricts = |allowed: &[String]| !allowed.is_empty() && !allowed.iter().any(|entry| entry == "*");
    let flags = [
        ("--client-crl-file", !settings.client_tls.crl_file.is_empty()),
        ("--client-cert-allowed-hostname", !settings.client_tls.allowed_hostname.is_empty()),
        ("allowed-cn of client-transport-security", !settings.client_tls.allowed_cn.is_empty()),
        ("--cipher-suites", has_tls(settings) && !settings.cipher_suites.is_empty()),
        ("--tls-min-version", has_tls(settings) && settings.tls_min_version == "TLS1.3"),
        ("--tls-max-version", has_tls(settings) && settings.tls_max_version == "TLS1.2"),
        ("--cors", restricts(&settings.cors)),
        ("--host-whitelist", restricts(&settings.host_whitelist)),
    ];
    let Some((flag, _)) = flags.into_iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    Err(format!("{flag} cannot restrict relayed clients: set it on etcd, and add it here after the cut-over"))
}

/// The relay does not add or remove TLS. A port for TLS must not lead to an etcd without it.
fn check_schemes(settings: &MemberSettings, source: &SourceOptions) -> Result<(), String> {
    for endpoint in source.endpoints() {
        let etcd = Url::parse(endpoint).map_err(|why| format!("--from {endpoint}: {why}"))?;
        let mut urls = settings.listen_client_urls.iter().chain(&settings.listen_client_http_urls);
        if let Some(url) = urls.find(|url| url.is_secure() != etcd.is_secure()) {
            return Err(format!("the clients of {url} are relayed to {etcd}: use TLS for both or for neither"));
        }
    }
    Ok(())
}

async fn join(settings: &MemberSettings, coordinator: &str, member: u64) -> Result<Config, String> {
    let joining = MemberSettings { initial_cluster_state: "existing".into(), ..settings.clone() };
    let mut logged = String::new();
    loop {
        match member_config::raft_config(&joining, DirectoryState::Empty).await {
            Err(why) if why != kelson_raft::already_bootstrapped(member) => {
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
