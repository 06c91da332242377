//! `kelson cluster simulate`: nodes and cost after a planned change.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use comfy_table::{Table, presets};
use kelson_client::region::{Clusters, planned_pods};
use serde_json::{Value, json};

use super::names;
use crate::output::{self, OutputFormat};

/// `kelson cluster simulate`.
#[derive(Args)]
pub struct Simulate {
    #[arg(value_parser = names::parse)]
    name: String,
    /// Manifests of workloads that are to run, too.
    #[arg(long, short = 'f', value_name = "FILE")]
    filename: Vec<PathBuf>,
    /// Another number of nodes for a pool.
    #[arg(long, value_name = "POOL=N", value_parser = pair)]
    node_count: Vec<(String, String)>,
    /// Another VM size for a pool.
    #[arg(long, value_name = "POOL=SIZE", value_parser = pair)]
    node_vm_size: Vec<(String, String)>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(pool, value)| !pool.is_empty() && !value.is_empty());
    pair.map(|(pool, value)| (pool.into(), value.into())).ok_or_else(|| "is no POOL=VALUE".into())
}

/// Asks the region, and prints its prediction.
///
/// # Errors
/// If a file holds no workloads, or what the region says.
pub async fn run(clusters: &Clusters<'_>, options: &Simulate, format: OutputFormat) -> Result<()> {
    let mut pods = Vec::new();
    for file in &options.filename {
        pods.extend(planned_pods(file)?);
    }
    let mut pools = json!({});
    for (pool, count) in &options.node_count {
        pools[pool]["count"] = count.parse::<u32>().with_context(|| format!("--node-count {pool}={count}"))?.into();
    }
    for (pool, size) in &options.node_vm_size {
        pools[pool]["vmSize"] = size.as_str().into();
    }
    let change = json!({"pods": pods, "pools": pools});
    let outcome = clusters.act(&options.name, "simulate", Some(&change)).await?;
    if format == OutputFormat::Json {
        return output::print_json(&outcome);
    }
    println!("{}", table(&outcome));
    if let Some(count @ 1..) = outcome["podsWithoutNode"].as_u64() {
        println!("pods without a node: {count}");
    }
    Ok(())
}

fn table(outcome: &Value) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_header(["POOL", "VM SIZE", "NODES", "USD A MONTH"]);
    let change = |value: &Value| {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let now = text(&value["now"]);
        let then = text(&value["then"]);
        if now == then { now } else { format!("{now} -> {then}") }
    };
    for pool in outcome["pools"].as_array().into_iter().flatten() {
        let text = |key: &str| pool[key].as_str().unwrap_or_default().to_owned();
        table.add_row([text("name"), text("vmSize"), change(&pool["nodes"]), change(&pool["monthlyCost"])]);
    }
    table.add_row(["total".into(), String::new(), String::new(), change(&outcome["monthlyCost"])]);
    table
}
