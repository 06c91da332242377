//! Streamed ranges.

use super::*;
use crate::backend::{Batch, Space};
use crate::{Head, Listing, Revision};

fn listing(store: &Store, request: &RangeRequest) -> Option<Listing> {
    store.engine.reader().listing(request, 0, &size).unwrap()
}

/// Size of a key and its value in bytes.
fn size(head: &Head, value: usize) -> usize {
    head.key.len() + value
}

/// Up to `most` keys as `key=value`.
fn read(listing: &Listing, most: usize) -> Result<Vec<String>, Error> {
    let mut pairs = Vec::new();
    listing.read(&mut |head, value| {
        pairs.push(format!("{}={}", String::from_utf8_lossy(head.key), String::from_utf8_lossy(value)));
        pairs.len() < most
    })?;
    Ok(pairs)
}

fn key(number: usize) -> String {
    format!("key/{number:04}")
}

#[test]
fn keys_are_in_order_regardless_of_their_revisions() {
    // Keys written in order, in another order, in large transactions with few keys of the range, and a mixture.
    let orders: [&dyn Fn(usize) -> usize; 2] = [&|number| number, &|number| number * 7 % 1000];
    for (order, others) in orders.into_iter().flat_map(|order| [(order, 0), (order, 20)]) {
        let mut store = Store::with(EngineOptions { cache_bytes: 0, ..EngineOptions::default() });
        for number in (0..1000).map(order) {
            let mut ops = vec![Op::Put(put(&key(number), &"x".repeat(number)))];
            ops.extend((0..others).map(|other| Op::Put(put(&format!("other/{number}/{other}"), "y"))));
            store.apply(Command::Txn(txn(vec![], ops, vec![])));
        }
        let request = RangeRequest { limit: 990, ..request(span("key/", "key0")) };
        let listing = listing(&store, &request).unwrap();
        assert_eq!((listing.count, listing.more, listing.revision), (1000, true, 1001));
        let expected: Vec<String> = (0..990).map(|number| format!("{}={}", key(number), "x".repeat(number))).collect();
        assert_eq!(read(&listing, usize::MAX).unwrap(), expected);
        assert_eq!(listing.size, expected.iter().map(|pair| pair.len() - 1).sum::<usize>());
        for most in [1, 63, 700] {
            assert_eq!(read(&listing, most).unwrap(), expected[..most]);
        }
    }
}

#[test]
fn small_and_complex_requests_are_not_streamed() {
    let mut store = Store::new();
    let last = (0..10).map(|number| store.put(&key(number), "old")).last().unwrap();
    let least = |least| store.engine.reader().listing(&request(all()), least, &size).unwrap().is_some();
    assert_eq!((least(110), least(111)), (true, false));
    let ahead = RangeRequest { revision: last + 1, ..request(all()) };
    assert!(matches!(store.engine.reader().listing(&ahead, 0, &size), Err(Error::FutureRevision)));
}

#[test]
fn a_limited_number_of_overwritten_keys_is_accepted() {
    let mut store = Store::new();
    let last = (0..3000).map(|number| store.put(&key(number), "old")).last().unwrap();
    let older = |store: &Store| listing(store, &RangeRequest { revision: last, ..request(all()) });
    let expected: Vec<String> = (0..3000).map(|number| format!("{}=old", key(number))).collect();
    for number in 0..3000 {
        match number % 3 {
            0 => store.delete(&key(number)),
            _ => store.put(&key(number), "longer than before"),
        };
        store.put(&format!("{}/", key(number)), "another key");
        if number == 2047 {
            let listing = older(&store).expect("so many may be");
            assert_eq!((listing.count, listing.more, listing.revision), (3000, false, last + 2 * 2048));
            assert_eq!(listing.size, expected.iter().map(|pair| pair.len() - 1).sum::<usize>());
            assert_eq!(read(&listing, usize::MAX).unwrap(), expected);
        }
    }
    assert!(older(&store).is_none());
}

