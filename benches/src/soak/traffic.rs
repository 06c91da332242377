//! The writers and watches of the soak.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hdrhistogram::Histogram;
use kelson_wire::pb::etcdserverpb::watch_request::RequestUnion;
use kelson_wire::pb::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use kelson_wire::pb::mvccpb::{Event, event::EventType};
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio_timerfd::Delay;

use super::client::{ClusterClient, PAUSE, Target, is_transient};
use super::ledger::{Change, Ledger};
use super::report::Totals;
use crate::data::{everything, key, scatter, value};
use crate::source::decode;
use crate::{Connection, Error, Method, Schedule, frame, schedule};

/// Most writes in flight. A write that is due while its writer is busy is sent late.
pub const WRITERS: usize = 64;
const HOT_KEYS: u64 = 200;

/// Decides the key, size and time of each write.
#[derive(Clone, Copy)]
pub struct WriteMix {
    /// Writes per second.
    pub rate: u32,
    pub cold_keys: u64,
    pub seed: u64,
}

impl WriteMix {
    /// The key of a write, and its value unless it is a deletion. The first writes create the cold keys.
    fn write(&self, number: u64) -> (Bytes, Option<Bytes>) {
        let mut state = scatter(self.seed) ^ number;
        let mut below = |end: u64| {
            state = scatter(state);
            state % end
        };
        // The mean is 7 KiB.
        let length = match below(1_000) {
            0..200 => below(128),
            200..550 => below(2 << 10),
            550..900 => below(8 << 10),
            900..990 => below(64 << 10),
            _ => below(512 << 10),
        };
        let value = Some(value(number, length as usize));
        match below(20) {
            _ if number < self.cold_keys => (key("cold", number), value),
            0 => (key("cold", below(self.cold_keys)), value),
            1 => (key("hot", below(HOT_KEYS)), None),
            _ => (key("hot", below(HOT_KEYS)), value),
        }
    }
}

/// Latencies of writes, from when they were due.
pub struct Latencies {
    /// Of the writes that were sent since this time, in microseconds.
    pub since: Instant,
    pub histogram: Histogram<u64>,
    /// Of all writes of the round.
    pub longest: Duration,
}

/// State that all clients share.
pub struct Traffic {
    pub client: ClusterClient,
    pub ledger: Mutex<Ledger>,
    /// Each write holds it shared until its acknowledgement is in the ledger.
    pub in_flight: RwLock<()>,
    pub latencies: Mutex<Latencies>,
    pub totals: Mutex<Totals>,
}

/// The revision of a response. A missing header gives 0, which no check accepts.
pub fn revision_of(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

impl Traffic {
    pub fn new(urls: Vec<String>) -> Result<Traffic> {
        let latencies = Latencies { since: Instant::now(), histogram: schedule::histogram()?, longest: Duration::ZERO };
        Ok(Traffic {
            client: ClusterClient::new(urls),
            ledger: Mutex::new(Ledger::new()),
            in_flight: RwLock::new(()),
            latencies: Mutex::new(latencies),
            totals: Mutex::default(),
        })
    }

    pub async fn put(&self, target: Target, put: PutRequest) -> Result<(), Error> {
        let _in_flight = self.in_flight.read().await;
        let response: PutResponse = self.client.call(target, Method::Put.path(), &put).await?;
        self.ledger.lock().acknowledge(Change::new(revision_of(response.header), &put.key, Some(&put.value)));
        Ok(())
    }

    async fn delete(&self, target: Target, delete: DeleteRangeRequest) -> Result<(), Error> {
        let _in_flight = self.in_flight.read().await;
        let response: DeleteRangeResponse = self.client.call(target, Method::DeleteRange.path(), &delete).await?;
        if response.deleted > 0 {
            self.ledger.lock().acknowledge(Change::new(revision_of(response.header), &delete.key, None));
        }
        Ok(())
    }

    async fn write(&self, mix: WriteMix, number: u64) -> Result<()> {
        let target = Target::Any(number);
        let written = match mix.write(number) {
            (key, Some(value)) => self.put(target, PutRequest { key, value, ..Default::default() }).await,
            (key, None) => self.delete(target, DeleteRangeRequest { key, ..Default::default() }).await,
        };
        written.with_context(|| format!("write {number}"))
    }

    pub async fn create_cold_keys(&self, mix: WriteMix) -> Result<()> {
        let writes = stream::iter(0..mix.cold_keys).map(|number| self.write(mix, number));
        writes.buffer_unordered(WRITERS).try_collect().await
    }

    /// Runs one of the [`WRITERS`] until a write fails.
    pub async fn run_writer(&self, mix: WriteMix, writer: u64, began: Instant) -> Result<()> {
        let pace = Schedule::new(mix.rate.into(), u64::MAX);
        let mut timer = Delay::new(began)?;
        for number in (writer..).step_by(WRITERS) {
            let due = began + pace.due(number);
            timer.reset(due);
            (&mut timer).await?;
            let sent = Instant::now();
            self.write(mix, mix.cold_keys + number).await?;

            let latency = due.elapsed();
            let mut latencies = self.latencies.lock();
            latencies.longest = latencies.longest.max(latency);
            if sent >= latencies.since {
                schedule::record(&mut latencies.histogram, Duration::ZERO, latency);
            }
        }
        Ok(())
    }

    /// Watches all keys at one member until a check fails. After a kill it resumes there at the next revision.
    pub async fn run_watch(&self, member: usize) -> Result<()> {
        loop {
            match self.watch_once(member).await {
                Err(error) if error.downcast_ref().is_some_and(is_transient) => tokio::time::sleep(PAUSE).await,
                ended => return ended,
            }
        }
    }

    async fn watch_once(&self, member: usize) -> Result<()> {
        let (key, range_end) = everything();
        let start_revision = self.ledger.lock().watched[member] + 1;
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let request = frame(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        let mut connection = Connection::open(&self.client.urls[member]).await?;
        let (_requests, mut responses) = connection.stream(Method::Watch, request).await?;

        while let Some(message) = responses.next().await? {
            let response: WatchResponse = decode(message)?;
            ensure!(!response.canceled, "member {member} has cancelled its watch: {response:?}");
            let events: Vec<_> = response.events.iter().map(change_of).collect::<Result<_>>()?;
            self.ledger.lock().observe(member, &events)?;
            self.totals.lock().events += events.len() as u64;
        }
        bail!("member {member} has ended its watch without an error")
    }
}

fn change_of(event: &Event) -> Result<Change> {
    let kv = event.kv.as_ref().context("an event has no key")?;
    Ok(Change::new(kv.mod_revision, &kv.key, (event.r#type() == EventType::Put).then_some(&kv.value[..])))
}
