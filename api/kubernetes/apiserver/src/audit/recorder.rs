//! Joins the policy and the backends: a log file, a webhook, or both.

use std::sync::Arc;

use kelson_generic::audit_webhook::{AuditMode, AuditWebhook, Delivery, ERRORS};
use kelson_generic::metrics::{Metric, Registry};

use super::AuditFormat;
use super::event::AuditRecord;
use super::level::AuditStage;
use super::log::Log;
use super::policy::Policy;
use crate::Error;
use crate::auth::Attributes;
use crate::cluster::ClusterState;

static EVENTS: Metric = Metric::counter("apiserver_audit_event_total", &[], "Audit events.");
static REJECTED: Metric =
    Metric::counter("apiserver_audit_requests_rejected_total", &[], "Requests that failed for a lost audit event.");

/// The policy with its backends.
pub struct AuditRecorder {
    policy: Policy,
    log: Option<(Log, AuditFormat)>,
    is_log_strict: bool,
    webhook: Option<AuditWebhook>,
    registry: Arc<Registry>,
}

/// What has become of an event.
#[derive(Default)]
pub(super) struct Receipt {
    /// Whether a backend in the mode `blocking-strict` has lost it.
    is_lost: bool,
    delivery: Option<Delivery>,
}

impl AuditRecorder {
    /// `None` without a backend.
    ///
    /// # Errors
    /// If the policy is invalid, or a backend cannot be opened.
    pub fn open(cluster: &ClusterState) -> Result<Option<AuditRecorder>, Error> {
        let log = cluster.config.audit.as_ref();
        let webhook = cluster.config.audit_webhook.as_ref();
        let Some(policy) = log.map(|log| &log.policy).or(webhook.map(|webhook| &webhook.policy)) else {
            return Ok(None);
        };
        let policy = Policy::parse(policy).map_err(|why| Error::Audit(format!("audit policy: {why}")))?;
        let webhook =
            webhook.map(|config| AuditWebhook::start(config, cluster.outbound.clone(), cluster.registry.clone()));
        Ok(Some(AuditRecorder {
            policy,
            log: log.map(|config| Log::open(config).map(|log| (log, config.log_format))).transpose()?,
            is_log_strict: cluster.config.is_audit_log_strict,
            webhook: webhook.transpose().map_err(|why| Error::Audit(format!("audit webhook: {why}")))?,
            registry: cluster.registry.clone(),
        }))
    }

    /// Begins the record of a request. `None` if the policy wants nothing of it.
    pub(super) fn record(&self, attributes: &Attributes<'_>, parts: &http::request::Parts) -> Option<AuditRecord> {
        self.policy.rule(attributes).map(|rule| AuditRecord::new(rule, attributes, parts))
    }

    /// Writes an event, unless the policy omits the stage. The webhook gets it also if the receipt is dropped.
    pub(super) fn write(&self, record: &AuditRecord, stage: AuditStage) -> Receipt {
        let mut receipt = Receipt::default();
        if record.omits(stage) {
            return receipt;
        }
        self.registry.increment(&EVENTS, &[]);
        let needs_json = self.webhook.is_some() || matches!(self.log, Some((_, AuditFormat::Json)));
        let json = if needs_json { record.json(stage) } else { String::new() };
        let is_written = match &self.log {
            Some((log, AuditFormat::Json)) => log.write(&json),
            Some((log, AuditFormat::Legacy)) => log.write(&record.text(stage)),
            None => true,
        };
        if !is_written {
            self.registry.increment(&ERRORS, &["log"]);
            receipt.is_lost = self.is_log_strict;
        }
        receipt.delivery = self.webhook.as_ref().and_then(|webhook| webhook.send(json));
        receipt
    }

    /// Waits for a webhook that blocks. Returns whether all strict backends have the event.
    pub(super) async fn confirm(&self, receipt: Receipt) -> bool {
        let is_strict = self.webhook.as_ref().is_some_and(|webhook| webhook.mode() == AuditMode::BlockingStrict);
        let Some(delivery) = receipt.delivery else { return !receipt.is_lost };
        (delivery.is_done().await || !is_strict) && !receipt.is_lost
    }

    pub(super) fn count_rejection(&self) {
        self.registry.increment(&REJECTED, &[]);
    }

    /// Sends the events that wait for the webhook.
    pub async fn close(&self) {
        if let Some(webhook) = &self.webhook {
            webhook.close().await;
        }
    }
}
