//! The store behind the API server: members, size, and a browser of keys with their history.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use kelson_wire::store::{Change, ListOptions, Object, Store, StoreError};
use maud::{Html, html};
use serde_json::Value;

use super::object::rollout::comparison;
use super::parts::landmark_grid;
use crate::format::number;
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::store_access::{StoreAccess, StoreFacts};

/// Entries of one level of the key browser.
const MAX_ENTRIES: usize = 200;
/// Changes of a key that are shown, and how long the store may take for them.
const MAX_CHANGES: usize = 100;
const HISTORY_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes of a value that is not JSON.
const MAX_BINARY: usize = 4096;

/// One line of the browser: a key, or all keys up to the next `/`.
struct Entry {
    path: String,
    /// Number of keys, for a folder.
    keys: Option<i64>,
    bytes: usize,
    revision: i64,
}

/// One value that a key had.
struct Version {
    revision: i64,
    /// `None` where the key was deleted.
    value: Option<Value>,
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure::Invalid(format!("Unexpected response from the store: {error}"))
    }
}

/// Answers `/store?prefix=/registry/pods/` and `/store?key=/registry/pods/default/web`.
pub async fn page(request: &Request) -> Result<Reply, Failure> {
    let missing = || Failure::NotFound("Only the administrator who started the cluster sees its store.".into());
    let access = request.account.store.as_ref().ok_or_else(missing)?;
    let key = request.query.get("key");
    if !key.is_empty() {
        if key.contains("/secrets/") && request.query.get("reveal") != "1" {
            let url = request.query.with("reveal", "1").to_url("/store");
            let body =
                html! { h1 { "Key" } p.sub { (key) } p { "The value is a Secret." } a.button href=(url) { "Reveal" } };
            return Ok(Reply::Page(Page { title: key.into(), body, live: Vec::new() }));
        }
        return key_page(access, key).await;
    }
    let prefix = request.query.get_or("prefix", "/");
    let (entries, is_cut) = entries(&*access.store, prefix).await?;
    let (_, revision) = access.store.count(Bytes::copy_from_slice(prefix.as_bytes())).await?;
    let rows = html! { @for entry in &entries {
        @let name = entry.path.strip_prefix(prefix).unwrap_or(&entry.path);
        tr data-key=(entry.path) {
            td { a href=(entry.url()) { (name) } }
            td.n { @if let Some(keys) = entry.keys { (number(keys.max(0) as usize)) } }
            td.n { @if entry.keys.is_none() { (number(entry.bytes)) } }
            td.n { @if entry.keys.is_none() { (entry.revision) } }
        }
    } };
    let body = html! {
        h1 { "Store" }
        p.sub { "Revision " (number(revision.max(0) as usize)) }
        (facts(&(access.facts)()))
        h2 { "Keys" }
        form.tools action="/store" {
            (crumbs(prefix)) span.grow {}
            input #filter type="search" name="prefix" value=(prefix) aria-label="Key prefix" autocomplete="off" spellcheck="false";
            button type="submit" { "Show" }
        }
        (landmark_grid("Keys", &[("Key", ""), ("Keys", "n"), ("Bytes", "n"), ("Revision", "n")], &rows))
        @if entries.is_empty() { p.empty { "No keys have this prefix." } }
        @if is_cut { p.muted { "Not all keys are shown. Enter a prefix to see more." } }
    };
    Ok(Reply::Page(Page { title: "Store".into(), body, live: Vec::new() }))
}

impl Entry {
    fn of(object: &Object) -> Entry {
        let path = String::from_utf8_lossy(&object.key).into_owned();
        Entry { path, keys: None, bytes: object.value.len(), revision: object.mod_revision }
    }

    fn url(&self) -> String {
        Query::default().with(if self.keys.is_some() { "prefix" } else { "key" }, &self.path).to_url("/store")
    }
}

/// Each part of a key's path as a link to what is below it.
fn crumbs(path: &str) -> Html {
    let ends = path.match_indices('/').map(|(at, _)| at + 1);
    html! {
        span { @let starts = std::iter::once(0).chain(ends.clone());
            @for (start, end) in starts.zip(ends) {
                a href=(Query::default().with("prefix", &path[..end]).to_url("/store")) { (path[start..end]) }
            }
        }
    }
}

