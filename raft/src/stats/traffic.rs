//! Counters of the traffic with each other member, for `/metrics`.

use std::{
    collections::BTreeMap,
    io,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use openraft::{RaftMetrics, async_runtime::WatchReceiver, type_config::alias::WatchReceiverOf};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{PeerStats, RoundTripHistogram};
use crate::{
    peer::{Connection, Dial, Dialing},
    types::Types,
};

/// Most members with their own counters. As in etcd, removed members keep theirs. Traffic with further members is not
/// shown.
const MOST: usize = 256;

/// Counters of all other members by their IDs.
#[derive(Default)]
pub(crate) struct Traffic {
    peers: Mutex<BTreeMap<u64, Arc<PeerCounters>>>,
    /// Source of the members' URLs.
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    /// Heartbeats that this member, as the leader, has sent too late.
    pub(crate) late_heartbeats: Arc<AtomicU64>,
    /// Number of leaders seen, including this member.
    pub(crate) leaders: AtomicU64,
}

impl Traffic {
    /// Sets the source of raft's state. Before this call no other members are known.
    pub(crate) fn follow(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once.
        let _ = self.metrics.set(metrics);
    }

    /// Counters of the member with this peer URL.
    fn at(&self, url: &str) -> Option<Arc<PeerCounters>> {
        let id = {
            let now = self.metrics.get()?.borrow_watched();
            let (id, _) =
                now.membership_config.nodes().find(|(_, peer)| peer.peer_urls.iter().any(|own| own == url))?;
            *id
        };
        Some(self.peer(id))
    }

    /// Counters of a member, created if necessary. Those of the unknown member 0 are not shown.
    pub(crate) fn peer(&self, id: u64) -> Arc<PeerCounters> {
        let mut peers = self.peers.lock();
        match peers.get(&id) {
            Some(peer) => peer.clone(),
            None => {
                let peer = Arc::new(PeerCounters::default());
                if id != 0 && peers.len() < MOST {
                    peers.insert(id, peer.clone());
                }
                peer
            }
        }
    }

    pub(crate) fn snapshot(&self) -> Vec<PeerStats> {
        self.peers.lock().iter().map(|(id, peer)| peer.snapshot(*id)).collect()
    }
}

/// Counters of the traffic with one member.
#[derive(Default)]
pub(crate) struct PeerCounters {
    /// Whether the member has answered the last probe, and could be connected to since.
    active: AtomicBool,
    /// How often the member has become unreachable.
    disconnects: AtomicU64,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
    send_failures: AtomicU64,
    receive_failures: AtomicU64,
    round_trips: RoundTripHistogram,
    /// Number of snapshots that are being received.
    states_coming: AtomicU64,
    states_failed: AtomicU64,
}

impl PeerCounters {
    /// Starts an attempt to connect to this member.
    fn dial(&self) -> DialAttempt<'_> {
        DialAttempt { peer: self, reached: false }
    }

    /// Records that this member has answered a probe. `round_trip` is `None` if the probe had to open a stream first.
    pub(crate) fn answered(&self, round_trip: Option<Duration>) {
        self.active.store(true, Relaxed);
        round_trip.into_iter().for_each(|round_trip| self.round_trips.record(round_trip));
    }

    /// Records a failed attempt to reach this member.
    pub(crate) fn send_failed(&self) {
        self.send_failures.fetch_add(1, Relaxed);
        self.disconnects.fetch_add(self.active.swap(false, Relaxed).into(), Relaxed);
    }

    /// Records the start of a snapshot from this member.
    pub(crate) fn receive_snapshot(&self) -> IncomingSnapshot<'_> {
        self.states_coming.fetch_add(1, Relaxed);
        IncomingSnapshot { from: self, done: false }
    }

    /// Records a stream of this member that ended with an error.
    pub(crate) fn receive_failed(&self) {
        self.receive_failures.fetch_add(1, Relaxed);
    }

    fn snapshot(&self, id: u64) -> PeerStats {
        PeerStats {
            id,
            active: self.active.load(Relaxed),
            disconnects: self.disconnects.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            send_failures: self.send_failures.load(Relaxed),
            receive_failures: self.receive_failures.load(Relaxed),
            round_trips: self.round_trips.snapshot(),
            states_coming: self.states_coming.load(Relaxed),
            states_failed: self.states_failed.load(Relaxed),
        }
    }
}

/// An attempt to open a stream. Dropping it without [`DialAttempt::reached`] counts as a failure. That includes
/// cancelled attempts, such as heartbeats to a silent member.
struct DialAttempt<'a> {
    peer: &'a PeerCounters,
    reached: bool,
}

impl DialAttempt<'_> {
    /// Records the success of the attempt. It does not prove that the member answers: a hanging process still accepts
    /// connections.
    fn reached(mut self) {
        self.reached = true;
    }
}

