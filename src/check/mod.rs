//! `kelson check`: finds bugs of an operator with faults and crashes. Each run is a process with a cluster of its own.

mod cluster;
mod flags;
mod folder;
mod network;
mod operator;
mod pod;
mod processes;
mod runner;
mod state;
pub mod worker;

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use kelson_bugfinder::check::search;
use kelson_bugfinder::report::Report;
use kelson_bugfinder::scenario::Scenario;
use kelson_controllers::ControllerName;

pub use self::flags::CheckOptions;
use self::folder::CheckFolder;
use self::runner::ProcessRunner;
use self::worker::Job;
use crate::output::OutputFormat;
use crate::run::Workload;
use crate::{log_filter, progress, runtime, shutdown};

/// Exit codes.
const FOUND: u8 = 1;
const NOT_CHECKED: u8 = 2;
const INTERRUPTED: u8 = 130;

pub fn main(options: &CheckOptions, log: &str) -> ExitCode {
    let checked = || {
        log_filter::parse(log)?;
        let folder = CheckFolder::create()?;
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
        runtime::run(runtime, Box::pin(check(options, log, &folder)))
    };
    ExitCode::from(checked().unwrap_or_else(|error| {
        eprintln!("kelson: {error:#}");
        NOT_CHECKED
    }))
}

async fn check(options: &CheckOptions, log: &str, folder: &CheckFolder) -> Result<u8> {
    let stop = shutdown::token()?;
    let (text, scenario) = read_scenario(&options.scenario).with_context(|| options.scenario.display().to_string())?;
    let is_isolated = !options.host_network && runner::can_isolate().await;
    let job = Job {
        scenario: text,
        folder: scenario.folder.clone(),
        operator: options.operator_words()?,
        is_isolated,
        request: None,
    };
    let search_options = options.search_options(is_isolated)?;
    prepare_files(options)?;

    let runner = ProcessRunner::new(folder, job, log);
    let Some(setup) = stop.run_until_cancelled(progress::during("setup", runner.set_up())).await else {
        return Ok(INTERRUPTED);
    };
    setup?;
    eprintln!("running the scenario {} times without faults", search_options.clean_runs);
    let searched = search(&runner, &scenario, &search_options, &stop).await;
    runner.finish();

    let mut report = searched?;
    report.scenario = options.scenario.display().to_string();
    report.operator.clone_from(&options.operator);
    if stop.is_cancelled() {
        report.notes.push("The check was interrupted.".into());
    }
    publish(options, &mut report)?;
    if stop.is_cancelled() { Ok(INTERRUPTED) } else { exit_code(&report) }
}

fn read_scenario(file: &Path) -> Result<(String, Scenario)> {
    let text = std::fs::read_to_string(file).context("cannot read the scenario")?;
    let file = std::path::absolute(file)?;
    let scenario = Scenario::parse(&text, file.parent().unwrap_or(&file))?;

    for entry in scenario.controllers.iter().flatten() {
        let is_known = entry == "*" || ControllerName::find(entry.strip_prefix('-').unwrap_or(entry)).is_some();
        ensure!(
            is_known,
            "controllers: {entry:?} is unknown; use the names of kube-controller-manager's --controllers"
        );
    }
    scenario
        .operator
        .pod
        .as_deref()
        .map(Workload::parse)
        .transpose()
        .map_err(anyhow::Error::msg)
        .context("operator: pod")?;
    Ok((text, scenario))
}

/// A wrong path must show before the runs.
fn prepare_files(options: &CheckOptions) -> Result<()> {
    let files = [&options.junit, &options.html].into_iter().flatten();
    for folder in files.filter_map(|file| file.parent()).chain(options.log_dir.as_deref()) {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    }
    Ok(())
}

/// Prints the report even if a file cannot be written.
fn publish(options: &CheckOptions, report: &mut Report) -> Result<()> {
    let written = write_files(options, report);
    let has_color = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let text = if options.output == OutputFormat::Json { report.json() } else { report.text(has_color) };
    // A reader that has gone must not change the exit code.
    let _ = std::io::Write::write_all(&mut std::io::stdout(), format!("{}\n", text.trim_end()).as_bytes());
    written
}

fn write_files(options: &CheckOptions, report: &mut Report) -> Result<()> {
    let write = |file: &Path, text: &str| {
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    };
    if let Some(folder) = &options.log_dir {
        for (number, failure) in (1..).zip(&mut report.failures) {
            write(failure.log_file.insert(folder.join(format!("failure-{number}.log"))), &failure.log)?;
        }
    }
    options.junit.iter().try_for_each(|file| write(file, &report.junit()))?;
    options.html.iter().try_for_each(|file| write(file, &report.html()))
}

fn exit_code(report: &Report) -> Result<u8> {
    if !report.failures.is_empty() {
        return Ok(FOUND);
    }
    ensure!(report.runs.iter().all(|run| run.error.is_none()), "some runs could not be carried out; try fewer --jobs");
    ensure!(
        report.runs.iter().any(|run| run.injected),
        "no fault took effect, so nothing was checked; choose other faults"
    );
    Ok(0)
}
