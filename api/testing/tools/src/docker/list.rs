//! `docker ps` and `docker network ls`: Kelson's entries, and then those of the engine.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kelson_common::regexp::Regexp;
use kelson_programs::flags::tool::{ToolArguments, ToolFlag};
use kelson_vm::NetworkMember;
use serde_json::{Map, Value, json};

use super::documents::{self, IMAGE};
use super::engine::{self, Outcome};
use super::nodes::{NETWORK, Nodes, SHORT_ID};
use super::template::Template;

const FLAGS: [ToolFlag; 5] = [
    ToolFlag::switch("all", "Nodes are listed only while they run").short('a'),
    ToolFlag::text("filter", "KEY=VALUE", "Only the entries that match").short('f'),
    ToolFlag::text("format", "TEMPLATE", "A template of Go, table or json"),
    ToolFlag::switch("no-trunc", "Print whole identifiers"),
    ToolFlag::switch("quiet", "Print only identifiers").short('q'),
];
const CONTAINER_TABLE: &str =
    "table {{.ID}}\t{{.Image}}\t{{.Command}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}\t{{.Names}}";
const NETWORK_TABLE: &str = "table {{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}";
/// Least width of a column with its gap, and that gap, in characters.
const MIN_COLUMN: usize = 10;
const GAP: usize = 3;

pub fn containers(nodes: &Nodes, arguments: &[String]) -> Result<Outcome> {
    let Ok(flags) = ToolArguments::parse(&FLAGS, arguments) else { return Ok(Outcome::ForEngine) };
    // Scripts pass the list of all identifiers to `docker rm`, which a node would make fail.
    if flags.is_on("quiet") && flags.all("filter").is_empty() {
        return Ok(Outcome::ForEngine);
    }

    let row = |node: &NetworkMember| {
        let labels: Vec<String> = documents::labels(node).iter().map(|(key, value)| format!("{key}={value}")).collect();
        let networks: Vec<String> = documents::endpoints(nodes, node).into_iter().map(|(name, _)| name).collect();
        json!({
            "ID": shown_id(&flags, node.record.id()), "Names": node.record.name, "Image": IMAGE, "State": "running",
            "Status": "Up", "Labels": labels.join(","), "Networks": networks.join(","), "Command": "\"kelson\"",
            "CreatedAt": "", "RunningFor": "", "Ports": "", "Mounts": "", "Size": "",
        })
    };
    let chosen = nodes.all().filter(|node| passes(&flags.all("filter"), |key, value| node_matches(node, key, value)));
    let listing = Listing { command: &["ps"], table: CONTAINER_TABLE, id_heading: "CONTAINER ID" };
    listing.print(&chosen.map(row).collect::<Vec<_>>(), &flags, arguments)
}

pub fn networks(nodes: &Nodes, arguments: &[String]) -> Result<Outcome> {
    let Ok(flags) = ToolArguments::parse(&FLAGS[1..], arguments) else { return Ok(Outcome::ForEngine) };
    let matches = |key: &str, value: &str| match key {
        "name" => is_match(value, NETWORK),
        "id" => documents::network_id().starts_with(value),
        _ => matches!((key, value), ("driver", "bridge") | ("scope", "local") | ("type", "custom")),
    };
    if !passes(&flags.all("filter"), matches) {
        return Ok(Outcome::ForEngine);
    }

    let row = json!({
        "ID": shown_id(&flags, documents::network_id()), "Name": NETWORK, "Driver": "bridge", "Scope": "local",
        "IPv6": nodes.0.has_ipv6.to_string(), "Internal": "false", "Labels": "", "CreatedAt": "",
    });
    Listing { command: &["network", "ls"], table: NETWORK_TABLE, id_heading: "NETWORK ID" }.print(
        &[row],
        &flags,
        arguments,
    )
}

fn shown_id(flags: &ToolArguments, mut id: String) -> String {
    if !flags.is_on("no-trunc") {
        id.truncate(SHORT_ID);
    }
    id
}

/// As in Docker, all labels must match, and one value of each other key.
fn passes(filters: &[&str], matches: impl Fn(&str, &str) -> bool) -> bool {
    let mut results = BTreeMap::<&str, BTreeSet<bool>>::new();
    for &filter in filters {
        let (key, value) = filter.split_once('=').unwrap_or((filter, ""));
        results.entry(key).or_default().insert(matches(key, value));
    }
    results.iter().all(|(key, found)| if *key == "label" { !found.contains(&false) } else { found.contains(&true) })
}

