//! Runs are repeatable, some seeds pass, and each planted bug is found.

use kelson_engine::planted_bugs::Bug;

use crate::{
    planted::{FINDS, first_seed},
    run::{Outcome, run, run_all},
};

/// Seeds of a normal test run.
const SEEDS: std::ops::Range<u64> = 0..30;

/// Each planted bug is found within this many seeds: those of a full run. The rarest ones show in about one of 500.
const SEARCHED: u64 = 1000;

#[track_caller]
fn passes(seed: u64, outcome: &Outcome) {
    let Outcome { violations, trace, .. } = outcome;
    assert!(violations.is_empty(), "{}\n{violations:#?}\nreplay: make sim SEED={seed}", trace.join("\n"));
}

#[test]
fn a_seed_decides_everything() {
    let [one, again, other] = [7, 7, 8].map(|seed| run(seed, true));
    let differ = one.trace.iter().zip(&again.trace).find(|(one, again)| one != again);
    assert_eq!(differ, None);
    assert_eq!(one.hash, again.hash);
    assert_ne!(one.hash, other.hash);
    assert!(one.answers > 50, "only {} answers", one.answers);
}

#[test]
fn some_seeds_find_nothing() {
    let (mut compressed, mut damages) = (0, 0);
    for (seed, outcome) in run_all(SEEDS, None) {
        passes(seed, &outcome);
        compressed += outcome.compressed;
        damages += outcome.damages;
    }
    assert!(compressed > 100 && damages > 10, "{compressed} compressed writes, {damages} damaged files");
}

#[test]
fn each_planted_bug_is_found_and_nothing_without_it() {
    for &(bug, hint, by) in FINDS {
        let found = first_seed(bug, by, hint..SEARCHED).or_else(|| first_seed(bug, by, 0..hint));
        let seed = found.unwrap_or_else(|| panic!("{bug:?} breaks \"{by}\" in none of {SEARCHED} seeds"));
        println!("    (Bug::{bug:?}, {seed}, \"{by}\"),");
        passes(seed, &run(seed, false));
    }
}

#[test]
fn no_planted_bug_is_left_out() {
    for bug in Bug::ALL {
        assert!(FINDS.iter().any(|(one, ..)| *one == bug), "{bug:?}");
    }
}
