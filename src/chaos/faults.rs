//! Faults of the API server. The server keeps their rules.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use kelson_bugfinder::faults::chaos::{Command, Reply};
use kelson_objects::json_object;
use kelson_wire::kube::Transport;

use crate::client::{self, ClientOptions};
use crate::output::{self, OutputFormat};
use crate::shutdown;

/// Time after `--for` at which the server removes a rule itself, in case the command was killed.
const EXPIRY_MARGIN: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest response, in bytes.
const MAX_REPLY: usize = 4 << 20;

#[json_object]
struct Status {
    message: String,
}

/// Sets rules. With a `duration` it waits, removes them and prints their counts.
pub async fn add(
    options: &ClientOptions,
    rules: &str,
    seed: Option<u64>,
    duration: Option<Duration>,
    format: OutputFormat,
) -> Result<()> {
    let command = Command::add(rules, seed, duration.map(|duration| duration + EXPIRY_MARGIN))?;
    let server = client::transport(&options.context()?)?;
    let added = send(&*server, &command).await?;
    let Some(duration) = duration else { return print(&added, format) };

    let interrupted = shutdown::token()?;
    for status in &added.rules {
        eprintln!("rule {} is set with --seed {}: {}", status.id, status.seed, status.rule);
    }
    let _ = interrupted.run_until_cancelled(tokio::time::sleep(duration)).await;

    let ids = added.rules.iter().map(|status| status.id).collect();
    print(&send(&*server, &Command::Clear { ids }).await?, format)
}

pub async fn list(options: &ClientOptions, format: OutputFormat) -> Result<()> {
    let server = client::transport(&options.context()?)?;
    print(&send(&*server, &Command::List).await?, format)
}

/// Removes the rules with these ids, or all.
pub async fn clear(options: &ClientOptions, ids: &[String], format: OutputFormat) -> Result<()> {
    let unknown = |id: &str| anyhow!("there is no rule {id}; `kelson chaos list` has the ids");
    let ids = ids.iter().map(|id| id.parse().map_err(|_| unknown(id))).collect::<Result<Vec<u64>>>()?;
    let server = client::transport(&options.context()?)?;

    if !ids.is_empty() {
        let present = send(&*server, &Command::List).await?.rules;
        for id in &ids {
            ensure!(present.iter().any(|status| status.id == *id), unknown(&id.to_string()));
        }
    }
    print(&send(&*server, &Command::Clear { ids }).await?, format)
}

async fn send(server: &dyn Transport, command: &Command) -> Result<Reply> {
    let request = command.to_request().context("the rules")?;
    let exchange = async {
        let (head, body) = server.call(request).await?.into_parts();
        Limited::new(body, MAX_REPLY).collect().await.map(|body| (head.status, body.to_bytes()))
    };
    let answered = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await.context("the API server does not answer")?;
    let (status, body) = answered.map_err(anyhow::Error::from_boxed)?;

    let failure: Status = serde_json::from_slice(&body).unwrap_or_default();
    let reply: Reply = match status {
        StatusCode::OK => serde_json::from_slice(&body).context("the response of the API server")?,
        StatusCode::NOT_FOUND => bail!(
            "this API server takes no faults. Use a cluster of `kelson dev`, `kelson cluster create` or Kelson's \
             `kind`, or set KELSON_FAULTS for an envtest suite"
        ),
        StatusCode::FORBIDDEN => bail!("faults need the role cluster-admin: {}", failure.message()),
        _ => bail!("{status}: {}", failure.message()),
    };

    for member in &reply.lagging_members {
        eprintln!("warning: member {member} does not answer; it gets the rules when it is back");
    }
    Ok(reply)
}

fn print(reply: &Reply, format: OutputFormat) -> Result<()> {
    let mut table = output::table(["ID", "INJECTED", "SEED", "RULE"]);
    for status in &reply.rules {
        table.add_row([&status.id.to_string(), &status.injected.to_string(), &status.seed.to_string(), &status.rule]);
    }

    let text = if reply.rules.is_empty() { "no faults are set".into() } else { table.trim_fmt() };
    output::print(&serde_json::to_value(reply)?, text, format)
}
