//! Probes of the other members: each one is called once per second.
//!
//! The probes keep a stream for calls open between every two members, whichever of them leads. A new leader therefore
//! knows at once which members are connected, and members that must not be in one cluster detect each other as soon as
//! both run. Checks of membership changes use how long members have been connected, and `/metrics` shows the duration
//! of the probes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    Transport,
    link::CallError,
    message::{self, Kind},
};
use crate::stats::Traffic;

/// Pause between two probes of a member.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// Probes all other members until the node stops. Logs only changes: a member or the leader is lost or has returned.
pub(crate) async fn run(transport: Arc<Transport>, traffic: Arc<Traffic>) {
    // Whether each member has answered the last probe.
    let mut answered = BTreeMap::new();
    let mut lost_leader = None;
    loop {
        let answers = probe(&transport).await;
        for (member, answer) in &answers {
            let peer = traffic.peer(*member);
            let before = answered.get(member).copied();
            match answer {
                // Without an open stream the duration includes dialling.
                Ok(round_trip) => peer.answered((before == Some(true)).then_some(*round_trip)),
                Err(_) => peer.send_failed(),
            }
            if before != Some(answer.is_ok()) {
                log_change(*member, answer);
            }
        }
        answered = answers.into_iter().map(|(member, answer)| (member, answer.is_ok())).collect();
        let silent = transport.silent_leader();
        if let Some(leader) = silent.filter(|_| silent != lost_leader) {
            tracing::warn!("lost leader {leader:x}: writes and linearizable reads wait for an election");
        }
        lost_leader = silent;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The messages are those of etcd.
fn log_change(member: u64, answer: &Result<Duration, String>) {
    let id = format!("{member:x}");
    match answer {
        Ok(_) => tracing::info!("peer-id" = id.as_str(), "peer became active"),
        Err(error) => tracing::warn!(
            "peer-id" = id.as_str(),
            error = error.as_str(),
            "peer became inactive (message send to peer failed)"
        ),
    }
}

/// Calls all other members and notes which of them answer. Returns how long each call took, or why it has failed.
pub(crate) async fn probe(transport: &Transport) -> Vec<(u64, Result<Duration, String>)> {
    let others = transport.others();
    transport.active_peers.retain(&others);
    let calls = others.into_iter().map(|member| async move {
        let answer = ping(transport, member).await;
        transport.active_peers.probed(member, answer.is_ok(), Instant::now());
        (member, answer)
    });
    futures_util::future::join_all(calls).await
}

/// Calls a member. Returns how long the call took, or why it has failed.
pub(crate) async fn ping(transport: &Transport, member: u64) -> Result<Duration, String> {
    let link = transport.link(member);
    let begun = Instant::now();

    // Members of every version answer this at once, and it changes nothing: no lease has the ID 0.
    let no_lease = message::encode_number(0);
    match link.call(transport, Kind::Left, transport.timing.stall, |frame| frame.put(&no_lease)).await {
        Ok(_) | Err(CallError::Refused(_)) => Ok(begun.elapsed()),
        Err(CallError::Unreached(error)) => Err(error.to_string()),
        Err(CallError::Lost(why)) => Err(why),
    }
}