fn facts(facts: &StoreFacts) -> Html {
    let size = |bytes: u64| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20));
    let (count, behind) =
        facts.watches.iter().fold((0, 0), |(count, behind), watch| (count + watch.count, behind + watch.behind));
    let members = html! { @for member in &facts.members {
        tr { td { (member.name) } td { (format!("{:x}", member.id)) } td { (member.role) } td { (member.client_urls.join(", ")) } }
    } };
    let watches = html! { @for watch in &facts.watches {
        tr data-key=(watch.start) { td { (watch.start) } td.n { (number(watch.count)) } td.n { (number(watch.behind)) } }
    } };
    html! {
        dl.facts {
            div { dt { "Size" } dd { (size(facts.size)) } }
            div { dt { "In use" } dd { (size(facts.size_in_use)) } }
            div { dt { "Leases" } dd { (number(facts.leases)) } }
            div { dt { "Watches" } dd { (number(count)) } }
            div { dt { "Slow watches" } dd { @if behind > 0 { span.s.wrn { "! " (number(behind)) } } @else { "0" } } }
        }
        h2 { "Members" }
        (landmark_grid("Members", &[("Member", ""), ("Id", ""), ("Role", ""), ("Client URLs", "")], &members))
        details.more {
            summary { "Watches by key range" }
            (landmark_grid("Watches by key range", &[("Keys from", ""), ("Watches", "n"), ("Lagging", "n")], &watches))
        }
    }
}

/// The keys and folders directly below a prefix. Each folder costs one read and one count, whatever its size.
async fn entries(store: &dyn Store, prefix: &str) -> Result<(Vec<Entry>, bool), StoreError> {
    let bytes = Bytes::copy_from_slice(prefix.as_bytes());
    let mut entries = Vec::new();
    let mut start = bytes.clone();
    while entries.len() < MAX_ENTRIES {
        let options = ListOptions { limit: 1, start_key: Some(start), ..ListOptions::default() };
        let listed = store.list(bytes.clone(), options).await?;
        let Some(object) = listed.objects.into_iter().next() else { return Ok((entries, false)) };
        let rest = &object.key[bytes.len()..];
        let Some(end) = rest.iter().position(|byte| *byte == b'/').map(|end| bytes.len() + end + 1) else {
            start = [&object.key[..], b"\0"].concat().into();
            entries.push(Entry::of(&object));
            continue;
        };
        let folder = object.key.slice(..end);
        let (keys, _) = store.count(folder.clone()).await?;
        // The first key after the folder: `0` follows `/`.
        start = [&folder[..end - 1], b"0"].concat().into();
        let path = String::from_utf8_lossy(&folder).into_owned();
        entries.push(Entry { path, keys: Some(keys), bytes: 0, revision: 0 });
    }
    Ok((entries, true))
}

async fn key_page(access: &StoreAccess, key: &str) -> Result<Reply, Failure> {
    let bytes = Bytes::copy_from_slice(key.as_bytes());
    let found = access.store.get(bytes.clone()).await?.object;
    let history = history(&*access.store, bytes).await?;
    let body = html! {
        h1 { "Key" }
        p.sub { (crumbs(key)) (key.rsplit('/').next().unwrap_or_default()) }
        @match &found {
            Some(object) => {
                dl.facts {
                    div { dt { "Revision" } dd { (object.mod_revision) } }
                    div { dt { "Created at revision" } dd { (object.create_revision) } }
                    div { dt { "Bytes" } dd { (number(object.value.len())) } }
                    @if object.lease != 0 { div { dt { "Lease" } dd { (format!("{:x}", object.lease)) } } }
                }
                pre tabindex="0" { (crate::manifest::print(&value(&object.value))) }
            }
            None => { p.empty { "The key does not exist now." } }
        }
        h2 { "History" }
        p.muted { "Since the last compaction, newest first." }
        @for (at, version) in history.iter().enumerate() {
            details open[at == 0] {
                summary { "Revision " (version.revision) @if version.value.is_none() { ": deleted" } }
                @match (&version.value, history.get(at + 1).and_then(|before| before.value.as_ref())) {
                    (Some(now), Some(before)) => { (comparison(before, now)) }
                    (Some(now), None) => { (comparison(&Value::Null, now)) }
                    (None, _) => {}
                }
            }
        }
    };
    Ok(Reply::Page(Page { title: key.into(), body, live: Vec::new() }))
}

