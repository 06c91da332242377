//! `kelson apiserver`, and the program under the name `kube-apiserver`. Both take the flags of `flags.rs`.

mod access;
mod certificates;
mod embedded;

mod features;
pub mod files;
mod flags;

mod reload;
mod run;
pub mod serving;
mod settings;
mod store;
mod validate;

use std::io::Write;
use std::process::ExitCode;

pub use embedded::api_settings;
pub use flags::ProgramName;

use crate::flags::commandline::{self, CommandLineError};
use crate::flags::values::{self, FlagValues};
use crate::flags::{help, log};
use crate::memory;

/// Exit status of `kelson apiserver` after a mistake in its flags, as of the other subcommands.
const USAGE: u8 = 2;

/// Runs the API server; `arguments` are those after the program's name, or after `apiserver`.
pub fn main(program: ProgramName, arguments: &[String]) -> ExitCode {
    let values = match commandline::parse(program, arguments) {
        Ok(values) => values,
        Err(CommandLineError::Help) => return print(&help::help(program)),
        Err(CommandLineError::Mistake(why)) if program == ProgramName::Kelson => return refuse_usage(&why),
        Err(CommandLineError::Mistake(why)) => {
            eprintln!("Error: {why}");
            return ExitCode::FAILURE;
        }
    };
    if let Some(text) = help::version(&values.text("version")) {
        return print(&text);
    }
    match program {
        ProgramName::Kelson => run_as_kelson(&values),
        ProgramName::KubeApiserver => run_as_kube_apiserver(&values),
    }
}

/// The flags of `kelson apiserver` for shell completions and man pages.
pub fn arguments() -> impl Iterator<Item = clap::Arg> {
    help::arguments(ProgramName::Kelson.into())
}

/// Prints to the standard output. A reader such as `head` may close it early, which is not an error.
pub fn print(text: &str) -> ExitCode {
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

fn refuse_usage(why: &str) -> ExitCode {
    eprintln!("kelson: {why}\nFor all flags, try 'kelson apiserver --help'.");
    ExitCode::from(USAGE)
}

/// Reports errors as the other subcommands do.
fn run_as_kelson(values: &FlagValues) -> ExitCode {
    if let Err(error) = validate::check(values) {
        return refuse_usage(&error.to_string());
    }
    let Err(error) = log::install(values).and_then(|()| serve(values)) else { return ExitCode::SUCCESS };
    eprintln!("kelson: {error:#}");
    ExitCode::FAILURE
}

/// Reports errors and flags without effect in the log, as upstream does.
fn run_as_kube_apiserver(values: &FlagValues) -> ExitCode {
    // Test suites start many servers that hold little.
    memory::use_small_pages();
    if let Err(error) = log::install(values) {
        eprintln!("Error: {error:#}");
        return ExitCode::FAILURE;
    }
    log::warn_of_flags(values);
    for value in features::without_effect(values) {
        tracing::warn!("Flag {value} has no effect here");
    }
    let Err(error) = validate::check(values).and_then(|()| serve(values)) else { return ExitCode::SUCCESS };
    tracing::error!(err = format!("{error:#}"), "command failed");
    ExitCode::FAILURE
}

fn serve(values: &FlagValues) -> anyhow::Result<()> {
    let runtime = kelson_kube::build_runtime()?;
    let ended = runtime.block_on(run::run(values));
    // Blocking tasks that still wait for a name server must not delay the end.
    runtime.shutdown_background();
    ended
}
