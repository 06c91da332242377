//! `kelson apiserver`, and the program under the name `kube-apiserver`. Both take the flags of `flags.rs`.

mod access;
mod adopted;
mod certificates;
mod embedded;

pub(crate) mod features;
pub(crate) mod files;
mod flags;

mod reload;
mod run;
pub(crate) mod serving;
mod settings;
mod store;
pub mod trial;
mod validate;

use std::process::ExitCode;

pub use embedded::{ApiSettings, api_gates, api_settings, check_flag};
pub use flags::ProgramName;

use crate::flags::log;
use crate::flags::run::{refuse_usage, run_as_upstream, with_flags};
use crate::flags::values::{self, FlagValues};

/// Runs the API server; `arguments` are those after the program's name, or after `apiserver`.
pub fn main(program: ProgramName, arguments: &[String]) -> ExitCode {
    with_flags(program.into(), arguments, |values| match program {
        ProgramName::Kelson => run_as_kelson(values),
        ProgramName::KubeApiserver => run_as_upstream(values, || run_as_kube_apiserver(values)),
    })
}

/// Reports errors as the other subcommands do.
fn run_as_kelson(values: &FlagValues) -> ExitCode {
    if let Err(error) = validate::check(values) {
        return refuse_usage(&error.to_string());
    }
    let Err(error) = log::install(values).and_then(|()| serve(values)) else { return ExitCode::SUCCESS };
    kelson_process::log::print_failure(&error);
    ExitCode::FAILURE
}

fn run_as_kube_apiserver(values: &FlagValues) -> anyhow::Result<()> {
    for value in features::without_effect(values) {
        tracing::warn!("Flag {value} has no effect here");
    }
    let has = |flag: &str| !values.text(flag).is_empty();
    if has("audit-policy-file") != (has("audit-log-path") || has("audit-webhook-config-file")) {
        tracing::warn!("No audit events are recorded: use --audit-policy-file with --audit-log-path or a webhook");
    }
    validate::check(values)?;
    serve(values)
}

fn serve(values: &FlagValues) -> anyhow::Result<()> {
    if let Some(warning) = features::fallback_warning(values) {
        tracing::warn!("{warning}");
    }
    if let (Ok(gates), Ok(wanted)) = (features::gates(values), features::wanted(values)) {
        crate::features::warn_of_removed_gates(gates, &wanted);
    }
    if values.switch("profiling") {
        kelson_wire::debug_pages::enable();
    }
    let runtime = kelson_kube::build_runtime()?;
    let ended = runtime.block_on(run::run(values));
    // Blocking tasks that still wait for a name server must not delay the end.
    runtime.shutdown_background();
    ended
}
