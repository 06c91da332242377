//! Checks that all responses and watch events of a run are consistent.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::linear::{self, Action, Call, Swapped, Value};
use super::load::{Observations, promised};
use super::order::{self, Answer};
use super::watchers::{Change, Record};

/// A key with its metadata, as the store returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    pub value: u64,
    pub create: i64,
    pub modified: i64,
    pub version: i64,
    pub lease: i64,
}

/// All observations of a run.
pub struct Evidence<'a> {
    pub observations: &'a Observations,
    /// Complete record of the watcher of all keys, from revision 2 to the last one.
    pub record: &'a Record,
    /// Events that a new watcher receives after the run, from the compacted revision on.
    pub history: &'a BTreeMap<i64, Vec<Change>>,
    /// All keys at the end.
    pub held: &'a BTreeMap<String, Held>,
    pub revision: i64,
}

/// Returns all inconsistencies.
pub fn complaints(evidence: &Evidence) -> Vec<String> {
    let mut found = Vec::new();
    dense(evidence, &mut found);
    told_again(evidence, &mut found);
    replayed(evidence, &mut found);
    writes(evidence, &mut found);
    pairs(evidence, &mut found);
    leases(evidence, &mut found);
    found.extend(order::check(&evidence.observations.answers));
    for (at, calls) in evidence.observations.registers.iter().enumerate() {
        if let Err(violation) = linear::check(calls) {
            found.push(format!("register/{at}: {violation}"));
        }
    }
    found
}

/// Returns for a revision the interval in which the store reached it. A response with an older revision shows that the
/// store had not reached it when the request was sent. A response with this or a later revision shows that it had.
fn moments(answers: &[Answer]) -> impl Fn(i64) -> (u64, u64) {
    // By revision: the latest request whose response names this revision or an older one, and the earliest response
    // that names it or a later one.
    let mut asked: BTreeMap<i64, u64> = BTreeMap::new();
    let mut answered: BTreeMap<i64, u64> = BTreeMap::new();
    for answer in answers {
        let start = asked.entry(answer.revision).or_default();
        *start = answer.start.max(*start);
        let end = answered.entry(answer.revision).or_insert(u64::MAX);
        *end = answer.end.min(*end);
    }
    let mut last = 0;
    for start in asked.values_mut() {
        last = last.max(*start);
        *start = last;
    }
    let mut first = u64::MAX;
    for end in answered.values_mut().rev() {
        first = first.min(*end);
        *end = first;
    }
    move |revision| {
        let after = asked.range(..revision).next_back().map_or(0, |(_, start)| *start);
        let before = answered.range(revision..).next().map_or(u64::MAX, |(_, end)| *end);
        (after, before)
    }
}

/// Determines the outcome of requests without a response, which could take effect at any later time, from the watcher
/// of all keys. A value that it never received was never written. A received value was written within the interval of
/// its revision. Without this step all these requests would stay in flight until the end, which exceeds the limit of
/// the linearizability checker.
pub fn settle(observations: &mut Observations, record: &Record) {
    let moments = moments(&observations.answers);
    let between = |call: Call, revision: i64, action: Action| {
        let (after, before) = moments(revision);
        let start = call.start.max(after);
        Call { start, end: before.max(start), action }
    };
    let claimed: BTreeSet<i64> = observations.sent.iter().map(|sent| sent.revision).collect();
    for (at, calls) in observations.registers.iter_mut().enumerate() {
        let key = format!("register/{at}");
        let mut written: HashMap<u64, i64> = HashMap::new();
        // Deletions that no response has acknowledged.
        let mut deleted = Vec::new();
        for (&revision, (_, changes)) in record {
            for change in changes.iter().filter(|change| change.key == key) {
                match change.value {
                    Some(value) => drop(written.insert(value, revision)),
                    None if !claimed.contains(&revision) => deleted.push(revision),
                    None => {}
                }
            }
        }
        let (open, mut settled): (Vec<Call>, Vec<Call>) = calls.drain(..).partition(|call| call.end == u64::MAX);
        // It is unknown which request caused which deletion. Each may have been the first one.
        let deletion = |call: &&Call| call.action == Action::MaybeWrite { to: None };
        if let Some(first) = open.iter().filter(deletion).min_by_key(|call| call.start) {
            settled.extend(deleted.iter().map(|revision| between(*first, *revision, Action::Delete { found: true })));
        }
        settled.extend(open.iter().filter_map(|call| {
            let (to, action) = match call.action {
                Action::MaybeWrite { to } => (to?, Action::Put { to: to? }),
                Action::MaybeSwap { from, to } => (to?, Action::Swap { from, to, result: Swapped::Done }),
                _ => return Some(*call),
            };
            Some(between(*call, *written.get(&to)?, action))
        }));
        *calls = settled;
    }
}

