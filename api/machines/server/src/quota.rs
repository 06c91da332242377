//! Ends the store's alarm NOSPACE when there is room again. The store has no port at which etcdctl could.

use std::time::Duration;

use anyhow::Result;
use kelson_engine::command::Command;
use kelson_engine::{AlarmAction, AlarmKind};
use kelson_raft::Node;

/// Quota of the store: the largest that etcd recommends.
pub const QUOTA_BYTES: i64 = 8 << 30;
/// Time between two checks. Each one rewrites the store's files while the alarm stands.
const INTERVAL: Duration = Duration::from_secs(300);

/// Runs until it is dropped.
pub async fn run(node: Node) -> Result<()> {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = disarm(&node, QUOTA_BYTES.unsigned_abs() / 10 * 9).await {
            tracing::warn!("the alarm NOSPACE stands: {error:#}");
        }
    }
}

/// Frees what compactions have left, and ends the alarms if the store has less than `limit` bytes then.
async fn disarm(node: &Node, limit: u64) -> Result<()> {
    let mut alarms = node.reader().alarms().to_vec();
    alarms.retain(|alarm| alarm.kind == AlarmKind::NoSpace);
    if alarms.is_empty() {
        return Ok(());
    }
    node.defragment().await?;
    anyhow::ensure!(node.reader().size_bytes() < limit, "the store is full: delete objects");
    for alarm in alarms {
        let command = Command::Alarm { action: AlarmAction::Deactivate, member: alarm.member, alarm: alarm.kind };
        node.propose(node.reader().by_system(command)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kelson_raft::{Config, Data};

    use super::*;

    #[tokio::test]
    async fn the_alarm_ends_only_when_there_is_room() {
        let node = Node::open(Config::new("first", Data::Memory)).await.unwrap();
        let raise = Command::Alarm { action: AlarmAction::Activate, member: 7, alarm: AlarmKind::NoSpace };
        node.propose(node.reader().by_system(raise)).await.unwrap();
        assert!(disarm(&node, 0).await.is_err());
        assert_eq!(node.reader().alarms().len(), 1);
        disarm(&node, u64::MAX).await.unwrap();
        assert!(node.reader().alarms().is_empty());
        node.shutdown().await.unwrap();
    }
}
