//! All settings of a member, from wherever they came, with etcd's defaults.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kelson_common::duration::GoDuration;

use crate::features::Features;
use crate::flags::{FLAGS, Flag, FlagEffect};
use crate::url::Url;
use crate::value::Value;

/// One side's TLS: the clients', or the other members'.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub cert_file: String,
    pub key_file: String,
    /// What is shown to other members; the certificate above where there is none.
    pub client_cert_file: String,
    pub client_key_file: String,
    pub client_cert_auth: bool,
    pub trusted_ca_file: String,
    pub crl_file: String,
    pub auto: bool,
    pub allowed_cn: Vec<String>,
    pub allowed_hostname: Vec<String>,
}

impl Tls {
    /// Whether there is no certificate.
    pub fn is_empty(&self) -> bool {
        self.cert_file.is_empty() && self.key_file.is_empty()
    }

    /// Without secrets, as the log shows it.
    pub fn summary(&self) -> String {
        format!(
            "cert = {}, key = {}, trusted-ca = {}, client-cert-auth = {}, crl-file = {}",
            self.cert_file, self.key_file, self.trusted_ca_file, self.client_cert_auth, self.crl_file
        )
    }
}

/// How to reach a discovery service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryService {
    pub endpoints: Vec<String>,
    pub token: String,
    pub dial_timeout: GoDuration,
    pub request_timeout: GoDuration,
    /// Speaks without TLS.
    pub is_insecure: bool,
    /// Trusts any certificate.
    pub skips_verification: bool,
    pub cert_file: String,
    pub key_file: String,
    pub trusted_ca_file: String,
    pub user: String,
}

/// Settings of a member, named as the flags. `default()` is blank: start from [`MemberSettings::initial`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSettings {
    pub name: String,
    pub data_dir: String,
    pub wal_dir: String,
    pub snapshot_count: u64,
    pub heartbeat_ms: u64,
    pub election_ms: u64,
    pub listen_peer_urls: Vec<Url>,
    pub listen_client_urls: Vec<Url>,
    pub listen_client_http_urls: Vec<Url>,
    pub listen_metrics_urls: Vec<Url>,
    pub quota_backend_bytes: i64,
    pub max_txn_ops: u64,
    pub max_request_bytes: u64,
    pub max_concurrent_streams: u32,
    pub keepalive_interval: GoDuration,
    pub keepalive_timeout: GoDuration,
    pub reuse_port: bool,
    pub gateway: bool,
    pub features: Features,
    pub advertise_peer_urls: Vec<Url>,
    /// `None` where client listeners are set and the URLs to advertise are not.
    pub advertise_client_urls: Option<Vec<Url>>,
    pub initial_cluster: String,
    pub initial_cluster_state: String,
    pub initial_cluster_token: String,
    pub discovery: DiscoveryService,
    pub discovery_srv: String,
    pub discovery_srv_name: String,
    pub discovery_fallback: String,
    pub compaction_mode: String,
    pub compaction_retention: String,
    pub client_tls: Tls,
    pub peer_tls: Tls,
    pub self_signed_validity: u64,
    pub cipher_suites: Vec<String>,
    pub cors: Vec<String>,
    pub host_whitelist: Vec<String>,
    pub peer_skip_client_san_verification: bool,
    pub max_learners: i64,
    pub tls_min_version: String,
    pub tls_max_version: String,
    pub auth_token: String,
    pub bcrypt_cost: u64,
    pub auth_token_ttl: u64,
    pub enable_pprof: bool,
    pub logger: String,
    pub log_outputs: Vec<String>,
    pub log_level: String,
    pub log_format: String,
    pub log_rotation: bool,
    pub log_rotation_config: String,
    pub tracing: bool,
    pub tracing_rate: i64,
    pub corrupt_check: GoDuration,
    pub compact_hash_check: GoDuration,
    pub progress_notify: GoDuration,
    pub slow_request: GoDuration,
    /// `extensive` adds histograms; any other text does not, as in etcd.
    pub metrics: String,
    pub force_new_cluster: bool,
    pub strict_reconfig: bool,
    pub unsafe_no_fsync: bool,
    pub config_file: String,
    /// Whether to print the version and exit.
    pub version: bool,
    /// Flags that were set at all, by the command line, the environment or the file.
    pub explicit: BTreeSet<&'static str>,
    /// Those of them that say something else than the default and have no effect here.
    pub without_effect: BTreeSet<&'static str>,
}

impl MemberSettings {
    /// The defaults of the table of flags.
    pub fn initial() -> Self {
        let mut settings = MemberSettings::default();
        for flag in FLAGS.iter().filter(|flag| !flag.default.is_empty()) {
            if let Ok(value) = flag.kind.parse(flag.default) {
                settings.assign(flag.name, value);
            }
        }
        settings
    }

