mod operators;
mod planning;
mod searching;
mod settling;
mod waiting;

use super::writes::{SeenWrite, Write};
use crate::scenario::Scenario;

fn scenario() -> Scenario {
    Scenario::parse("steps: [run: a, wait: a/b, run: b]", "/".as_ref()).unwrap()
}

fn seen(verb: &str, name: &str, step: usize) -> SeenWrite {
    let write = Write { verb: verb.into(), resource: "configmaps".into(), name: name.into(), is_generated: false };
    SeenWrite { write, step, has_precondition: verb == "update", is_ignored: false }
}
