//! Lets a member with damaged data fetch the state of any other member, also while there is no leader.
//!
//! The called member sends an [`Offer`]. If the caller wants the state, the called member sends it on the same stream,
//! as a leader would. A broken stream is not resumed. Earlier releases close such a stream during the handshake.
//! Before that the caller can ask for log entries that it has lost. Releases without this close the stream.

use std::{io, sync::Arc};

use bytes::Bytes;
use kelson_engine::Backend;
use openraft::{async_runtime::WatchReceiver, storage::RaftLogStorage};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{
    ENTRIES, OFFER, PATIENCE, REFUSED, WANTED,
    receiver::{Receiving, receive_wanted},
    sender::{Ended, Outgoing, READ_AHEAD, read_in_background},
};
use crate::{
    cluster::bootstrap::DataStatus,
    codec::{self, Body, Identity, put_len},
    handles::Handles,
    log::{
        retention::LogRetention,
        runs::{Run, StoredEntry},
    },
    peer::{
        frame::{self, Frame, Frames},
        handshake::{self, Handshake},
        message,
        pacer::Pacer,
        staging::Staging,
        stream::{Connection, Dial, Purpose, broken},
    },
    runtime::task,
    state::applied::log_id,
    types::{LocalVote, LogId, StoredMembership},
};

/// What a member has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) vote: LocalVote,
    /// The end of its log, including entries that are not synced yet, and those that it has lost.
    pub(crate) last: Option<LogId>,
    /// Its state has at least this entry.
    pub(crate) applied: Option<LogId>,
    /// Its committed membership, and its newest one.
    pub(crate) memberships: [StoredMembership; 2],
}

impl Offer {
    async fn of(handles: &Handles) -> io::Result<Offer> {
        // The vote in the metrics may be late.
        let vote = handles.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(io::Error::other)?;
        // Read first: the log has these entries before they cease to be lost.
        let lost = handles.abstention.lost();
        let last = handles.log.clone().get_log_state().await?.last_log_id.max(lost);
        let applied = handles.reader.applied().map(log_id);
        let metrics = handles.raft.metrics();
        let now = metrics.borrow_watched();
        let memberships = [&now.committed_membership_config, &now.membership_config];
        let memberships = memberships.map(|members| handles.abstention.newer_members(members));
        Ok(Offer { vote, last, applied, memberships })
    }

    fn encode(&self) -> Vec<u8> {
        let marks = [self.last, self.applied].map(|id| message::encode_mark(&self.vote, id.as_ref()));
        let mut out = Vec::new();
        for part in marks.into_iter().chain(self.memberships.iter().map(codec::encode_stored_membership)) {
            put_len(&mut out, part.len());
            out.extend(part);
        }
        out
    }

    fn decode(body: Bytes) -> Result<Offer, String> {
        let mut body = Body::of(body);
        let mut part = || body.len().and_then(|length| body.take(length));
        let (vote, last) = message::mark(part()?)?;
        let (_, applied) = message::mark(part()?)?;
        let committed = codec::decode_stored_membership(&part()?)?;
        let newest = codec::decode_stored_membership(&part()?)?;
        Ok(Offer { vote, last, applied, memberships: [committed, newest] })
    }
}

/// An offer, and the stream on which its state can be fetched.
pub(crate) struct Offered {
    pub(crate) offer: Offer,
    frames: Frames<Box<dyn Connection>>,
}

