//! From settings to the configuration of the raft node and of the etcd services.

use std::sync::Arc;
use std::time::Duration;

use kelson_etcd::{ServerOptions, TokenKind};
use kelson_raft::{Data, Dial};
use serde_json::Value as Json;

use crate::directory::DirectoryState;
use crate::settings::MemberSettings;
use crate::{cluster, first_start, log, tls, validate};

/// File descriptors that are not for clients.
const RESERVED_FILES: usize = 150;
/// Commands that may wait in a store without syncs. Only tests have such a store; they start many and load none, and
/// the queue is allocated whole.
const TEST_INFLIGHT: usize = 4_096;
/// Default interval of progress notifications for idle watches.
const PROGRESS: Duration = Duration::from_secs(600);

/// The configuration of the raft node. A member without data asks its peers first.
///
/// # Errors
/// etcd's text if the member cannot found or join its cluster.
pub async fn raft_config(settings: &MemberSettings, found: DirectoryState) -> Result<kelson_raft::Config, String> {
    let data = Data::Dir(settings.data_path());
    let mut config = kelson_raft::Config::new(&settings.name, data);
    let dial: Arc<dyn Dial> = Arc::new(tls::dial(settings)?);
    // A member that is there already has its ids and peer URLs, and what is said of the cluster is not looked at.
    if found == DirectoryState::Empty {
        let founded = match settings.initial_cluster_state.as_str() {
            "new" => {
                let founded = cluster::new_cluster(settings)?;
                first_start::check(&founded, &*dial).await?;
                founded
            }
            _ => cluster::join(settings, &*dial).await?,
        };
        config.joins = founded.members.is_empty();
        config.founders = founded.members;
        (config.node_id, config.cluster_id) = (founded.member_id, founded.cluster_id);
        config.peer_urls = founded.peer_urls.iter().map(ToString::to_string).collect();
        let fields = [
            ("local-member-id", Json::from(format!("{:x}", founded.member_id))),
            ("cluster-id", format!("{:x}", founded.cluster_id).into()),
        ];
        log::info("starting local member", &fields);
    } else {
        config.peer_urls = settings.advertise_peer_urls.iter().map(ToString::to_string).collect();
    }
    config.dial = Some(dial);
    config.force_new_cluster = settings.force_new_cluster;
    config.strict_reconfig = settings.strict_reconfig;
    if settings.force_new_cluster && found == DirectoryState::Member {
        log::warn("discarding the other members: this one is its whole cluster from here on", &[]);
    }
    let advertised = settings.advertise_client_urls.iter().flatten();
    config.client_urls = advertised.map(ToString::to_string).collect();
    // A blank log may be left of an attempt to join under another ID.
    config.keep_ids = found == DirectoryState::Member;
    config.fsync = !settings.unsafe_no_fsync;
    if settings.unsafe_no_fsync {
        config.max_inflight = TEST_INFLIGHT;
    }
    config.log_dir = settings.wal_path().map(Into::into);
    if settings.is_set("snapshot-count") {
        // As in etcd, 0 is the default.
        config.snapshot_entries = if settings.snapshot_count == 0 { 10_000 } else { settings.snapshot_count };
    }
    config.heartbeat = Duration::from_millis(settings.heartbeat_ms);
    config.election = Duration::from_millis(settings.election_ms);
    config.request_timeout = Duration::from_secs(5) + 2 * config.election;
    Ok(config)
}

/// The options of the etcd services.
///
/// # Errors
/// For an invalid retention or kind of token.
pub fn server_options(settings: &MemberSettings) -> Result<ServerOptions, String> {
    let most = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let mut options = ServerOptions {
        max_request_bytes: most(settings.max_request_bytes),
        max_txn_ops: most(settings.max_txn_ops),
        progress_notify_interval: Some(settings.progress_notify.std())
            .filter(|every| !every.is_zero())
            .unwrap_or(PROGRESS),
        quota_bytes: settings.quota_backend_bytes,
        auto_compaction: validate::retention(&settings.compaction_mode, &settings.compaction_retention)?,
        min_lease_ttl: min_lease_ttl(settings),
        slow_request: settings.slow_request.std(),
        extensive_metrics: settings.metrics == "extensive",
        gateway: settings.gateway,
        allowed_origins: settings.cors.clone(),
        allowed_hosts: settings.host_whitelist.clone(),
        verify_peer_addresses: !settings.peer_skip_client_san_verification,
        // As in etcd.
        pprof: settings.enable_pprof || settings.log_level == "debug",
        shutdown_grace: Duration::from_secs(5),
        ..ServerOptions::default()
    };
    if settings.is_set("max-learners") {
        options.max_learners = Some(usize::try_from(settings.max_learners).unwrap_or(0));
    }
    if settings.is_set("max-concurrent-streams") {
        options.max_streams_per_connection = settings.max_concurrent_streams;
    }
    options.auth.token = TokenKind::parse(&settings.auth_token).map_err(|error| error.to_string())?;
    options.auth.token_ttl = Duration::from_secs(settings.auth_token_ttl);
    options.auth.bcrypt_cost = u32::try_from(settings.bcrypt_cost).unwrap_or(u32::MAX);
    options.auth.client_cert_auth = settings.client_tls.client_cert_auth;
    options.corruption.start = settings.features.enabled("InitialCorruptCheck");
    options.corruption.newest = Some(settings.corrupt_check.std()).filter(|every| !every.is_zero());
    let compactions = settings.compact_hash_check.std();
    options.corruption.compactions = settings.features.enabled("CompactHashCheck").then_some(compactions);
    let every = settings.keepalive_interval.std();
    let timeout = settings.keepalive_timeout.std();
    options.keep_alive = Some(every).filter(|every| !every.is_zero() && !timeout.is_zero());
    options.keep_alive_timeout = timeout;
    if let Some(files) = file_limit() {
        options.max_connections = files.saturating_sub(RESERVED_FILES).clamp(1, 1 << 20);
    }
    Ok(options)
}

