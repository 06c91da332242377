//! Promotes the servers that join, and removes those that never finish.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use kelson_raft::{Change, Member, Node};
use tokio::time::Instant;

use crate::context::member_name;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a learner is removed. A full store reaches it in less than half of that.
const PATIENCE: Duration = Duration::from_secs(20 * 60);

pub async fn run(node: &Node) -> Infallible {
    let mut first_seen: BTreeMap<u64, Instant> = BTreeMap::new();
    loop {
        let learners: Vec<Member> = node.members().into_iter().filter(|member| member.is_learner).collect();
        first_seen.retain(|id, _| learners.iter().any(|learner| learner.id == *id));
        for learner in &learners {
            let id = learner.id;
            let name = member_name(learner);
            // A member publishes its name when it has the data.
            if !learner.name.is_empty() && node.change_members(Change::Promote { id }).await.is_ok() {
                tracing::info!("the server {name} has joined");
            } else if first_seen.entry(id).or_insert_with(Instant::now).elapsed() > PATIENCE
                && node.change_members(Change::Remove { id }).await.is_ok()
            {
                tracing::warn!("the server {name} has not finished joining, and is removed");
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
