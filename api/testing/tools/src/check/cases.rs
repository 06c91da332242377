//! Checks the cases of a scenario, first without faults and then with them, and joins their reports.

use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use futures_util::{StreamExt, stream};
use kelson_bugfinder::check::{NothingToCheck, Search, SearchOptions, search};
use kelson_bugfinder::report::{Failure, Report, Run};
use kelson_bugfinder::scenario::Case;
use kelson_common::shell_words::quote;
use tokio_util::sync::CancellationToken;

use super::CheckOptions;
use super::folder::CheckFolder;
use super::preparation::Prepared;
use super::runner::ProcessRunner;
use super::worker::Job;

/// # Errors
/// As for one scenario, if no case could be checked. Otherwise the report has a run with the error.
pub(super) async fn search_all(
    prepared: &Prepared,
    options: &CheckOptions<'_>,
    whole: SearchOptions,
    folder: &CheckFolder,
    stop: &CancellationToken,
) -> Result<Report> {
    let runner =
        |text: &str| ProcessRunner::new(folder, Job { scenario: text.into(), ..prepared.job.clone() }, options.log);
    let cases = choose(&prepared.scenario.cases, options.cases)?;
    if cases.is_empty() {
        eprintln!("running the scenario {} times without faults", whole.clean_runs);
        let runner = runner(&prepared.job.scenario);
        let searched = search(&runner, &prepared.scenario, &whole, stop).await;
        runner.finish();
        return searched;
    }
    ensure!(whole.replay.is_empty() || cases.len() == 1, "--replay needs one --case");

    let began = Instant::now();
    let inputs = Vec::from_iter(cases.iter().map(|case| {
        let mut own = whole.clone();
        own.command = format!("{} --case {}", whole.command, quote(&case.name));
        (runner(&case.text), own)
    }));
    let mut checks: Vec<CaseCheck<'_>> = Vec::new();
    for (case, (runner, own)) in cases.iter().zip(&inputs) {
        let mut search = Search::new(runner, &case.scenario, own, stop)?;
        if let Some(first) = checks.first() {
            search.share_jobs_with(&first.search);
        }
        checks.push(CaseCheck { name: &case.name, runner, search });
    }
    let mut first_stages = run_without_faults(&checks, &whole, stop).await.into_iter();

    let is_late = || whole.budget.is_some_and(|budget| began.elapsed() >= budget);
    let has_failed_early = checks.iter().any(|check| check.search.has_failures());
    let mut report = Report::default();
    report.not_tried.extend(left_out(&prepared.scenario.cases, options.cases));
    let mut first_error = None;
    for (number, CaseCheck { name, runner, search }) in (1..).zip(checks) {
        let has_failed = has_failed_early || !report.failures.is_empty();
        let result = match first_stages.next() {
            first_stage if stop.is_cancelled() || is_late() || whole.fail_fast && has_failed => {
                report.not_tried.push(format!("The check has ended before the case {name} got any faults."));
                first_stage.unwrap_or(Ok(()))
            }
            Some(Err(error)) => Err(error),
            first_stage => {
                eprintln!("case {number} of {}: {name}", cases.len());
                let begun = if first_stage.is_none() { search.run_without_faults().await } else { Ok(()) };
                if begun.is_ok() { search.run_with_faults().await } else { begun }
            }
        };
        runner.finish();
        if result.is_ok() || search.has_failures() {
            join(&mut report, name, search.into_report());
        }

        let Err(error) = result.with_context(|| format!("case {name}")) else { continue };
        if error.is::<NothingToCheck>() || is_late() {
            report.not_tried.push(format!("In the {error:#}."));
        } else if number == 1 && !has_failed {
            // The cause is mostly in the common steps, or in the start of the operator.
            return Err(error);
        } else {
            let mut run = Run::default();
            run.name = format!("{name}: the clean runs");
            run.fault = "none".into();
            run.error = Some(format!("{error:#}"));
            report.runs.push(run);
        }
        first_error.get_or_insert(error);
    }

    let is_empty = report.clean_runs == 0 || report.runs.is_empty() && report.failures.is_empty();
    if is_empty && !stop.is_cancelled() {
        return Err(first_error.unwrap_or_else(|| anyhow!("the clean runs have used up --timeout; raise it")));
    }
    report.seed = whole.seed;
    report.duration = began.elapsed();
    Ok(report)
}