    /// Takes what was given for a flag.
    pub fn set(&mut self, flag: &'static Flag, value: Value) {
        self.explicit.insert(flag.name);
        if flag.effect == FlagEffect::None && flag.kind.parse(flag.default).as_ref() != Ok(&value) {
            self.without_effect.insert(flag.name);
        }
        self.assign(flag.name, value);
    }

    /// Whether a flag was set at all.
    pub fn is_set(&self, name: &str) -> bool {
        self.explicit.contains(name)
    }

    /// Stores the value of a flag, without noting that it was set.
    pub fn assign(&mut self, name: &str, value: Value) {
        match value {
            Value::Text(text) => self.assign_text(name, text),
            Value::Bool(on) => self.assign_switch(name, on),
            Value::Number(number) => self.assign_number(name, number),
            Value::Signed(number) => match name {
                "quota-backend-bytes" => self.quota_backend_bytes = number,
                "max-learners" => self.max_learners = number,
                "distributed-tracing-sampling-rate" => self.tracing_rate = number,
                _ => {}
            },
            Value::Duration(time) => match name {
                "discovery-dial-timeout" => self.discovery.dial_timeout = time,
                "discovery-request-timeout" => self.discovery.request_timeout = time,
                "grpc-keepalive-interval" => self.keepalive_interval = time,
                "grpc-keepalive-timeout" => self.keepalive_timeout = time,
                "corrupt-check-time" => self.corrupt_check = time,
                "compact-hash-check-time" => self.compact_hash_check = time,
                "warning-unary-request-duration" => self.slow_request = time,
                "watch-progress-notify-interval" => self.progress_notify = time,
                _ => {}
            },
            Value::Urls(urls) => match name {
                "listen-peer-urls" => self.listen_peer_urls = urls,
                "listen-client-urls" => self.listen_client_urls = urls,
                "listen-client-http-urls" => self.listen_client_http_urls = urls,
                "listen-metrics-urls" => self.listen_metrics_urls = urls,
                "initial-advertise-peer-urls" => self.advertise_peer_urls = urls,
                "advertise-client-urls" => self.advertise_client_urls = Some(urls),
                _ => {}
            },
            Value::List(list) => match name {
                "client-cert-allowed-hostname" => self.client_tls.allowed_hostname = list,
                "peer-cert-allowed-cn" => self.peer_tls.allowed_cn = list,
                "peer-cert-allowed-hostname" => self.peer_tls.allowed_hostname = list,
                "cipher-suites" => self.cipher_suites = list,
                "cors" => self.cors = list,
                "host-whitelist" => self.host_whitelist = list,
                "log-outputs" => self.log_outputs = list,
                "discovery-endpoints" => self.discovery.endpoints = list,
                _ => {}
            },
            Value::Features(features) => self.features = features,
            Value::Unchanged => {}
        }
    }

    fn assign_text(&mut self, name: &str, text: String) {
        let place = match name {
            "name" => &mut self.name,
            "data-dir" => &mut self.data_dir,
            "wal-dir" => &mut self.wal_dir,
            "initial-cluster" => &mut self.initial_cluster,
            "initial-cluster-state" => &mut self.initial_cluster_state,
            "initial-cluster-token" => &mut self.initial_cluster_token,
            "discovery-token" => &mut self.discovery.token,
            "discovery-cert" => &mut self.discovery.cert_file,
            "discovery-key" => &mut self.discovery.key_file,
            "discovery-cacert" => &mut self.discovery.trusted_ca_file,
            "discovery-user" => &mut self.discovery.user,
            "discovery-srv" => &mut self.discovery_srv,
            "discovery-srv-name" => &mut self.discovery_srv_name,
            "discovery-fallback" => &mut self.discovery_fallback,
            "auto-compaction-mode" => &mut self.compaction_mode,
            "auto-compaction-retention" => &mut self.compaction_retention,
            "cert-file" => &mut self.client_tls.cert_file,
            "key-file" => &mut self.client_tls.key_file,
            "client-cert-file" => &mut self.client_tls.client_cert_file,
            "client-key-file" => &mut self.client_tls.client_key_file,
            "client-crl-file" => &mut self.client_tls.crl_file,
            "trusted-ca-file" => &mut self.client_tls.trusted_ca_file,
            "peer-cert-file" => &mut self.peer_tls.cert_file,
            "peer-key-file" => &mut self.peer_tls.key_file,
            "peer-client-cert-file" => &mut self.peer_tls.client_cert_file,
            "peer-client-key-file" => &mut self.peer_tls.client_key_file,
            "peer-trusted-ca-file" => &mut self.peer_tls.trusted_ca_file,
            "peer-crl-file" => &mut self.peer_tls.crl_file,
            "tls-min-version" => &mut self.tls_min_version,
            "tls-max-version" => &mut self.tls_max_version,
            "auth-token" => &mut self.auth_token,
            "logger" => &mut self.logger,
            "metrics" => &mut self.metrics,
            "log-level" => &mut self.log_level,
            "log-format" => &mut self.log_format,
            "log-rotation-config-json" => &mut self.log_rotation_config,
            "config-file" => &mut self.config_file,
            _ => return,
        };
        *place = text;
    }

