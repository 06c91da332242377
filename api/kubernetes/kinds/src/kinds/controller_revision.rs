//! ControllerRevision: an immutable snapshot of a controller's template.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::table::view::{self, Text, View};
use crate::table::{Cells, Column, Table, duration};
use crate::validate::check::non_negative;
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy = Strategy {
    validate,
    validate_create,
    immutable: &["data"],
    table: Table::borrowed(COLUMNS, |text, now| view::read::<ControllerRevisionView<'_>>(text, now)),
    ..Strategy::new("apps/v1", "ControllerRevision")
};

/// The rules of a ControllerRevision.
fn validate(object: &Value, errors: &mut Errors) {
    non_negative(object, &["revision"], &Path::ROOT, errors);
}

fn validate_create(object: &Value, errors: &mut Errors) {
    match object["data"] {
        Value::Object(_) => {}
        Value::Null => errors.required(&Path::ROOT.field("data"), "data is mandatory"),
        _ => errors.required(&Path::ROOT.field("data"), "data must be a valid JSON object"),
    }
}

const COLUMNS: &[Column] = &[Column::NAME, Column::string("Controller"), Column::string("Revision"), Column::AGE];

#[json_view]
struct ControllerRevisionView<'a> {
    metadata: OwnedMeta<'a>,
    revision: i64,
}

impl<'a> View<'a> for ControllerRevisionView<'a> {
    fn cells(&self, now: SystemTime) -> Cells {
        let owner = self.metadata.owner_references.iter().find(|owner| owner.controller == Some(true));
        let controller = owner.map_or("<none>".to_owned(), |owner| {
            let kind = owner.kind.to_lowercase();
            match owner.api_version.split_once('/') {
                Some((group, _)) => format!("{kind}.{group}/{}", owner.name),
                None => format!("{kind}/{}", owner.name),
            }
        });
        vec![
            (&self.metadata.name).into(),
            controller.into(),
            self.revision.into(),
            duration::since(self.metadata.creation_timestamp.as_deref(), now).into(),
        ]
    }
}

#[json_view]
struct OwnedMeta<'a> {
    name: Text<'a>,
    creation_timestamp: Option<Text<'a>>,
    owner_references: Vec<OwnerView<'a>>,
}

#[json_view]
struct OwnerView<'a> {
    api_version: Text<'a>,
    kind: Text<'a>,
    name: Text<'a>,
    controller: Option<bool>,
}
