//! Takes a rotation from step to step. Its state is in the store, so the next leader continues it.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kelson_wire::kube::{Client, Gvr, PatchKind};
use kelson_wire::store::{ListOptions, Object};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::context::ServerContext;
use crate::keys::{ClusterKeys, Rotation, RotationKind};
use crate::progress::rotation_status;
use crate::records::StoredKeys;

/// Time between two checks while a rotation waits, and after a failure.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two checks of the CAs' end.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);
/// The CAs are replaced without a command when less than this is left.
const ROTATE_BEFORE: Duration = Duration::from_secs(365 * 24 * 3600);
/// Time in which aggregated API servers and kubelets read a changed bundle.
const CA_SETTLE_TIME: Duration = Duration::from_secs(2);
const SECRETS: &str = "/registry/secrets/";
/// Secrets in one read of the store, each up to 1 MiB, and those that are written at a time.
const PAGE: usize = 64;
const CONCURRENT_WRITES: usize = 8;

pub async fn run(context: &ServerContext) -> Infallible {
    let mut known = context.records.known.subscribe();
    loop {
        known.mark_unchanged();
        match step(context).await {
            Ok(true) => tokio::time::sleep(POLL_INTERVAL).await,
            Ok(false) => drop(tokio::time::timeout(IDLE_INTERVAL, known.changed()).await),
            Err(error) => {
                tracing::warn!("a rotation of the cluster's keys is delayed: {error:#}");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Takes the next step if all have applied the last one. Returns whether a rotation is under way.
async fn step(context: &ServerContext) -> Result<bool> {
    let records = &context.records;
    let StoredKeys { keys, revision } = records.keys().await?;
    let Some(status) = rotation_status(context, &keys).await? else {
        let is_due = keys.signers.expires() < SystemTime::now() + ROTATE_BEFORE;
        if is_due {
            tracing::warn!("the cluster's CAs end within a year, and are rotated now");
            records.replace_keys(revision, &keys.begin_rotation(RotationKind::Ca, SystemTime::now())?).await?;
        }
        return Ok(is_due);
    };
    if !status.waits_for.is_empty() {
        return Ok(true);
    }
    match (status.kind, status.step) {
        (RotationKind::Ca, _) => tokio::time::sleep(CA_SETTLE_TIME).await,
        (RotationKind::EncryptionKey, 2) => {
            // A write that was encrypted with the old key can arrive until the store's timeout.
            tokio::time::sleep(context.node.request_timeout()).await;
            while rewrite_secrets(context, &keys).await? > 0 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        _ => {}
    }
    if status.step == 3 {
        if status.kind == RotationKind::Ca {
            retire_published_cas(context, &keys).await?;
            kelson_node::credentials::delete_worker_tokens(&context.admin()).await?;
        }
        // The history has the old keys, and values that need them. It may be compacted already.
        let _ = records.store.compact(revision).await;
    }
    let next = keys.advance_rotation(SystemTime::now())?;
    records.replace_keys(revision, &next).await?;
    match next.rotation {
        Some(Rotation { kind, step }) => tracing::info!("rotation of the {}: step {step} of 3", kind.name()),
        None => tracing::info!("rotation of the {}: done", status.kind.name()),
    }
    Ok(true)
}

/// Takes the old CAs from aggregated API servers. The API server only adds to their ConfigMap.
async fn retire_published_cas(context: &ServerContext, keys: &ClusterKeys) -> Result<()> {
    let (clients, proxies) = (keys.bundle(|set| &set.cluster), keys.bundle(|set| &set.proxy));
    let patch = json!({"data": {"client-ca-file": clients, "requestheader-client-ca-file": proxies}});
    let (admin, name) = (context.admin(), "extension-apiserver-authentication");
    admin.patch::<IgnoredAny>(&Gvr::CONFIG_MAPS, "kube-system", name, "", PatchKind::Merge, &patch).await?;
    Ok(())
}

/// Writes each Secret again that another key than the first has encrypted, and returns their number.
async fn rewrite_secrets(context: &ServerContext, keys: &ClusterKeys) -> Result<usize> {
    let (prefix, client) = (keys.encrypted_prefix(), context.admin());
    let (mut start_key, mut rewritten) = (None, 0);
    loop {
        let options = ListOptions { limit: PAGE, revision: 0, start_key };
        let page = context.records.store.list(Bytes::from_static(SECRETS.as_bytes()), options).await?;
        start_key = page.objects.last().filter(|_| page.more).map(|last| [&last.key[..], b"\0"].concat().into());
        let stale = page.objects.into_iter().filter(|object| !object.value.starts_with(prefix.as_bytes()));
        let writes: Vec<_> = stale.map(|object| rewrite(&client, object)).collect();
        let mut writes = stream::iter(writes).buffer_unordered(CONCURRENT_WRITES);
        while let Some(written) = writes.next().await {
            written?;
            rewritten += 1;
        }
        if start_key.is_none() {
            return Ok(rewritten);
        }
    }
}

/// The API server stores an update without changes if the object has an old key.
async fn rewrite(client: &Client, object: Object) -> Result<()> {
    let path = String::from_utf8_lossy(&object.key[SECRETS.len()..]);
    let (namespace, name) = path.split_once('/').unwrap_or_default();
    match client.patch::<IgnoredAny>(&Gvr::SECRETS, namespace, name, "", PatchKind::Merge, &json!({})).await {
        Err(error) if !error.is_not_found() => Err(error).with_context(|| format!("cannot write the Secret {path}")),
        _ => Ok(()),
    }
}
