//! Keeps a local copy of a collection: streaming list, then watch, resumed and re-listed as the API requires.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use kelson_objects::meta::Status;
use serde_json::value::RawValue;

use super::cache::{AnyCache, AnyDelta, Cache, Decode, Delta, Keyed, Listed};
use super::client::{ApiError, Client, Gvr, ListParams};
use super::transport::Body;
use super::tree_channel::TreeChannel;
use super::undecodable::{Decoder, Stub};
use crate::clock::activity::{self, Busy};

/// Pause after the first failure; doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// A watch that ends sooner than this without an event counts as a failure, as in client-go.
const SHORT_WATCH: Duration = Duration::from_secs(1);
/// Longest single event, in bytes: the limit of client-go, and more than the largest object of the store with every
/// byte escaped.
const MAX_EVENT: usize = 16 << 20;
/// Objects per page where the server does not stream lists.
const PAGE: usize = 500;

/// Receives each batch of changes.
type Changed<'a> = dyn FnMut(Vec<AnyDelta>) + Send + 'a;

/// What to reflect.
pub struct Reflector {
    pub client: Client,
    pub gvr: Gvr,
    /// Empty for all namespaces.
    pub namespace: String,
    /// Selectors only; the rest is the reflector's own.
    pub params: ListParams,
}

/// One event of a watch, its object not yet decoded.
struct Event<'a> {
    kind: &'a str,
    object: &'a str,
}

impl<'a> Event<'a> {
    /// Takes an event apart. The objects of the usual form are not looked at, as decoding them does that.
    fn parse(line: &'a [u8]) -> Result<Event<'a>, serde_json::Error> {
        #[derive(serde::Deserialize)]
        struct Parsed<'a> {
            #[serde(rename = "type")]
            kind: &'a str,
            #[serde(borrow)]
            object: &'a RawValue,
        }
        if let Some(event) = std::str::from_utf8(line).ok().and_then(Event::usual) {
            return Ok(event);
        }
        let Parsed { kind, object } = serde_json::from_slice(line)?;
        Ok(Event { kind, object: object.get() })
    }

    /// An event whose members are those that API servers send, without white space: what is left is the object.
    fn usual(line: &'a str) -> Option<Event<'a>> {
        let (kind, rest) = line.strip_prefix("{\"type\":\"")?.split_once('"')?;
        let object = rest.strip_prefix(",\"object\":")?.strip_suffix('}')?;
        (object.starts_with('{') && object.ends_with('}')).then_some(Event { kind, object })
    }
}

/// How one watch ended.
enum End {
    /// The connection closed: go on from the last resource version.
    Resume,
    /// The last resource version is of no use any more: list again.
    Relist,
    /// The server refused the streaming list within the stream: read pages.
    NoStreamingList,
}

impl Reflector {
    /// A reflector of a whole collection.
    pub fn all(client: Client, gvr: Gvr) -> Reflector {
        Reflector { client, gvr, namespace: String::new(), params: ListParams::default() }
    }

    /// Keeps `cache` true until dropped. `changed` sees each batch of changes after it is in the cache, in order.
    ///
    /// An object that `T` does not accept is left out, logged once and counted: it must not stop the others.
    pub async fn run<T: Keyed>(self, cache: Arc<Cache<T>>, mut changed: impl FnMut(Vec<Delta<T>>) + Send) {
        let mut typed = |deltas: Vec<AnyDelta>| {
            let mut typed = Vec::with_capacity(deltas.len());
            for delta in deltas {
                typed.push(delta.downcast());
            }
            changed(typed);
        };
        self.run_any(&cache.objects, Decode::of::<T>(), &mut typed).await;
    }

    /// Like [`Reflector::run`], for any view. Boxed, so that only this crate compiles it.
    #[inline(never)]
    pub(super) fn run_any<'a>(
        self,
        cache: &'a AnyCache,
        decode: Decode,
        changed: &'a mut Changed<'a>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(self.reflect(cache, decode, changed))
    }

