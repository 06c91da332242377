//! Finds out whether etcd has gone on since a cut-over was committed. An operator may have disarmed the fence.
//!
//! Silence proves nothing. Neither does the fence on a member without a quorum, which may have missed its removal.

use std::time::Duration;

use futures_util::future::join_all;
use kelson_wire::pb::etcdserverpb::{StatusRequest, StatusResponse};
use kelson_wire::remote::Transfer;
use tokio::time::timeout;

use super::fence;
use super::journal::Journal;
use crate::error::{Error, Result};
use crate::source::{Source, SourceOptions};

/// Time for the answers of one endpoint.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum Evidence {
    /// etcd has changed, or takes writes.
    GoneOn,
    /// etcd has lost its quorum for good at the committed revision.
    Retired,
    /// A quorum has the fence at the committed revision. The source is the leader if that answers.
    Fenced(Box<Source>),
}

/// Asks all endpoints at once. Without evidence, the error has the reason of each.
pub(super) async fn gather(options: &SourceOptions, journal: Journal, revision: i64) -> Result<Evidence> {
    let endpoints = options.endpoints();
    let answers = join_all(endpoints.iter().map(|endpoint| ask(options, endpoint, journal, revision))).await;
    let mut witness = None;
    let mut failures = Vec::new();
    for (endpoint, answer) in endpoints.iter().zip(answers) {
        match answer {
            Ok(Evidence::GoneOn) => return Ok(Evidence::GoneOn),
            Ok(Evidence::Fenced(source)) if !source.is_leader => witness = witness.or(Some(endpoint)),
            Ok(_) => witness = Some(endpoint),
            Err(error) => failures.push(error.to_string()),
        }
    }
    // The first answer has aged while the slowest endpoint was awaited.
    ask(options, witness.ok_or_else(|| Error::Failed(failures.join("; ")))?, journal, revision).await
}

async fn ask(options: &SourceOptions, endpoint: &str, journal: Journal, revision: i64) -> Result<Evidence> {
    let asked = async {
        if let Ok(Some(evidence)) = ask_member(options, endpoint, journal.cluster, revision).await {
            return Ok(evidence);
        }
        // Each of these calls needs a quorum.
        let source = options.connect_to(endpoint, Some(journal.cluster)).await?;
        let has_gone_on = fence::list(&source, journal.owner).await?.is_empty()
            || source.revision().await? != revision
            || source.auth_version().await? != journal.auth;
        Ok(if has_gone_on { Evidence::GoneOn } else { Evidence::Fenced(Box::new(source)) })
    };
    let late = |_| Error::Failed(format!("{endpoint} does not answer, or has no quorum"));
    timeout(ENDPOINT_TIMEOUT, asked).await.map_err(late)?
}

/// What the state of one member proves. The password is not used, because signing in needs a quorum.
async fn ask_member(options: &SourceOptions, endpoint: &str, cluster: u64, revision: i64) -> Result<Option<Evidence>> {
    let (transfer, _) = Transfer::connect(&options.only(endpoint), None).await?;
    let is_retired = fence::is_retired(&fence::members(&transfer).await?);
    // The revision is read second, so that it is the last one of a retired member.
    let status: StatusResponse = transfer.unary("/etcdserverpb.Maintenance/Status", StatusRequest {}).await?;
    Ok(match status.header.filter(|header| header.cluster_id == cluster) {
        Some(header) if header.revision > revision => Some(Evidence::GoneOn),
        Some(header) if header.revision == revision && is_retired => Some(Evidence::Retired),
        _ => None,
    })
}
