//! Coordinated leader election: the API server gives a Lease to the best of its LeaseCandidates.
//!
//! Before it chooses, it asks the candidates for a sign of life: it sets `pingTime`, and they set `renewTime`. A holder
//! is never replaced while its Lease is valid. It sees `preferredHolder`, and resigns.

use std::time::{Duration, SystemTime};

use kelson_cel::Semver;
use kelson_objects::coordination::Lease;
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{Object, json_object};
use kelson_wire::kube::timestamp;
use serde_json::Value;

/// The one strategy that chooses a holder here. With another one, the Lease is left to its controller.
const OLDEST_EMULATION_VERSION: &str = "OldestEmulationVersion";
/// Time that candidates get to answer, and for which an answer counts.
const ELECTION: Duration = Duration::from_secs(5);
/// Time in which the winner must take its Lease, in seconds.
const LEASE_SECONDS: u64 = 5;
/// Time without renewal after which a candidate is gone. It is asked after half of that time.
const CANDIDATE_LIFE: Duration = Duration::from_secs(30 * 60);

/// The durations of the election among API servers for the one that conducts the other elections.
#[derive(Clone, Copy, Debug)]
pub struct LeadershipTimers {
    pub lease_duration: Duration,
    pub renew_deadline: Duration,
    pub retry_period: Duration,
}

impl Default for LeadershipTimers {
    fn default() -> LeadershipTimers {
        let [lease_duration, renew_deadline, retry_period] = [15, 10, 2].map(Duration::from_secs);
        LeadershipTimers { lease_duration, renew_deadline, retry_period }
    }
}

/// The next write of an election.
#[derive(Debug, PartialEq)]
pub enum ElectionStep {
    Wait,
    /// These candidates with their new `pingTime`.
    Ping(Vec<Value>),
    /// The new `spec` of the Lease.
    Decide(Value),
}

/// A LeaseCandidate. The shared types lack it, because it has only a beta version.
#[json_object]
struct Candidate {
    metadata: ObjectMeta,
    spec: CandidateSpec,
}

#[json_object]
struct CandidateSpec {
    binary_version: String,
    emulation_version: String,
    ping_time: Option<String>,
    renew_time: Option<String>,
    strategy: Option<String>,
}

impl Candidate {
    fn created(&self) -> Option<SystemTime> {
        timestamp::parse(self.metadata().creation_timestamp()?)
    }

    fn renewed(&self) -> Option<SystemTime> {
        timestamp::parse(self.spec().renew_time()?)
    }

    fn pinged(&self) -> Option<SystemTime> {
        timestamp::parse(self.spec().ping_time()?)
    }

    fn owes_answer(&self) -> bool {
        self.renewed() < self.pinged()
    }

    fn binary_version(&self) -> Option<Semver> {
        Semver::parse(self.spec().binary_version()).ok()
    }
}

/// Whether less than `span` has passed since a time.
fn is_within(time: Option<SystemTime>, span: Duration, now: SystemTime) -> bool {
    time.is_some_and(|time| now.duration_since(time).unwrap_or_default() < span)
}

/// Whether the holder of a Lease has not renewed it in time.
pub fn is_expired(lease: &Value, now: SystemTime) -> bool {
    let spec = Lease::of(lease).spec();
    let seconds = u64::try_from(spec.lease_duration_seconds().unwrap_or_default()).unwrap_or_default();
    !is_within(spec.renew_time().and_then(timestamp::parse), Duration::from_secs(seconds), now)
}

/// Whether a LeaseCandidate can be deleted.
pub fn is_abandoned(candidate: &Value, now: SystemTime) -> bool {
    let candidate = Candidate::of(candidate);
    let seen = candidate.renewed().or_else(|| candidate.created());
    !is_within(seen, CANDIDATE_LIFE, now)
}

/// The strategy of the newest program; `None` if its candidates disagree.
fn strategy<'a>(candidates: &[&'a Candidate]) -> Option<&'a str> {
    let newest = candidates.iter().map(|one| one.binary_version()).max()?;
    let voters = candidates.iter().filter(|one| one.binary_version() == newest);
    let mut strategies = voters.map(|one| one.spec().strategy());
    let first = strategies.next()?;
    first.filter(|_| strategies.all(|other| other == first))
}

/// The name of the candidate with the oldest emulated version, then the oldest program, then the oldest object.
fn best<'a>(candidates: &[&'a Candidate]) -> Option<&'a str> {
    let rank = |one: &&'a Candidate| {
        let emulated = Semver::parse(one.spec().emulation_version()).ok()?;
        Some(((emulated, one.binary_version()?, one.created()), one.metadata().name()))
    };
    candidates.iter().filter_map(rank).min_by(|one, other| one.0.cmp(&other.0)).map(|(_, name)| name)
}

