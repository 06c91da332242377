//! The tables below `/debug/api_priority_and_fairness`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use kelson_common::duration::GoDuration;
use kelson_wire::kube::timestamp;

use super::level::{Level, LevelState};
use super::queue_set::{Queue, QueueSet, Request};
use super::schema::FlowRequest;
use super::statistics::{FlowStatistics, Rejection};

const LEVEL_COLUMNS: &str = "PriorityLevelName ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests \
                             DispatchedRequests RejectedRequests TimedoutRequests CancelledRequests";
const QUEUE_COLUMNS: &str = "PriorityLevelName Index PendingRequests ExecutingRequests SeatsInUse NextDispatchR \
                             InitialSeatsSum MaxSeatsSum TotalWorkSum";
/// The misspelling is kube-apiserver's, and scripts look for it.
const REQUEST_COLUMNS: &str = "PriorityLevelName FlowSchemaName QueueIndex RequestIndexInQueue FlowDistingsher \
                               ArriveTime InitialSeats FinalSeats AdditionalLatency StartTime";
const DETAIL_COLUMNS: &str = "UserName Verb APIPath Namespace Name APIVersion Resource SubResource";
/// Rows for the idle queues of one level. A level may have millions.
const MAX_IDLE_QUEUES: u32 = 1024;
/// Bytes of a cell that are kept.
const MAX_CELL: usize = 256;

type Row = Vec<String>;

/// The distinguisher of a request and its cells of [`DETAIL_COLUMNS`], with the API group in a cell of its own. Each
/// ends with a line feed.
pub(super) fn details(distinguisher: &str, request: &FlowRequest<'_>) -> String {
    let FlowRequest { user, verb, path, .. } = *request;
    let asked = request.resource.unwrap_or_default();
    let names = [asked.namespace, asked.name, asked.group, asked.version, asked.resource, asked.subresource];
    let cells = || [distinguisher, user, verb, path].into_iter().chain(names);
    let mut text = String::with_capacity(cells().map(|cell| cell.len().min(MAX_CELL) + 1).sum());
    for cell in cells() {
        let cell = &cell[..cell.floor_char_boundary(MAX_CELL)];
        text.push_str(cell.split_once('\n').map_or(cell, |(line, _)| line));
        text.push('\n');
    }
    text
}

pub(super) fn table(levels: &BTreeMap<String, Arc<Level>>, name: &str, has_details: bool) -> Option<String> {
    let columns = match name {
        "dump_priority_levels" => [LEVEL_COLUMNS, ""],
        "dump_queues" => [QUEUE_COLUMNS, ""],
        "dump_requests" => [REQUEST_COLUMNS, if has_details { DETAIL_COLUMNS } else { "" }],
        _ => return None,
    };
    let mut rows: Vec<Row> = vec![columns.join(" ").split_whitespace().map(String::from).collect()];
    for (level, state) in levels.iter().map(|(name, level)| (name, level.state.lock())) {
        match name {
            "dump_priority_levels" => rows.push(level_row(level, &state)),
            "dump_queues" => rows.extend(queue_rows(level, &state.queues)),
            _ => rows.extend(request_rows(level, &state.queues, has_details)),
        }
    }
    Some(align(&rows))
}

fn row(cells: &[&dyn Display]) -> Row {
    cells.iter().map(ToString::to_string).collect()
}

fn level_row(name: &str, state: &LevelState) -> Row {
    let queues = &state.queues;
    let sum = |count: fn(&FlowStatistics) -> u64| queues.flows.values().map(count).sum::<u64>();
    row(&[
        &name,
        &queues.queues.values().filter(|queue| !queue.waiting.is_empty()).count(),
        &queues.is_idle(),
        &state.is_deleted,
        &queues.occupancy.waiting,
        &queues.occupancy.executing,
        &sum(|flow| flow.dispatched),
        &sum(|flow| flow.rejected.iter().sum()),
        &sum(|flow| flow.rejected[Rejection::TimeOut as usize]),
        &sum(|flow| flow.rejected[Rejection::Cancelled as usize]),
    ])
}

fn queue_rows(name: &str, set: &QueueSet) -> Vec<Row> {
    let idle = Queue::default();
    let mut queues: BTreeMap<_, _> = (0..set.spec.queues.min(MAX_IDLE_QUEUES)).map(|at| (at, (&idle, 0))).collect();
    queues.extend(set.queues.iter().map(|(index, queue)| (*index, (queue, 0))));
    for request in set.requests.values().filter(|request| request.started.is_some() && !request.is_lingering) {
        if let Some((_, executing)) = request.queue.and_then(|index| queues.get_mut(&index)) {
            *executing += 1;
        }
    }
    let rows = queues.into_iter().map(|(index, (queue, executing))| {
        let waiting = || queue.waiting.iter().filter_map(|id| set.requests.get(id)).map(|request| request.work);
        row(&[
            &name,
            &index,
            &queue.waiting.len(),
            &executing,
            &queue.seats,
            &format!("{:.8}ss", queue.served),
            &waiting().map(|work| work.initial_seats).sum::<u32>(),
            &waiting().map(|work| work.seats()).sum::<u32>(),
            &format!("{:.8}ss", queue.waiting_work),
        ])
    });
    rows.collect()
}

fn request_rows(name: &str, set: &QueueSet, has_details: bool) -> Vec<Row> {
    let time = |at: Instant| timestamp::format_micro(SystemTime::now() - at.elapsed());
    let mut requests: Vec<(&u64, &Request)> = set.requests.iter().filter(|(_, one)| !one.is_lingering).collect();
    kelson_common::sort::by_key(&mut requests, |(id, request)| (request.queue, request.started.is_some(), **id));
    let rows = requests.into_iter().map(|(id, request)| {
        let queue = request.queue.and_then(|index| set.queues.get(&index));
        let position = queue.and_then(|queue| queue.waiting.binary_search(id).ok());
        let mut details = request.arrival.details.split_terminator('\n').map(String::from);
        let mut cells = row(&[
            &name,
            &request.arrival.schema,
            &request.queue.map_or(-1, i64::from),
            &position.map_or(-1, |position| position as i64),
            &details.next().unwrap_or_default(),
            &time(request.arrived),
            &request.work.initial_seats,
            &request.work.final_seats,
            &GoDuration::from(request.work.linger),
            &request.started.map_or("0001-01-01T00:00:00Z".into(), time),
        ]);
        if has_details {
            cells.extend(details.by_ref().take(5));
            let api: Vec<String> = details.by_ref().take(2).filter(|part| !part.is_empty()).collect();
            cells.push(api.join("/"));
            cells.extend(details);
        }
        cells
    });
    rows.collect()
}

/// Separates cells by commas, and pads them to columns.
fn align(rows: &[Row]) -> String {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..rows[0].len()).map(|column| (width(column) + 2).max(8)).collect();
    let mut text = String::new();
    for (last, cells) in rows.iter().filter_map(|row| row.split_last()) {
        for (cell, width) in cells.iter().zip(&widths) {
            text.push_str(&format!("{:width$}", format!("{cell},")));
        }
        text.push_str(last);
        text.push('\n');
    }
    text
}
