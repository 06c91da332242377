//! Keeps one cache in step with the store.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use kelson_wire::panics;
use kelson_wire::store::{ListOptions, Object, Store, StoreError};

use super::ring::MAX_EVENTS;
use super::{Cache, EventKind};
use crate::server::recovery;

/// Objects per page of a list, and the intended size of a page in bytes. A store keeps objects in the order of their
/// writes, so each small page would read blocks from all over it for one object each.
const MIN_PAGE: usize = 1_000;
const MAX_PAGE: usize = 32_000;
const PAGE_BYTES: usize = 32 << 20;
/// Batches of changes taken in one go when many are ready.
const BATCHES: usize = 64;
/// Pause after the first failure; doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// Lists, then watches, for ever. A broken watch resumes where it ended; lost history and a panic make it list again.
pub async fn run(cache: Arc<Cache>, store: Arc<dyn Store>) {
    panics::supervise(recovery::COMPONENT, || reflect(&cache, &*store)).await;
}

async fn reflect(cache: &Cache, store: &dyn Store) {
    let mut backoff = MIN_BACKOFF;
    let mut listed = false;
    let mut page_bytes = PAGE_BYTES;
    loop {
        let outcome = if listed {
            follow(cache, store, &mut backoff).await
        } else {
            let filled = fill(cache, store, page_bytes).await;
            // A large page may be too much for the store, or for the way from it.
            page_bytes = if filled.is_ok() { PAGE_BYTES } else { 0 };
            filled.map(|()| listed = true)
        };
        if let Err(error) = outcome {
            tracing::warn!(resource = cache.resource.plural, %error, "watch cache lost the store, retrying");
            // A watch cannot go on after these errors.
            listed &= !matches!(error, StoreError::Compacted { .. } | StoreError::Future);
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }
}

/// Each page is read while the one before is decoded. `page_bytes`: intended size of those after the first.
async fn fill(cache: &Cache, store: &dyn Store, page_bytes: usize) -> Result<(), StoreError> {
    let first = ListOptions { limit: MIN_PAGE, ..ListOptions::default() };
    let mut page = store.list(cache.prefix.clone(), first).await?;
    let revision = page.revision;
    let mut entries = Vec::new();
    let mut undecodable = BTreeSet::new();
    loop {
        let next = page.objects.last().filter(|_| page.more).map(|last| ListOptions {
            limit: next_limit(&page.objects, page_bytes),
            revision,
            start_key: Some([&last.key[..], b"\0"].concat().into()),
        });
        let read = async { Some(store.list(cache.prefix.clone(), next?).await) };
        let decode = async {
            for (number, object) in page.objects.into_iter().enumerate() {
                match cache.decode(&object, EventKind::Added) {
                    // A large collection is compressed from the start.
                    Some(entry) if entries.len() >= MAX_EVENTS => {
                        let packed = entry.packed(&mut cache.dictionaries.lock());
                        entries.push(Arc::new(packed.unwrap_or(entry)));
                    }
                    Some(entry) => entries.push(Arc::new(entry)),
                    None => drop(undecodable.insert(Bytes::copy_from_slice(&object.key))),
                }
                if (number + 1) % MIN_PAGE == 0 {
                    tokio::task::yield_now().await;
                }
            }
        };
        match futures_util::future::join(read, decode).await.0 {
            Some(next) => page = next?,
            None => break,
        }
    }
    cache.reset(revision, entries, undecodable);
    Ok(())
}

/// Number of objects like these that make a page of `page_bytes`.
fn next_limit(objects: &[Object], page_bytes: usize) -> usize {
    let bytes: usize = objects.iter().map(|object| object.key.len() + object.value.len()).sum();
    (page_bytes / (bytes / objects.len().max(1)).max(1)).clamp(MIN_PAGE, MAX_PAGE)
}

async fn follow(cache: &Cache, store: &dyn Store, backoff: &mut Duration) -> Result<(), StoreError> {
    let changes = store.watch_values(cache.prefix.clone(), cache.revision() + 1).await?;
    let mut changes = changes.ready_chunks(BATCHES);
    while let Some(ready) = changes.next().await {
        *backoff = MIN_BACKOFF;
        let mut batch = Vec::new();
        let mut failed = None;
        for item in ready {
            match item {
                Ok(more) if batch.is_empty() => batch = more,
                Ok(more) => batch.extend(more),
                Err(error) => {
                    // Changes after a failure could follow a gap.
                    failed = Some(error);
                    break;
                }
            }
        }
        cache.apply(batch);
        if let Some(error) = failed {
            return Err(error);
        }
    }
    Err(StoreError::Unavailable("the store closed the watch".into()))
}

#[cfg(test)]
mod tests {
    use kelson_wire::model::ModelStore;

    use super::*;
    use crate::cluster::key_prefix::Prefix;
    use crate::registry::find;

    #[tokio::test]
    async fn small_and_large_pages_give_all_objects() {
        let store = ModelStore::new();
        for number in 0..=2 * MIN_PAGE {
            let key = format!("/registry/configmaps/a/{number}");
            store.put(key.into(), r#"{"metadata":{}}"#.into(), 0, 0).await.unwrap();
        }
        for page_bytes in [0, PAGE_BYTES] {
            let cache = Cache::new(find("", "configmaps"), Prefix::default());
            fill(&cache, &store, page_bytes).await.unwrap();
            assert_eq!(cache.len(), 2 * MIN_PAGE + 1);
        }
    }

    #[test]
    fn pages_of_large_objects_have_fewer_of_them() {
        let limit = |length: usize| {
            let value = vec![0; length].into();
            next_limit(
                &[Object { key: Bytes::new(), value, mod_revision: 1, create_revision: 1, lease: 0 }],
                PAGE_BYTES,
            )
        };
        assert_eq!([0, 4 << 10, 1 << 20].map(limit), [MAX_PAGE, 8 << 10, MIN_PAGE]);
    }
}
