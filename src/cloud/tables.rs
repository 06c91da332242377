//! Documents of a region as tables.

use comfy_table::Table;
use kelson_client::region::{group_of, node_count};
use serde_json::Value;

use crate::output;

/// A row for each cluster.
pub fn clusters(clusters: &[Value]) -> Table {
    let mut table = output::table(["NAME", "RESOURCE GROUP", "LOCATION", "VERSION", "NODES", "STATE", "POWER"]);
    for cluster in clusters {
        let properties = &cluster["properties"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        table.add_row([
            text(&cluster["name"]),
            group_of(cluster).into(),
            text(&cluster["location"]),
            text(&properties["currentKubernetesVersion"]),
            node_count(cluster).to_string(),
            text(&properties["provisioningState"]),
            text(&properties["powerState"]["code"]),
        ]);
    }
    table
}

/// The lines of an invoice, and their sum.
pub fn invoice(invoice: &Value) -> Table {
    let mut table = output::table(["RESOURCE GROUP", "CLUSTER", "POOL", "METER", "HOURS", "USD"]);
    for line in invoice["lines"].as_array().into_iter().flatten() {
        let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
        let hours = line["seconds"].as_f64().unwrap_or_default() / 3600.0;
        let cents = line["cents"].as_i64().unwrap_or_default();
        let usd =
            if line["isPriced"] == false { "unknown".into() } else { format!("{}.{:02}", cents / 100, cents % 100) };
        table.add_row([
            text("resourceGroup"),
            text("cluster"),
            text("pool"),
            text("meter"),
            format!("{hours:.2}"),
            usd,
        ]);
    }
    let total = invoice["total"].as_str().unwrap_or_default().to_owned();
    table.add_row(["".into(), "".into(), "".into(), "total".into(), String::new(), total]);
    table
}

/// A row for each backup.
pub fn backups(backups: &[Value]) -> Table {
    let mut table = output::table(["NAME", "TIME", "CHANGES UNTIL"]);
    for backup in backups {
        let properties = &backup["properties"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let end = if properties["scheduled"] == true { text(&properties["endTime"]) } else { String::new() };
        table.add_row([text(&backup["name"]), text(&properties["time"]), end]);
    }
    table
}