    async fn reflect(self, cache: &AnyCache, decode: Decode, changed: &mut Changed<'_>) {
        let mut decoder = Decoder::new(decode, self.client.name(), self.gvr.resource);
        let mut resource_version = String::new();
        let mut streams_lists = true;
        let mut backoff = MIN_BACKOFF;
        loop {
            let listing = resource_version.is_empty();
            let began = tokio::time::Instant::now();
            let before = resource_version.clone();
            let outcome = if listing && !streams_lists {
                self.page(cache, &mut decoder, changed).await.map(|listed| {
                    resource_version = listed;
                    End::Resume
                })
            } else {
                self.stream(cache, &mut decoder, changed, &mut resource_version).await
            };
            let has_stalled = resource_version == before && began.elapsed() < SHORT_WATCH;
            match outcome {
                Ok(End::Resume) if !has_stalled => backoff = MIN_BACKOFF,
                Ok(End::NoStreamingList) => streams_lists = false,
                Ok(end) => {
                    if matches!(end, End::Relist) {
                        resource_version.clear();
                    }
                    if has_stalled {
                        let _busy = (backoff < MAX_BACKOFF).then(|| self.busy());
                        tokio::time::sleep(backoff).await;
                        backoff = (backoff * 2).min(MAX_BACKOFF);
                    }
                }
                Err(error) => {
                    match &error {
                        error if error.is_expired() => resource_version.clear(),
                        // A server that knows no streaming list says so with a 4xx: read pages instead.
                        ApiError::Status { code: 400 | 403 | 405 | 422, .. } if listing => streams_lists = false,
                        _ => {}
                    }
                    tracing::debug!(resource = self.gvr.resource, %error, "watch failed, retrying");
                    // A refusal can last for ever, such as that of an aggregated API without pods.
                    let is_transient = error.is_expired() || matches!(error, ApiError::Transport(_));
                    let _busy = is_transient.then(|| self.busy());
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }
    }

    /// Makes an advance of the clock wait while this reflector misses events.
    fn busy(&self) -> Busy {
        Busy::new(|| format!("{}: a broken watch of {}", self.client.name(), self.gvr.resource))
    }

    /// Lists page by page and returns the list's resource version.
    async fn page(
        &self,
        cache: &AnyCache,
        decoder: &mut Decoder,
        changed: &mut Changed<'_>,
    ) -> Result<String, ApiError> {
        let mut params = ListParams { limit: PAGE, ..self.params.clone() };
        let mut listed = Listed::default();
        loop {
            let page = self.client.list::<Box<RawValue>>(&self.gvr, &self.namespace, &params).await?;
            page.items.iter().for_each(|item| listed.push(decoder.decode(item.get())));
            if page.metadata.continue_token.is_empty() {
                changed(cache.replace(listed));
                cache.set_synced();
                return Ok(page.metadata.resource_version);
            }
            params.continue_token = page.metadata.continue_token;
        }
    }

    /// Watches; with an empty resource version the watch begins with the whole collection.
    async fn stream(
        &self,
        cache: &AnyCache,
        decoder: &mut Decoder,
        changed: &mut Changed<'_>,
        resource_version: &mut String,
    ) -> Result<End, ApiError> {
        let mut initial = resource_version.is_empty().then(Listed::default);
        let mut extra = vec![("watch", "true"), ("allowWatchBookmarks", "true")];
        if initial.is_some() {
            extra.extend([("sendInitialEvents", "true"), ("resourceVersionMatch", "NotOlderThan")]);
        }
        let params = ListParams { resource_version: resource_version.clone(), ..self.params.clone() };
        let trees = decoder.reads_trees().then(TreeChannel::default);
        let mut body = self.client.watch_with(&self.gvr, &self.namespace, &params, &extra, trees.clone()).await?;
        let mut lines = Lines::default();
        while let Some(chunk) = next_chunk(&mut body).await? {
            let mut deltas = Vec::new();
            lines.push(chunk)?;
            while let Some(line) = lines.next() {
                let event = Event::parse(&line)?;
                match event.kind {
                    "ADDED" | "MODIFIED" | "DELETED" => {
                        let channel = trees.as_ref().filter(|_| event.object == TreeChannel::PLACEHOLDER);
                        let object = match channel.map(TreeChannel::take) {
                            None => decoder.decode(event.object),
                            Some(Some(tree)) => decoder.decode_tree(&tree),
                            Some(None) => {
                                // Earlier events may have got the wrong trees, so the watch cannot be resumed.
                                tracing::warn!(resource = self.gvr.resource, "an event has no tree, listing again");
                                if !deltas.is_empty() {
                                    changed(deltas);
                                }
                                return Ok(End::Relist);
                            }
                        };
                        if object.is_err() {
                            // Malformed text is no object that the view does not accept.
                            serde_json::from_str::<serde::de::IgnoredAny>(event.object)?;
                        }
                        if let Some(listed) = &mut initial {
                            listed.push(object);
                            continue;
                        }
                        let meta = object.as_ref().map_or_else(|meta| &**meta, |object| object.metadata());
                        if !meta.resource_version.is_empty() {
                            resource_version.clear();
                            resource_version.push_str(&meta.resource_version);
                        }
                        let deleted = event.kind == "DELETED";
                        match object {
                            Ok(object) if deleted => cache.remove(object, &mut deltas),
                            Ok(object) => cache.apply(object, &mut deltas),
                            Err(meta) => cache.skip(&meta, deleted, &mut deltas),
                        }
                    }
                    "BOOKMARK" => {
                        let bookmark: Stub = serde_json::from_str(event.object)?;
                        let ends_list = bookmark.metadata.annotations.contains_key("k8s.io/initial-events-end");
                        if let Some(listed) = initial.take_if(|_| ends_list) {
                            changed(cache.replace(listed));
                            cache.set_synced();
                        }
                        if initial.is_none() {
                            *resource_version = bookmark.metadata.resource_version.to_string();
                        }
                    }
                    _ => {
                        tracing::debug!(resource = self.gvr.resource, event = event.object, "watch expired");
                        let status: Status = serde_json::from_str(event.object).unwrap_or_default();
                        let is_refused = initial.is_some() && status.code() != 410;
                        if !deltas.is_empty() {
                            changed(deltas);
                        }
                        return Ok(if is_refused { End::NoStreamingList } else { End::Relist });
                    }
                }
            }
            if !deltas.is_empty() {
                changed(deltas);
            }
        }
        Ok(if initial.is_some() { End::Relist } else { End::Resume })
    }
}

async fn next_chunk(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame.map_err(ApiError::Transport)?.into_data() {
            activity::note_input();
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// Cuts a byte stream into lines; a whole line in one chunk is not copied.
#[derive(Default)]
struct Lines {
    partial: BytesMut,
    chunk: Bytes,
}

impl Lines {
    fn push(&mut self, chunk: Bytes) -> Result<(), ApiError> {
        if self.partial.len() + chunk.len() > MAX_EVENT.max(chunk.len()) {
            return Err(ApiError::Transport("a watch event is larger than 16 MiB".into()));
        }
        self.chunk = chunk;
        Ok(())
    }

    fn next(&mut self) -> Option<Bytes> {
        loop {
            let Some(end) = memchr::memchr(b'\n', &self.chunk) else {
                self.partial.extend_from_slice(&self.chunk);
                self.chunk.clear();
                return None;
            };
            let mut line = self.chunk.split_to(end);
            self.chunk.advance(1);
            if !self.partial.is_empty() {
                self.partial.extend_from_slice(&line);
                line = self.partial.split().freeze();
            }
            if !line.is_empty() {
                return Some(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube::{BoxError, ObjectMeta, Transport, full};

    #[test]
    fn events_are_taken_apart_in_any_form() {
        let object = r#"{"a":{"object":"}"}}"#;
        for line in [
            format!(r#"{{"type":"ADDED","object":{object}}}"#),
            format!(r#"{{"type": "ADDED", "object": {object} }}"#),
            format!(r#"{{"object":{object},"type":"ADDED"}}"#),
        ] {
            let event = Event::parse(line.as_bytes()).unwrap();
            assert_eq!((event.kind, event.object), ("ADDED", object));
        }
        assert!(Event::parse(br#"{"type":"ADDED","object":"#).is_err());
    }

    #[test]
    fn lines_survive_any_chunking() {
        let text = b"{\"a\":1}\n\n{\"b\":2}\n{\"c\":3}\n";
        for size in 1..=text.len() {
            let mut lines = Lines::default();
            let mut seen = Vec::new();
            for chunk in text.chunks(size) {
                lines.push(Bytes::copy_from_slice(chunk)).unwrap();
                while let Some(line) = lines.next() {
                    seen.push(line);
                }
            }
            assert_eq!(seen, [&b"{\"a\":1}"[..], b"{\"b\":2}", b"{\"c\":3}"]);
        }
    }

    /// Answers each request with the next text, and never once there is none left. The rest of a line that starts
    /// with [`TREE`] is offered as a tree instead.
    struct Script(parking_lot::Mutex<std::vec::IntoIter<(u16, String)>>);

    const TREE: &str = "tree ";

    #[async_trait::async_trait]
    impl Transport for Script {
        async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
            let next = self.0.lock().next();
            let Some((code, text)) = next else { return std::future::pending().await };
            let mut body = String::new();
            for line in text.split_inclusive('\n') {
                match line.strip_prefix(TREE) {
                    Some(object) => {
                        let channel = request.extensions().get::<TreeChannel>().unwrap();
                        assert!(channel.offer(kelson_tree::parse(object.as_bytes())?));
                    }
                    None => body.push_str(line),
                }
            }
            Ok(http::Response::builder().status(code).body(full(body))?)
        }
    }

    #[derive(serde::Deserialize)]
    struct Small {
        metadata: ObjectMeta,
        size: u8,
    }

    /// The size at which decoding a tree panics.
    const FATAL_SIZE: u8 = 13;

    impl Keyed for Small {
        const READS_TREES: bool = true;

        fn meta(&self) -> &ObjectMeta {
            &self.metadata
        }

        fn decode_tree(tree: &kelson_tree::Value) -> serde_json::Result<Small> {
            serde::Deserialize::deserialize(tree).inspect(|small: &Small| assert_ne!(small.size, FATAL_SIZE))
        }
    }

    fn object(name: &str, uid: &str, revision: u32, size: i32) -> String {
        format!(r#"{{"metadata":{{"name":"{name}","uid":"{uid}","resourceVersion":"{revision}"}},"size":{size}}}"#)
    }

    fn event(kind: &str, object: &str) -> String {
        format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n")
    }

    fn tree_event(kind: &str, object: &str) -> String {
        format!("{TREE}{object}\n{}", event(kind, TreeChannel::PLACEHOLDER))
    }

    fn end_of_list(revision: u32) -> String {
        let annotations = r#"{"k8s.io/initial-events-end":"true"}"#;
        event("BOOKMARK", &format!(r#"{{"metadata":{{"resourceVersion":"{revision}","annotations":{annotations}}}}}"#))
    }

    /// Runs a reflector until the object `last` arrives; returns what it saw, as `name old-size new-size`.
    async fn reflect(answers: Vec<(u16, String)>) -> (Vec<String>, Arc<Cache<Small>>) {
        let client = Client::new(Arc::new(Script(parking_lot::Mutex::new(answers.into_iter()))), "reflector \"test\"");
        let cache = Cache::<Small>::new();
        let mut seen = Vec::new();
        let (done, mut ended) = tokio::sync::mpsc::unbounded_channel();
        let changed = |deltas: Vec<Delta<Small>>| {
            for delta in deltas {
                let size = |side: &Option<Arc<Small>>| side.as_ref().map_or("-".into(), |one| one.size.to_string());
                let name = &delta.latest().metadata.name;
                seen.push(format!("{name} {} {}", size(&delta.old), size(&delta.new)));
                if **name == *"last" {
                    done.send(()).unwrap();
                }
            }
        };
        tokio::select! {
            () = Reflector::all(client, Gvr::PODS).run(cache.clone(), changed) => {}
            arrived = tokio::time::timeout(Duration::from_secs(60), ended.recv()) => {
                arrived.expect("the object `last` arrives");
            }
        }
        (seen, cache)
    }

    #[tokio::test]
    async fn an_object_that_cannot_be_decoded_does_not_hide_the_others() {
        let end = r#"{"metadata":{"resourceVersion":"5","annotations":{"k8s.io/initial-events-end":"true"}}}"#;
        let listed = [
            event("ADDED", &object("odd", "1", 1, 1000)),
            event("ADDED", &object("a", "2", 2, 2)),
            event("ADDED", &object("b", "3", 3, 3)),
            event("ADDED", &object("c", "4", 4, 4)),
            event("BOOKMARK", end),
            event("MODIFIED", &object("a", "2", 6, -1)),
            event("MODIFIED", &object("b", "other", 7, -1)),
            event("DELETED", &object("c", "4", 8, -1)),
            event("MODIFIED", &object("odd", "1", 9, 9)),
            event("ADDED", &object("last", "5", 10, 0)),
        ];
        let (seen, cache) = reflect(vec![(200, listed.concat())]).await;
        assert_eq!(seen, ["a - 2", "b - 3", "c - 4", "b 3 -", "c 4 -", "odd - 9", "last - 0"]);
        assert_eq!(cache.get("a").unwrap().size, 2, "the last state that could be decoded stays");
        let mut metrics = String::new();
        crate::kube::write_undecodable_objects(&mut metrics);
        let line = r#"{component="reflector \"test\"",resource="pods"} "#;
        assert!(metrics.contains(line), "{metrics}");
    }

    #[tokio::test]
    async fn trees_and_texts_can_alternate_in_one_watch() {
        let events = [
            tree_event("ADDED", &object("a", "1", 1, 1)),
            event("ADDED", &object("b", "2", 2, 2)),
            tree_event("ADDED", &object("c", "3", 3, 3)),
            tree_event("ADDED", &object("odd", "4", 4, 1000)),
            end_of_list(5),
            event("MODIFIED", &object("a", "1", 6, 6)),
            tree_event("MODIFIED", &object("b", "2", 7, 7)),
            tree_event("MODIFIED", &object("a", "1", 8, FATAL_SIZE.into())),
            tree_event("DELETED", &object("b", "2", 9, 9)),
            tree_event("DELETED", &object("c", "3", 10, -1)),
            tree_event("ADDED", &object("last", "5", 11, 0)),
        ];
        let (seen, cache) = reflect(vec![(200, events.concat())]).await;
        assert_eq!(seen, ["a - 1", "b - 2", "c - 3", "a 1 6", "b 2 7", "b 9 -", "c 3 -", "last - 0"]);
        assert_eq!(cache.get("a").unwrap().size, 6, "the last state that could be decoded stays");
    }

    #[tokio::test]
    async fn a_placeholder_without_its_tree_leads_to_a_new_list() {
        let broken = [
            end_of_list(1),
            tree_event("ADDED", &object("a", "1", 2, 2)),
            event("DELETED", TreeChannel::PLACEHOLDER),
            event("ADDED", &object("never", "2", 4, 4)),
        ];
        let listed = tree_event("ADDED", &object("last", "3", 5, 0)) + &end_of_list(5);
        let (seen, _) = reflect(vec![(200, broken.concat()), (200, listed)]).await;
        assert_eq!(seen, ["a - 2", "last - 0", "a 2 -"]);
    }

    #[tokio::test]
    async fn a_streaming_list_that_fails_in_its_stream_is_read_in_pages() {
        let page = format!(r#"{{"metadata":{{"resourceVersion":"5"}},"items":[{}]}}"#, object("last", "1", 1, 1));
        let (seen, _) = reflect(vec![(200, event("ERROR", r#"{"code":500}"#)), (200, page)]).await;
        assert_eq!(seen, ["last - 1"]);
    }

    #[tokio::test]
    async fn watches_that_end_at_once_are_not_repeated_at_once() {
        let end = r#"{"metadata":{"resourceVersion":"5","annotations":{"k8s.io/initial-events-end":"true"}}}"#;
        let [listed, last] = [event("BOOKMARK", end), event("ADDED", &object("last", "1", 6, 1))];
        let began = std::time::Instant::now();
        reflect([listed, String::new(), String::new(), last].map(|text| (200, text)).into()).await;
        assert!(began.elapsed() >= 3 * MIN_BACKOFF);
    }

    #[tokio::test]
    async fn pages_are_read_without_what_cannot_be_decoded() {
        let page =
            |items: &[String]| format!(r#"{{"metadata":{{"resourceVersion":"5"}},"items":[{}]}}"#, items.join(","));
        let first = page(&[object("odd", "1", 1, 1000), object("a", "2", 2, 2), object("b", "3", 3, 3)]);
        let second = page(&[object("a", "2", 6, -1), object("b", "other", 7, -1), object("last", "5", 8, 0)]);
        let expired = event("ERROR", r#"{"code":410}"#);
        let refused = || (400, "{}".to_string());
        let (seen, cache) = reflect(vec![refused(), (200, first), (200, expired), (200, second)]).await;
        assert_eq!(seen, ["a - 2", "b - 3", "b 3 -", "last - 0"]);
        assert_eq!((cache.len(), cache.get("a").unwrap().size), (2, 2));
    }
}
