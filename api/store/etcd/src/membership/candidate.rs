//! The start of a member without data: it founds the cluster, joins it, or waits.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kelson_raft::Config;

use super::protocol::{Answer, MembershipError, Peers, Request, State};
use super::waiting;
use crate::listener::Listener;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A process that wants to become a member. It has a new ID, so it inherits no vote of a lost member.
pub struct Candidate {
    peers: Peers,
    url: String,
    id: u64,
    /// The ID of the cluster that it may found.
    new_cluster: Option<u64>,
}

/// The place of a new member in its cluster.
#[derive(Clone, Copy, Debug)]
pub struct Admission {
    id: u64,
    cluster: u64,
    founds: bool,
}

impl Admission {
    /// Whether the cluster is new, and begins with this member.
    pub fn founds(&self) -> bool {
        self.founds
    }

    /// Sets the IDs of a member whose data is still empty.
    pub fn apply(&self, config: Config) -> Config {
        Config { node_id: self.id, cluster_id: self.cluster, joins: !self.founds, keep_ids: false, ..config }
    }
}

#[derive(Debug, PartialEq)]
enum Step {
    Found(u64),
    /// The cluster with this ID has added the candidate.
    Start(u64),
    /// The index of a member to ask.
    Join(usize),
    Wait,
}

impl Candidate {
    /// `url` is the candidate's own peer URL. Without an ID for a `new_cluster` it only joins an existing one.
    pub fn new(peers: Peers, url: String, new_cluster: Option<u64>) -> Candidate {
        let new_cluster = new_cluster.filter(|_| peers.urls.first() == Some(&url));
        Candidate { peers, url, id: rand::random_range(1..=u64::MAX), new_cluster }
    }

    /// Answers other members and probes until it is dropped. It must run during [`Candidate::enroll`].
    #[inline(never)]
    pub fn serve<'a>(&self, listeners: &'a [Listener]) -> LocalBoxFuture<'a, Infallible> {
        Box::pin(waiting::serve(listeners, State::Candidate { id: self.id, founder: self.new_cluster.is_some() }))
    }

    /// Waits until the candidate may start as a member. There is no timeout, but each new obstacle is logged.
    #[inline(never)]
    pub fn enroll(&self) -> LocalBoxFuture<'_, Admission> {
        let others: Vec<_> = self.peers.urls.iter().filter(|url| **url != self.url).cloned().collect();
        Box::pin(async move {
            let mut logged = String::new();
            loop {
                let states = self.peers.states(&others).await;
                let reason = match next_step(self.id, self.new_cluster, &states) {
                    Step::Found(cluster) => return Admission { id: self.id, cluster, founds: true },
                    Step::Start(cluster) => return Admission { id: self.id, cluster, founds: false },
                    Step::Join(index) => {
                        let request = Request::Join { id: self.id, url: self.url.clone() };
                        let answer = self.peers.call(&others[index], &request).await;
                        answer.map_or_else(|error| error.to_string(), |_| "it is being added".into())
                    }
                    Step::Wait => self.obstacle(&states),
                };
                if reason != logged {
                    tracing::info!(reason, "waiting to join the cluster");
                    logged = reason;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        })
    }

    fn obstacle(&self, states: &[Answer]) -> String {
        if states.contains(&Ok(State::Isolated)) {
            return MembershipError::NoQuorum.to_string();
        }
        match states.iter().find_map(|state| state.as_ref().err()) {
            Some(error) => error.to_string(),
            None if self.new_cluster.is_some() => {
                "another member is first in its own list; give all the same list".into()
            }
            None => {
                "no member has data; the first one founds a cluster if its initial cluster state is new. If a Helm \
                     release has lost all volumes, bring them back, or delete its ConfigMap NAME-founded and its pods \
                     to begin again"
                    .into()
            }
        }
    }
}

/// Decides from the answers of all other members.
fn next_step(id: u64, new_cluster: Option<u64>, states: &[Answer]) -> Step {
    let healthy = states.iter().enumerate().find_map(|(index, state)| match state {
        Ok(State::Member { cluster, members }) if members.contains(&id) => Some(Step::Start(*cluster)),
        Ok(State::Member { .. }) => Some(Step::Join(index)),
        _ => None,
    });
    // A member that does not answer may have data.
    let are_empty = states.iter().all(|state| matches!(state, Ok(State::Candidate { founder: false, .. })));
    healthy.or(new_cluster.filter(|_| are_empty).map(Step::Found)).unwrap_or(Step::Wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_all_answers_of_four_peers_only_four_empty_ones_allow_a_new_cluster() {
        let answers = [
            Ok(State::Candidate { id: 2, founder: false }),
            Ok(State::Candidate { id: 2, founder: true }),
            Ok(State::Isolated),
            Err(MembershipError::Unreachable { url: String::new(), reason: String::new() }),
            Ok(State::Member { cluster: 9, members: vec![2, 3] }),
        ];
        for number in 0..answers.len().pow(4) {
            let pick = |place| answers[number / answers.len().pow(place) % answers.len()].clone();
            let states: Vec<_> = (0..4).map(pick).collect();
            for is_founder in [false, true] {
                let expected = match states.iter().position(|state| *state == answers[4]) {
                    Some(index) => Step::Join(index),
                    None if is_founder && number == 0 => Step::Found(9),
                    None => Step::Wait,
                };
                assert_eq!(next_step(1, is_founder.then_some(9), &states), expected, "{states:?}");
            }
        }
    }
}
