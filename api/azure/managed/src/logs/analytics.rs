//! Requests and responses of the Log Analytics API: `POST /v1/workspaces/{id}/query`.

use kelson_kql::{Answer, KqlError, Limits, Options, Source, Ticks, TimeRange, Type, Value};
use kelson_kql::{parse_datetime, parse_iso_duration};
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// Body of a query. Further workspaces are not searched.
#[derive(Debug, Deserialize)]
pub struct QueryRequest {
    pub query: String,
    /// An ISO 8601 duration up to now, or `START/END` where one of the two may be a duration.
    #[serde(default)]
    pub timespan: Option<String>,
}

/// Answers a request: HTTP status and body.
pub fn query(source: &dyn Source, body: &[u8], now: Ticks, limits: Limits) -> (u16, Json) {
    let request: QueryRequest = match serde_json::from_slice(body) {
        Ok(request) => request,
        Err(problem) => return (400, error("BadArgumentError", &format!("the body is not a query: {problem}"))),
    };
    let range = match request.timespan.as_deref().filter(|text| !text.is_empty()) {
        None => TimeRange::ALL,
        Some(text) if let Some(range) = parse_timespan(text, now) => range,
        Some(text) => {
            let message = format!("timespan {text:?} is neither a duration such as PT1H nor START/END");
            return (400, error("BadArgumentError", &message));
        }
    };
    match kelson_kql::run(source, &request.query, &Options { now, range, limits }) {
        Ok(answer) => (200, response(&answer)),
        Err(problem @ KqlError::Query { .. }) => (400, error("BadArgumentError", &problem.to_string())),
        Err(problem @ KqlError::Limit(_)) => (400, error("QueryLimitExceeded", &problem.to_string())),
        Err(problem) => (500, error("InternalServerError", &problem.to_string())),
    }
}

/// `PT1H`, `START/END`, `START/PT1H` or `PT1H/END`.
pub fn parse_timespan(text: &str, now: Ticks) -> Option<TimeRange> {
    let Some((start, end)) = text.split_once('/') else {
        let span = parse_iso_duration(text)?;
        // What is written while the query runs belongs to it.
        return Some(TimeRange { from: now.saturating_sub(span), to: Ticks::MAX });
    };
    match (parse_iso_duration(start), parse_iso_duration(end)) {
        (None, None) => Some(TimeRange { from: parse_datetime(start)?, to: parse_datetime(end)? }),
        (None, Some(span)) => parse_datetime(start).map(|from| TimeRange { from, to: from.saturating_add(span) }),
        (Some(span), None) => parse_datetime(end).map(|to| TimeRange { from: to.saturating_sub(span), to }),
        (Some(_), Some(_)) => None,
    }
}

/// An answer as the API gives it.
pub fn response(answer: &Answer) -> Json {
    let columns: Vec<Json> =
        answer.columns.iter().map(|column| json!({"name": column.name, "type": column.kind.name()})).collect();
    let field = |(value, kind): (&Value, Type)| match (kind, &*value.unwrapped()) {
        (_, Value::Null) => Json::Null,
        // Dynamic values travel as text that holds JSON, plain texts as they are.
        (Type::Dynamic | Type::String | Type::Guid, value) => value.to_text().into(),
        (_, value) => value.to_json(),
    };
    let kinds = || answer.columns.iter().map(|column| column.kind);
    let rows: Vec<Json> = answer.rows.iter().map(|row| row.iter().zip(kinds()).map(field).collect()).collect();
    let tables = json!([{"name": "PrimaryResult", "columns": columns, "rows": rows}]);
    match &answer.chart {
        Some(chart) => json!({"tables": tables, "render": {"visualization": chart}}),
        None => json!({"tables": tables}),
    }
}

/// An error as the API gives it.
pub fn error(code: &str, message: &str) -> Json {
    json!({"error": {"code": code, "message": message}})
}
