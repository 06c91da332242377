//! The definition of a settled operator, with generated times.

use std::time::Duration;

use proptest::prelude::*;

use crate::check::settling::{Signs, Verdict, Waits};

/// Each wait below ends much sooner.
const HORIZON: u64 = 2_000;

/// An operator after a fault at time 0. Times are in milliseconds.
#[derive(Clone, Debug)]
struct Model {
    /// When it repeats the failed request, which changes an object.
    retry: Option<u64>,
    /// Until when it keeps reading.
    reads_until: u64,
    /// The period in which it writes a time.
    heartbeat: u64,
}

impl Model {
    fn signs(&self, now: u64) -> Signs {
        let progress = self.retry.filter(|at| *at <= now);
        let since_progress = now - progress.unwrap_or(0);
        Signs {
            since_change: Duration::from_millis(since_progress.min(now % self.heartbeat)),
            since_progress: Duration::from_millis(since_progress),
            since_request: Duration::from_millis(since_progress.min(now.saturating_sub(self.reads_until))),
            since_failure: progress.is_none().then(|| Duration::from_millis(now)),
            waited: Duration::from_millis(now),
            is_recovering: true,
        }
    }

    fn end(&self, waits: &Waits, verdict: Verdict) -> Option<u64> {
        (0..HORIZON).find(|now| waits.has_settled(verdict, &self.signs(*now)))
    }
}

fn waits(quiet_period: u64, patience: u64, pause: u64) -> Waits {
    let [quiet_period, patience, pause] = [quiet_period, patience, pause].map(Duration::from_millis);
    Waits { quiet_period, patience, pause }
}

fn verdicts() -> impl Strategy<Value = Verdict> {
    prop::sample::select(vec![Verdict::Expected, Verdict::Uncertain, Verdict::Different, Verdict::Probing])
}

fn models() -> impl Strategy<Value = Model> {
    let parts = (prop::option::of(0..300_u64), prop_oneof![0..300_u64, Just(HORIZON)], 45..3_000_u64);
    parts.prop_map(|(retry, reads_until, heartbeat)| Model { retry, reads_until, heartbeat })
}

proptest! {
    #[test]
    fn a_step_ends_and_not_before_work_within_the_patience(model in models(), verdict in verdicts(), quiet in 1..10_u64, patience in 40..200_u64, pause in 0..40_u64) {
        let end = model.end(&waits(quiet, patience, pause), verdict);
        prop_assert!(end.is_some(), "neither polling nor a heartbeat prevents the end");
        let end = end.unwrap();

        let retry = model.retry.filter(|at| *at <= patience);
        prop_assert!(end >= retry.map_or(patience, |at| at + quiet + pause));
        prop_assert!(end >= patience.min(model.reads_until + quiet));
        if verdict == Verdict::Different {
            prop_assert!(end >= retry.unwrap_or(0) + patience);
        }
    }

    #[test]
    fn a_prompt_operator_costs_one_quiet_period(retry in 0..40_u64, quiet in 1..10_u64, patience in 40..200_u64) {
        let model = Model { retry: Some(retry), reads_until: retry, heartbeat: HORIZON };
        prop_assert_eq!(model.end(&waits(quiet, patience, 0), Verdict::Expected), Some(retry + quiet));
    }

    #[test]
    fn a_learnt_pause_is_outlasted(quiet in 1..10_u64, known in 0..200_u64, pause in 0..200_u64) {
        let waits = waits(quiet, 200, known);
        let time = Duration::from_millis(pause);
        let longer = time + waits.cautious() / 2;
        let signs = Signs { since_change: longer, since_progress: longer, ..Signs::default() };
        prop_assert_eq!(waits.has_settled(Verdict::Uncertain, &signs), waits.would_miss(time));
        prop_assert!(pause > known || !waits.would_miss(time));
    }
}