/// The quota of the store; negative for none.
pub fn quota_bytes(settings: &MemberSettings) -> i64 {
    if settings.quota_backend_bytes == 0 { 2 << 30 } else { settings.quota_backend_bytes }
}

/// Shortest time of a lease in seconds: one and a half election timeouts, rounded up.
fn min_lease_ttl(settings: &MemberSettings) -> i64 {
    let heartbeat = settings.heartbeat_ms.max(1);
    let ticks = settings.election_ms / heartbeat;
    let millis = (3 * ticks / 2).saturating_mul(heartbeat);
    i64::try_from(millis.div_ceil(1_000)).unwrap_or(i64::MAX)
}

/// How many files this process may have open; `None` where there is no bound or it cannot be read.
fn file_limit() -> Option<usize> {
    let limits = std::fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::Features;
    use crate::flags;
    use kelson_common::duration::GoDuration;

    #[tokio::test]
    async fn settings_reach_the_server_and_the_node() {
        let mut settings = MemberSettings::initial();
        let defaults = server_options(&settings).unwrap();
        assert_eq!((defaults.min_lease_ttl, defaults.progress_notify_interval), (2, PROGRESS));
        assert_eq!(defaults.keep_alive, Some(Duration::from_secs(7_200)));
        settings.keepalive_timeout = GoDuration(0);
        settings.election_ms = 10_000;
        settings.progress_notify = GoDuration(5_000_000_000);
        settings.compaction_retention = "1h".into();
        let changed = server_options(&settings).unwrap();
        assert_eq!((changed.min_lease_ttl, changed.keep_alive), (15, None));
        assert_eq!(changed.progress_notify_interval, Duration::from_secs(5));
        assert_eq!(changed.auto_compaction, kelson_etcd::AutoCompaction::Periodic(Duration::from_secs(3_600)));
        assert_eq!((changed.corruption.newest, changed.corruption.compactions), (None, None));
        settings.corrupt_check = GoDuration(5_000_000_000);
        settings.features = Features::parse("CompactHashCheck=true").unwrap();
        let compared = server_options(&settings).unwrap().corruption;
        assert!(!compared.start);
        assert_eq!(compared.newest, Some(Duration::from_secs(5)));
        assert_eq!(compared.compactions, Some(Duration::from_secs(60)));
        settings.unsafe_no_fsync = true;
        settings.wal_dir = "/wal".into();
        let config = raft_config(&settings, DirectoryState::Empty).await.unwrap();
        assert!(!config.fsync && !config.keep_ids);
        assert_eq!(config.log_dir.as_deref(), Some(std::path::Path::new("/wal")));
        assert_eq!((config.node_id, config.request_timeout), (0x8e9e_05c5_2164_694d, Duration::from_secs(25)));
        assert_eq!(config.peer_urls, ["http://localhost:2380"]);
    }

    #[test]
    fn access_control_has_the_defaults_of_etcd() {
        let mut settings = MemberSettings::initial();
        let defaults = server_options(&settings).unwrap();
        assert_eq!((defaults.allowed_origins, defaults.allowed_hosts), (vec!["*".into()], vec!["*".into()]));
        assert!(defaults.verify_peer_addresses && defaults.max_learners.is_none());
        for (name, value) in [
            ("cors", "http://a.test:1"),
            ("host-whitelist", "b.test,a.test"),
            ("max-learners", "2"),
            ("peer-skip-client-san-verification", "true"),
        ] {
            let flag = flags::find(name).unwrap();
            settings.set(flag, flag.kind.parse(value).unwrap());
        }
        let options = server_options(&settings).unwrap();
        assert_eq!(options.allowed_origins, ["http://a.test:1"]);
        assert_eq!(options.allowed_hosts, ["a.test", "b.test"]);
        assert_eq!((options.max_learners, options.verify_peer_addresses), (Some(2), false));
    }

    #[test]
    fn the_number_of_files_is_read() {
        assert!(file_limit().is_none_or(|files| files > 0));
    }
}
