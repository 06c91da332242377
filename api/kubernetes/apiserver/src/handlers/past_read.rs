//! Reads of a past state, with which an interceptor imitates a cache that lags.

use http::StatusCode;

use super::{encode, list, watch};
use crate::cache::Snapshot;
use crate::request::ApiRequest;
use crate::request::selector::Selector;
use crate::status::{Answer, StatusError};

/// Answers a get, a list or a watch from the state at `revision`.
pub(crate) async fn read_at(request: &ApiRequest<'_>, revision: i64) -> Answer {
    let target = &request.target;
    let query = &request.query;

    match (request.verb, target.subresource) {
        ("get", None) => {
            let selector = Selector::default().and_name(&target.name);
            let page = list::page_at(request, &selector, 0, revision).await?;
            let entry = page.entries.first().ok_or_else(|| StatusError::not_found(target.resource(), &target.name))?;
            encode::entry(request, StatusCode::OK, entry)
        }
        ("list", None) => {
            // A cache ignores the limit of a list of any version.
            let limit = query.number("limit")?.filter(|_| query.get("resourceVersion") != "0");
            let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(0);
            let selector = Selector::of(&target.served, query)?;
            let page = list::page_at(request, &selector, limit, revision).await?;
            list::respond(request, page).await
        }
        ("watch", None) => {
            let entries = list::page_at(request, &Selector::default(), 0, revision).await?.entries;
            let past = Snapshot { revision, entries, ..Snapshot::default() };
            watch::watch(request, Some(Box::new(past))).await
        }
        _ => Err(StatusError::method_not_allowed()),
    }
}
