//! Describes requests to Priority and Fairness, and makes them wait for their seats.

use std::sync::Arc;
use std::time::Duration;

use kelson_generic::flow::{Cost, FlowClass, FlowControl, FlowRequest, Rejected, Seat};

use crate::User;
use crate::auth::Attributes;
use crate::auth::request::{attributes, selected};
use crate::request::info::{RequestInfo, Span};
use crate::request::route::Route;
use crate::request::waits::Wait;
use crate::status::{ApiResult, StatusError};

/// Longest time in a queue. A quarter of the request's time limit is usually less.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The schema and the level of a request. `None` for streams to other servers, which take no seat.
pub fn classify(flow: &FlowControl, user: &User, info: &RequestInfo<'_>) -> Option<Arc<FlowClass>> {
    if info.span() == Span::Stream { None } else { flow.classify(&describe(user, info)) }
}

/// Waits for the seats of a request that may take `timeout` in all.
///
/// # Errors
/// 429 if its level has no room, or the wait takes too long.
pub async fn take_seat(
    flow: &FlowControl,
    class: &FlowClass,
    user: &User,
    info: &RequestInfo<'_>,
    timeout: Duration,
) -> ApiResult<Seat> {
    let refused = |rejected: Rejected| StatusError::too_many_requests().with_retry_after(rejected.retry_after);
    let mut seat = flow.enter(class, &describe(user, info), cost(info)).map_err(refused)?;
    if seat.must_wait() {
        let own = kelson_common::duration::GoDuration::parse(info.query.get("timeout")).map(|own| own.std());
        let timeout = own.ok().filter(|own| !own.is_zero()).map_or(timeout, |own| own.min(timeout));
        let _wait = Wait::begin();
        Box::pin(seat.wait(MAX_WAIT.min(timeout / 4))).await.map_err(refused)?;
    }
    Ok(seat)
}

fn describe<'a>(user: &'a User, info: &'a RequestInfo<'_>) -> FlowRequest<'a> {
    let Attributes { verb, path, resource, .. } = attributes(user, info);
    FlowRequest { user: &user.name, groups: &user.groups, verb, path, resource }
}

fn cost(info: &RequestInfo<'_>) -> Cost {
    let Route::Resource(target) = &info.route else { return Cost::Single };
    let cache = &target.served.storage.cache;
    let query = &info.query;
    let begins_with_list = || query.flag("sendInitialEvents") || matches!(query.get("resourceVersion"), "" | "0");
    match info.verb {
        "get" => Cost::Single,
        "watch" if !begins_with_list() => Cost::Single,
        "list" | "watch" => {
            let is_one =
                !target.name.is_empty() || selected(query.fields().unwrap_or_default(), "metadata.name").is_some();
            let limit = if is_one { Some(1) } else { query.get("limit").parse().ok().filter(|limit| *limit > 0) };
            let objects = cache.len().min(limit.unwrap_or(usize::MAX));
            let is_cached = query.get("resourceVersionMatch") != "Exact" && query.get("continue").is_empty();
            Cost::List { bytes: objects.saturating_mul(cache.typical_size()), is_cached }
        }
        _ if target.resource().unstored || info.resource.is_some_and(|path| path.subresource == "token") => {
            Cost::Single
        }
        _ => Cost::Write { watches: cache.watchers_of(&target.namespace, &target.key()) },
    }
}
