//! Known bugs that the simulation plants, one at a time, to prove that its checks detect them. Without the feature
//! `sim` no bug can be planted, and the checks for planted bugs compile to nothing.

/// A bug of this crate or of a crate that depends on it.
///
/// The type is released, so new ones exist only in the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// The log reports entries as synced before they are.
    AnswerBeforeSync,
    /// A restarted process treats unsynced writes of its predecessor as durable.
    UnsyncedAtStart,
    /// A vote is only kept in memory.
    VoteForgotten,
    /// Log entries are removed from memory before they are on disk.
    ForgottenEarly,
    /// A member votes for a candidate whose log is shorter than its own.
    VoteForAnybody,
    /// The leader treats sent entries as stored by the follower.
    SentIsStored,
    /// The leader answers linearizable reads without confirming its leadership.
    LeaderReadsAlone,
    /// A follower answers linearizable reads before it has applied the read index.
    FollowerReadsEarly,
    /// A batch is sent again after the connection to the leader was lost.
    LostIsRetried,
    /// The leader renews leases without confirming its leadership.
    LeaderRenewsAlone,
    /// A new leader uses lease deadlines that it calculated while another member was the leader.
    LeaseCarriedOver,
    /// A new leader calculates lease deadlines before it has applied the entries of earlier terms.
    LeaseCountedEarly,
    /// A renewal does not reset a checkpoint with a shorter remaining time.
    RenewalNotNoted,
    /// A later leader proposes lease revocations of an earlier leader.
    RevokedInAnyTerm,
    /// The log is purged before the state is flushed.
    PurgeBeforeFlush,
    /// A received snapshot replaces a newer state and the log after it.
    OldStateKept,
    /// A snapshot for another member has no leases.
    StateWithoutLeases,
    /// A read at a compacted revision returns the remaining data.
    CompactedIsAnswered,
    /// A watch continues after a compaction of events that it has not delivered.
    GapIsSkipped,
    /// A leader keeps its role although most members do not respond.
    LeadsAlone,
    /// A command is proposed after its caller has given up.
    AbandonedIsProposed,
    /// Every lease renewal sends its own round of heartbeats.
    RenewedAlone,
    /// A leader that had no quorum revokes the leases that could not be renewed during that time.
    LeasesRunOn,
    /// A defragmentation waits for log entries that are retained for other members.
    DefragWaitsForLog,
    /// A member with a replaced, empty disk takes part in votes.
    BlankIsLetIn,
    /// A member with a disk restored from a snapshot takes part in votes.
    RestoredIsLetIn,
    /// A stream with a pending response is closed although it still makes progress.
    SlowIsSilent,
    /// The last frame of the log is dropped with a warning, although the mark of the end shows that it was complete.
    #[cfg(feature = "sim")]
    LostFrameIsDropped,
    /// A member with a damaged log waits for all other voters, although it knows its vote and its last entry.
    #[cfg(feature = "sim")]
    DamagedLogWaits,
    /// A member that has lost entries votes for a candidate that lacks them.
    #[cfg(feature = "sim")]
    LostEntriesVote,
    /// Lost entries come only from a leader.
    #[cfg(feature = "sim")]
    OnlyLeadersRepair,
    /// After a power failure a member trusts the end of its log, although another voter has more.
    #[cfg(feature = "sim")]
    UncertainLogVotes,
}

impl Bug {
    pub const ALL: [Bug; if cfg!(feature = "sim") { 32 } else { 27 }] = [
        Bug::AnswerBeforeSync,
        Bug::UnsyncedAtStart,
        Bug::VoteForgotten,
        Bug::ForgottenEarly,
        Bug::VoteForAnybody,
        Bug::SentIsStored,
        Bug::LeaderReadsAlone,
        Bug::FollowerReadsEarly,
        Bug::LostIsRetried,
        Bug::LeaderRenewsAlone,
        Bug::LeaseCarriedOver,
        Bug::LeaseCountedEarly,
        Bug::RenewalNotNoted,
        Bug::RevokedInAnyTerm,
        Bug::PurgeBeforeFlush,
        Bug::OldStateKept,
        Bug::StateWithoutLeases,
        Bug::CompactedIsAnswered,
        Bug::GapIsSkipped,
        Bug::LeadsAlone,
        Bug::AbandonedIsProposed,
        Bug::RenewedAlone,
        Bug::LeasesRunOn,
        Bug::DefragWaitsForLog,
        Bug::BlankIsLetIn,
        Bug::RestoredIsLetIn,
        Bug::SlowIsSilent,
        #[cfg(feature = "sim")]
        Bug::LostFrameIsDropped,
        #[cfg(feature = "sim")]
        Bug::DamagedLogWaits,
        #[cfg(feature = "sim")]
        Bug::LostEntriesVote,
        #[cfg(feature = "sim")]
        Bug::OnlyLeadersRepair,
        #[cfg(feature = "sim")]
        Bug::UncertainLogVotes,
    ];
}

#[cfg(feature = "sim")]
std::thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants a bug on this thread, or removes it.
#[cfg(feature = "sim")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether this bug is planted on this thread.
#[cfg(feature = "sim")]
pub fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always `false` without the feature `sim`.
#[cfg(not(feature = "sim"))]
#[inline(always)]
pub const fn planted(_: Bug) -> bool {
    false
}
