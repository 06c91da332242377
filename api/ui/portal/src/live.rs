//! The event stream of a tab: says that a table of the page changed, at most once a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::select_all;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use kelson_wire::kube::BoxError;
use tokio::sync::watch;

use crate::region::RegionRequest;
use crate::reply::{Failure, Reply};
use crate::request::{Call, Request};
use crate::session::Sessions;
use crate::state::PortalState;
use crate::table::Table;

/// Shortest time between two events.
const PACE: Duration = Duration::from_secs(1);
/// Time between two signs of life.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Tables that one page may depend on.
const MAX_TABLES: usize = 16;

/// Costs, times and logs of a region change without a change of its records: its pages are made again this often.
const REGION_AGE: Duration = Duration::from_secs(30);

/// Stands for the records of the region among the tables of a page.
pub const REGION: &str = "region";

/// Stands for the passing of time: the page is made again with each sign of life.
pub const CLOCK: &str = "clock";

struct Viewer {
    shared: Arc<PortalState>,
    cookie: String,
    /// Held, so that the tables stay open.
    _tables: Vec<Arc<Table>>,
    changes: Vec<watch::Receiver<()>>,
    /// Age at which a page counts as changed.
    max_age: Option<Duration>,
    last: Instant,
}

/// Answers `/live?t=core/v1/pods&t=…`.
pub async fn stream(request: &Request) -> Result<Reply, Failure> {
    let wanted = request.query.all("t").take(MAX_TABLES).filter_map(|id| request.resources.by_id(id));
    let wanted: Vec<_> = wanted.collect();
    let mut tables = Vec::new();
    for resource in wanted {
        let all = request.account.table(resource, "").await;
        if all.read().is_refused() && resource.namespaced {
            for namespace in &request.own_namespaces {
                tables.push(request.account.table(resource, namespace).await);
            }
        }
        tables.push(all);
    }
    if tables.is_empty() {
        return Err(Failure::NotFound("There is no such table.".into()));
    }
    let changes = tables.iter().map(|table| table.changes()).collect();
    let max_age = request.query.all("t").any(|id| id == CLOCK).then_some(HEARTBEAT);
    Ok(events(request, tables, changes, max_age))
}

/// Answers `/live?t=region` of a region.
pub fn region_stream(request: &RegionRequest) -> Result<Reply, Failure> {
    let region = request.shared.config.region.as_ref();
    let region = region.ok_or_else(|| Failure::NotFound("There is no region.".into()))?;
    Ok(events(request, Vec::new(), vec![region.changes.clone()], Some(REGION_AGE)))
}

fn events(call: &Call, tables: Vec<Arc<Table>>, changes: Vec<watch::Receiver<()>>, max_age: Option<Duration>) -> Reply {
    let shared = call.shared.clone();
    let cookie = call.cookie.clone();
    let viewer = Viewer { shared, cookie, _tables: tables, changes, max_age, last: Instant::now() };
    let body = StreamBody::new(stream::unfold((viewer, true), |(mut viewer, is_first)| async move {
        let event = if is_first { "retry: 1000\n\n" } else { viewer.next().await? };
        Some((Ok::<_, BoxError>(Frame::data(Bytes::from_static(event.as_bytes()))), (viewer, false)))
    }));
    Reply::Events(body.boxed_unsync())
}

impl Viewer {
    /// The next event. `None` once the session has ended.
    async fn next(&mut self) -> Option<&'static str> {
        tokio::time::sleep(PACE).await;
        let change = select_all(self.changes.iter_mut().map(|changes| Box::pin(changes.changed())));
        let is_changed = tokio::time::timeout(HEARTBEAT, change).await.is_ok()
            || self.max_age.is_some_and(|age| self.last.elapsed() >= age);
        self.changes.iter_mut().for_each(|changes| drop(changes.borrow_and_update()));
        let sessions: &Sessions = &self.shared.sessions;
        sessions.find(&self.cookie)?;
        if is_changed {
            self.last = Instant::now();
        }
        Some(if is_changed { "event: changed\ndata:\n\n" } else { ": \n\n" })
    }
}