impl Drop for DialAttempt<'_> {
    fn drop(&mut self) {
        if !self.reached {
            self.peer.send_failed();
        }
    }
}

/// Opens streams to other members and counts their bytes.
pub(crate) struct CountedDial {
    pub(crate) dial: Arc<dyn Dial>,
    pub(crate) traffic: Arc<Traffic>,
}

impl Dial for CountedDial {
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a> {
        Box::pin(async move {
            let Some(peer) = self.traffic.at(url) else { return self.dial.dial(url).await };
            let attempt = peer.dial();
            let stream = self.dial.dial(url).await?;
            attempt.reached();
            let counted: Box<dyn Connection> = Box::new(CountedStream::new(stream, Some(peer)));
            Ok(counted)
        })
    }
}

/// A snapshot that is being received. Dropping it without [`IncomingSnapshot::done`] counts as a failure.
pub(crate) struct IncomingSnapshot<'a> {
    from: &'a PeerCounters,
    done: bool,
}

impl IncomingSnapshot<'_> {
    pub(crate) fn done(mut self) {
        self.done = true;
    }
}

impl Drop for IncomingSnapshot<'_> {
    fn drop(&mut self) {
        self.from.states_coming.fetch_sub(1, Relaxed);
        self.from.states_failed.fetch_add((!self.done).into(), Relaxed);
    }
}

/// A stream that counts its bytes as soon as the other member is known.
pub(crate) struct CountedStream {
    stream: Box<dyn Connection>,
    peer: Option<Arc<PeerCounters>>,
}

impl CountedStream {
    /// `peer` is `None` for a stream that another member has opened.
    pub(crate) fn new(stream: Box<dyn Connection>, peer: Option<Arc<PeerCounters>>) -> Self {
        CountedStream { stream, peer }
    }

    /// Sets the counters for all further bytes.
    pub(crate) fn count_for(&mut self, peer: Arc<PeerCounters>) {
        self.peer = Some(peer);
    }
}

impl AsyncRead for CountedStream {
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = into.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(task, into))?;
        if let Some(peer) = &this.peer {
            peer.received_bytes.fetch_add((into.filled().len() - before) as u64, Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for CountedStream {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = ready!(Pin::new(&mut this.stream).poll_write(task, from))?;
        if let Some(peer) = &this.peer {
            peer.sent_bytes.fetch_add(written as u64, Relaxed);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = ready!(Pin::new(&mut this.stream).poll_write_vectored(task, from))?;
        if let Some(peer) = &this.peer {
            peer.sent_bytes.fetch_add(written as u64, Relaxed);
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn bytes_count_for_the_member_at_the_other_end() {
        let traffic = Traffic::default();
        let (near, mut far) = tokio::io::duplex(64);
        let mut stream = CountedStream::new(Box::new(near), None);
        stream.write_all(b"greeting").await.unwrap();
        stream.count_for(traffic.peer(7));
        stream.write_all(b"12345").await.unwrap();
        far.write_all(b"123").await.unwrap();
        stream.read_exact(&mut [0; 3]).await.unwrap();
        let stats = traffic.snapshot();
        assert_eq!((stats.len(), stats[0].id, stats[0].sent_bytes, stats[0].received_bytes), (1, 7, 5, 3));
    }

    #[test]
    fn a_member_is_active_until_it_cannot_be_reached() {
        let traffic = Traffic::default();
        let peer = traffic.peer(7);
        let now = || {
            let stats = traffic.snapshot().remove(0);
            (stats.active, stats.disconnects, stats.send_failures)
        };
        drop(peer.dial());
        peer.dial().reached();
        assert_eq!(now(), (false, 0, 1), "it has never answered");
        peer.answered(Some(Duration::from_millis(1)));
        peer.dial().reached();
        assert_eq!(now(), (true, 0, 1));
        drop(peer.dial());
        drop(peer.dial());
        assert_eq!(now(), (false, 1, 3));
    }

    #[test]
    fn states_that_come_are_counted_until_they_are_whole_or_lost() {
        let traffic = Traffic::default();
        let peer = traffic.peer(7);
        let now = || {
            let stats = traffic.snapshot().remove(0);
            (stats.states_coming, stats.states_failed)
        };
        let first = peer.receive_snapshot();
        let second = peer.receive_snapshot();
        first.done();
        assert_eq!(now(), (1, 0));
        drop(second);
        assert_eq!(now(), (0, 1));
    }

    #[test]
    fn the_number_of_members_counted_is_bounded() {
        let traffic = Traffic::default();
        (1..2 * MOST as u64).for_each(|id| drop(traffic.peer(id).dial()));
        assert_eq!(traffic.snapshot().len(), MOST);
    }
}
