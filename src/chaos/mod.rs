//! `kelson chaos`: failures of simulated nodes, and faults of the API server.

mod faults;
mod nodes;

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};

use crate::client::ClientOptions;
use crate::interval;
use crate::output::OutputFormat;
use nodes::Failure;

#[derive(Args)]
pub struct Chaos {
    #[command(flatten)]
    client: ClientOptions,
    /// What happens to nodes, or to the requests of clients.
    #[arg(value_name = "FAILURE")]
    action: Action,
    /// For a failure of nodes, their names. For a fault, KEY=VALUE: the clients (user, service-account, agent), their
    /// requests (verb, resource, namespace, name), how often (p, nth, count) and how long (by). For `clear`, ids of
    /// rules [default: all].
    #[arg(value_name = "TARGET")]
    #[arg(required_if_eq_any = ["lost", "slow", "full", "reboot", "none"].map(|name| ("action", name)))]
    targets: Vec<String>,
    /// End the failure after this time [default: it lasts until `kelson chaos none` or `kelson chaos clear`].
    #[arg(long = "for", value_name = "DURATION", value_parser = interval::parse)]
    duration: Option<Duration>,
    /// Decides which requests get a fault that has a probability [default: a random one].
    #[arg(long, value_name = "NUMBER")]
    seed: Option<u64>,
    /// How to print rules [default: table].
    #[arg(long, short = 'o', value_enum)]
    output: Option<OutputFormat>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// A node has no connection to the API server; its pods continue.
    Lost,
    /// A node takes ten times as long for everything.
    Slow,
    /// A node's disk is full, so that pods are evicted.
    Full,
    /// A node restarts once.
    Reboot,
    /// A node recovers.
    None,
    /// A request gets 500.
    Error,
    /// A request gets 429 with Retry-After.
    Throttle,
    /// An object gets a new version just before an update.
    Conflict,
    /// A write is applied, and the client gets a timeout.
    LostResponse,
    /// A read that allows it gets an earlier state.
    StaleRead,
    /// Each event of a watch arrives late.
    DelayWatch,
    /// A watch stalls, and then catches up.
    HoldWatch,
    /// A watch stalls, and then ends.
    EndWatch,
    /// A watch stalls, and then gets 410, so that the client lists again.
    ExpireWatch,
    /// A leader cannot renew its Lease until that has expired.
    LoseLease,
    /// Prints the rules of faults, and how often each has applied.
    List,
    /// Removes rules of faults.
    Clear,
}

/// `kelson chaos`.
pub async fn run(options: Chaos) -> Result<()> {
    let Chaos { client, action, targets, duration, seed, output } = options;
    let value = action.to_possible_value();
    let name = value.as_ref().map_or("", PossibleValue::get_name);
    let format = output.unwrap_or_default();

    if matches!(action, Action::List | Action::Clear) {
        ensure!(duration.is_none() && seed.is_none(), "`kelson chaos {name}` takes neither --for nor --seed");
    }
    let failure = match action {
        Action::Lost => Failure::Lost,
        Action::Slow => Failure::Slow,
        Action::Full => Failure::Full,
        Action::Reboot => Failure::Reboot,
        Action::None => Failure::None,
        Action::List => {
            ensure!(targets.is_empty(), "`kelson chaos list` takes no arguments");
            return faults::list(&client, format).await;
        }
        Action::Clear => return faults::clear(&client, &targets, format).await,
        _ => return faults::add(&client, format!("{name} {}", targets.join(" ")).trim(), seed, duration, format).await,
    };

    ensure!(seed.is_none() && output.is_none(), "`kelson chaos {name}` takes neither --seed nor --output");
    nodes::fail(&client, &targets, failure, duration).await
}
