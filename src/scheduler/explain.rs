//! `kelson explain`: why a pod is where it is, or nowhere, from the live state of the cluster.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use comfy_table::{Attribute, Cell, CellAlignment, Color, Table, presets};
use kelson_process::client;
use kelson_process::output::print_json;
use kelson_scheduler::{
    DEFAULT_SCHEDULER, Explanation, NodeVerdict, Settings, explain_configured, explain_group, explain_queue,
};

use crate::client::ClientOptions;
use crate::output::OutputFormat;
use crate::scheduler::settings::SettingsFlags;

/// What to explain.
#[derive(Subcommand)]
pub enum Explain {
    /// Show, for each filter and score, why each node would or would not be chosen for a pod now.
    Pod(Pod),
    /// Show how many pods of a group are scheduled, and why the others are pending.
    Podgroup(Group),
    /// Show quota, share and usage of a queue and its ancestors, and why its next job waits.
    Queue(Queue),
}

/// `kelson explain pod`.
#[derive(Args)]
pub struct Pod {
    /// The pod's name.
    name: String,
    /// Its namespace [default: from the context].
    #[arg(short, long, value_name = "NAMESPACE")]
    namespace: Option<String>,
    #[command(flatten)]
    client: ClientOptions,
    #[command(flatten)]
    scheduler: SettingsFlags,
    /// Maximum number of feasible nodes, and of infeasible nodes, to show; 0 shows all.
    #[arg(long, default_value_t = 10, value_name = "N")]
    limit: usize,
    /// How to print it.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

/// `kelson explain podgroup`.
#[derive(Args)]
pub struct Group {
    /// The group's name.
    name: String,
    /// Its namespace [default: from the context].
    #[arg(short, long, value_name = "NAMESPACE")]
    namespace: Option<String>,
    #[command(flatten)]
    client: ClientOptions,
    #[command(flatten)]
    scheduler: SettingsFlags,
    /// How to print it.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

/// `kelson explain queue`.
#[derive(Args)]
pub struct Queue {
    /// The queue's name.
    name: String,
    #[command(flatten)]
    client: ClientOptions,
    /// How to print it.
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

/// Reads the cluster and prints what it says.
pub async fn run(what: Explain) -> Result<()> {
    match what {
        Explain::Pod(options) => pod(options).await,
        Explain::Podgroup(options) => group(options).await,
        Explain::Queue(options) => queue(options).await,
    }
}

async fn pod(options: Pod) -> Result<()> {
    let context = options.client.context()?;
    let client = client::new(&context, "kelson-explain")?;
    let namespace = options.namespace.unwrap_or(context.namespace);
    let settings = options.scheduler.settings(&client).await?;
    if settings.extensions.has_extenders {
        eprintln!("note: the scheduler has extenders, which are not asked here; the pod's condition has their reasons");
    }
    let explained = explain_configured(&client, &settings, &namespace, &options.name).await;
    let explained = explained.with_context(|| format!("pod {namespace}/{}", options.name))?;
    if let Some(note) = unknown_profile_note(&settings, &explained.scheduler_name) {
        eprintln!("note: {note}");
    }
    match options.output {
        OutputFormat::Json => print_json(&explained)?,
        OutputFormat::Table => print(&explained, options.limit, std::io::stdout().is_terminal()),
    }
    Ok(())
}

/// A pod whose scheduler has no profile in `settings` is evaluated with the first profile.
fn unknown_profile_note(settings: &Settings, scheduler_name: &str) -> Option<String> {
    let wanted = if scheduler_name.is_empty() { DEFAULT_SCHEDULER } else { scheduler_name };
    let profiles = &settings.config.profiles;
    if profiles.iter().any(|profile| *profile.core.name == *wanted) {
        return None;
    }
    let used = &profiles.first()?.core.name;
    Some(format!(
        "the pod's scheduler {wanted} has no known profile, so these results are those of {used}; pass its \
         configuration with --scheduler-config, or check the pod's schedulerName"
    ))
}

async fn group(options: Group) -> Result<()> {
    let context = options.client.context()?;
    let client = client::new(&context, "kelson-explain")?;
    let namespace = options.namespace.unwrap_or(context.namespace);
    let settings = options.scheduler.settings(&client).await?;
    let named = format!("podgroup {namespace}/{}", options.name);
    let group = explain_group(&client, &settings, &namespace, &options.name).await.context(named.clone())?;
    let group = group.with_context(|| format!("{named} has no pods: check its name, and the pods' schedulerName"))?;
    if matches!(options.output, OutputFormat::Json) {
        return print_json(&group);
    }
    println!(
        "{named}: minimum {}, {} placed, {} waiting, {} gated",
        group.minimum, group.placed, group.waiting, group.gated
    );
    if let Some(why) = &group.held {
        println!("not placed: {why}");
    }
    if let Some(queue) = &group.queue {
        println!("`kelson explain queue {queue}` shows the share of its queue");
    }
    Ok(())
}

async fn queue(options: Queue) -> Result<()> {
    let client = client::new(&options.client.context()?, "kelson-explain")?;
    let path = explain_queue(&client, &options.name).await.with_context(|| format!("queue {}", options.name))?;
    if matches!(options.output, OutputFormat::Json) {
        return print_json(&path);
    }
    let mut table = table(false);
    table.set_header(["QUEUE", "RESOURCE", "QUOTA", "LIMIT", "SHARE", "ALLOCATED", "REQUESTED"]);
    for queue in &path {
        for one in &queue.resources {
            table.add_row([
                &queue.name,
                &one.name,
                &one.quota,
                &one.limit,
                &one.fair_share,
                &one.allocated,
                &one.requested,
            ]);
        }
    }
    println!("{table}");
    path.iter().flat_map(|queue| &queue.messages).for_each(|message| println!("{message}"));
    Ok(())
}

fn print(explained: &Explanation, limit: usize, colours: bool) {
    let limit = if limit == 0 { usize::MAX } else { limit };
    println!("pod {}/{} ({})", explained.namespace, explained.name, explained.scheduler_name);
    match &explained.node {
        Some(node) => println!("bound to {node}. Results by node if the pod were scheduled again:"),
        None => println!("Pending. Filter results by node:"),
    }
    if let Some(held) = &explained.held {
        println!("not placed: {held}");
    }
    if let Some(message) = &explained.message
        && !explained.held.as_ref().is_some_and(|held| held.contains(message.as_str()))
    {
        println!("{message}");
    }
    let (feasible, rejected): (Vec<_>, Vec<_>) = explained.nodes.iter().partition(|node| node.total.is_some());
    if !feasible.is_empty() {
        println!(
            "\n{} of {} nodes are feasible. Each score is weighted; the highest sum wins.",
            feasible.len(),
            explained.nodes.len()
        );
        println!("{}", scored(&feasible, limit, explained.node.as_deref(), colours));
        rest(feasible.len(), limit);
    }
    if !rejected.is_empty() {
        println!("\n{} of {} nodes are not feasible.", rejected.len(), explained.nodes.len());
        println!("{}", refused(&rejected, limit));
        rest(rejected.len(), limit);
    }
}

fn rest(count: usize, limit: usize) {
    if count > limit {
        println!("... and {} more (--limit 0 shows all)", count - limit);
    }
}

fn table(colours: bool) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING);
    if colours {
        table.enforce_styling();
    } else {
        table.force_no_tty();
    }
    table
}

/// Nodes with their weighted scores, the pod's own one marked.
fn scored(nodes: &[&NodeVerdict], limit: usize, own: Option<&str>, colours: bool) -> Table {
    let mut table = table(colours);
    let Some(first) = nodes.first() else { return table };
    let heads = first.scores.iter().map(|score| {
        let short = score.plugin.trim_start_matches("NodeResources");
        if score.weight == 1 { short.to_string() } else { format!("{short} x{}", score.weight) }
    });
    let bold = |text: String| if colours { Cell::new(text).add_attribute(Attribute::Bold) } else { Cell::new(text) };
    table.set_header(["NODE".to_string(), "TOTAL".into()].into_iter().chain(heads).map(bold));
    let best = first.total;
    for node in nodes.iter().take(limit) {
        let mark = if own == Some(node.node.as_str()) { " *" } else { "" };
        let mut name = Cell::new(format!("{}{mark}", node.node));
        if colours && node.total == best {
            name = name.fg(Color::Green);
        }
        let total = Cell::new(node.total.unwrap_or_default());
        let scores = node.scores.iter().map(|score| Cell::new(score.score * score.weight));
        table.add_row([name, total].into_iter().chain(scores));
    }
    for figures in table.column_iter_mut().skip(1) {
        figures.set_cell_alignment(CellAlignment::Right);
    }
    table
}

/// Nodes that refuse, those with the same reasons together.
fn refused(nodes: &[&NodeVerdict], limit: usize) -> Table {
    let mut table = table(false);
    table.set_header(["NODES", "FILTER", "REASON", "NAMES"]);
    let mut alike: BTreeMap<(&str, String), Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let Some(rejected) = &node.rejected else { continue };
        alike.entry((&rejected.filter, rejected.reasons.join(", "))).or_default().push(&node.node);
    }
    for ((filter, reasons), names) in alike {
        let more = if names.len() > limit { ", ..." } else { "" };
        let which = names.iter().take(limit).copied().collect::<Vec<_>>().join(", ") + more;
        table.add_row([names.len().to_string(), filter.to_string(), reasons, which]);
    }
    table
}
