//! The invariant that must catch each planted bug.

use std::ops::Range;

use kelson_engine::planted_bugs::Bug;

use crate::run::run_all;

/// Planted bugs, each with an invariant that it violates, and the seed with which the search starts. Any change in the
/// communication between members changes the seeds that find a bug. That only makes the search longer:
/// `make sim FINDS=1000` prints a new table.
///
/// `LeaderRenewsAlone` and `LeasesRunOn` need a leader that never steps down, so they violate "lead" too. That would
/// not show that the check of leases works.
pub const FINDS: &[(Bug, u64, &str)] = &[
    (Bug::AnswerBeforeSync, 0, "quorum"),
    (Bug::UnsyncedAtStart, 30, "running"),
    (Bug::VoteForgotten, 0, "ballot"),
    (Bug::ForgottenEarly, 0, "running"),
    (Bug::VoteForAnybody, 2, "agreement"),
    (Bug::SentIsStored, 0, "quorum"),
    (Bug::LeaderReadsAlone, 10, "order"),
    (Bug::FollowerReadsEarly, 3, "register"),
    (Bug::LostIsRetried, 1, "durability"),
    (Bug::LeaderRenewsAlone, 17, "lease"),
    (Bug::LeaseCarriedOver, 0, "lease"),
    (Bug::LeaseCountedEarly, 7, "lease"),
    (Bug::RenewalNotNoted, 6, "lease"),
    (Bug::RevokedInAnyTerm, 25, "lease"),
    (Bug::PurgeBeforeFlush, 0, "running"),
    (Bug::OldStateKept, 0, "running"),
    (Bug::StateWithoutLeases, 0, "agreement"),
    (Bug::CompactedIsAnswered, 0, "answers"),
    (Bug::GapIsSkipped, 1, "watch"),
    (Bug::LeadsAlone, 4, "lead"),
    (Bug::AbandonedIsProposed, 1, "abandoned"),
    (Bug::RenewedAlone, 4, "crowd"),
    (Bug::LeasesRunOn, 17, "lease"),
    (Bug::DefragWaitsForLog, 0, "liveness"),
    (Bug::BlankIsLetIn, 2, "identity"),
    (Bug::RestoredIsLetIn, 52, "identity"),
    (Bug::SlowIsSilent, 11, "liveness"),
    (Bug::LostFrameIsDropped, 2, "agreement"),
    (Bug::DamagedLogWaits, 2, "liveness"),
    (Bug::LostEntriesVote, 2, "agreement"),
    (Bug::OnlyLeadersRepair, 42, "liveness"),
    (Bug::UncertainLogVotes, 0, "agreement"),
];

/// The first of these seeds in which the planted bug violates this invariant, whatever else it violates.
pub fn first_seed(bug: Bug, by: &str, seeds: Range<u64>) -> Option<u64> {
    let mut runs = run_all(seeds, Some(bug));
    runs.find(|(_, outcome)| outcome.violations.iter().any(|violation| violation.invariant == by)).map(|(seed, _)| seed)
}
