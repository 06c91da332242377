//! `kelson logs`: queries on the logs, events, audit records and inventory of a cluster.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use kelson_commands::region::{LogTable, RegionClient, is_remote};
pub use kelson_host::logs::collect;
use kelson_managed::logs::analytics;
pub use kelson_region::logs::local;

use crate::cloud::names;
use crate::output::{self, OutputFormat};

/// `kelson logs`.
#[derive(Args)]
pub struct Logs {
    /// Name of the cluster. Optional if there is only one.
    cluster: Option<String>,
    /// Resource group of the cluster [default: all groups].
    #[arg(long, short = 'g', value_name = "NAME", value_parser = names::parse)]
    resource_group: Option<String>,
    /// A query in KQL instead of the filters below.
    #[arg(long, short = 'q', value_name = "KQL", conflicts_with_all = ["component", "level", "text", "limit"])]
    query: Option<String>,
    /// Filter by component, such as kube-apiserver, kube-scheduler or cluster-autoscaler.
    #[arg(long, value_name = "NAME")]
    component: Option<String>,
    /// Minimum severity to show.
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS)]
    level: Option<String>,
    /// Show only lines that contain this text, ignoring case.
    #[arg(long, value_name = "TEXT")]
    text: Option<String>,
    /// How far to look back, such as 30m, 1h or 2d.
    #[arg(long, default_value = "1d", value_name = "DURATION", value_parser = time_span)]
    since: String,
    /// Number of most recent lines to show.
    #[arg(long, short = 'n', default_value_t = 100, value_name = "N")]
    limit: usize,
    /// Output format; JSON matches the Log Analytics API.
    #[arg(long, short = 'o', value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
    /// Data directory of a cluster or region, or a log store [default: that of `kelson cloud`, or of `kelson dev`].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Worst first.
const LEVELS: [&str; 5] = ["error", "warning", "info", "debug", "trace"];

fn time_span(text: &str) -> Result<String, String> {
    let is_span = text.starts_with(|first: char| first.is_ascii_digit()) && text.chars().all(char::is_alphanumeric);
    if is_span { Ok(text.to_owned()) } else { Err("is not a time span such as 30m, 1h or 2d".into()) }
}

/// Answers the query.
///
/// # Errors
/// If there is no such cluster, or what is wrong with the query.
pub async fn run(options: &Logs) -> Result<()> {
    let query = options.query.clone().unwrap_or_else(|| filtered(options));
    let (group, cluster) = (options.resource_group.as_deref(), options.cluster.as_deref());
    let folder = options.data_dir.clone().map_or_else(kelson_host::default_region_folder, Ok)?;
    let is_json = options.output == OutputFormat::Json;

    let found = if is_remote(&folder) {
        let response = RegionClient::connect(&folder).await?.query_logs_in(group, cluster, &query).await?;
        if is_json {
            return output::print_json(&response);
        }
        LogTable::of(&response)?
    } else {
        let answer = kelson_region::logs::query_in_group(options.data_dir.as_deref(), group, cluster, &query)?;
        if is_json {
            return output::print_json(&analytics::response(&answer));
        }
        let rows = answer.rows.iter().map(|row| row.iter().map(|value| value.to_text().into_owned()).collect());
        LogTable {
            columns: answer.columns.iter().map(|column| column.name.to_string()).collect(),
            rows: rows.collect(),
        }
    };

    if options.query.is_none() {
        found.rows.iter().for_each(|row| println!("{}", row.join("  ")));
    } else {
        let mut table = output::table(&found.columns);
        table.add_rows(found.rows);
        println!("{table}");
    }
    Ok(())
}

/// The filters as a query.
fn filtered(options: &Logs) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
    let mut query = format!("AKSControlPlane | where TimeGenerated > ago({})", options.since);
    if let Some(component) = &options.component {
        query += &format!(" | where Category =~ {}", quoted(component));
    }
    if let Some(level) = &options.level {
        let count = LEVELS.iter().position(|known| known == level).unwrap_or_default() + 1;
        let levels: Vec<_> = LEVELS[..count].iter().map(|level| quoted(level)).collect();
        query += &format!(" | where Level in ({})", levels.join(", "));
    }
    if let Some(text) = &options.text {
        query += &format!(" | where Message contains {}", quoted(text));
    }
    query += &format!(" | top {} by TimeGenerated desc | order by TimeGenerated asc", options.limit);
    query + " | project TimeGenerated, Level, Category, Message"
}
