//! `kelson cluster health` and `verify-backups`. Both print a row for each check, and fail if one has.

use anyhow::{Result, ensure};
use kelson_commands::region::Check;

use crate::output::{self, OutputFormat};

pub fn report(heading: &str, checks: &[Check], format: OutputFormat) -> Result<()> {
    let mut table = output::table([heading, "RESULT"]);
    table.add_rows(checks.iter().map(|check| [check.name.as_str(), check.error.as_deref().unwrap_or("ok")]));
    output::print(&serde_json::to_value(checks)?, table, format)?;

    let failed: Vec<&str> = checks.iter().filter(|check| check.error.is_some()).map(|check| &*check.name).collect();
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}
