//! An earlier state of a collection: the present objects, with the later events undone.

use std::sync::Arc;

use super::{Entry, Event};

/// The key of an object that has changed, and its earlier state; `None` if it did not exist.
pub(super) type Replaced<'a> = (&'a [u8], Option<&'a Arc<Entry>>);

/// The states before some events, in the order of their keys.
pub(super) fn replaced<'a>(events: impl Iterator<Item = &'a Arc<Event>>) -> Vec<Replaced<'a>> {
    let mut replaced: Vec<_> = events.map(|event| (&event.entry.key[..], event.previous.as_ref())).collect();
    // The sort is stable, so the first event of each object stays.
    replaced.sort_by_key(|(key, _)| *key);
    replaced.dedup_by_key(|(key, _)| *key);
    replaced
}

/// The `present` objects, which are in the order of their keys, as they were before.
pub(super) fn restored<'a>(
    present: impl Iterator<Item = &'a Arc<Entry>>,
    replaced: Vec<Replaced<'a>>,
) -> impl Iterator<Item = &'a Arc<Entry>> {
    let mut present = present.peekable();
    let mut replaced = replaced.into_iter().peekable();
    std::iter::from_fn(move || {
        while let Some((key, earlier)) =
            replaced.next_if(|(key, _)| present.peek().is_none_or(|next| **key <= *next.key))
        {
            present.next_if(|next| next.key == key);
            if earlier.is_some() {
                return earlier;
            }
        }
        present.next()
    })
}
