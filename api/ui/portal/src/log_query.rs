//! Client of the Log Analytics API.

use http::Method;
use kelson_wire::url::format_url;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::{Api, JSON};
use crate::reply::Failure;

/// Stands for all clusters where the API wants the name of a workspace.
const ALL: &str = "-";

/// A column of an answer.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct LogColumn {
    pub name: String,
    /// `datetime`, `string`, `long`, …
    #[serde(rename = "type")]
    pub kind: String,
}

/// The answer to a query.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct LogTable {
    pub columns: Vec<LogColumn>,
    pub rows: Vec<Vec<Value>>,
}

#[derive(Deserialize)]
struct Response {
    tables: Vec<LogTable>,
}

/// Runs a query on the logs of one cluster; an empty name means all of them.
///
/// # Errors
/// What is wrong with the query, in the words of the region.
pub async fn run(api: &Api, cluster: &str, query: &str, span: &str) -> Result<LogTable, Failure> {
    let body = if span.is_empty() { json!({"query": query}) } else { json!({"query": query, "timespan": span}) };
    let workspace = if cluster.is_empty() { ALL } else { cluster };
    let path = format_url!("/v1/workspaces/{}/query", workspace);
    let answer = api.send(Method::POST, &path, JSON, &body).await?;
    let answer: Response = serde_json::from_value(answer).map_err(|error| Failure::Invalid(error.to_string()))?;
    Ok(answer.tables.into_iter().next().unwrap_or_default())
}
