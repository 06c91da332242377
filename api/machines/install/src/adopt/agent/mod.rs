//! The side of a machine. Each operation is one run of `kelson adopt --on-machine`, as root, and never two at a time.
//!
//! | file | content |
//! |---|---|
//! | `local` | the manifests, the record, and the connections to the programs of this machine |
//! | `data` | hands etcd's data directory and peer URL over to the store, and back |
//! | `pods`, `drain` | stops and starts static pods, and waits for them |
//! | `migration`, `restore` | both cut-overs; etcd's data directory for the way back |
//! | `checks`, `settings` | the findings about one machine, and about its flags and variables |
//! | `cluster`, `resources` | the findings about what the cluster relies on, and what it serves |
//! | `rehearsal`, `data_copy` | what Kelson's controllers would do, on a copy of the data |

mod checks;
mod cluster;
mod data;
mod data_copy;
mod drain;
mod local;
mod migration;
mod pods;
mod rehearsal;
mod resources;
mod restore;
mod settings;
#[cfg(test)]
mod tests;

use anyhow::Result;
use futures_util::future::LocalBoxFuture;
use serde_json::{Value, json};

use self::local::LocalMachine;
use super::protocol::{Operation, Request};

/// Carries out a request, and prints its result or its error as JSON.
#[inline(never)]
pub fn on_machine(request: String) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let response = operate(serde_json::from_str(&request)?).await.map_err(|error| format!("{error:#}"));
        println!("{}", serde_json::to_string(&response)?);
        Ok(())
    })
}

async fn operate(request: Request) -> Result<Value> {
    let local = || LocalMachine::read(&request);
    Ok(match &request.operation {
        Operation::Inspect => json!(local().and_then(|local| local.facts()).map_err(|error| format!("{error:#}"))),
        Operation::ListMembers => json!(migration::hosts(&local()?).await?),
        Operation::CheckPrograms => json!(checks::of_programs(&local()?).await?),
        Operation::CheckMachine => json!(checks::of_machine(&local()?).await?),
        Operation::CheckCluster => json!(rehearsal::check(&local()?).await?),
        Operation::CheckReady => json!(pods::check_ready(&local()?).await?),
        Operation::CheckStore => json!(pods::check_store(&local()?).await?),
        Operation::CheckImage => json!(restore::check_image(&local()?).await?),
        Operation::Record(record) => json!(local()?.save(record)?),
        Operation::Follow => json!(migration::follow(&local()?)?),
        Operation::AwaitCopy => json!(migration::await_copy(&local()?).await?),
        Operation::Switch(layout) => json!(pods::switch(&local()?, *layout).await?),
        Operation::CutOver { max_pause, ignores_clients } => {
            json!(migration::cut_over(&local()?, *max_pause, *ignores_clients).await?)
        }
        Operation::Settle(phase) => json!(migration::settle(&local()?, *phase).await?),
        Operation::StopEtcd => json!(pods::stop_etcd(&local()?).await?),
        Operation::PrepareBack => json!(restore::prepare(&local()?).await?),
        Operation::StartEtcd(started) => json!(restore::start_etcd(&local()?, *started).await?),
        Operation::GoBack { max_pause } => json!(migration::go_back(&local()?, *max_pause).await?),
        Operation::StopMember => json!(pods::stop_member(&local()?).await?),
        Operation::CleanUp => json!(local()?.clean_up()?),
        Operation::RunRestore { arguments, result } => json!(restore::in_pod(arguments, result)?),
    })
}
