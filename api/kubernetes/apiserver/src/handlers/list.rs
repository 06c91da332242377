//! Reading a collection.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::Frame;
use http_body_util::BodyExt;
use kelson_tree::json;
use kelson_wire::kube::{Body, BoxError};
use kelson_wire::store::{ListOptions, StoreError};

use super::continue_token::Continue;
use super::corrupt_object;
use super::encode::{Rows, append_metadata, encoded};
use super::node_view;
use super::nulls::Nulls;
use super::protobuf_list::{self, CHUNK};
use crate::cache::{Entry, Scope, Selection, Snapshot};
use crate::json_scan;
use crate::registry::{ObjectType, Served};
use crate::request::ApiRequest;
use crate::request::list_options;
use crate::request::negotiation::{Accept, Encoding, Form};
use crate::request::query::Freshness;
use crate::request::selector::Selector;
use crate::status::{ApiResult, StatusError, response_with};

const TOO_OLD: &str = "The provided continue parameter is too old to display a consistent list result. You can start \
    a new list without the continue parameter, or use the continue token in this response to retrieve the remainder \
    of the results. Continuing with the provided token results in an inconsistent list - objects that were created, \
    modified, or deleted between the time the first chunk was returned and now may show up in the list.";

/// One page of a collection.
pub struct Page {
    pub revision: i64,
    pub entries: Vec<Arc<Entry>>,
    /// Token for the next page, empty at the end.
    pub next: String,
    /// Objects after this page, where that is known.
    pub remaining: Option<usize>,
}

/// `GET` of a collection.
pub async fn list(request: &ApiRequest<'_>) -> ApiResult<Response<Body>> {
    respond(request, page(request).await?).await
}

/// A page as the response, in the form that the client accepts.
pub async fn respond(request: &ApiRequest<'_>, page: Page) -> ApiResult<Response<Body>> {
    request.target.served.prepare(&page.entries).await?;
    let mut metadata = json!({"resourceVersion": page.revision.to_string()});
    // Kubernetes omits an empty token only from typed lists.
    if !page.next.is_empty() || (request.accept.form == Form::Object && request.resource().codec.is_some()) {
        metadata["continue"] = json!(page.next);
    }
    if let Some(remaining) = page.remaining.filter(|_| !page.next.is_empty()) {
        metadata["remainingItemCount"] = json!(remaining);
    }
    let served = &request.target.served;
    let resource = &served.resource;
    if request.accept == (Accept { form: Form::Object, encoding: Encoding::Protobuf })
        && served.is_stored()
        && let ObjectType::BuiltIn(ty) = resource.object
    {
        return protobuf_list::respond(resource, ty, &page.entries, &metadata);
    }
    let head = |kind: &str, version: &str| {
        format!(r#"{{"kind":"{kind}","apiVersion":"{version}","metadata":{metadata},"items":["#).into_bytes()
    };
    let (head, form) = match request.accept.form {
        Form::Object => {
            let form =
                if resource.codec.is_some() { ItemForm::Object } else { ItemForm::WithoutType(Nulls::of(request)) };
            (head(&resource.list_kind, &resource.api_version()), form)
        }
        Form::NodeView => (head(&resource.list_kind, &resource.api_version()), ItemForm::NodeView),
        // Only this kind of list has null in place of no items.
        Form::MetadataList(version) if page.entries.is_empty() && !request.internal => {
            let list = json!({
                "kind": "PartialObjectMetadataList", "apiVersion": version, "metadata": metadata, "items": null,
            });
            return Ok(encoded(request, StatusCode::OK, list.to_string().into()));
        }
        Form::MetadataList(version) => (head("PartialObjectMetadataList", version), ItemForm::Metadata(version)),
        Form::Metadata(_) => {
            return Err(StatusError::not_acceptable(format!(
                "you requested PartialObjectMetadata, but the requested object is a list ({})",
                resource.list_kind
            )));
        }
        Form::Table(version) => {
            let rows = Rows::of(request, version)?;
            (rows.head(&metadata.to_string(), true), ItemForm::Row(rows))
        }
    };
    let mut items = Items {
        entries: page.entries.into_iter(),
        head: Some(head),
        first: true,
        ended: false,
        form,
        served: served.clone(),
    };
    let (chunk, more) = items.chunk()?;
    if !more || request.accept.encoding != Encoding::Json {
        let mut whole = chunk;
        while !items.ended {
            whole.extend_from_slice(&items.chunk()?.0);
        }
        return Ok(encoded(request, StatusCode::OK, whole.into()));
    }
    Ok(response_with(StatusCode::OK, "application/json", Chunks { first: Some(chunk.into()), items }.boxed_unsync()))
}

/// The objects that a list (or a deletion of a collection) is about.
pub async fn page(request: &ApiRequest<'_>) -> ApiResult<Page> {
    let resource = request.resource();
    let query = &request.query;
    let served = &request.target.served;
    list_options::check(query, false)?;
    let selector = Selector::of(served, query)?;
    let limit = usize::try_from(query.number("limit")?.unwrap_or(0).max(0)).unwrap_or(0);
    let prefix = resource.prefix(&request.target.namespace);
    let mut listing = Listing { request, prefix: &prefix, selector: &selector, limit };
    let token = query.get("continue");
    if !token.is_empty() {
        let token = Continue::decode(token)?;
        if !matches!(query.get("resourceVersion"), "" | "0") {
            return Err(StatusError::bad_request("specifying resource version is not allowed when using continue"));
        }
        let start = format!("{prefix}{}", token.start);
        if token.rv < 0 {
            let snapshot = current(listing, start.as_bytes()).await?;
            return cut(listing, snapshot).await;
        }
        let snapshot = exact(listing, token.rv, start.as_bytes(), token.left).await.map_err(|failure| {
            if failure.code() != StatusCode::GONE {
                return failure;
            }
            // What is left can be had, if the client can live with changes in between.
            let token = Continue { rv: -1, ..token };
            StatusError::expired(TOO_OLD).with_continue(token.encode())
        })?;
        return cut(listing, snapshot).await;
    }
    let snapshot = match Freshness::of_list(query, limit > 0)? {
        Freshness::Any if request.cluster.config.lists_any_version => {
            // As upstream: one response has everything, so that no further page needs the store.
            listing.limit = 0;
            cached(listing, b"")
        }
        Freshness::Current | Freshness::Any => current(listing, b"").await?,
        Freshness::AtLeast(version) => {
            request.cache().wait_for(&*request.cluster.store, version).await?;
            cached(listing, b"")
        }
        Freshness::Exact(version) => exact(listing, version, b"", None).await?,
    };
    cut(listing, snapshot).await
}

/// The first page of the state at `revision`, whatever version the request names. `limit`: 0 for all objects.
pub async fn page_at(request: &ApiRequest<'_>, selector: &Selector, limit: usize, revision: i64) -> ApiResult<Page> {
    let prefix = request.resource().prefix(&request.target.namespace);
    let listing = Listing { request, prefix: &prefix, selector, limit };
    let snapshot = exact(listing, revision, b"", None).await?;
    cut(listing, snapshot).await
}

/// What one list asks for.
#[derive(Clone, Copy)]
struct Listing<'a> {
    request: &'a ApiRequest<'a>,
    prefix: &'a str,
    selector: &'a Selector,
    limit: usize,
}

