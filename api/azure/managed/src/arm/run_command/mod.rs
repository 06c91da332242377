//! `runCommand`: one kubectl command on a cluster, which is what `az aks command invoke` is for. There is no shell.

mod allow_list;

use kelson_common::shell_words::{self, Operators};
use serde_json::{Value, json};

use super::changes::check_running;
use super::cluster_webhooks::user_of;
use super::request::{Reply, Request};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::guid::random_guid;
use crate::region::Region;
use crate::region::clock::now_text;
use crate::resource::documents::{CommandResultProperties, Properties, RunCommandRequest};

/// Results that a cluster keeps; a new one replaces the oldest.
const MAX_RESULTS: usize = 100;
/// Longest command line, in bytes. The kernel passes no longer argument to a program.
const MAX_COMMAND: usize = 100 << 10;

/// Runs the command of a request and stores its result.
pub async fn run(region: &Region, request: &Request, cluster: &Cluster) -> ArmResult<Reply> {
    if !cluster.allows_run_command() {
        let message =
            "Run command is disabled for this cluster. Set apiServerAccessProfile.disableRunCommand to false.";
        return Err(ArmError::not_allowed(message));
    }

    let body = RunCommandRequest::from(request.json()?);
    let command = Some(body.command()).filter(|command| !command.trim().is_empty() && command.len() <= MAX_COMMAND);
    let command = command.ok_or_else(|| {
        ArmError::parameter("command", format!("The command must not be empty or longer than {MAX_COMMAND} bytes."))
    })?;
    if !body.context().is_null() && body.context() != "" {
        let message = "Files cannot be attached to a command: use kubectl with the credentials of the cluster.";
        return Err(ArmError::parameter("context", message));
    }
    check_running(Some(cluster))?;
    if !region.has_entra(cluster) && !cluster.has_local_accounts() {
        return Err(ArmError::not_allowed("The cluster has neither local accounts nor Entra ID login."));
    }

    let started = now_text();
    let (exit_code, logs) = match shell_words::split(command, Operators::Refused).as_deref() {
        Ok([program, arguments @ ..]) if program == "kubectl" => {
            let arguments = allow_list::arguments(arguments).map_err(refusal)?;
            let arguments = if region.has_entra(cluster) { as_caller(region, &body, arguments)? } else { arguments };
            let ran = region.host.kubectl(&cluster.uid, &arguments).await;
            ran.map_err(|error| ArmError::bad("KubectlNotFound", error.0))?
        }
        _ => (127, "only a single kubectl command is supported, without a shell\n".into()),
    };

    // Clients take the id from the URL, up to the first character that is no letter or digit.
    let id = random_guid().replace('-', "");
    let result = json!({
        "id": id,
        "properties": {
            "provisioningState": "Succeeded", "exitCode": exit_code, "logs": logs,
            "startedAt": started, "finishedAt": now_text(),
        },
    });
    let path = format!("{}/commandResults/{id}", cluster.id());
    store(region, cluster, &path, result).await?;
    Ok(Reply::empty(202).located(region, &path))
}

/// On a cluster with Entra ID login a command has the rights of the user of `clusterToken`.
fn as_caller(region: &Region, body: &RunCommandRequest, arguments: Vec<String>) -> ArmResult<Vec<String>> {
    let user = user_of(region, body.cluster_token()).ok_or_else(|| {
        ArmError::parameter("clusterToken", "A cluster with Entra ID login needs a valid clusterToken for a command.")
    })?;
    if arguments.iter().any(|argument| argument.split(['=', '-']).nth(2) == Some("as") && argument.starts_with("--")) {
        return Err(refusal("it cannot run as another user".into()));
    }
    let groups = user.groups.iter().map(|group| format!("--as-group={group}"));
    Ok([format!("--as={}", user.name)].into_iter().chain(groups).chain(arguments).collect())
}

fn refusal(why: String) -> ArmError {
    let message = format!(
        "The command is not allowed: {why}. A command reaches its own cluster only, and no files, programs or other \
         servers. Use kubectl with the credentials of the cluster instead."
    );
    ArmError::parameter("command", message)
}

async fn store(region: &Region, cluster: &Cluster, path: &str, result: Value) -> ArmResult<()> {
    let mut earlier = region.resources.list(&format!("{}/commandresults/", cluster.id().to_lowercase()));
    earlier.sort_by_cached_key(|(_, result)| CommandResultProperties::of_resource(result).finished_at().to_string());
    for (key, _) in earlier.iter().rev().skip(MAX_RESULTS - 1) {
        region.resources.delete(key).await?;
    }
    region.resources.put(&path.to_lowercase(), result).await
}
