//! The part of the report that concerns the whole cluster, with the rehearsal of the controllers on a copy of its data.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_common::strconv::parse_bool;
use kelson_objects::Object;
use kelson_objects::documents::{PartialObjectMetadata, PartialObjectMetadataList};
use kelson_process::progress::count;
use kelson_programs::rehearsal::{Action, Effect, Extensions, Rehearsal};
use kelson_wire::kube::{Client, RestConfig};

use super::data_copy::DataCopy;
use super::local::{ADMINISTRATOR, LocalMachine};
use super::{cluster, resources};
use crate::adopt::layout::{API_SERVER, CONTROLLER_MANAGER};
use crate::adopt::protocol::Finding::{self, Blocker, Note, Warning};
use crate::adopt::protocol::{Layout, Risk, enumerate};
use crate::adopt::static_pod::StaticPod;

/// Controllers that delete only what has ended, has expired or is being deleted. Kubernetes' own may just be later.
const CLEANERS: [&str; 7] = [
    "apiserver",
    "certificate-controller",
    "namespace-controller",
    "pod-garbage-collector",
    "podcertificaterequestcleaner",
    "token-cleaner",
    "ttl-after-finished-controller",
];
/// Flags of the API server that can name other servers.
const CALLING_FLAGS: [&str; 8] = [
    "admission-control-config-file",
    "audit-webhook-config-file",
    "authentication-config",
    "authentication-token-webhook-config-file",
    "authorization-config",
    "authorization-webhook-config-file",
    "egress-selector-config-file",
    "oidc-issuer-url",
];

pub async fn check(local: &LocalMachine<'_>) -> Result<Vec<Finding>> {
    // The checks of the programs report this failure.
    let Ok(adopted) = local.planner().arrange(Layout::Adopted) else { return Ok(Vec::new()) };
    // If memory runs out, the kernel must end this process rather than the control plane.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let mut findings = Vec::new();
    if let Err(error) = inspect(local, &adopted[API_SERVER].pod, &adopted[CONTROLLER_MANAGER].pod, &mut findings).await
    {
        findings.push(Blocker(format!("cannot check the cluster: {error:#}")));
    }
    Ok(findings)
}

async fn inspect(
    local: &LocalMachine<'_>,
    api_server: &StaticPod,
    manager: &StaticPod,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let live = kelson_process::client::new(&local.administrator()?, "kelson-adopt")?;
    let members = &local.request.members;
    findings.extend(cluster::of_nodes(&live, members.len()).await?);
    findings.extend(cluster::of_endpoint(&RestConfig::load(Path::new(ADMINISTRATOR))?.config.server, members));
    let host_paths = manager.flag("enable-hostpath-provisioner").is_some_and(|value| parse_bool(value) != Some(false));
    findings.extend(cluster::of_volumes(&live, host_paths).await?);

    let copy = DataCopy::read(local).await.context("copying the data of etcd")?;
    findings.extend(rehearse(&live, copy, api_server, manager, local.request.ready_timeout).await?);
    Ok(())
}

/// Runs Kelson with the flags of two pods on `copy`, and compares the result with the `live` cluster.
pub async fn rehearse(
    live: &Client,
    copy: DataCopy,
    api_server: &StaticPod,
    manager: &StaticPod,
    timeout: Duration,
) -> Result<Vec<Finding>> {
    let unrehearsed = |why: &str| Finding::Risk(Risk::Unrehearsed, format!("the rehearsal is incomplete: {why}"));
    let is_whole = copy.is_whole();
    let data = copy.into_pairs();
    let objects = count(data.len() as u64, "object");
    let rehearsal = match Rehearsal::start(api_server.host_arguments(), data).await {
        Ok(rehearsal) => rehearsal,
        Err(error) => {
            return Ok(vec![unrehearsed(&format!("the API server does not start outside its pod: {error:#}"))]);
        }
    };
    let extensions = rehearsal.detach_extensions().await?;
    let mut findings = resources::compare(live, &rehearsal.client, is_whole, &extensions.converted_resources).await?;
    // Controllers would wait for what they cannot read, and draw wrong conclusions from what is missing.
    let overrides = api_server.flag("etcd-servers-overrides").unwrap_or_default();
    let obstacle = if findings.iter().any(|finding| matches!(finding, Blocker(_))) {
        Some(Note("the controllers are not rehearsed until Kelson can serve all objects".into()))
    } else if !is_whole {
        Some(unrehearsed("the free memory holds only a sample of the data, so the controllers did not run"))
    } else if overrides.split_terminator(',').any(|entry| !entry.contains("/events#")) {
        Some(unrehearsed("the copy lacks the objects of --etcd-servers-overrides, so the controllers did not run"))
    } else {
        None
    };
    if obstacle.is_some() {
        findings.extend(obstacle);
        return Ok(findings);
    }

    let outcome = rehearsal.run_controllers(manager.host_arguments(), timeout).await.context(CONTROLLER_MANAGER)?;
    if !outcome.is_complete {
        findings.push(unrehearsed("the controllers were still busy: try a longer --ready-timeout"));
    }
    let changes = of_actions(live, outcome.actions).await?;
    let result = if changes.is_empty() { ", and would delete or restart nothing" } else { "" };
    findings.push(Note(format!("Kelson's controllers ran on a copy of {objects}{result}")));
    findings.extend(changes);
    findings.extend(omissions(&extensions, api_server));
    Ok(findings)
}

