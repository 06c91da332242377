//! The parts of views that workloads share.

use kelson_wire::kube::meta::null_default;
use serde::Deserialize;

use super::view::{Cells, Container, Labels, Selector, format_selector, layout, or};

#[derive(Debug, Default, Deserialize)]
#[serde(default, bound = "'de: 'a")]
pub(crate) struct TemplateView<'a> {
    pub metadata: TemplateMeta<'a>,
    pub spec: TemplateSpec<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, bound = "'de: 'a")]
pub(crate) struct TemplateMeta<'a> {
    #[serde(deserialize_with = "null_default")]
    pub labels: Labels<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, bound = "'de: 'a")]
pub(crate) struct TemplateSpec<'a> {
    #[serde(deserialize_with = "null_default")]
    pub containers: Vec<Container<'a>>,
    #[serde(deserialize_with = "null_default")]
    pub node_selector: Labels<'a>,
}

/// The part of `spec` that the workloads share.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, bound = "'de: 'a")]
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
