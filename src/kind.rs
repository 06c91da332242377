//! The program under the name `kind`: its help, completions and errors.

use std::os::fd::AsRawFd;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap_complete::Shell;
use kelson_host::sudo::Failed;
use kelson_process::log_filter;
use kelson_programs::flags::tool::go_architecture;
use kelson_testing::kind::{Invocation, KindCommand};

/// The release whose commands these are. Scripts compare it with the oldest one that they work with.
const UPSTREAM_VERSION: &str = "0.33.0";

/// Runs the tool; `arguments` are those after its name.
pub fn main(arguments: &[String]) -> ExitCode {
    let Err(error) = run(arguments) else { return ExitCode::SUCCESS };
    if let Some(Failed(status)) = error.downcast_ref::<Failed>() {
        return ExitCode::from(*status);
    }
    eprintln!("ERROR: {error:#}");
    ExitCode::FAILURE
}

fn run(arguments: &[String]) -> Result<()> {
    let invocation = &Invocation::parse(arguments)?;
    let arguments = &invocation.arguments;
    if arguments.is_on("quiet") {
        discard_standard_error()?;
    }
    let filter = log_filter::parse(if invocation.verbosity() >= 3 { "debug" } else { "warn" })?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    log.with_ansi(false).without_time().with_target(false).init();

    let print_help = || print!("{}", definition(invocation.command).render_help());
    match invocation.path() {
        _ if arguments.is_on("help") => print_help(),
        "kind" if arguments.is_on("version") => println!("kind version {UPSTREAM_VERSION}"),
        "kind" => print_help(),
        "kind version" if arguments.is_on("quiet") => println!("{UPSTREAM_VERSION}"),
        "kind version" => println!("kind v{UPSTREAM_VERSION} kelson linux/{}", go_architecture()),
        "kind completion" => print_completion(&arguments.operands)?,
        _ if invocation.command.children().next().is_some() => {
            print_help();
            bail!("Subcommand is required")
        }
        _ => kelson_testing::kind::run(invocation)?,
    }
    Ok(())
}

/// A command in clap's terms, for help and completions.
fn definition(command: &KindCommand) -> clap::Command {
    let operands = (!command.operands.is_empty()).then(|| clap::Arg::new(command.operands).num_args(0..));
    clap::Command::new(command.name())
        .bin_name(command.path)
        .about(command.about)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .args(command.flags().iter().map(crate::help::tool_argument).chain(operands))
        .subcommands(command.children().map(definition))
}

fn print_completion(operands: &[String]) -> Result<()> {
    let shell: Shell = operands.join(" ").parse().ok().context("name a shell: bash, zsh, fish or powershell")?;
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut definition(KindCommand::ROOT), "kind", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
    Ok(())
}

/// Silences the progress of shared code and of child processes, too.
fn discard_standard_error() -> std::io::Result<()> {
    let null = std::fs::OpenOptions::new().write(true).open("/dev/null")?;
    // SAFETY: dup2(2) takes no pointers, and both descriptors stay open.
    let result = unsafe { libc::dup2(null.as_raw_fd(), libc::STDERR_FILENO) };
    if result < 0 { Err(std::io::Error::last_os_error()) } else { Ok(()) }
}