async fn of_actions(live: &Client, actions: Vec<Action>) -> Result<Vec<Finding>> {
    let mut groups: BTreeMap<(Effect, String, String), Vec<String>> = BTreeMap::new();
    for action in actions {
        if !has_happened(live, &action).await? {
            groups.entry((action.effect, action.controller, action.kind)).or_default().push(action.key);
        }
    }
    let findings = groups.into_iter().map(|((effect, controller, kind), mut keys)| {
        keys.dedup();
        // The same endpoints can be divided among slices in another way.
        let is_routine = CLEANERS.contains(&controller.as_str()) || kind == "EndpointSlice";
        let (verb, is_harmless) = match effect {
            Effect::Delete => ("delete", is_routine),
            Effect::Finalize => ("finish deleting", is_routine),
            Effect::RollOut => ("restart the pods of", false),
            Effect::CreatePods => ("create pods for", true),
        };
        let text = format!("Kelson's {controller} would {verb} {kind} {}", enumerate(&keys));
        if is_harmless { Warning(text) } else { Finding::Risk(Risk::Disruption, text) }
    });
    Ok(findings.collect())
}

/// Whether Kubernetes has done the same since the copy was made, as it does all the time in a busy cluster.
async fn has_happened(live: &Client, action: &Action) -> Result<bool> {
    if action.effect == Effect::CreatePods {
        return Ok(false);
    }
    let found: PartialObjectMetadata = match live.get_path(&action.path, &[]).await {
        Err(error) if error.is_not_found() => return Ok(action.effect != Effect::RollOut),
        found => found?,
    };
    let is_ending = |object: &PartialObjectMetadata| object.metadata().deletion_timestamp().is_some();
    let uid = found.metadata().uid();
    let is_replaced = !action.uid.is_empty() && action.uid != uid;
    Ok(match action.effect {
        // Only a collection has no UID.
        Effect::Delete if uid.is_empty() => PartialObjectMetadataList::of(found.json()).items().iter().all(is_ending),
        Effect::Delete => is_replaced || is_ending(&found),
        Effect::Finalize => is_replaced,
        Effect::RollOut | Effect::CreatePods => true,
    })
}

fn omissions(extensions: &Extensions, api_server: &StaticPod) -> Vec<Finding> {
    let flags = CALLING_FLAGS.iter().filter(|flag| api_server.flag(flag).is_some());
    let flags: Vec<String> = flags.map(|flag| format!("--{flag}")).collect();
    let lists = [
        ("the admission webhooks of", &extensions.webhook_configurations),
        ("the aggregated APIs", &extensions.api_services),
        ("the conversion webhooks of", &extensions.converted_resources),
        ("the servers and rules of", &flags),
    ];
    let present = lists.into_iter().filter(|(_, names)| !names.is_empty());
    let named = present.map(|(what, names)| Note(format!("not checked: {what} {}", enumerate(names))));
    let always =
        "not checked: kubelets, scheduling and preemption, autoscaling by metrics, and timers that expire later";
    named.chain([Note(always.into())]).collect()
}
