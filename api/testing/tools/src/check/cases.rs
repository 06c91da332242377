//! Checks the cases of a scenario one after the other, and joins their reports.

use std::time::Instant;

use anyhow::{Result, ensure};
use kelson_bugfinder::check::{NothingToCheck, SearchOptions, search};
use kelson_bugfinder::report::{Failure, Report, Run};
use kelson_bugfinder::scenario::{Case, Scenario};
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
    let search_one = async |scenario: &Scenario, text: &str, search_options: &SearchOptions| {
        let runner = ProcessRunner::new(folder, Job { scenario: text.into(), ..prepared.job.clone() }, options.log);
        let searched = search(&runner, scenario, search_options, stop).await;
        runner.finish();
        searched
    };
    let cases = choose(&prepared.scenario.cases, options.cases)?;
    if cases.is_empty() {
        eprintln!("running the scenario {} times without faults", whole.clean_runs);
        return search_one(&prepared.scenario, &prepared.job.scenario, &whole).await;
    }
    ensure!(whole.replay.is_empty() || cases.len() == 1, "--replay needs one --case");

    let began = Instant::now();
    let is_late = || whole.budget.is_some_and(|budget| began.elapsed() >= budget);
    let mut report = Report::default();
    report.not_tried.extend(left_out(&prepared.scenario.cases, options.cases));
    let mut first_error = None;
    for (number, case) in (1..).zip(&cases) {
        let name = &case.name;
        if stop.is_cancelled() || is_late() || whole.fail_fast && !report.failures.is_empty() {
            report.not_tried.push(format!("The check has ended before the case {name}."));
            continue;
        }
        eprintln!("case {number} of {}: {name}", cases.len());
        let mut own = whole.clone();
        own.budget = whole.budget.map(|budget| budget.saturating_sub(began.elapsed()));
        own.command = format!("{} --case {}", whole.command, quote(name));

        let error = match search_one(&case.scenario, &case.text, &own).await {
            Ok(part) => {
                join(&mut report, name, part);
                continue;
            }
            Err(error) => error.context(format!("case {name}")),
        };
        if error.is::<NothingToCheck>() || is_late() {
            report.not_tried.push(format!("In the {error:#}."));
        } else if number == 1 {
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

    if report.clean_runs == 0 && !stop.is_cancelled() {
        return Err(first_error.unwrap_or_else(|| anyhow::anyhow!("no case has begun within --timeout; raise it")));
    }
    report.seed = whole.seed;
    report.duration = began.elapsed();
    Ok(report)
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
