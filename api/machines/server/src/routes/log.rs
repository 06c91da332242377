//! The filter of this server's log.

use http::StatusCode;
use kelson_kube::User;
use kelson_process::log;

use super::refusal::Refusal;

pub fn filter() -> Result<String, Refusal> {
    log::filter().map_err(Refusal::failed_check)
}

/// Sets the filter, or without one that of the start. Returns the filter that applies then.
pub fn change(user: &User, wanted: Option<String>) -> Result<String, Refusal> {
    let changed = wanted.map(with_default_level).as_deref().map_or_else(log::reset_filter, log::set_filter);
    changed.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, format!("{error:#}")))?;

    let filter = filter()?;
    tracing::warn!(user = user.name, filter, "the filter of the log has changed");
    Ok(filter)
}

/// A filter that has only targets would hide the errors of all others, and with a misspelt target the whole log.
fn with_default_level(filter: String) -> String {
    if filter.split(',').all(|directive| directive.contains('=')) { format!("warn,{filter}") } else { filter }
}
