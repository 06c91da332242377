//! Finds out which store has the current data, for a member that cannot read its own.

use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kelson_raft::{Dial, Member};
use tokio::time::timeout;

use super::back::members::Activity;
use super::journal::Journal;
use super::{fence, peers};
use crate::source::SourceOptions;

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// One of the two stores of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Side {
    Etcd,
    Kelson,
}

/// Asks the `others` and etcd which side takes writes. Returns `None` without evidence.
#[inline(never)]
pub fn serving_side<'a>(
    etcd: &'a SourceOptions,
    dial: &'a dyn Dial,
    others: &'a [Member],
    data_dir: &'a Path,
) -> BoxFuture<'a, Option<Side>> {
    Box::pin(async move {
        let queries: Vec<_> = others.iter().map(|member| activity(dial, member)).collect();
        let activities = join_all(queries).await;
        let is_relayed = activities.contains(&Some(Activity::Relaying));
        let is_served = activities.contains(&Some(Activity::Serving));
        let is_uncommitted = matches!(Journal::load(data_dir), Ok(Some(Journal { commit: None, .. })));
        if !is_relayed && !is_uncommitted {
            return (is_served || others.is_empty()).then_some(Side::Kelson);
        }
        // A lagging member may have missed the cut-over, but etcd keeps its alarm.
        let check_etcd = async { fence::expect_alarms(&etcd.connect(None).await?, None).await };
        (!is_served && matches!(timeout(QUERY_TIMEOUT, check_etcd).await, Ok(Ok(())))).then_some(Side::Etcd)
    })
}

async fn activity(dial: &dyn Dial, member: &Member) -> Option<Activity> {
    let document = timeout(QUERY_TIMEOUT, peers::read::<Activity>(dial, member, peers::ACTIVITY)).await.ok()?.ok()?;
    // A member that runs as `kelson store` has no such document.
    Some(document.unwrap_or(Activity::Serving))
}
