//! Counts repeated Events, combines similar ones, and limits those of each object, by the rules of client-go.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use super::entry::{Entry, EventHash};

/// Latest entries that each table remembers. It holds up to twice as many.
const CAPACITY: usize = 4_096;
/// Different messages with one reason from which the Events of an object are combined.
const MAX_MESSAGES: usize = 10;
/// Time without that reason after which its messages are forgotten.
const MESSAGES_LIFE: Duration = Duration::from_secs(600);
/// Events of one type that an object gets at once, and the time after which it gets one more.
const OBJECT_BURST: u32 = 25;
const OBJECT_INTERVAL: Duration = Duration::from_secs(300);
const COMBINED: &str = "(combined from similar events): ";

/// A table that forgets the entries which have not been used for longest.
struct Recent<T> {
    young: HashMap<EventHash, T>,
    old: HashMap<EventHash, T>,
}

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Recent { young: HashMap::new(), old: HashMap::new() }
    }
}

impl<T> Recent<T> {
    fn get_or_insert(&mut self, key: EventHash, new: T) -> &mut T {
        let known = self.old.remove(&key);
        if self.young.len() >= CAPACITY && !self.young.contains_key(&key) {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.entry(key).or_insert(known.unwrap_or(new))
    }
}

/// The occurrences of one Event.
struct Series {
    count: u32,
    first_at: SystemTime,
    real_time: SystemTime,
}

/// The latest messages for one object and reason, fewer than [`MAX_MESSAGES`].
struct Messages {
    hashes: Vec<EventHash>,
    last_at: SystemTime,
}

#[derive(Default)]
pub(super) struct Correlator {
    series: Recent<Series>,
    messages: Recent<Messages>,
    /// By object and type: the time at which it has its whole burst again.
    refilled_at: Recent<SystemTime>,
}

impl Correlator {
    /// Makes an entry the next occurrence of an equal Event, if there is one.
    pub fn count(&mut self, entry: &mut Entry) {
        let key = if entry.is_combined { entry.reason_hash() } else { entry.event_hash() };
        let first = Series { count: 0, first_at: entry.at, real_time: entry.real_time };
        let series = self.series.get_or_insert(key, first);
        series.count = series.count.saturating_add(1);
        entry.count = series.count;
        entry.first_at = series.first_at;
        entry.real_time = series.real_time;
    }

    /// Makes an entry a part of one combined Event if its object has had many messages with its reason.
    pub fn combine(&mut self, entry: &mut Entry) {
        let none = Messages { hashes: Vec::new(), last_at: entry.at };
        let messages = self.messages.get_or_insert(entry.reason_hash(), none);
        if entry.at.duration_since(messages.last_at).is_ok_and(|pause| pause > MESSAGES_LIFE) {
            messages.hashes.clear();
        }
        messages.last_at = entry.at;
        let hash = entry.event_hash();
        if messages.hashes.contains(&hash) {
            return;
        }
        messages.hashes.push(hash);
        if messages.hashes.len() >= MAX_MESSAGES {
            messages.hashes.remove(0);
            entry.is_combined = true;
            entry.message.insert_str(0, COMBINED);
        }
    }

    /// Whether the object of an entry may get one more Event of its type.
    pub fn admit(&mut self, entry: &Entry) -> bool {
        let refilled_at = self.refilled_at.get_or_insert(entry.object_hash(), entry.at);
        let later = entry.at.max(*refilled_at) + OBJECT_INTERVAL;
        let is_admitted = later <= entry.at + OBJECT_INTERVAL * OBJECT_BURST;
        if is_admitted {
            *refilled_at = later;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::ObjectReference;

    /// The count and the message of an Event at a second, if it is admitted.
    fn record(all: &mut Correlator, object: &str, kind: &'static str, message: &str, at: u64) -> Option<(u32, String)> {
        let regarding = ObjectReference { name: object.into(), ..Default::default() };
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(at);
        let mut entry = Entry::new(regarding, kind, "Reason", message.into(), at);
        all.combine(&mut entry);
        all.count(&mut entry);
        all.admit(&entry).then_some((entry.count, entry.message))
    }

    #[test]
    fn each_object_and_type_has_its_own_limit_and_dropped_events_are_counted() {
        let all = &mut Correlator::default();
        assert_eq!((0..100).filter_map(|_| record(all, "a", "Normal", "m", 0)).count(), 25);
        assert!(record(all, "a", "Warning", "m", 0).is_some() && record(all, "b", "Normal", "m", 0).is_some());
        assert_eq!(record(all, "a", "Normal", "m", 299), None);
        assert_eq!(record(all, "a", "Normal", "m", 300), Some((102, "m".into())));
        assert_eq!(record(all, "a", "Normal", "m", 300), None);
    }

    #[test]
    fn messages_are_combined_from_the_tenth_until_a_pause() {
        let all = &mut Correlator::default();
        for number in 1..10 {
            assert_eq!(record(all, "a", "Normal", &number.to_string(), 0), Some((1, number.to_string())));
        }
        assert_eq!(record(all, "a", "Normal", "10", 0), Some((1, format!("{COMBINED}10"))));
        assert_eq!(record(all, "a", "Normal", "11", 600), Some((2, format!("{COMBINED}11"))));
        assert_eq!(record(all, "a", "Normal", "12", 1201), Some((1, "12".into())));
    }

    #[test]
    fn memory_is_bounded_and_keeps_the_objects_in_use() {
        let all = &mut Correlator::default();
        let mut admitted = 0;
        for number in 0..3 * CAPACITY {
            assert!(record(all, &number.to_string(), "Normal", "m", 0).is_some());
            admitted += u32::from(record(all, "busy", "Normal", "m", 0).is_some());
        }
        assert_eq!(admitted, OBJECT_BURST);
        assert!(all.series.young.len() + all.series.old.len() <= 2 * CAPACITY);
    }
}
