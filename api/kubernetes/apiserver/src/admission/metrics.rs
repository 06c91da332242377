//! The metrics `apiserver_admission_*`. Those of phases and built-in plugins take no lock and look up no label.

use std::fmt::Display;
use std::sync::OnceLock;
use std::time::Duration;

use http::StatusCode;
use kelson_common::prometheus::{DurationHistogram, Kind, Labels, TextWriter};
use kelson_generic::metrics::Metric;

use super::{Attributes, Operation, Plugin};

const SECONDS: [f64; 6] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5];
const OPERATIONS: [Operation; 4] = [Operation::Create, Operation::Update, Operation::Delete, Operation::Connect];
/// A set of plugins has one bit for each.
const MAX_PLUGINS: usize = 64;
/// Higher status codes of a webhook count as this one.
const LAST_CODE: u16 = 600;

static WEBHOOK_DURATIONS: Metric = Metric::histogram(
    "apiserver_admission_webhook_admission_duration_seconds",
    &["name", "operation", "rejected", "type"],
    &[0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0],
    "Duration of the calls to an admission webhook, in seconds.",
);
static WEBHOOK_REQUESTS: Metric = Metric::counter(
    "apiserver_admission_webhook_request_total",
    &["code", "name", "operation", "rejected", "type"],
    "Calls to an admission webhook.",
);
static WEBHOOK_REJECTIONS: Metric = Metric::counter(
    "apiserver_admission_webhook_rejection_count",
    &["error_type", "name", "operation", "rejection_code", "type"],
    "Requests that an admission webhook has denied, or that were refused because it failed.",
);
static WEBHOOK_IGNORED_FAILURES: Metric = Metric::counter(
    "apiserver_admission_webhook_fail_open_count",
    &["name", "type"],
    "Requests that were allowed although an admission webhook failed.",
);

/// The two halves of admission.
#[derive(Clone, Copy)]
pub enum Stage {
    Mutating,
    Validating,
}

/// Durations by [`Stage`], [`Operation`], and whether the request was refused.
#[derive(Default)]
struct Durations([[[DurationHistogram<6>; 2]; 4]; 2]);

impl Durations {
    fn observe(&self, stage: Stage, operation: Operation, is_rejected: bool, took: Duration) {
        self.0[stage as usize][operation as usize][usize::from(is_rejected)].observe(&SECONDS, took);
    }

    fn write(&self, page: &mut TextWriter, name: &str, first_labels: Labels) {
        for (stage, by_operation) in ["admit", "validate"].iter().zip(&self.0) {
            for operation in OPERATIONS {
                for (is_rejected, histogram) in [false, true].iter().zip(&by_operation[operation as usize]) {
                    let labels: [(&str, &dyn Display); 3] =
                        [("operation", &operation.name()), ("rejected", is_rejected), ("type", stage)];
                    histogram.write(page, name, &[first_labels, &labels[..]].concat(), &SECONDS);
                }
            }
        }
    }
}

/// The durations of the stages and of the built-in plugins.
pub struct AdmissionMetrics {
    stages: Box<Durations>,
    /// By the number of a plugin. Its histograms are made at its first call.
    plugins: [OnceLock<(Plugin, Box<Durations>)>; MAX_PLUGINS],
}

impl Default for AdmissionMetrics {
    fn default() -> AdmissionMetrics {
        AdmissionMetrics { stages: Box::default(), plugins: [const { OnceLock::new() }; MAX_PLUGINS] }
    }
}

impl AdmissionMetrics {
    pub fn observe_stage(&self, stage: Stage, operation: Operation, is_rejected: bool, took: Duration) {
        self.stages.observe(stage, operation, is_rejected, took);
    }

    pub fn observe_plugin(
        &self,
        plugin: Plugin,
        stage: Stage,
        operation: Operation,
        is_rejected: bool,
        took: Duration,
    ) {
        let (_, durations) = self.plugins[plugin as usize].get_or_init(|| (plugin, Box::default()));
        durations.observe(stage, operation, is_rejected, took);
    }

    pub fn write(&self, page: &mut TextWriter) {
        let name = "apiserver_admission_step_admission_duration_seconds";
        page.describe(name, Kind::Histogram, "Duration of the mutating or validating admission, in seconds.");
        self.stages.write(page, name, &[]);

        let name = "apiserver_admission_controller_admission_duration_seconds";
        page.describe(name, Kind::Histogram, "Duration of a built-in admission plugin, in seconds.");
        for (plugin, durations) in self.plugins.iter().filter_map(OnceLock::get) {
            durations.write(page, name, &[("name", &format!("{plugin:?}"))]);
        }
    }
}

/// How a call to a webhook has ended.
#[derive(Clone, Copy)]
pub enum WebhookOutcome {
    Allowed,
    Denied(StatusCode),
    /// It could not be asked, or its response was invalid.
    Failed {
        is_ignored: bool,
    },
}

/// Records a call to the webhook `name`.
pub fn observe_webhook(attributes: &Attributes<'_>, name: &str, stage: Stage, outcome: WebhookOutcome, took: Duration) {
    let registry = &attributes.request.cluster.registry;
    let operation = attributes.operation.name();
    let stage = match stage {
        Stage::Mutating => "admit",
        Stage::Validating => "validating",
    };
    let (status, error_type) = match outcome {
        WebhookOutcome::Allowed => (StatusCode::OK, None),
        WebhookOutcome::Denied(status) => (status, Some("no_error")),
        WebhookOutcome::Failed { is_ignored: true } => (StatusCode::SERVICE_UNAVAILABLE, None),
        WebhookOutcome::Failed { is_ignored: false } => {
            (StatusCode::SERVICE_UNAVAILABLE, Some("calling_webhook_error"))
        }
    };
    let code = if status.as_u16() > LAST_CODE { "600" } else { status.as_str() };
    let rejected = if error_type.is_some() { "true" } else { "false" };

    registry.observe(&WEBHOOK_DURATIONS, &[name, operation, rejected, stage], took.as_secs_f64());
    registry.increment(&WEBHOOK_REQUESTS, &[code, name, operation, rejected, stage]);
    if let Some(error_type) = error_type {
        registry.increment(&WEBHOOK_REJECTIONS, &[error_type, name, operation, code, stage]);
    }
    if matches!(outcome, WebhookOutcome::Failed { is_ignored: true }) {
        registry.increment(&WEBHOOK_IGNORED_FAILURES, &[name, stage]);
    }
}
