//! Lets a new member find out which cluster it joins.

use std::{io, time::Duration};

use tokio::time::timeout;

use super::{
    frame::Frame,
    handshake::{self, Handshake},
    stream::{Dial, Purpose, broken},
};
use crate::{
    Member,
    codec::{Body, put_len, put_str, put_strings, put_u64},
};

/// Timeout of the call.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) const MEMBERS: u8 = 1;

/// A cluster, as described by one of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// ID of the cluster.
    pub cluster: u64,
    /// All members, including those that have not started.
    pub members: Vec<Member>,
}

/// Asks the member with this peer URL for its cluster and the members.
///
/// # Errors
/// If the member cannot be reached or is not a Kelson member.
pub async fn discover_cluster(dial: &dyn Dial, url: &str) -> io::Result<ClusterInfo> {
    let asked = async {
        let handshake = Handshake { cluster: 0, from: 0, to: 0, purpose: Purpose::Ask };
        let answer = handshake::call(dial.dial(url).await?, handshake, None).await?;
        let mut frames = answer.outcome.map_err(|why| io::Error::new(io::ErrorKind::ConnectionRefused, why))?;
        match frames.next().await? {
            Some((MEMBERS, body)) => decode(body).map_err(broken),
            Some((kind, _)) => Err(broken(format!("an answer of kind {kind} to who the members are"))),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    };
    timeout(PATIENCE, asked).await?
}

/// Encodes the response to [`discover_cluster`].
pub(super) fn answer(found: &ClusterInfo) -> Frame {
    let mut out = Vec::new();
    put_u64(&mut out, found.cluster);
    put_len(&mut out, found.members.len());
    for member in &found.members {
        put_u64(&mut out, member.id);
        put_str(&mut out, &member.name);
        put_strings(&mut out, &member.peer_urls);
        put_strings(&mut out, &member.client_urls);
        out.push(u8::from(member.is_learner));
    }
    Frame::with(MEMBERS, &out)
}

fn decode(body: bytes::Bytes) -> Result<ClusterInfo, String> {
    let mut body = Body::of(body);
    let cluster = body.u64()?;
    let mut members = Vec::new();
    for _ in 0..body.len()? {
        let id = body.u64()?;
        let name = body.string()?;
        let peer_urls = body.strings()?;
        let client_urls = body.strings()?;
        let is_learner = body.u8()? == 1;
        members.push(Member { id, name, peer_urls, client_urls, is_learner });
    }
    Ok(ClusterInfo { cluster, members })
}