/// Decides about a Lease, which is null if it does not exist. `candidates` are all that name it.
pub fn next_step(candidates: &[Value], lease: &Value, now: SystemTime) -> ElectionStep {
    let all = Candidate::of_slice(candidates).iter();
    let mut candidates: Vec<_> = all.filter(|one| is_within(one.renewed(), CANDIDATE_LIFE, now)).collect();
    let old = Lease::of(lease).spec();
    let holder = old.holder_identity();
    let is_vacant = holder.is_none_or(str::is_empty);
    let has_better = strategy(&candidates) == Some(OLDEST_EMULATION_VERSION)
        && best(&candidates).is_some_and(|name| Some(name) != holder);
    let has_silent = candidates.iter().any(|one| !is_within(one.renewed(), CANDIDATE_LIFE / 2, now));
    if !(is_vacant || is_expired(lease, now) || has_better || has_silent) {
        return ElectionStep::Wait;
    }

    let is_recent = |time| is_within(time, ELECTION, now);
    let unasked = candidates.iter().filter(|one| !is_recent(one.renewed()) && !one.owes_answer());
    let pings: Vec<Value> = unasked
        .map(|one| {
            let mut pinged = Candidate::clone(one);
            pinged.spec_mut().set_ping_time(timestamp::format_micro(now));
            pinged.into()
        })
        .collect();
    if !pings.is_empty() {
        return ElectionStep::Ping(pings);
    }
    if candidates.iter().any(|one| one.owes_answer() && is_recent(one.pinged())) {
        return ElectionStep::Wait;
    }

    candidates.retain(|one| is_recent(one.renewed()));
    let Some(strategy) = strategy(&candidates) else { return ElectionStep::Wait };
    let winner = best(&candidates).filter(|_| strategy == OLDEST_EMULATION_VERSION);
    let successor = winner.filter(|winner| Some(*winner) != holder);

    let mut spec = old.clone();
    spec.set_strategy(strategy);
    if lease.is_null() || (successor.is_some() && (is_vacant || is_expired(lease, now))) {
        spec.set_preferred_holder(None::<&str>);
        spec.set_acquire_time(None::<&str>);
        spec.set_holder_identity(successor);
        spec.set_renew_time(timestamp::format_micro(now));
        spec.set_lease_duration_seconds(LEASE_SECONDS);
    } else if let Some(name) = successor {
        spec.set_preferred_holder(name);
    }
    if spec == *old { ElectionStep::Wait } else { ElectionStep::Decide(spec.into()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(second: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000 + second)
    }

    fn candidate(name: &str, emulated: &str, binary: &str, renewed: u64) -> Value {
        json!({"metadata": {"name": name}, "spec": {
            "emulationVersion": emulated, "binaryVersion": binary, "strategy": OLDEST_EMULATION_VERSION,
            "renewTime": timestamp::format_micro(at(renewed)),
        }})
    }

    fn held(holder: &str, renewed: u64) -> Value {
        json!({"spec": {
            "holderIdentity": holder, "leaseDurationSeconds": 5, "renewTime": timestamp::format_micro(at(renewed)),
            "strategy": OLDEST_EMULATION_VERSION,
        }})
    }

    #[test]
    fn the_oldest_emulated_version_wins_and_then_the_oldest_program() {
        let all = [
            candidate("a", "1.10.0", "1.10.0", 0),
            candidate("b", "1.9.0", "1.11.0", 0),
            candidate("c", "1.9.0", "1.10.0", 0),
        ];
        assert_eq!(next_step(&all, &Value::Null, at(1)), ElectionStep::Decide(held("c", 1)["spec"].take()));
        assert_eq!(next_step(&all, &held("c", 1), at(2)), ElectionStep::Wait);
    }

    #[test]
    fn a_holder_is_asked_to_resign_and_replaced_only_after_its_lease() {
        let all = |second| [candidate("new", "1.2.0", "1.2.0", second), candidate("old", "1.1.0", "1.1.0", second)];
        let mut asked = held("new", 0);
        asked["spec"]["preferredHolder"] = "old".into();
        assert_eq!(next_step(&all(1), &held("new", 0), at(1)), ElectionStep::Decide(asked["spec"].clone()));
        assert_eq!(next_step(&all(2), &asked, at(2)), ElectionStep::Wait);
        assert_eq!(next_step(&all(6), &asked, at(6)), ElectionStep::Decide(held("old", 6)["spec"].take()));
    }

    #[test]
    fn a_candidate_that_does_not_answer_is_passed_over() {
        let all = [candidate("alive", "1.2.0", "1.2.0", 0), candidate("dead", "1.1.0", "1.1.0", 0)];
        let ElectionStep::Ping(mut all) = next_step(&all, &Value::Null, at(60)) else { panic!("no ping") };
        all[0]["spec"]["renewTime"] = timestamp::format_micro(at(62)).into();
        assert_eq!(next_step(&all, &Value::Null, at(64)), ElectionStep::Wait);
        assert_eq!(next_step(&all, &Value::Null, at(65)), ElectionStep::Decide(held("alive", 65)["spec"].take()));
        assert!(!is_abandoned(&all[1], at(1799)) && is_abandoned(&all[1], at(1800)));
    }

    #[test]
    fn the_newest_program_chooses_the_strategy() {
        let mut all = [candidate("a", "1.1.0", "1.1.0", 0), candidate("b", "1.2.0", "1.2.0", 0)];
        all[1]["spec"]["strategy"] = "example.com/own".into();
        let ElectionStep::Decide(spec) = next_step(&all, &Value::Null, at(1)) else { panic!("no lease") };
        assert_eq!([&spec["strategy"], &spec["holderIdentity"]], [&json!("example.com/own"), &Value::Null]);
        all[0]["spec"]["binaryVersion"] = "1.2.0".into();
        assert_eq!(next_step(&all, &Value::Null, at(1)), ElectionStep::Wait);
    }
}