struct CaseCheck<'a> {
    name: &'a str,
    runner: &'a ProcessRunner<'a>,
    search: Search<'a>,
}

/// Runs the first stage of the cases side by side, and returns the results in their order. To leave time for faults, no
/// case begins after a third of the budget.
async fn run_without_faults(
    checks: &[CaseCheck<'_>],
    options: &SearchOptions,
    stop: &CancellationToken,
) -> Vec<Result<()>> {
    let began = Instant::now();
    let has_time = || options.budget.is_none_or(|budget| began.elapsed() < budget / 3) && !stop.is_cancelled();
    let stages = checks.iter().take_while(|_| has_time()).map(|check| {
        eprintln!("running the case {} without faults", check.name);
        check.search.run_without_faults()
    });
    let mut stages = stream::iter(stages).buffered(options.jobs.div_ceil(options.clean_runs.max(1)));

    let mut results = Vec::new();
    while let Some(result) = stages.next().await {
        let is_fatal = results.is_empty() && result.as_ref().is_err_and(|error| !error.is::<NothingToCheck>());
        results.push(result);
        if is_fatal || options.fail_fast && checks.iter().any(|check| check.search.has_failures()) {
            break;
        }
    }
    results
}

/// The cases with these names, or all.
fn choose<'a>(cases: &'a [Case], names: &[String]) -> Result<Vec<&'a Case>> {
    let known = Vec::from_iter(cases.iter().map(|case| case.name.as_str()));
    for name in names {
        ensure!(!known.is_empty(), "--case: the scenario has no cases");
        ensure!(known.contains(&name.as_str()), "--case: {name:?} is unknown; use {}", known.join(", "));
    }
    Ok(cases.iter().filter(|case| names.is_empty() || names.contains(&case.name)).collect())
}

/// A sentence on the cases that `names` do not choose, if there are any.
fn left_out(cases: &[Case], names: &[String]) -> Option<String> {
    let is_left_out = |case: &&Case| !names.is_empty() && !names.contains(&case.name);
    let others = Vec::from_iter(cases.iter().filter(is_left_out).map(|case| case.name.as_str()));
    if others.is_empty() {
        return None;
    }
    let mut sentence = format!("{}: --case leaves these out", others.join(", "));
    if cases.first().filter(is_left_out).is_some() {
        sentence.push_str(", and with the first one all faults in the common steps");
    }
    Some(format!("{sentence}."))
}

/// Adds the report of a case, without the failures that an earlier case has with the same faults.
fn join(whole: &mut Report, name: &str, part: Report) {
    whole.clean_runs += part.clean_runs;
    whole.writes = whole.writes.max(part.writes);
    whole.planned_runs += part.planned_runs;
    for mut run in part.runs {
        run.name = format!("{name}: {}", run.name);
        whole.runs.push(run);
    }

    let signatures = |failure: &Failure| Vec::from_iter(failure.findings.iter().map(|one| one.signature.clone()));
    for failure in part.failures {
        let repeats =
            |earlier: &Failure| signatures(earlier) == signatures(&failure) && earlier.faults == failure.faults;
        if !whole.failures.iter().any(repeats) {
            whole.failures.push(failure);
        }
    }

    let in_case = |text: String| format!("Case {name}: {text}");
    whole.notes.extend(part.notes.into_iter().map(in_case));
    for (all, own) in [(&mut whole.not_tried, part.not_tried), (&mut whole.not_compared, part.not_compared)] {
        let new = Vec::from_iter(own.into_iter().filter(|text| !all.contains(text)));
        all.extend(new);
    }
}

#[cfg(test)]
mod tests {
    use kelson_bugfinder::scenario::Scenario;

    use super::*;

    #[test]
    fn the_cases_that_are_not_chosen_are_named() {
        let text = "steps: [{run: a}]\ncases: [{name: grow, steps: [{run: b}]}, {name: shrink, steps: [{run: c}]}]";
        let cases = Scenario::parse(text, "/".as_ref()).unwrap().cases;

        assert_eq!(left_out(&cases, &[]), None);
        assert_eq!(left_out(&cases, &["grow".into()]).unwrap(), "shrink: --case leaves these out.");
        assert!(left_out(&cases, &["shrink".into()]).unwrap().ends_with("all faults in the common steps."));
    }
}