    fn assign_switch(&mut self, name: &str, on: bool) {
        let place = match name {
            "socket-reuse-port" => &mut self.reuse_port,
            "discovery-insecure-transport" => &mut self.discovery.is_insecure,
            "discovery-insecure-skip-tls-verify" => &mut self.discovery.skips_verification,
            "enable-grpc-gateway" => &mut self.gateway,
            "client-cert-auth" => &mut self.client_tls.client_cert_auth,
            "auto-tls" => &mut self.client_tls.auto,
            "peer-client-cert-auth" => &mut self.peer_tls.client_cert_auth,
            "peer-skip-client-san-verification" => &mut self.peer_skip_client_san_verification,
            "peer-auto-tls" => &mut self.peer_tls.auto,
            "enable-pprof" => &mut self.enable_pprof,
            "enable-log-rotation" => &mut self.log_rotation,
            "enable-distributed-tracing" => &mut self.tracing,
            "strict-reconfig-check" => &mut self.strict_reconfig,
            "force-new-cluster" => &mut self.force_new_cluster,
            "unsafe-no-fsync" => &mut self.unsafe_no_fsync,
            "version" => &mut self.version,
            _ => return,
        };
        *place = on;
    }

    fn assign_number(&mut self, name: &str, number: u64) {
        let place = match name {
            "snapshot-count" => &mut self.snapshot_count,
            "heartbeat-interval" => &mut self.heartbeat_ms,
            "election-timeout" => &mut self.election_ms,
            "max-txn-ops" => &mut self.max_txn_ops,
            "max-request-bytes" => &mut self.max_request_bytes,
            "self-signed-cert-validity" => &mut self.self_signed_validity,
            "bcrypt-cost" => &mut self.bcrypt_cost,
            "auth-token-ttl" => &mut self.auth_token_ttl,
            "max-concurrent-streams" => {
                self.max_concurrent_streams = u32::try_from(number).unwrap_or(u32::MAX);
                return;
            }
            _ => return,
        };
        *place = number;
    }

    /// The `initial-cluster` of this member alone (etcd's `InitialClusterFromName`).
    pub fn cluster_of_one(&self) -> String {
        let name = if self.name.is_empty() { "default" } else { &self.name };
        let pairs: Vec<_> = self.advertise_peer_urls.iter().map(|url| format!("{name}={url}")).collect();
        pairs.join(",")
    }

    /// The data directory as a path.
    pub fn data_path(&self) -> PathBuf {
        PathBuf::from(&self.data_dir)
    }

    /// The value of `--wal-dir`, if it is set.
    pub fn wal_path(&self) -> Option<&Path> {
        (!self.wal_dir.is_empty()).then(|| Path::new(&self.wal_dir))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags;
    use crate::value::FlagKind;

    /// A value that is not the default of a flag.
    fn other(flag: &Flag) -> Value {
        let text = match flag.kind {
            FlagKind::Bool if flag.default == "true" => "false",
            FlagKind::Bool => "true",
            FlagKind::Uint | FlagKind::Uint32 | FlagKind::Int => "12345",
            FlagKind::Duration => "77s",
            FlagKind::Urls => "http://127.0.0.1:17",
            FlagKind::OneOf(known) | FlagKind::ManyOf(known) => known[known.len() - 1],
            FlagKind::Features => "PriorityRequest=true",
            _ => "http://other:1",
        };
        flag.kind.parse(text).unwrap()
    }

    #[test]
    fn every_flag_with_a_meaning_changes_something() {
        for flag in FLAGS.iter().filter(|flag| flag.effect == FlagEffect::Same) {
            let mut settings = MemberSettings::initial();
            settings.set(
                flag,
                if flag.name == "initial-cluster-state" { Value::Text("existing".into()) } else { other(flag) },
            );
            settings.explicit.clear();
            assert_ne!(settings, MemberSettings::initial(), "{}", flag.name);
        }
    }

    #[test]
    fn flags_without_effect_are_noted_unless_they_say_what_is_so_anyway() {
        let mut settings = MemberSettings::initial();
        for (name, text) in [("max-wals", "7"), ("pre-vote", "true"), ("name", "a"), ("force", "")] {
            let flag = flags::find(name).unwrap();
            settings.set(flag, flag.kind.parse(text).unwrap());
        }
        assert_eq!(settings.without_effect.iter().copied().collect::<Vec<_>>(), ["max-wals"]);
        assert!(settings.is_set("pre-vote") && !settings.is_set("data-dir"));
    }

    #[test]
    fn defaults_are_etcds() {
        let settings = MemberSettings::initial();
        assert_eq!(settings.cluster_of_one(), "default=http://localhost:2380");
        assert_eq!(settings.initial_cluster, settings.cluster_of_one());
        assert_eq!((settings.max_request_bytes, settings.heartbeat_ms), (3 << 19, 100));
        assert!(settings.gateway);
    }
}
