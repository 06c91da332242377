//! The sentences of a report about the faults that a check has not tried.

use super::injection::FaultKind;
use super::outcome::ApiUse;
use super::plan::Trial;
use super::reads::MAX_REPETITIONS;
use crate::report::Report;

/// What the plan lacks, if it is cut to `runs`. `omitted_reads` have no point.
pub(super) fn of_plan(
    plan: &[Trial],
    runs: usize,
    chosen: &[FaultKind],
    uses: ApiUse,
    omitted_reads: usize,
) -> Vec<String> {
    let has = |trials: &[Trial], kind: FaultKind| trials.iter().flatten().any(|fault| fault.kind == kind);
    let names = |is_named: &dyn Fn(FaultKind) -> bool| {
        Vec::from_iter(FaultKind::ALL.iter().filter(|kind| is_named(**kind)).map(|kind| kind.name())).join(", ")
    };
    let mut sentences = Vec::new();

    let left_out = names(&|kind| !chosen.contains(&kind));
    if !left_out.is_empty() {
        sentences.push(format!("{left_out}: --faults leaves these out."));
    }
    for kind in chosen.iter().filter(|kind| !has(plan, **kind)) {
        sentences.push(format!("{}: {}.", kind.name(), obstacle(*kind, uses)));
    }
    if runs < plan.len() {
        let cut = names(&|kind| has(plan, kind) && !has(&plan[..runs], kind));
        let among = if cut.is_empty() { String::new() } else { format!(", among them all with {cut}") };
        sentences.push(format!("{} runs{among}: the whole plan needs --runs {}.", plan.len() - runs, plan.len()));
    }

    if omitted_reads > 0 && chosen.contains(&FaultKind::FailedRead) {
        let which =
            format!("not all clean runs make them, or a step reads the object more than {MAX_REPETITIONS} times");
        sentences.push(format!("failed-read at {omitted_reads} reads: {which}."));
    }
    if uses.calls {
        sentences.push("Failures of calls into pods: exec, attach, port forwarding and proxies get no faults.".into());
    }
    sentences
}

/// Why a chosen kind is not in the plan.
fn obstacle(kind: FaultKind, uses: ApiUse) -> &'static str {
    match kind {
        FaultKind::StaleRestart | FaultKind::StaleSpec if !uses.stale_reads => {
            "the operator allows no stale reads. For client-go since 1.35, set KUBE_FEATURE_WatchListClient=false"
        }
        FaultKind::StaleSpec if !uses.stale_custom_reads => "the operator allows no stale reads of custom resources",
        FaultKind::StaleSpec => "no step changes a spec that an earlier step has set",
        FaultKind::StaleRestart => "no step follows the operator's writes",
        FaultKind::StaleCache | FaultKind::ExpiredWatch if !uses.watches => "the operator opens no watch",
        FaultKind::Conflict => "no write of the operator names a resource version",
        FaultKind::LoseLease if !uses.leases => "the operator holds no Lease. Turn its leader election on",
        FaultKind::FailedRead => "the operator reads only to fill its caches",
        FaultKind::MissedStep => "the scenario has no two changes of a spec in a row",
        _ => "the operator writes nothing in the steps that get faults",
    }
}

/// What the runs have left out of the plan.
pub(super) fn of_runs(report: &Report) -> Vec<String> {
    let missed = report.runs.iter().filter(|run| !run.injected && !run.unconfirmed && run.error.is_none());
    let mut sentences = Vec::new();
    if report.runs.len() < report.planned_runs {
        let rest = report.planned_runs - report.runs.len();
        let planned = report.planned_runs;
        sentences.push(format!("{rest} of {planned} planned runs: the check ended before they were complete."));
    }
    sentences
        .extend(missed.map(|run| format!("{}: the run did not reach this fault, or could not be judged.", run.name)));
    sentences
}