fn is_match(pattern: &str, text: &str) -> bool {
    Regexp::new(pattern).is_ok_and(|pattern| pattern.is_match(text))
}

fn node_matches(node: &NetworkMember, key: &str, value: &str) -> bool {
    let name = &node.record.name;
    match key {
        "label" => match value.split_once('=') {
            Some((label, wanted)) => documents::labels(node).get(label) == Some(&wanted),
            None => documents::labels(node).contains_key(value),
        },
        "name" => is_match(value, name) || is_match(value, &format!("/{name}")),
        "id" => node.record.id().starts_with(value),
        "status" => value == "running",
        "network" => node.is_connected && documents::is_own_network(value),
        "ancestor" => value == IMAGE,
        _ => false,
    }
}

struct Listing {
    command: &'static [&'static str],
    /// The default format.
    table: &'static str,
    id_heading: &'static str,
}

impl Listing {
    fn print(&self, rows: &[Value], flags: &ToolArguments, arguments: &[String]) -> Result<Outcome> {
        if rows.is_empty() {
            return Ok(Outcome::ForEngine);
        }
        let format = match flags.non_empty("format") {
            _ if flags.is_on("quiet") => "{{.ID}}",
            None | Some("table") => self.table,
            Some("json") => "{{json .}}",
            Some(format) => format,
        };
        print!("{}", self.render(rows, format)?);

        let arguments: Vec<&str> = self.command.iter().copied().chain(arguments.iter().map(String::as_str)).collect();
        match engine::find().ok().map(|_| engine::output(&arguments)) {
            Some(Ok(text)) => {
                text.lines().skip(usize::from(format.starts_with("table"))).for_each(|line| println!("{line}"));
            }
            Some(Err(error)) => eprintln!("WARNING: only Kelson's entries are listed: {error:#}"),
            None => {}
        }
        Ok(Outcome::Done(0))
    }

    fn render(&self, rows: &[Value], format: &str) -> Result<String> {
        let columns = format.strip_prefix("table");
        let text = columns.unwrap_or(format).trim_matches(' ').replace("\\t", "\t").replace("\\n", "\n");
        let template = Template::parse(&text)?;
        let mut lines: Vec<String> = rows.iter().map(|row| template.render(row)).collect::<Result<_>>()?;
        if columns.is_some() {
            let fields = rows.iter().filter_map(Value::as_object).flat_map(Map::keys);
            let headings: Map<String, Value> =
                fields.map(|field| (field.clone(), self.heading(field).into())).collect();
            lines.insert(0, template.render(&headings.into())?);
            lines = align(&lines);
        }
        Ok(lines.join("\n") + "\n")
    }

    fn heading(&self, field: &str) -> String {
        match field {
            "ID" => self.id_heading.into(),
            "RunningFor" => "CREATED".into(),
            "CreatedAt" => "CREATED AT".into(),
            _ => field.to_uppercase(),
        }
    }
}

/// Replaces the tabs between columns by spaces.
fn align(lines: &[String]) -> Vec<String> {
    let width = |column: usize| {
        let cells = lines.iter().filter_map(|line| line.split('\t').nth(column));
        cells.map(|cell| cell.chars().count() + GAP).fold(MIN_COLUMN, usize::max)
    };
    let aligned = |line: &String| {
        let mut text = String::new();
        for (column, cell) in line.split('\t').enumerate() {
            text += &format!("{cell:width$}", width = width(column));
        }
        text.trim_end().to_owned()
    };
    lines.iter().map(aligned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_labels_and_one_value_of_each_other_filter_must_match() {
        let nodes = Nodes::example();
        let count = |filters: &[&str]| {
            nodes.all().filter(|node| passes(filters, |key, value| node_matches(node, key, value))).count()
        };
        assert_eq!(count(&["label=io.x-k8s.kind.cluster"]), 2);
        assert_eq!(count(&["label=io.x-k8s.kind.cluster=kind", "label=io.x-k8s.kind.role=worker"]), 1);
        assert_eq!(count(&["name=^/kind-worker$", "name=control"]), 2);
        assert_eq!(count(&["name=worker", "status=exited"]), 0);
    }

    #[test]
    fn a_table_has_headings_and_aligned_columns() {
        let listing = Listing { command: &[], table: "", id_heading: "CONTAINER ID" };
        let text = listing.render(&[json!({"ID": "1", "Names": "a"})], r"table {{.ID}}\t{{.Names}}").unwrap();
        assert_eq!(text, "CONTAINER ID   NAMES\n1              a\n");
    }
}
