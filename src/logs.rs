//! `kelson logs`: queries on the logs, events, audit records and inventory of a cluster.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
pub use kelson_host::logs::collect;
use kelson_managed::logs::analytics;
pub use kelson_region::logs::local;

use crate::output::{self, OutputFormat};

/// `kelson logs`.
#[derive(Args)]
pub struct Logs {
    /// The cluster; may be left out where there is one only.
    cluster: Option<String>,
    /// A query in KQL instead of the filters below.
    #[arg(long, short = 'q', value_name = "KQL", conflicts_with_all = ["component", "level", "text", "limit"])]
    query: Option<String>,
    /// Lines of one component, such as kube-apiserver, kube-scheduler or cluster-autoscaler.
    #[arg(long, value_name = "NAME")]
    component: Option<String>,
    /// Lines of this level and worse ones.
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS)]
    level: Option<String>,
    /// Lines with this text, in any letter case.
    #[arg(long, value_name = "TEXT")]
    text: Option<String>,
    /// How far to look back, such as 30m, 1h or 2d.
    #[arg(long, default_value = "1d", value_name = "DURATION", value_parser = time_span)]
    since: String,
    /// Show this many lines, the newest ones.
    #[arg(long, short = 'n', default_value_t = 100, value_name = "N")]
    limit: usize,
    /// How to print it; JSON is that of the Log Analytics API.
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
    if is_span { Ok(text.to_owned()) } else { Err("is no time span such as 30m, 1h or 2d".into()) }
}

/// Answers the query.
///
/// # Errors
/// If there is no such cluster, or what is wrong with the query.
pub fn run(options: &Logs) -> Result<()> {
    let query = options.query.clone().unwrap_or_else(|| filtered(options));
    let answer = kelson_region::logs::query(options.data_dir.as_deref(), options.cluster.as_deref(), &query)?;
    match options.output {
        OutputFormat::Json => println!("{}", serde_json::to_string_pretty(&analytics::response(&answer))?),
        OutputFormat::Table if options.query.is_none() => {
            for row in &answer.rows {
                println!("{}", row.iter().map(|value| value.to_text()).collect::<Vec<_>>().join("  "));
            }
        }
        OutputFormat::Table => {
            let mut table = output::table(answer.columns.iter().map(|column| &column.name));
            table.add_rows(answer.rows.iter().map(|row| row.iter().map(|value| value.to_text())));
            println!("{table}");
        }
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
