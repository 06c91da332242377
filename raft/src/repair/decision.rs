//! The kinds of damage, and the one place that decides what follows from them before a start. A running member that
//! cannot repair its damage in place restarts, and so comes here too.

use std::io;

use kelson_engine::{
    Backend,
    backend::remedy::{Cause, Failure},
};

use crate::Error;

/// The damaged part of a member. If both are, the log is found first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    State,
    Log,
}

/// Why a start has failed.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) error: Error,
    /// `None` if no copy of the data would help, as with a full disk or the format of another release.
    pub(crate) damage: Option<Damage>,
}

impl Refusal {
    pub(crate) fn of(damage: Damage, error: Error) -> Refusal {
        Refusal { error, damage: Some(damage) }
    }

    /// For an error of reading the log.
    pub(crate) fn of_log(error: io::Error) -> Refusal {
        Refusal { damage: (Cause::of(&error) == Cause::Damage).then_some(Damage::Log), error: Error::storage(error) }
    }

    /// For an error after the checks, when entries were applied to `state`.
    pub(crate) fn of_replay(error: Error, state: &dyn Backend) -> Refusal {
        Refusal { error, damage: state.damage().lasting.map(|_| Damage::State) }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal { error, damage: None }
    }
}

/// For a failure of reading the state.
impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Refusal {
        Refusal {
            damage: (failure.cause == Cause::Damage).then_some(Damage::State),
            error: Error::Engine(failure.into()),
        }
    }
}

/// The other members that can be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Others {
    None,
    /// This member may have committed entries by itself.
    Learners,
    Voters,
}

/// What the log still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogCondition {
    Sound,
    /// It is damaged, but has the vote and all entries after the state.
    Complete,
    /// The vote is known, and so is an upper bound for the last entry.
    LacksEntries,
    LacksVote,
}

/// What the state still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateCondition {
    /// It reaches the start of the log.
    Sound,
    Lost,
    /// It is lost, no member has supplied one, and the log has never been purged.
    OnlyInLog,
}

/// The next step of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Start,
    /// Takes the highest vote and the last entry of all other voters.
    AskVoters,
    FetchState,
    /// Replaces the state by an empty one, to which the start applies the whole log.
    ReplayLog,
    /// Writes a new log with what is left, and starts. If entries are lost, the member abstains.
    RewriteLog,
    /// Refuses the start, and changes no file.
    Stop,
}

pub(super) fn next_step(log: LogCondition, state: StateCondition, others: Others) -> Step {
    use StateCondition::{Lost, OnlyInLog, Sound};
    match (log, state, others) {
        (LogCondition::Sound, Sound, _) => Step::Start,
        (LogCondition::Complete, Sound, _) => Step::RewriteLog,
        (LogCondition::Sound, OnlyInLog, _) => Step::ReplayLog,
        (LogCondition::Sound, Lost, Others::Learners) => Step::FetchState,
        (_, _, Others::None | Others::Learners) => Step::Stop,
        (LogCondition::LacksVote, _, Others::Voters) => Step::AskVoters,
        (_, Lost | OnlyInLog, Others::Voters) => Step::FetchState,
        (LogCondition::LacksEntries, Sound, Others::Voters) => Step::RewriteLog,
    }
}
