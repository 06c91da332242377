//! Tries samples and their changes on the API server, with the operator's webhooks.

use std::time::{Duration, Instant};

use anyhow::Result;
use kelson_bugfinder::check::Fork;
use kelson_bugfinder::scenario::Manifests;
use kelson_wire::kube::{ApiError, Gvr};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::changes::{self, Change};
use crate::check::errand::RunningOperator;
use crate::check::project::Sample;

/// Time for which a sample is sent again. A webhook may start late, or need another sample.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Most changes of all samples together, and of one rule for one sample.
const MAX_CHANGES: usize = 10;
const MAX_PER_RULE: usize = 2;
/// Most proposals that are tried for one sample.
const MAX_ATTEMPTS: usize = 60;

#[derive(Default, Serialize, Deserialize)]
pub(in crate::check) struct Verdicts {
    /// The indices of the accepted samples with their changes, in the order in which they could be created.
    pub accepted: Vec<(usize, Vec<Change>)>,
    /// The others, with the API server's message.
    pub refused: Vec<(usize, String)>,
}

pub(in crate::check) async fn try_samples(operator: &mut RunningOperator<'_>, samples: &[Sample]) -> Result<Verdicts> {
    let mut verdicts = create(operator, samples).await?;
    let limit = MAX_CHANGES / verdicts.accepted.len().max(1);
    for (index, changes) in &mut verdicts.accepted {
        *changes = accepted_changes(operator, &samples[*index], limit).await?;
    }
    Ok(verdicts)
}

async fn create(operator: &mut RunningOperator<'_>, samples: &[Sample]) -> Result<Verdicts> {
    let began = Instant::now();
    let mut verdicts = Verdicts::default();
    let mut pending = Vec::from_iter(0..samples.len());
    loop {
        for index in pending {
            operator.ensure_ready().await?;
            let Sample { file, namespace, .. } = &samples[index];
            match operator.cluster.apply(&[Manifests::Path(file.clone())], namespace).await {
                Ok(()) => verdicts.accepted.push((index, Vec::new())),
                Err(error) => verdicts.refused.push((index, error.root_cause().to_string())),
            }
        }
        if verdicts.refused.is_empty() || began.elapsed() > RETRY_TIME {
            return Ok(verdicts);
        }
        pending = verdicts.refused.drain(..).map(|(index, _)| index).collect();
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// A rule of a transition needs the changed object, so each change is really made, and then undone.
async fn accepted_changes(operator: &mut RunningOperator<'_>, sample: &Sample, limit: usize) -> Result<Vec<Change>> {
    let names = [&sample.group, &sample.version, &sample.plural, &sample.kind];
    let [group, version, resource, kind] = names.map(|name| &*name.clone().leak());
    let gvr = Gvr { group, version, resource, kind, namespaced: sample.is_namespaced };
    let client = operator.cluster.admin();
    let stored: Value = client.get(&gvr, &sample.namespace, &sample.name).await?;

    // A default or a mutating webhook can undo a patch, so its result counts.
    let sets = async |change: &Change, value: &Value| {
        let (kind, patch) = change.patch(value);
        match client.patch::<Value>(&gvr, &sample.namespace, &sample.name, "", kind, &patch).await {
            Ok(changed) => Ok(changed.pointer(&change.pointer()).unwrap_or(&Value::Null) == value),
            Err(ApiError::Status { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    };

    let proposals = changes::propose(&sample.object, &stored, &sample.schema, &sample.replicas_path);
    let mut accepted: Vec<Change> = Vec::new();
    for mut change in proposals.into_iter().take(MAX_ATTEMPTS) {
        if accepted.len() == limit {
            break;
        }
        operator.ensure_ready().await?;
        let similar = accepted.iter().filter(|earlier| earlier.rule == change.rule).count();
        // Each case starts from the sample, so an earlier change that has stayed must not decide on this one.
        let has_stayed = accepted.iter().any(|earlier| !earlier.is_reversible && earlier.field() == change.field());
        if similar < MAX_PER_RULE && !has_stayed && sets(&change, &change.after).await? {
            change.is_reversible &= sets(&change, &change.before).await?;
            accepted.push(change);
        }
    }
    Ok(accepted)
}
