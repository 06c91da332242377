//! Deterministic simulation of a whole cluster: raft, engine and clients run in one thread, on a simulated network,
//! clock and disks. The seed determines everything: `make sim SEED=17` repeats a run. `docs/testing.md` lists the
//! faults and the invariants.

mod aim;
mod chaos;
mod client;
mod crowd;
mod damage;
mod dice;
mod failover;
mod handover;
mod invariant;
#[path = "../../faults/linear.rs"]
mod linear;
mod member;
mod member_observer;
mod net;
mod observations;
#[path = "../../faults/order.rs"]
mod order;
mod panics;
mod planted;
mod poll;
mod replacement;
mod run;
#[cfg(test)]
mod tests;
mod truth;
mod watcher;
mod world;

use std::{process::ExitCode, time::Instant};

use kelson_engine::planted_bugs::{self, Bug};

use run::{Outcome, run, run_all};

/// Command-line options.
#[derive(Default)]
struct Asked {
    /// Runs this seed only and prints its whole trace.
    seed: Option<u64>,
    /// Number of seeds, starting with `from`.
    seeds: u64,
    from: u64,
    bug: Option<Bug>,
    /// Searches this many seeds for one that finds each planted bug.
    finds: Option<u64>,
}

const USAGE: &str = "kelson-sim [--seed N | --seeds COUNT [--from N] | --finds COUNT] [--bug NAME]";

fn asked() -> Result<Asked, String> {
    let mut asked = Asked { seeds: 100, ..Asked::default() };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let value = words.next().ok_or(USAGE)?;
        let number = || value.parse::<u64>().map_err(|_| format!("{word} {value}: not a number"));
        match word.as_str() {
            "--seed" => asked.seed = Some(number()?),
            "--seeds" => asked.seeds = number()?,
            "--from" => asked.from = number()?,
            "--finds" => asked.finds = Some(number()?),
            "--bug" => {
                let named = Bug::ALL.into_iter().find(|bug| format!("{bug:?}") == value);
                asked.bug = Some(named.ok_or_else(|| format!("there is no bug {value}: {:?}", Bug::ALL))?);
            }
            _ => return Err(USAGE.to_owned()),
        }
    }
    Ok(asked)
}

fn report(seed: u64, bug: Option<Bug>, outcome: &Outcome) {
    outcome.trace.iter().for_each(|line| println!("{line}"));
    for violation in &outcome.violations {
        println!("VIOLATED: {violation}");
    }
    let bug = bug.map_or_else(String::new, |bug| format!(" BUG={bug:?}"));
    println!("replay: make sim SEED={seed}{bug}");
}

/// Prints the table of `planted.rs`: for each planted bug, or for `bug`, the first seed that violates its invariant.
fn finds(bug: Option<Bug>, count: u64) -> ExitCode {
    let mut all = true;
    for &(bug, _, invariant) in planted::FINDS.iter().filter(|(one, ..)| bug.is_none_or(|bug| bug == *one)) {
        let found = planted::first_seed(bug, invariant, 0..count);
        match found {
            Some(seed) => println!("    (Bug::{bug:?}, {seed}, \"{invariant}\"),"),
            None => println!("    // Bug::{bug:?}: not among {count} seeds"),
        }
        all &= found.is_some();
    }
    if all { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> ExitCode {
    let asked = match asked() {
        Ok(asked) => asked,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    if let Some(count) = asked.finds {
        return finds(asked.bug, count);
    }
    planted_bugs::plant(asked.bug);
    if let Some(seed) = asked.seed {
        let outcome = run(seed, true);
        report(seed, asked.bug, &outcome);
        println!("trace hash {:016x}", outcome.hash);
        return if outcome.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let begun = Instant::now();
    let mut failed = Vec::new();
    let mut answers = 0;
    let mut revisions = 0;
    let mut entries = 0;
    let mut lasted = 0.0;
    let mut compressed = 0;
    let mut damages = 0;
    for (seed, outcome) in run_all(asked.from..asked.from + asked.seeds, asked.bug) {
        compressed += outcome.compressed;
        damages += outcome.damages;
        answers += outcome.answers;
        revisions += outcome.revisions;
        entries += outcome.entries;
        lasted += outcome.lasted.as_secs_f64();
        if !outcome.violations.is_empty() {
            report(seed, asked.bug, &outcome);
            failed.push(seed);
        }
        let done = seed - asked.from + 1;
        if done.is_multiple_of(100) {
            println!("{done} seeds, {:.0} s", begun.elapsed().as_secs_f64());
        }
    }
    println!(
        "{} seeds in {:.1} s: {lasted:.0} simulated seconds, {entries} entries, {revisions} revisions, \
         {answers} answers, {compressed} compressed writes, {damages} damaged files",
        asked.seeds,
        begun.elapsed().as_secs_f64()
    );
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("{} seeds found something: {failed:?}", failed.len());
    ExitCode::FAILURE
}
