//! Takes compacted values out of the log, which otherwise keeps recent entries for members that fall behind.
//!
//! The log begins a new file, so that later entries have no earlier one as their dictionary. Then all earlier entries
//! are purged, and their files are removed whole. A member that lacks one of them gets a whole state.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::{sleep, timeout};

use crate::node::Inner;

/// Longest wait for members to receive the entries, before their purge.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(1);
/// Longest wait for the flush of the state and the purge.
const PURGE_PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(10);

/// Purges the entries that the log has now. The error says why some of them stay.
pub(crate) async fn purge_log(node: &Inner) -> Result<(), String> {
    let handles = &node.handles;
    if handles.reader.damage().lasting.is_some() {
        return Err("the state is damaged".to_owned());
    }
    handles.defrag.begin_log_file().await.map_err(|error| error.to_string())?;
    let disk = handles.log.disk();
    let bounds = || disk.bounds().ok().flatten();
    let Some((_, written)) = bounds() else { return Ok(()) };

    let applied = || handles.reader.applied().map(|applied| applied.index);
    let is_replicated = || {
        let now = node.metrics.borrow_watched();
        let others = now.replication.iter().flatten().filter(|(member, _)| **member != now.id);
        others.map(|(_, matched)| matched.map(|id| id.index)).all(|matched| matched >= Some(written))
    };
    wait(node, CATCH_UP_PATIENCE, || applied() >= Some(written) && is_replicated()).await;
    let Some(last) = applied().min(Some(written)) else { return Ok(()) };

    node.flush.notify_one();
    let is_flushed = || node.metrics.borrow_watched().snapshot.is_some_and(|id| id.index >= last);
    if !wait(node, PURGE_PATIENCE, is_flushed).await {
        return Err("the state is not flushed yet".to_owned());
    }
    let limit = {
        let now = node.metrics.borrow_watched();
        let stored = |member| now.replication.as_ref()?.get(&member)?.as_ref().map(|id| id.index);
        node.peer_server.state_source.retention.purge_limit(stored)
    };
    if limit.is_some_and(|limit| limit < last) {
        return Err("a member that receives the whole state needs them".to_owned());
    }
    handles.raft.trigger().purge_log(last).await.map_err(|error| error.to_string())?;
    // A leader postpones the purge while it sends these entries.
    if !wait(node, 2 * CATCH_UP_PATIENCE, || bounds().is_none_or(|(first, _)| first > last)).await {
        return Err("they are being sent to another member".to_owned());
    }
    Ok(())
}

/// Returns whether the condition holds, before `patience` has passed or the node has stopped.
async fn wait(node: &Inner, patience: Duration, holds: impl Fn() -> bool) -> bool {
    let runs = || node.metrics.borrow_watched().running_state.is_ok();
    let polling = async {
        while !holds() && runs() {
            sleep(PAUSE).await;
        }
    };
    timeout(patience, polling).await.is_ok() && holds()
}