impl<'a> Listing<'a> {
    /// What to take from the cache. `left`: number of objects in the range, where it is known.
    fn selection(&self, left: Option<usize>) -> Selection<'a> {
        if self.selector.is_empty() {
            return Selection::Page { limit: self.limit, left };
        }
        Selection::Candidates(self.selector.terms())
    }

    /// Objects to read from the store; 0 for all, which a selector needs.
    fn fetched(&self) -> usize {
        if self.selector.is_empty() { self.limit } else { 0 }
    }
}

/// What the cache has from a key on. Objects that the selector rules out may be missing.
fn cached(listing: Listing<'_>, start: &[u8]) -> Snapshot {
    let Listing { request, prefix, selector, .. } = listing;
    match selector.scope(request.resource(), &request.target.namespace) {
        scope @ (Scope::Object(_) | Scope::Field(_)) if start.is_empty() => {
            request.cache().snapshot_of(&scope, prefix.as_bytes())
        }
        _ => request.cache().select(prefix.as_bytes(), start, listing.selection(None)),
    }
}

/// The newest state: from the cache once it has caught up, from the store if it does not.
async fn current(listing: Listing<'_>, start: &[u8]) -> ApiResult<Snapshot> {
    let Listing { request, selector, .. } = listing;
    if let (b"", Scope::Object(key)) = (start, selector.scope(request.resource(), &request.target.namespace))
        && !request.cluster.stores.is_encrypted(&key)
    {
        return request.cache().read_through(&*request.cluster.store, &key).await;
    }
    match request.cache().wait_current(&*request.cluster.store).await {
        Ok(()) => Ok(cached(listing, start)),
        Err(failure) if failure.code() == StatusCode::GATEWAY_TIMEOUT => from_store(listing, 0, start).await,
        Err(failure) => Err(failure),
    }
}

/// The state at one revision, from a key on. `left`: number of objects from there on, where it is known.
async fn exact(listing: Listing<'_>, revision: i64, start: &[u8], left: Option<usize>) -> ApiResult<Snapshot> {
    let Listing { request, prefix, .. } = listing;
    // The cache may know a state for longer than other servers of the cluster do. Clients page through any of them.
    if revision < request.cluster.stores.of(request.resource()).compacted.load(Ordering::Relaxed) {
        return from_store(listing, revision, start).await;
    }
    let Some(snapshot) = request.cache().select_at(revision, prefix.as_bytes(), start, listing.selection(left)) else {
        return from_store(listing, revision, start).await;
    };
    if request.cache().has_changed_since(revision) {
        // The store knows whether the state is compacted. No name is empty, so this range has no object to read.
        let options = ListOptions { limit: 1, revision, start_key: None };
        if request.cluster.store.list(format!("{prefix}/").into(), options).await.is_err() {
            return from_store(listing, revision, start).await;
        }
    }
    Ok(snapshot)
}

