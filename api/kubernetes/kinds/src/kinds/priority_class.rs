//! PriorityClass: a named priority of pods.

use kelson_tree::Value;

use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::one_of;
use crate::validate::read::{boolean, child, int, text};
use crate::validate::{Errors, Path, meta};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Constant,
    validate,
    ratchets: false,
    validate_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("scheduling.k8s.io/v1", "PriorityClass")
};

/// The rules of a PriorityClass.
fn validate(object: &Value, errors: &mut Errors) {
    /// Larger values are reserved for the classes of the system.
    const USER_MAX: i64 = 1_000_000_000;
    let name = text(child(object, "metadata"), "name");
    let value = int(object, "value").unwrap_or_default();
    let system = [("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000)];
    if name.starts_with("system-") {
        let why = match system.iter().find(|(known, _)| *known == name) {
            None => Some(format!("{name} is not a known system priority class")),
            Some((_, fixed)) if *fixed != value => Some(format!("value of {name} PriorityClass must be {fixed}")),
            Some(_) if boolean(object, "globalDefault") => {
                Some(format!("globalDefault of {name} PriorityClass must be false"))
            }
            Some(_) => None,
        };
        if let Some(why) = why {
            let rule = "priority class names with 'system-' prefix are reserved for system use only";
            errors.forbidden(&Path::ROOT.field("metadata.name"), format!("{rule}. error: {why}"));
        }
    } else if value > USER_MAX {
        let detail = format!("maximum allowed value of a user defined priority is {USER_MAX}");
        errors.forbidden(&Path::ROOT.field("value"), detail);
    }
    one_of(object, "preemptionPolicy", &["PreemptLowerPriority", "Never"], &Path::ROOT, errors);
}

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    if object.get("value") != old.get("value") {
        errors.forbidden(&Path::ROOT.field("value"), "may not be changed in an update.");
    }
    meta::immutable(object, old, "preemptionPolicy", &Path::ROOT, errors);
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Value").with(|row| row.number("/value")),
    Column::boolean("Global-Default").with(|row| row.flag("/globalDefault").into()),
    Column::AGE,
    Column::string("PreemptionPolicy").with(|row| row.text("/preemptionPolicy")),
];
