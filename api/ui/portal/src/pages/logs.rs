//! Queries on the logs of the clusters, in KQL: a chart and a table.

use bytes::Bytes;
use kelson_wire::kube::ApiError;
use maud::{Html, html};
use serde_json::Value;

use super::chart;
use super::parts::landmark_grid;
use crate::api::Api;
use crate::format::{count, number, plain, spreadsheet_text};
use crate::log_query::{LogColumn, LogTable, run};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Call;
use crate::time;

/// Rows on the page. The file has all of them.
const MAX_ROWS: usize = 1000;
/// Time spans of the query, ISO 8601, with their names.
const SPANS: &[(&str, &str)] = &[
    ("PT1H", "last hour"),
    ("P1D", "last 24 hours"),
    ("P7D", "last 7 days"),
    ("P30D", "last 30 days"),
    ("", "as in the query"),
];

/// Questions that are asked often: title, query.
const EXAMPLES: &[(&str, &str)] = &[
    (
        "Yesterday's API server errors",
        "AKSControlPlane
| where TimeGenerated between (startofday(ago(1d)) .. startofday(now()))
| where Category == \"kube-apiserver\" and Level in (\"error\", \"warning\")
| order by TimeGenerated desc
| project TimeGenerated, Level, Message",
    ),
    (
        "Today's API server errors",
        "AKSControlPlane
| where TimeGenerated > startofday(now())
| where Category == \"kube-apiserver\" and Level in (\"error\", \"warning\")
| order by TimeGenerated desc
| project TimeGenerated, Level, Message",
    ),
    (
        "Control plane messages over time",
        "AKSControlPlane
| summarize Lines = count() by bin(TimeGenerated, 1m), Category
| order by TimeGenerated asc",
    ),
    (
        "Warning events by reason",
        "KubeEvents
| where KubeEventType == \"Warning\"
| summarize Events = count(), Last = max(TimeGenerated), Example = take_any(Message) by Reason
| order by Events desc",
    ),
    (
        "Pending pods",
        "KubePodInventory
| summarize arg_max(TimeGenerated, *) by PodUid
| where PodStatus == \"Pending\"
| project Namespace, Name, PodCreationTimeStamp, ControllerName",
    ),
    (
        "Changes by user",
        "AKSAuditAdmin
| summarize Changes = count() by User = tostring(User.username), Verb
| order by Changes desc",
    ),
];

/// Answers `/logs?cluster=shop&span=P1D&query=KubeEvents`. `clusters`: names to choose from; `None` for a single one.
pub async fn page(call: &Call, api: &Api, clusters: Option<&[&str]>) -> Result<Reply, Failure> {
    let asked = &call.query;
    let cluster = asked.get("cluster");
    let text = asked.get("query").replace("\r\n", "\n");
    let span = if asked.all("span").next().is_none() { "P1D" } else { asked.get("span") };
    let answer = match text.trim() {
        "" => None,
        text => Some(match run(api, cluster, text, span).await {
            // The query is wrong, or asks for too much.
            Err(Failure::Api(ApiError::Status { code: 400, message, .. })) => Err(message),
            other => Ok(other?),
        }),
    };
    if let (Some(Ok(answer)), "csv") = (&answer, asked.get("format")) {
        let name = Some("logs.csv".to_string());
        return Ok(Reply::File { media_type: "text/csv; charset=utf-8", name, bytes: Bytes::from(csv(answer)) });
    }
    let result = match &answer {
        None => html! { p.muted { "Choose a sample query, or write your own." } },
        Some(Ok(answer)) => shown(call, answer),
        Some(Err(message)) => html! { p.notice.err role="alert" { "✕ " (message) } },
    };
    // A cluster of its own has no audit records.
    let examples = EXAMPLES.iter().filter(|(_, query)| clusters.is_some() || !query.starts_with("AKSAudit"));
    let example = |query: &str| {
        let of = Query::default().with("cluster", cluster).with("query", query);
        // An empty span is a value of its own.
        format!("{}&span=", of.to_url(&call.at("/logs")))
    };
    let rows = text.lines().count().clamp(5, 20);
    let body = html! {
        h1 { "Log queries" }
        ul.chips aria-label="Frequent questions" { @for (title, query) in examples {
            li { a.button href=(example(query)) aria-current=[(*query == text).then_some("true")] { (title) } }
        } }
        form #kql action=(call.at("/logs")) {
            label.above for="query" { "Query in KQL" }
            textarea #query name="query" rows=(rows) spellcheck="false" autocomplete="off" placeholder="KubeEvents | where KubeEventType == \"Warning\"" { (text) }
            div.tools {
                @if let Some(clusters) = clusters { label { "Cluster " select name="cluster" {
                    option value="" { "all" }
                    @for name in clusters { option selected[*name == cluster] { (name) } }
                } } }
                label { "Time " select name="span" { @for (value, label) in SPANS { option value=(value) selected[*value == span] { (label) } } } }
                button.primary type="submit" { "Run" } kbd { "Ctrl Enter" }
                span.grow {}
                @if matches!(answer, Some(Ok(_))) { a.button href=(asked.with("format", "csv").to_url(&call.at("/logs"))) download { "CSV" } }
            }
        }
        (result)
    };
    Ok(Reply::Page(Page { title: "Log queries".into(), body, live: Vec::new() }))
}

fn shown(call: &Call, answer: &LogTable) -> Html {
    let is_number = |column: &LogColumn| matches!(column.kind.as_str(), "int" | "long" | "real" | "decimal");
    let columns: Vec<(&str, &str)> =
        answer.columns.iter().map(|column| (column.name.as_str(), if is_number(column) { "n" } else { "" })).collect();
    let rows = html! { @for row in answer.rows.iter().take(MAX_ROWS) { tr {
        @for (value, column) in row.iter().zip(&answer.columns) {
            td class=(if is_number(column) { "n" } else { "cell" }) { (cell(time::now(), value, column)) }
        }
    } } };
    html! {
        @if answer.rows.is_empty() { p.empty { "The query returned no rows." @if !call.query.get("span").is_empty() { " Try a longer time range." } } }
        @else {
            @if let Some(series) = chart::read(answer) { (chart::draw(&series, chart::short)) }
            p.sub { (count(answer.rows.len(), "row")) @if answer.rows.len() > MAX_ROWS { ", the first " (number(MAX_ROWS)) " are shown" } }
            (landmark_grid("Rows", &columns, &rows))
        }
    }
}

fn cell(now: i64, value: &Value, column: &LogColumn) -> Html {
    let text = plain(value);
    match time::parse(&text).filter(|_| column.kind == "datetime") {
        Some(at) => {
            html! { time datetime=(text) title={ (time::duration(now - at)) " ago" } { (text.get(..19).unwrap_or(&text).replace('T', " ")) } }
        }
        None => html! { (text) },
    }
}

fn csv(answer: &LogTable) -> String {
    let line = |cells: Vec<String>| cells.join(",") + "\r\n";
    let mut text = line(answer.columns.iter().map(|column| spreadsheet_text(&column.name)).collect());
    for row in &answer.rows {
        text.push_str(&line(row.iter().map(|value| spreadsheet_text(&plain(value))).collect()));
    }
    text
}