/// A stored value: JSON as such, other bytes as text with escapes.
fn value(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes)
        .unwrap_or_else(|_| bytes[..bytes.len().min(MAX_BINARY)].escape_ascii().to_string().into())
}

/// The versions of a key that the store still has, newest first.
async fn history(store: &dyn Store, key: Bytes) -> Result<Vec<Version>, StoreError> {
    let mut start = 1;
    loop {
        match versions(store, &key, start).await {
            Err(StoreError::Compacted { compacted }) if compacted >= start => start = compacted + 1,
            result => return result,
        }
    }
}

async fn versions(store: &dyn Store, key: &Bytes, start: i64) -> Result<Vec<Version>, StoreError> {
    let mut changes = store.watch(key.clone(), start).await?;
    // Says when the past is over.
    store.request_progress().await?;
    let mut found: Vec<Version> = Vec::new();
    let read = async {
        while let Some(batch) = changes.next().await {
            for change in batch? {
                let (version, previous) = match change {
                    Change::Progress { .. } => return Ok::<_, StoreError>(()),
                    Change::Put { object, previous } if object.key == key => {
                        (Version { revision: object.mod_revision, value: Some(value(&object.value)) }, previous)
                    }
                    Change::Delete { key: deleted, revision, previous } if deleted == key => {
                        (Version { revision, value: None }, previous)
                    }
                    // A longer key.
                    _ => continue,
                };
                if let (true, Some(before)) = (found.is_empty(), previous) {
                    found.push(Version { revision: before.mod_revision, value: Some(value(&before.value)) });
                }
                found.push(version);
            }
        }
        Ok(())
    };
    if let Ok(result) = tokio::time::timeout(HISTORY_TIMEOUT, read).await {
        result?;
    }
    found.reverse();
    found.truncate(MAX_CHANGES);
    Ok(found)
}

#[cfg(test)]
mod tests {
    use kelson_wire::model::ModelStore;

    use super::*;

    async fn filled() -> ModelStore {
        let store = ModelStore::new();
        for key in ["/a/x/1", "/a/x/2", "/a/y", "/a/y0", "/a/z/1", "/b"] {
            store.put(Bytes::from_static(key.as_bytes()), Bytes::from_static(b"{}"), 0, 0).await.unwrap();
        }
        store
    }

    #[tokio::test]
    async fn folders_are_counted_and_keys_are_listed() {
        let store = filled().await;
        let (entries, is_cut) = entries(&store, "/a/").await.unwrap();
        let found: Vec<_> = entries.iter().map(|entry| (entry.path.as_str(), entry.keys)).collect();
        assert_eq!(found, [("/a/x/", Some(2)), ("/a/y", None), ("/a/y0", None), ("/a/z/", Some(1))]);
        assert!(!is_cut);
    }

    #[tokio::test]
    async fn the_history_begins_after_the_compaction() {
        let store = filled().await;
        let key = Bytes::from_static(b"/a/y");
        let write = async |text: &'static str| {
            let at = store.get(key.clone()).await.unwrap().object.map_or(0, |object| object.mod_revision);
            store.put(key.clone(), Bytes::from_static(text.as_bytes()), at, 0).await.unwrap();
            store.revision()
        };
        let first = write("1").await;
        let second = write("2").await;
        let revisions = async || -> Vec<i64> {
            history(&store, key.clone()).await.unwrap().iter().map(|version| version.revision).collect()
        };
        assert_eq!(revisions().await, [second, first, 4], "and nothing of /a/y0");
        store.compact(first).await.unwrap();
        assert_eq!(revisions().await, [second, first], "the value before the oldest change is known");
    }
}