async fn from_store(listing: Listing<'_>, revision: i64, start: &[u8]) -> ApiResult<Snapshot> {
    let Listing { request, prefix, .. } = listing;
    let start_key = (!start.is_empty()).then(|| Bytes::copy_from_slice(start));
    let options = ListOptions { limit: listing.fetched(), revision, start_key };
    let listed = match request.cluster.store.list(prefix.to_string().into(), options).await {
        Ok(listed) => listed,
        Err(StoreError::Future) => return Err(StatusError::too_large(revision, request.cache().revision())),
        Err(error) => return Err(error.into()),
    };
    let resource = request.resource();
    let remaining = usize::try_from(listed.count).unwrap_or(0).saturating_sub(listed.objects.len());
    let mut entries = Vec::with_capacity(listed.objects.len());
    let mut undecodable = Vec::new();
    for object in listed.objects {
        match Entry::new(resource, &object) {
            Some(entry) => entries.push(Arc::new(entry)),
            None => undecodable.push(object.key),
        }
    }
    Ok(Snapshot { revision: if revision > 0 { revision } else { listed.revision }, entries, remaining, undecodable })
}

/// Applies selector and limit.
async fn cut(listing: Listing<'_>, snapshot: Snapshot) -> ApiResult<Page> {
    let Listing { request, prefix, selector, limit } = listing;
    let served = &request.target.served;
    let Snapshot { revision, entries, remaining, undecodable } = snapshot;
    // Only the name of an undecodable object is known, so no other requirement can rule it out.
    let may_match = |key: &&Bytes| selector.name().is_none_or(|name| key.ends_with(format!("/{name}").as_bytes()));
    corrupt_object::check_list(request, undecodable.iter().filter(may_match))?;
    if selector.is_empty() {
        let next = match entries.last() {
            Some(last) if remaining > 0 => Continue::after(prefix, &last.key, revision, Some(remaining)),
            _ => String::new(),
        };
        return Ok(Page { revision, entries, next, remaining: Some(remaining) });
    }
    if selector.needs_conversion() {
        served.prepare(&entries).await?;
    }
    // One more than the limit shows that there is a next page.
    let wanted = if limit > 0 { limit + 1 } else { usize::MAX };
    let matching = entries.into_iter().filter_map(|entry| match selector.matches(served, &entry) {
        Ok(is_match) => is_match.then_some(Ok(entry)),
        Err(failure) => Some(Err(failure)),
    });
    let mut entries = matching.take(wanted).collect::<ApiResult<Vec<_>>>()?;
    let mut next = String::new();
    if limit > 0 && entries.len() > limit {
        entries.truncate(limit);
        if let Some(last) = entries.last() {
            next = Continue::after(prefix, &last.key, revision, None);
        }
    }
    // With a selector the number of what is left is unknown to kube-apiserver, so clients do not expect it.
    Ok(Page { revision, entries, next, remaining: None })
}

/// What a list has for each object.
enum ItemForm {
    /// A custom resource.
    Object,
    /// A built-in object. As in Kubernetes, only its list has `apiVersion` and `kind`.
    WithoutType(Nulls),
    Metadata(&'static str),
    Row(Rows),
    NodeView,
}

/// Encodes a list piece by piece.
struct Items {
    entries: std::vec::IntoIter<Arc<Entry>>,
    head: Option<Vec<u8>>,
    first: bool,
    ended: bool,
    form: ItemForm,
    served: Arc<Served>,
}

impl Items {
    /// The next piece, and whether more follow.
    fn chunk(&mut self) -> ApiResult<(Vec<u8>, bool)> {
        let mut chunk = self.head.take().unwrap_or_else(|| Vec::with_capacity(CHUNK + CHUNK / 8));
        for entry in self.entries.by_ref() {
            if !std::mem::take(&mut self.first) {
                chunk.push(b',');
            }
            let stored = entry.object_bytes();
            let text = self.served.present(&stored)?;
            match &self.form {
                ItemForm::Object => chunk.extend_from_slice(&text),
                ItemForm::WithoutType(nulls) => {
                    let text = nulls.complete(&self.served, &entry, &text);
                    json_scan::append_without(&text, &["apiVersion", "kind"], &mut chunk);
                }
                ItemForm::Metadata(version) => append_metadata(&text, version, &mut chunk),
                ItemForm::NodeView => node_view::append(&text, &mut chunk)?,
                ItemForm::Row(rows) => rows.append(&text, &mut chunk)?,
            }
            if chunk.len() >= CHUNK {
                return Ok((chunk, true));
            }
        }
        chunk.extend_from_slice(b"]}");
        self.ended = true;
        Ok((chunk, false))
    }
}

/// A list as a response body.
struct Chunks {
    first: Option<Bytes>,
    items: Items,
}

impl http_body::Body for Chunks {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        if let Some(first) = this.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        if this.items.ended {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match this.items.chunk() {
            Ok((chunk, _)) => Ok(Frame::data(chunk.into())),
            Err(failure) => {
                this.items.ended = true;
                Err(failure.message().to_string().into())
            }
        }))
    }
}