impl Offered {
    /// Asks member `target` at `url`. The caller applies a timeout.
    pub(crate) async fn ask(
        dial: &dyn Dial,
        url: &str,
        me: Identity,
        target: u64,
        status: DataStatus,
    ) -> io::Result<Offered> {
        let handshake = Handshake { cluster: me.cluster, from: me.node, to: target, purpose: Purpose::Fetch };
        let answer = handshake::call(dial.dial(url).await?, handshake, Some(status)).await?;
        let mut frames = answer.outcome.map_err(io::Error::other)?;
        match frames.next().await? {
            Some((OFFER, body)) => Ok(Offered { offer: Offer::decode(body).map_err(broken)?, frames }),
            Some((REFUSED, why)) => Err(io::Error::other(Body::of(why).string().map_err(broken)?)),
            Some((kind, _)) => Err(broken(format!("an answer of kind {kind} in place of an offer"))),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Some of the entries that [`preceding`](crate::log::runs::preceding) finds at that member, ending with the last.
    pub(crate) async fn entries(&mut self, from: u64, wanted: LogId) -> io::Result<Run> {
        let mut request = Vec::new();
        codec::put_u64(&mut request, from);
        codec::put_log_id(&mut request, &wanted);
        frame::write(self.frames.stream(), Frame::with(ENTRIES, &request)).await?;
        let Some((ENTRIES, body)) = self.frames.next_within(PATIENCE).await? else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let mut body = Body::of(body);
        let mut entries = Vec::new();
        while body.end().is_err() {
            let record = body.len().and_then(|length| body.take(length)).map_err(broken)?;
            entries.push(StoredEntry::decode(record).ok_or_else(|| broken("an entry is damaged"))?);
        }
        Ok(entries)
    }

    /// Stores the state as the one for the next start.
    pub(crate) async fn fetch(self, staging: Arc<dyn Staging>, receiving: &Receiving) -> io::Result<()> {
        receiving.end_outdated(self.offer.vote.leader_id.term);
        receive_wanted(self.frames, staging, receiving).await
    }
}

/// The state of this member, for others that fetch it.
pub(crate) struct StateSource {
    pub(crate) backend: Arc<dyn Backend>,
    /// Most bytes per second.
    pub(crate) rate: u64,
    pub(crate) retention: Arc<LogRetention>,
}

impl StateSource {
    /// Serves a stream that member `caller` has opened.
    pub(crate) async fn serve<S>(&self, handles: &Handles, mut frames: Frames<S>, caller: u64) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin,
    {
        let offer = Offer::of(handles).await?;
        if offer.memberships.iter().all(|members| members.get_node(&caller).is_none()) {
            let mut why = Vec::new();
            codec::put_str(&mut why, &format!("{caller:x} is not a member of the cluster"));
            return frame::write(frames.stream(), Frame::with(REFUSED, &why)).await;
        }
        frame::write(frames.stream(), Frame::with(OFFER, &offer.encode())).await?;
        let mut answer = timeout(PATIENCE, frames.next()).await??;
        while let Some((ENTRIES, request)) = answer {
            frame::write(frames.stream(), find_entries(handles, request).await?).await?;
            answer = timeout(PATIENCE, frames.next()).await??;
        }
        let (Some((WANTED, _)), Some(applied)) = (answer, offer.applied) else { return Ok(()) };

        tracing::info!("member {caller:x} has damaged data: sending it the whole state");
        let _retained = self.retention.retain(caller, applied.index);
        let (pieces, ready) = mpsc::channel(READ_AHEAD);
        let reading = task::spawn(read_in_background(self.backend.clone(), pieces));
        let pacer = Pacer::new(handles.transport.write_latency.clone(), self.rate, Instant::now());
        let head = message::encode_begin(&offer.vote, &applied, (0, 0));
        let ended = Outgoing::new(ready, pacer).deliver(frames, &head).await?;
        match ended {
            Ended::Taken => Ok(()),
            Ended::Unread => reading.await.map_err(io::Error::other)?,
            Ended::Refused(why) => Err(io::Error::other(why)),
            Ended::Forgotten => Err(broken("pieces are lost that were stored")),
        }
    }
}

/// The response to [`Offered::entries`].
async fn find_entries(handles: &Handles, request: Bytes) -> io::Result<Frame> {
    let mut request = Body::of(request);
    let from = request.u64().map_err(broken)?;
    let wanted = request.log_id().map_err(broken)?;
    let mut response = Frame::new(ENTRIES);
    for entry in handles.abstention.entries(from, wanted).await? {
        response.put(&(entry.record.len() as u32).to_le_bytes());
        response.put_shared(&entry.record);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::types::LeaderId;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn an_offer_is_read_back_and_no_other_bytes_cause_a_panic(
            term in any::<u64>(),
            index in any::<Option<u64>>(),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let last = index.map(|index| LogId::new(LeaderId { term, node_id: 2 }, index));
            let offer = Offer { vote: LocalVote::new(term, 2), last, applied: None, memberships: Default::default() };
            let mut bytes = offer.encode();
            prop_assert_eq!(Offer::decode(bytes.clone().into()), Ok(offer));
            let at = at.index(bytes.len());
            prop_assert!(Offer::decode(bytes[..at].to_vec().into()).is_err());
            bytes[at] = byte;
            let _ = Offer::decode(bytes.into());
        }
    }
}
