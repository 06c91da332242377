//! The `kelson-store` binary: the store and its tools, without Kubernetes.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{CommandFactory, Parser, Subcommand};
use kelson_process::{limits, log, log_filter, runtime};
use kelson_store_cli::snapshot::{self, MigrateOptions, Snapshot};
use kelson_store_cli::{cluster, etcdctl};

/// An etcd-compatible store. Without a command it runs a member, and takes etcd's flags.
#[derive(Parser)]
#[command(name = "kelson-store")]
enum Command {
    /// Save, inspect and restore snapshots and continuous backups.
    #[command(subcommand)]
    Snapshot(Box<Snapshot>),
    /// Move the data of an etcd to this store, or back.
    Migrate(Box<MigrateOptions>),
    /// Run and manage members that join and replace each other automatically.
    #[command(subcommand)]
    Cluster(Box<ClusterCommand>),
}

#[derive(Subcommand)]
enum ClusterCommand {
    /// Run a member. Without data it joins the cluster, or founds it if no member has any.
    Run(cluster::RunOptions),
    /// Wait until the cluster exists and has a quorum.
    Wait(cluster::WaitOptions),
    /// Remove members before they are stopped for good.
    Shrink(cluster::ShrinkOptions),
    /// Continue with the last member that has data. Writes that had not reached it are lost.
    Recover(cluster::RecoverOptions),
}

fn main() -> ExitCode {
    limits::raise_open_files();
    kelson_wire::debug_pages::provide(kelson_diagnostics::answer);
    let mut arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let program = arguments.next().unwrap_or_default();
    let arguments: Vec<_> = arguments.collect();
    if Path::new(&program).ends_with("etcdctl") {
        return etcdctl::main(&arguments);
    }

    let run_member = |flags: &[String]| kelson_store::main(&program, flags, kelson_allocator::use_small_pages);
    match arguments.first().map(String::as_str) {
        // The commands of the manual, such as `kelson store`, work with either binary.
        Some("store") => run_member(&arguments[1..]),
        Some("-h" | "--help") => {
            eprintln!("{}", Command::command().render_help());
            run_member(&arguments)
        }
        Some(first) if !first.starts_with('-') => run(&program, Command::parse()).unwrap_or_else(|error| {
            log::print_failure(&error);
            ExitCode::FAILURE
        }),
        _ => run_member(&arguments),
    }
}

fn run(program: &str, command: Command) -> Result<ExitCode> {
    match command {
        Command::Migrate(options) if options.runs_member() => options.run_member(program),
        Command::Migrate(options) => block_on(snapshot::migrate(*options)),
        Command::Snapshot(command) => block_on(snapshot::run(*command)),
        Command::Cluster(command) => match *command {
            ClusterCommand::Run(options) => Ok(cluster::run(program, options)),
            ClusterCommand::Wait(options) => block_on(cluster::wait(options)),
            ClusterCommand::Shrink(options) => block_on(cluster::shrink(options)),
            ClusterCommand::Recover(options) => block_on(cluster::recover(options)),
        },
    }
}

fn block_on(command: impl Future<Output = Result<()>>) -> Result<ExitCode> {
    log::install_text(&std::env::var(log_filter::VARIABLE).unwrap_or_else(|_| log_filter::DEFAULT.into()))?;
    runtime::run(tokio::runtime::Runtime::new().context("starting the runtime")?, command)?;
    Ok(ExitCode::SUCCESS)
}
