//! The parts of views that workloads share.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_wire::kube::meta::null_default;

use super::view::{Cells, Container, Labels, Meta, Selector, ViewedRow, format_selector, layout, or};

#[json_view]
pub(crate) struct TemplateView<'a> {
    pub metadata: TemplateMeta<'a>,
    pub spec: TemplateSpec<'a>,
}

#[json_view]
pub(crate) struct TemplateMeta<'a> {
    #[serde(deserialize_with = "null_default")]
    pub labels: Labels<'a>,
}

#[json_view]
pub(crate) struct TemplateSpec<'a> {
    pub containers: Vec<Container<'a>>,
    #[serde(deserialize_with = "null_default")]
    pub node_selector: Labels<'a>,
}

/// The part of `spec` that the workloads share.
#[json_view]
pub(crate) struct WorkloadSpec<'a> {
    pub replicas: Option<i64>,
    pub completions: Option<i64>,
    pub parallelism: Option<i64>,
    pub selector: Option<Selector<'a>>,
    pub template: TemplateView<'a>,
}

impl WorkloadSpec<'_> {
    /// The cells that all workloads end with.
    pub fn wide(&self, cells: &mut Cells) {
        cells.extend(layout(&self.template.spec.containers));
        cells.push(or(&format_selector(self.selector.as_ref()), "<none>").into());
    }
}

/// A DaemonSet, Deployment or ReplicaSet.
#[json_view]
pub(crate) struct WorkloadView<'a> {
    pub metadata: Meta<'a>,
    pub spec: WorkloadSpec<'a>,
    pub status: WorkloadStatus,
}

/// The counters of the three kinds. Each has some of them.
#[json_view]
pub(crate) struct WorkloadStatus {
    pub replicas: i64,
    pub ready_replicas: i64,
    pub updated_replicas: i64,
    pub available_replicas: i64,
    pub desired_number_scheduled: i64,
    pub current_number_scheduled: i64,
    pub number_ready: i64,
    pub updated_number_scheduled: i64,
    pub number_available: i64,
}

type WorkloadCells = fn(&WorkloadView<'_>, SystemTime) -> Cells;

/// The row of a workload; `None` if the object does not fit its kind.
pub(crate) fn read_workload(text: &[u8], now: SystemTime, cells: WorkloadCells) -> Option<ViewedRow> {
    let view: WorkloadView<'_> = serde_json::from_slice(text).ok()?;
    Some(ViewedRow { cells: cells(&view, now), completion: None })
}
