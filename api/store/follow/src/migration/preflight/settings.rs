//! Compares the settings that clients depend on with etcd's. Those of the new members take effect at the cut-over.
//!
//! etcd does not publish the settings from its environment or its file, so requests try them where that is possible.

use bytes::Bytes;
use hyper::StatusCode;
use kelson_etcd::{AutoCompaction, ServerOptions};
use kelson_wire::pb::etcdserverpb::request_op::Request;
use kelson_wire::pb::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::connection;
use crate::error::Result;
use crate::migration::etcd_flags::{EtcdFlags, Restrictions};
use crate::migration::tls;
use crate::source::{Source, SourceOptions, ZERO};

/// etcd reads messages that exceed `--max-request-bytes` by this much.
const GRPC_OVERHEAD_BYTES: usize = 512 << 10;
/// Higher limits are not tried.
const MAX_TRIED_BYTES: usize = 64 << 20;
const MAX_TRIED_OPERATIONS: usize = 1 << 16;

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::migration) struct Settings {
    quota_bytes: u64,
    max_request_bytes: usize,
    max_txn_ops: usize,
    compacts: bool,
    has_gateway: bool,
    requires_certificates: bool,
    /// Whether the common name of a certificate is a user.
    has_certificate_users: bool,
    /// The flags that restrict clients. A member starts only with the values that etcd has.
    #[serde(default)]
    restrictions: Vec<String>,
}

impl Settings {
    pub fn new(
        options: &ServerOptions,
        quota_bytes: u64,
        requires_certificates: bool,
        restrictions: &Restrictions,
    ) -> Settings {
        Settings {
            quota_bytes,
            max_request_bytes: options.max_request_bytes,
            max_txn_ops: options.max_txn_ops,
            compacts: options.auto_compaction != AutoCompaction::Off,
            has_gateway: options.gateway,
            requires_certificates,
            has_certificate_users: options.auth.client_cert_auth,
            restrictions: restrictions.flags().into_iter().map(String::from).collect(),
        }
    }
}

/// A request for the status, with a field that etcd skips.
#[derive(Message)]
struct Padding {
    #[prost(bytes = "vec", tag = "1000")]
    bytes: Vec<u8>,
}

/// The lines of a refusal; none if each of the named `members` does all that etcd does.
pub(super) async fn compare(
    options: &SourceOptions,
    source: &Source,
    members: &[(String, Settings)],
) -> Result<Vec<String>> {
    let etcd = Probe { options, source };
    let mut lines = Vec::new();
    for (name, settings) in members {
        lines.extend(etcd.differences(settings).await?.into_iter().map(|difference| format!("  {name}: {difference}")));
    }
    if !lines.is_empty() {
        lines.insert(0, "these new members have other settings than etcd:".into());
        lines.push("Restart them with these flags, or accept the differences with --ignore-settings.".into());
    }
    Ok(lines)
}

struct Probe<'a> {
    options: &'a SourceOptions,
    source: &'a Source,
}

impl Probe<'_> {
    async fn differences(&self, ours: &Settings) -> Result<Vec<String>> {
        let endpoint = self.source.transfer.endpoint();
        let flags = EtcdFlags::read(self.options, endpoint).await.unwrap_or_default();
        let mut found = Vec::new();
        if let Some(quota) = self.quota_bytes().await.filter(|quota| *quota > ours.quota_bytes) {
            found.push(format!("etcd may grow further: set --quota-backend-bytes={quota}"));
        }
        if self.takes_more_bytes(ours.max_request_bytes).await {
            found.push("etcd takes larger requests: set its --max-request-bytes".into());
        }
        if self.takes_more_operations(ours.max_txn_ops).await {
            found.push("etcd takes longer transactions: set its --max-txn-ops".into());
        }
        if !ours.compacts && flags.value("auto-compaction-retention").contains(|digit| matches!(digit, '1'..='9')) {
            found
                .push("etcd compacts by itself: set its --auto-compaction-mode and --auto-compaction-retention".into());
        }
        if !ours.has_gateway && self.has_gateway().await {
            found.push("etcd serves JSON: set --enable-grpc-gateway".into());
        }

        for flag in flags.restrictions(endpoint.starts_with("https://")).flags() {
            if !ours.restrictions.iter().any(|own| own == flag) {
                found.push(format!("etcd restricts its clients: set --{flag}={}", flags.value(flag)));
            }
        }
        if !ours.requires_certificates && matches!(tls::admits_anyone(&self.options.remote, endpoint).await, Ok(false))
        {
            found.push("etcd requires client certificates: set --client-cert-auth and --trusted-ca-file".into());
        } else if !ours.has_certificate_users
            && !self.options.has_password()
            && self.source.auth_version().await?.enabled
        {
            found.push("etcd takes users from certificates: set --client-cert-auth".into());
        }
        Ok(found)
    }

    /// `None` also for a port that serves only gRPC.
    async fn get(&self, path: &str) -> Option<hyper::Response<Bytes>> {
        connection::get_from_etcd(&self.options.remote, self.source.transfer.endpoint(), path).await.ok()
    }

    async fn quota_bytes(&self) -> Option<u64> {
        let page = self.get("/metrics").await?;
        connection::metric(page.body(), "etcd_server_quota_backend_bytes").map(|quota| quota as u64)
    }

    async fn takes_more_bytes(&self, limit: usize) -> bool {
        if limit > MAX_TRIED_BYTES {
            return false;
        }
        let request = Padding { bytes: vec![0; limit + GRPC_OVERHEAD_BYTES] };
        self.source.transfer.unary::<_, ()>("/etcdserverpb.Maintenance/Status", request).await.is_ok()
    }

    async fn takes_more_operations(&self, limit: usize) -> bool {
        if limit > MAX_TRIED_OPERATIONS {
            return false;
        }
        let read = Request::RequestRange(RangeRequest { key: ZERO, serializable: true, ..RangeRequest::default() });
        // etcd counts the branch that it does not take, too.
        let txn = TxnRequest { failure: vec![RequestOp { request: Some(read) }; limit + 1], ..TxnRequest::default() };
        self.source.transfer.unary::<_, ()>("/etcdserverpb.KV/Txn", txn).await.is_ok()
    }

    /// The gateway knows the path, and refuses the method.
    async fn has_gateway(&self) -> bool {
        let status = self.get("/v3/kv/range").await.map(|page| page.status());
        matches!(status, Some(StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED))
    }
}
