//! The state of this server's background tasks, as a health check.

use http::StatusCode;

use super::refusal::Refusal;
use crate::context::ServerContext;
use crate::monitoring::tasks::states;

/// The names of the tasks if all work, or else one line for each failure.
pub fn check(context: &ServerContext) -> Result<Vec<&'static str>, Refusal> {
    let states = states(context);
    let failures = states.iter().filter_map(|(task, failure)| Some(format!("{task}: {}", failure.as_ref()?)));
    let failures: Vec<String> = failures.collect();
    if failures.is_empty() {
        return Ok(states.into_keys().collect());
    }
    Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, failures.join("\n")))
}