#[test]
fn an_older_revision_is_not_compacted_while_it_is_read() {
    let mut store = Store::with(EngineOptions { cache_bytes: 0, ..EngineOptions::default() });
    let last = (0..10).map(|number| store.put(&key(number), "old")).last().unwrap();
    let revision = (0..10).map(|number| store.put(&key(number), "new")).last().unwrap();
    let old = listing(&store, &RangeRequest { revision: last, ..request(all()) }).unwrap();
    store.apply(Command::Compact { revision });
    (0..10).for_each(|_| assert!(store.engine.compaction_step().unwrap(), "it is done"));
    assert_eq!(
        read(&old, usize::MAX).unwrap(),
        (0..10).map(|number| format!("{}=old", key(number))).collect::<Vec<_>>()
    );
    drop(old);
    while store.engine.compaction_step().unwrap() {}
    assert_eq!(store.engine.reader().history_count(), 0);
}

#[test]
fn a_compaction_waits_only_for_earlier_listings() {
    let mut store = Store::with(EngineOptions { cache_bytes: 0, ..EngineOptions::default() });
    let write = |store: &mut Store, value: &str| (0..100).map(|number| store.put(&key(number), value)).last().unwrap();
    write(&mut store, "old");
    let old = listing(&store, &request(all())).unwrap();
    let revision = write(&mut store, "new");
    let all_are = |listing: &Listing, value: &str| {
        let expected: Vec<String> = (0..100).map(|number| format!("{}={value}", key(number))).collect();
        assert_eq!(read(listing, usize::MAX).unwrap(), expected);
    };
    store.apply(Command::Compact { revision });
    // Compaction waits for the listing, both in idle steps and during writes.
    (0..10).for_each(|_| assert!(store.engine.compaction_step().unwrap(), "it is done"));
    (0..10).for_each(|_| _ = store.put("other", "x"));
    all_are(&old, "old");
    let neighbour = listing(&store, &request(span("key/", "key0"))).unwrap();
    drop(old);
    while store.engine.compaction_step().unwrap() {}
    assert_eq!(store.engine.reader().history_count(), 9, "those of the other key are not compacted");
    all_are(&neighbour, "new");
}

#[test]
fn the_error_names_a_missing_record() {
    for (keys, lost) in [(100, 40), (100, 99), (10, 4)] {
        let mut store = Store::with(EngineOptions { cache_bytes: 0, ..EngineOptions::default() });
        (0..keys).for_each(|number| _ = store.put(&key(number), "x"));
        let at = Revision { main: lost as i64 + 2, sub: 0 };
        let mut batch = Batch::default();
        batch.delete(Space::Revisions, &at.to_bytes());
        store.engine.shared.backend.write(batch).unwrap();
        let listing = listing(&store, &request(all())).unwrap();
        let Err(Error::Storage(text)) = read(&listing, usize::MAX) else { panic!("it is lost") };
        assert!(text.contains(&format!("revision {}", at.main)), "{text}");
        assert_eq!(read(&listing, lost).unwrap().len(), lost);
    }
}

#[test]
fn listings_are_complete_during_compactions() {
    let mut store = Store::with(EngineOptions { cache_bytes: 0, ..EngineOptions::default() });
    let stop = std::sync::atomic::AtomicBool::new(false);
    (0..100).for_each(|number| _ = store.put(&key(number), "0"));
    std::thread::scope(|scope| {
        let reader = store.engine.reader();
        let stop = &stop;
        let reads = scope.spawn(move || {
            let mut reads = 0;
            while !stop.load(Ordering::Relaxed) || reads == 0 {
                let listing = reader.listing(&request(all()), 0, &size).unwrap().unwrap();
                let mut keys = 0;
                let mut newest = 0;
                listing
                    .read(&mut |head, _| {
                        (keys, newest) = (keys + 1, newest.max(head.mod_revision));
                        true
                    })
                    .unwrap();
                assert_eq!((keys, newest), (100, listing.revision));
                reads += 1;
            }
            reads
        });
        let mut round = 0;
        while round < 3998 || store.engine.compaction_pending() {
            if round < 3998 {
                let revision = store.put(&key(round % 100), "x");
                if round % 7 == 0 {
                    store.apply(Command::Compact { revision });
                }
            } else {
                stop.store(true, Ordering::Relaxed);
                store.engine.compaction_step().unwrap();
            }
            round += 1;
        }
        assert!(reads.join().unwrap() > 0);
    });
    assert_eq!(store.engine.reader().history_count(), 0);
}