fn dense(evidence: &Evidence, found: &mut Vec<String>) {
    let expected = 2..=evidence.revision;
    if !evidence.record.keys().copied().eq(expected) {
        found.push(format!("the watcher's revisions are not 2 to {}", evidence.revision));
    }
}

/// A new watcher receives the same history as earlier ones.
fn told_again(evidence: &Evidence, found: &mut Vec<String>) {
    let Some(first) = evidence.history.first_key_value().map(|(first, _)| *first) else { return };
    let mut again = evidence.history.iter();
    for (revision, (_, changes)) in evidence.record.range(first..) {
        if again.next() != Some((revision, changes)) {
            found.push(format!("revision {revision} was watched as {changes:?} and reads otherwise later"));
            return;
        }
    }
    if let Some((revision, _)) = again.next() {
        found.push(format!("revision {revision} was never watched"));
    }
}

/// Applying all changes in order gives the keys at the end.
fn replayed(evidence: &Evidence, found: &mut Vec<String>) {
    let mut state: BTreeMap<String, Held> = BTreeMap::new();
    for (&revision, (_, changes)) in evidence.record {
        for change in changes {
            let before = state.remove(&change.key);
            let Some(value) = change.value else {
                if before.is_none() {
                    found.push(format!("revision {revision} deletes {}, which is not there", change.key));
                }
                continue;
            };
            let (create, version) = before.map_or((revision, 1), |held| (held.create, held.version + 1));
            if (change.create, change.version) != (create, version) {
                found.push(format!("revision {revision}: {change:?} should be version {version} of {create}"));
            }
            let held = Held { value, create, modified: revision, version, lease: change.lease };
            state.insert(change.key.clone(), held);
        }
    }
    if &state != evidence.held {
        let differ = state.iter().find(|(key, held)| evidence.held.get(*key) != Some(held));
        let extra = evidence.held.keys().find(|key| !state.contains_key(*key));
        found.push(format!("what is there is not what was written: {differ:?}, {extra:?}"));
    }
}

/// Acknowledged writes exist at the acknowledged revision. Writes without a response exist once or not at all. No other
/// writes exist.
fn writes(evidence: &Evidence, found: &mut Vec<String>) {
    let mut times: HashMap<(&str, u64), usize> = HashMap::new();
    for (_, changes) in evidence.record.values() {
        for change in changes {
            if let Some(value) = change.value {
                *times.entry((&change.key, value)).or_default() += 1;
            }
        }
    }
    let mut sent: BTreeSet<(&str, u64)> = BTreeSet::new();
    for write in &evidence.observations.sent {
        if let Some(value) = write.value {
            sent.insert((&write.key, value));
        }
        if write.revision == 0 {
            continue;
        }
        let changes = evidence.record.get(&write.revision).map_or(&[][..], |(_, changes)| changes);
        if !changes.iter().any(|change| change.key == write.key && change.value == write.value) {
            found.push(format!("acknowledged and lost: {write:?}; that revision holds {changes:?}"));
        }
    }
    for ((key, value), times) in times {
        if times > 1 {
            found.push(format!("{value} was written to {key} {times} times"));
        }
        if !sent.contains(&(key, value)) {
            found.push(format!("{value} was written to {key} by nobody"));
        }
    }
}

