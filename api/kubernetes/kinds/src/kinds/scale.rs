//! Scale: the replica count of a scalable object.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::validate::check::non_negative;
use crate::validate::read::child;
use crate::validate::{Errors, Path};

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, validate, ..Strategy::new("autoscaling/v1", "Scale") };

fn validate(object: &Value, errors: &mut Errors) {
    non_negative(child(object, "spec"), &["replicas"], &Path::ROOT.field("spec"), errors);
}
