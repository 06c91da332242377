//! What the way back asks of each member, on its peer port.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use kelson_raft::{Dial, Member};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::migration::{peers, tls};
use crate::source::SourceOptions;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a member does with the connections of its clients.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Activity {
    #[default]
    Waiting,
    Serving,
    Relaying,
}

/// The etcd that a member would relay to.
pub struct Target {
    pub options: SourceOptions,
    pub requires_certificates: bool,
    /// A flag that would no longer restrict the clients.
    pub restriction: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct TargetSurvey {
    /// The IDs of the clusters at the member's endpoints.
    clusters: BTreeSet<u64>,
    obstacle: Option<String>,
    restriction: Option<String>,
}

impl Target {
    pub async fn survey(&self) -> TargetSurvey {
        let requests: Vec<_> = self.options.endpoints().iter().map(|url| self.options.connect_to(url, None)).collect();
        let answers = join_all(requests).await;
        let clusters: BTreeSet<_> = answers.iter().flatten().map(|etcd| etcd.cluster).collect();
        let obstacle = if clusters.is_empty() {
            answers.into_iter().find_map(Result::err)
        } else if self.requires_certificates {
            tls::check_client_auth(&self.options).await.err()
        } else {
            None
        };
        let obstacle = obstacle.map(|error| error.to_string());
        TargetSurvey { clusters, obstacle, restriction: self.restriction.clone() }
    }
}

/// Fails unless each member can relay to the etcd with the ID `cluster`. The error has one obstacle on each line.
pub async fn check(dial: &dyn Dial, members: &[Member], cluster: u64, ignores_settings: bool) -> Result<()> {
    let requests: Vec<_> = members.iter().map(|member| peers::read(dial, member, peers::TARGET)).collect();
    let surveys: Vec<Option<TargetSurvey>> = try_join_all(requests).await?;
    let mut obstacles = Vec::new();
    for (Member { name, .. }, survey) in members.iter().zip(surveys) {
        let Some(TargetSurvey { clusters, obstacle, restriction }) = survey else {
            obstacles.push(format!("{name} cannot relay: restart it with `kelson migrate --to URLS -- FLAGS`"));
            continue;
        };
        obstacles.extend(obstacle.map(|why| format!("{name} cannot relay to etcd: {why}")));
        if clusters.iter().any(|found| *found != cluster) {
            obstacles.push(format!("{name} would relay to another etcd: restart it with the URLs of the new one"));
        }
        if let Some(flag) = restriction.filter(|_| !ignores_settings) {
            obstacles.push(format!(
                "{flag} of {name} cannot restrict relayed clients: set it on etcd, and add --ignore-settings"
            ));
        }
    }
    if obstacles.is_empty() { Ok(()) } else { Err(Error::Failed(obstacles.join("\n"))) }
}

/// Waits until each member shows `wanted`.
pub async fn wait_for(dial: &dyn Dial, members: &[Member], wanted: Activity) -> Result<()> {
    let requests: Vec<_> = members.iter().map(|member| wait_for_member(dial, member, wanted)).collect();
    try_join_all(requests).await.map(drop)
}

async fn wait_for_member(dial: &dyn Dial, member: &Member, wanted: Activity) -> Result<()> {
    while peers::read::<Activity>(dial, member, peers::ACTIVITY).await? != Some(wanted) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