/// A transaction is atomic: both keys change at one revision.
fn pairs(evidence: &Evidence, found: &mut Vec<String>) {
    for (revision, (_, changes)) in evidence.record {
        let of = |side: &str| changes.iter().filter(|change| change.key == side).map(|change| change.value).next();
        let left: Option<Value> = of("pair/left");
        let right: Option<Value> = of("pair/right");
        if left != right {
            found.push(format!("revision {revision} holds a part of a transaction: {left:?}, {right:?}"));
        }
    }
}

/// A lease ends when it expires or is revoked, and its keys are deleted with it.
fn leases(evidence: &Evidence, found: &mut Vec<String>) {
    for (revision, (heard, changes)) in evidence.record {
        for change in changes.iter().filter(|change| change.value.is_none()) {
            let Some(id) = change.key.strip_prefix("lease/") else { continue };
            let lease = u64::from_str_radix(id, 16).ok().and_then(|id| evidence.observations.leases.get(&(id as i64)));
            let Some(lease) = lease else {
                found.push(format!("revision {revision} ends lease {id}, which nobody was granted"));
                continue;
            };
            let may_end = lease.revoked.unwrap_or(u64::MAX).min(promised(lease.renewed));
            if *heard < may_end {
                found.push(format!("lease {id} ended {} ns before its time, at revision {revision}", may_end - heard));
            }
        }
    }
    for key in evidence.held.keys().filter(|key| key.starts_with("lease/")) {
        found.push(format!("{key} outlived its lease"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::linear::{Action, Call};
    use super::super::load::{Lease, Sent};
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    struct Run {
        observations: Observations,
        record: Record,
        history: BTreeMap<i64, Vec<Change>>,
        held: BTreeMap<String, Held>,
    }

    fn change(key: &str, value: Value, create: i64, version: i64) -> Change {
        Change { key: key.into(), value, create, version, lease: 0 }
    }

    /// Two puts of a register, a pair, and an expired lease.
    fn run() -> Run {
        let changes = [
            vec![change("register/0", Some(1), 2, 1)],
            vec![change("register/0", Some(2), 2, 2)],
            vec![change("pair/left", Some(3), 4, 1), change("pair/right", Some(3), 4, 1)],
            vec![change("lease/000000000000000a", Some(4), 5, 1)],
            vec![change("lease/000000000000000a", None, 0, 0)],
        ];
        let mut observations = Observations::default();
        let mut record = Record::new();
        for (revision, changes) in (2..).zip(changes) {
            let at = revision as u64 * SECOND;
            for change in changes.iter().filter(|change| change.value.is_some()) {
                let key = change.key.clone();
                let value = change.value;
                observations.sent.push(Sent { key, value, revision });
                observations.answers.push(Answer {
                    start: at,
                    end: at + 1,
                    revision,
                    wrote: change.key != "pair/right",
                });
            }
            record.insert(revision, (at + 2, changes));
        }
        for (start, to) in [(2, 1), (3, 2)] {
            observations.registers[0].push(Call {
                start: start * SECOND,
                end: start * SECOND + 1,
                action: Action::Put { to },
            });
        }
        observations.leases.insert(10, Lease { renewed: 4 * SECOND, revoked: None });
        let history = record.iter().map(|(revision, (_, changes))| (*revision, changes.clone())).collect();
        let hold = |value, create, modified, version| Held { value, create, modified, version, lease: 0 };
        let held = BTreeMap::from([
            ("register/0".to_owned(), hold(2, 2, 3, 2)),
            ("pair/left".to_owned(), hold(3, 4, 4, 1)),
            ("pair/right".to_owned(), hold(3, 4, 4, 1)),
        ]);
        Run { observations, record, history, held }
    }

    #[track_caller]
    fn complains(about: &str, spoil: impl FnOnce(&mut Run)) {
        let mut run = run();
        spoil(&mut run);
        let revision = *run.record.last_key_value().expect("a record").0;
        let Run { observations, record, history, held } = &run;
        let found = complaints(&Evidence { observations, record, history, held, revision });
        match about {
            "" => assert_eq!(found, Vec::<String>::new()),
            about => assert!(found.iter().any(|complaint| complaint.contains(about)), "{about:?} is not in {found:?}"),
        }
    }

    #[test]
    fn a_sound_run_is_accepted() {
        complains("", |_| {});
        // Without a response both outcomes are valid.
        complains("", |run| run.observations.sent[0].revision = 0);
        complains("", |run| run.observations.sent.push(Sent { key: "register/0".into(), value: Some(9), revision: 0 }));
        complains("", |run| run.history.retain(|revision, _| *revision >= 4));
        complains("", |run| run.observations.leases.get_mut(&10).expect("it").revoked = Some(5 * SECOND));
    }

    #[test]
    fn what_became_of_calls_without_an_answer_is_in_the_record() {
        let mut run = run();
        let open = |to| Call { start: 2 * SECOND, end: u64::MAX, action: Action::MaybeWrite { to } };
        let swap = Call { action: Action::MaybeSwap { from: Some(1), to: Some(8) }, ..open(None) };
        run.observations.registers[0] = vec![open(Some(2)), open(Some(7)), open(None), swap];
        settle(&mut run.observations, &run.record);
        // A response named revision 3 then. Values 7 and 8 were never written, and no key was deleted.
        let written = Call { start: 2 * SECOND, end: 3 * SECOND + 1, action: Action::Put { to: 2 } };
        assert_eq!(run.observations.registers[0], [written]);
        // Two of three deletions took effect: one after a response with revision 5, the other before a response with
        // revision 9.
        run.observations.registers[0] = vec![open(None); 3];
        run.observations.answers.push(Answer { start: 8 * SECOND, end: 8 * SECOND + 1, revision: 9, wrote: false });
        for revision in [7, 10] {
            run.record.insert(revision, (7 * SECOND, vec![change("register/0", None, 0, 0)]));
        }
        settle(&mut run.observations, &run.record);
        let deleted = |start, end| Call { start, end, action: Action::Delete { found: true } };
        let expected = [deleted(5 * SECOND, 8 * SECOND + 1), deleted(8 * SECOND, u64::MAX)];
        assert_eq!(run.observations.registers[0], expected);
    }

    #[test]
    fn planted_faults_are_found() {
        let register = |value, version| change("register/0", value, 2, version);
        complains("revisions are not 2 to", |run| drop(run.record.remove(&4)));
        complains("reads otherwise later", |run| run.history.get_mut(&3).expect("it")[0].value = Some(7));
        complains("reads otherwise later", |run| drop(run.history.remove(&6)));
        complains("was never watched", |run| drop(run.record.remove(&6)));
        complains("is not what was written", |run| _ = run.held.remove("pair/left"));
        complains("is not what was written", |run| run.held.get_mut("register/0").expect("it").modified = 2);
        complains("should be version", |run| run.record.get_mut(&3).expect("it").1 = vec![register(Some(2), 3)]);
        complains("which is not there", |run| run.record.get_mut(&2).expect("it").1 = vec![register(None, 0)]);
        complains("acknowledged and lost", |run| {
            run.observations.sent.push(Sent { key: "register/0".into(), value: Some(9), revision: 3 });
        });
        complains("2 times", |run| run.record.get_mut(&3).expect("it").1 = vec![register(Some(1), 2)]);
        complains("by nobody", |run| drop(run.observations.sent.remove(0)));
        complains("a part of a transaction", |run| drop(run.record.get_mut(&4).expect("it").1.pop()));
        complains("before its time", |run| run.record.get_mut(&6).expect("it").0 = 5 * SECOND);
        complains("outlived its lease", |run| {
            run.record.remove(&6);
            run.held.insert(
                "lease/000000000000000a".into(),
                Held { value: 4, create: 5, modified: 5, version: 1, lease: 0 },
            );
        });
        complains("had been told", |run| run.observations.answers[1].revision = 2);
        complains("cannot be explained", |run| {
            let read = Action::Read { seen: Some(1) };
            run.observations.registers[0].push(Call { start: 9 * SECOND, end: 9 * SECOND + 1, action: read });
        });
    }
}
