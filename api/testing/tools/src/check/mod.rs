//! `kelson check`: finds bugs of an operator with faults and crashes. Each run is a process with a cluster of its own.

mod add_ons;
mod apply;
mod cases;
mod cluster;
mod derive;
mod draft;
mod errand;
mod folder;
mod hints;
mod home;
mod http_proxy;
mod kustomize;
mod network;
mod operator;
mod pod;
mod preparation;
mod processes;
mod project;
mod record;
mod runner;
mod state;
pub mod worker;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use kelson_bugfinder::check::SearchOptions;
use kelson_bugfinder::report::{Report, Run};
use kelson_process::{log_filter, runtime, shutdown};

use self::folder::CheckFolder;

/// Exit codes.
const FOUND: u8 = 1;
const NOT_CHECKED: u8 = 2;
const INTERRUPTED: u8 = 130;

/// A run mostly waits. Each needs the memory of a small cluster and of the operator.
const JOBS_PER_CORE: usize = 4;
const MAX_DEFAULT_JOBS: usize = 16;

/// What is checked, and where the results go.
pub struct CheckOptions<'a> {
    /// The operator's command line. Without one, the project in the current folder is built.
    pub operator: Option<&'a str>,
    /// Without one, the scenario is derived from that project.
    pub scenario: Option<&'a Path>,
    /// The program and arguments of a test whose writes become the steps, or nothing.
    pub record: &'a [String],
    /// Where a derived or recorded scenario is written. Nothing is checked then.
    pub save: Option<&'a Path>,
    /// The names of the cases to check; all if it is empty.
    pub cases: &'a [String],
    /// The command that repeats this check with a scenario file, or with a derived scenario.
    pub command_line: &'a dyn Fn(Option<&Path>) -> String,
    /// With 0 `jobs`, their number depends on the machine.
    pub search: SearchOptions,
    pub host_network: bool,
    pub junit: Option<&'a Path>,
    pub html: Option<&'a Path>,
    /// The folder for the operator's output of each failure.
    pub log_dir: Option<&'a Path>,
    /// The log filter of the clusters.
    pub log: &'a str,
    pub print: &'a dyn Fn(&Report),
}

/// Carries out the check. For each run it starts this program with `check-run`, which must call [`worker::main`].
pub fn main(options: &CheckOptions) -> ExitCode {
    let checked = || {
        log_filter::parse(options.log)?;
        // A wrong path shows before the runs, and no earlier report outlasts a failure.
        create_folders(options)?;
        write_reports(options, Report::default(), Some("the check did not finish; see its output"))?;
        let folder = CheckFolder::create()?;
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
        let checked = runtime::run(runtime, Box::pin(check(options, &folder)));
        checked.inspect_err(|_| unanswered(&folder).iter().for_each(|hint| eprintln!("kelson: {hint}")))
    };
    ExitCode::from(checked().unwrap_or_else(|error| {
        eprintln!("kelson: {error:#}");
        NOT_CHECKED
    }))
}

async fn check(options: &CheckOptions<'_>, folder: &CheckFolder) -> Result<u8> {
    let stop = shutdown::token()?;
    let mut search_options = options.search.clone();
    ensure!(search_options.patience >= search_options.quiet_period, "--patience must be at least --quiet-period");
    let is_isolated = !options.host_network && runner::can_isolate().await;
    if search_options.jobs == 0 {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        search_options.jobs = if is_isolated { MAX_DEFAULT_JOBS.min(JOBS_PER_CORE * cores) } else { 1 };
    }

    let preparing = Box::pin(preparation::prepare(options, folder, is_isolated));
    let Some(prepared) = stop.run_until_cancelled(preparing).await else { return Ok(INTERRUPTED) };
    let prepared = prepared?;
    if options.save.is_some() {
        unanswered(folder).iter().for_each(|hint| eprintln!("kelson: {hint}"));
        return Ok(0);
    }
    search_options.command = (options.command_line)(prepared.file.as_deref());
    let mut report = cases::search_all(&prepared, options, search_options, folder, &stop).await?;

    report.scenario = prepared.file.map_or("derived from config/".into(), |file| file.display().to_string());
    report.operator = options.operator.unwrap_or("the project's manager").into();
    // The text of a report has only the first sentences.
    report.not_tried.splice(..0, prepared.omissions);
    report.notes.extend(unanswered(folder));
    report.interrupted = stop.is_cancelled();
    let doubt = if report.interrupted { Some("the check was interrupted") } else { doubt(&report) };
    let code = if report.failures.is_empty() { 0 } else { FOUND };
    publish(options, report, doubt)?;

    let Some(doubt) = doubt else { return Ok(code) };
    eprintln!("kelson: {doubt}");
    Ok(if stop.is_cancelled() { INTERRUPTED } else { NOT_CHECKED })
}

/// Hints on the calls that simulated pods could not answer.
fn unanswered(folder: &CheckFolder) -> BTreeSet<String> {
    hints::read(&folder.path().join(hints::FILE))
}

fn create_folders(options: &CheckOptions) -> Result<()> {
    let files = [options.junit, options.html].into_iter().flatten();
    for folder in files.filter_map(|file| file.parent()).chain(options.log_dir) {
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    }
    Ok(())
}

/// Prints the report even if a file cannot be written.
fn publish(options: &CheckOptions, mut report: Report, doubt: Option<&str>) -> Result<()> {
    let written = write_logs(options, &mut report);
    (options.print)(&report);
    written.and(write_reports(options, report, doubt))
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

fn write_logs(options: &CheckOptions, report: &mut Report) -> Result<()> {
    let Some(folder) = options.log_dir else { return Ok(()) };
    for (number, failure) in (1..).zip(&mut report.failures) {
        write(failure.log_file.insert(folder.join(format!("failure-{number}.log"))), &failure.log)?;
    }
    Ok(())
}

/// The files are read without the exit code, so a doubt becomes an error in them.
fn write_reports(options: &CheckOptions, mut report: Report, doubt: Option<&str>) -> Result<()> {
    if let Some(doubt) = doubt {
        let mut run = Run::default();
        run.name = "the whole check".into();
        run.error = Some(doubt.into());
        report.runs.push(run);
    }
    options.junit.iter().try_for_each(|file| write(file, &report.junit()))?;
    options.html.iter().try_for_each(|file| write(file, &report.html()))
}

/// Why a check without failures is no pass.
fn doubt(report: &Report) -> Option<&'static str> {
    let passed = report.runs.iter().filter(|run| run.injected && !run.unconfirmed).count();
    if !report.failures.is_empty() {
        None
    } else if report.runs.iter().any(|run| run.error.is_some()) {
        Some("some runs could not be carried out; see the report, or try fewer --jobs")
    } else {
        (2 * passed < report.runs.len())
            .then_some("most runs did not reach their fault or are unconfirmed; see the report")
    }
}
