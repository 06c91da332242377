//! PodTemplate: a stored template from which pods can be made.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::Value;

use crate::strategy::{Generation, Strategy};
use crate::table::view::{self, Meta, View, format_labels, layout};
use crate::table::workload::TemplateView;
use crate::table::{Cells, Column, Table};
use crate::validate::read::child;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, pod_spec};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Content,
    returns_deleted: true,
    pod_template: Some("/template/spec"),
    validate,
    warn_create: warn,
    warn_update,
    table: Table::borrowed(COLUMNS, |text, now| view::read::<PodTemplateView<'_>>(text, now)),
    ..Strategy::new("v1", "PodTemplate")
};

fn validate(object: &Value, errors: &mut Errors) {
    pod_spec::template(child(object, "template"), &Path::ROOT.field("template"), errors);
}

fn warn(object: &Value, warnings: &mut Warnings) {
    warnings.template(child(object, "template"), &Path::ROOT.field("template"));
}

fn warn_update(object: &Value, old: &Value, warnings: &mut Warnings) {
    if object["template"] != old["template"] {
        warn(object, warnings);
    }
}

const COLUMNS: &[Column] =
    &[Column::NAME, Column::string("Containers"), Column::string("Images"), Column::string("Pod Labels")];

#[json_view]
struct PodTemplateView<'a> {
    metadata: Meta<'a>,
    template: TemplateView<'a>,
}

impl<'a> View<'a> for PodTemplateView<'a> {
    fn cells(&self, _now: SystemTime) -> Cells {
        let [names, images] = layout(&self.template.spec.containers);
        vec![(&self.metadata.name).into(), names, images, format_labels(&self.template.metadata.labels).into()]
    }
}
