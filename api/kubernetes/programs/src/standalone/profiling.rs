//! Whether a process serves `/debug/pprof` and `/debug/flags`.

use std::path::Path;

use anyhow::Result;
use kelson_wire::debug_pages;
use serde_json::Value;

use super::{controller_manager, scheduler};
use crate::apiserver::ProgramName;
use crate::flags::embedded;
use crate::flags::values::FlagValues;
use crate::scheduler::configuration_tree;

/// Serves the pages unless the flags of this program turn them off.
pub(super) fn enable(values: &FlagValues) -> Result<()> {
    if is_wanted(values)? {
        debug_pages::enable();
    }
    Ok(())
}

/// Serves the pages of `kelson server`, unless the flags of one of its components turn them off: they show the whole
/// process. Each flag is `NAME=VALUE`.
pub fn enable_server_profiling(api: &[String], controllers: &[String], scheduler: &[String]) -> Result<()> {
    let components = [
        (ProgramName::Kelson.into(), api),
        (controller_manager::PROGRAM, controllers),
        (scheduler::PROGRAM, scheduler),
    ];
    for (program, flags) in components {
        if !is_wanted(&embedded::parse(program, flags, |_| false)?)? {
            return Ok(());
        }
    }
    debug_pages::enable();
    Ok(())
}

/// As upstream, the scheduler's flag has priority over `enableProfiling` in its file.
fn is_wanted(values: &FlagValues) -> Result<bool> {
    if values.program.command != scheduler::PROGRAM.command || values.is_set("profiling") {
        return Ok(values.switch("profiling"));
    }
    let file = configuration_tree(values.optional("config").as_deref().map(Path::new))?;
    Ok(file.get("enableProfiling").and_then(Value::as_bool).unwrap_or(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::commandline::parse_line;

    #[test]
    fn the_schedulers_file_turns_profiling_off_unless_the_flag_is_given() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "enableProfiling: false\n").unwrap();
        let config = format!("--config={}", file.path().display());
        let wanted = |line: &str| is_wanted(&parse_line(scheduler::PROGRAM, line)).unwrap();

        assert!(wanted("--v=0") && wanted(&format!("{config} --profiling")));
        assert!(!wanted(&config) && !wanted("--profiling=false"));
    }
}
