//! A client that repeats its requests while members are down or elect a leader.

use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;

use crate::source::decode;
use crate::{Connection, Error, frame};

pub const MEMBERS: usize = 3;
/// Longest wait for anything that must happen. The soak fails after it.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// Time between two attempts or polls.
pub const PAUSE: Duration = Duration::from_millis(50);
/// Longest attempt. A member gives up a request after 7 s.
const ATTEMPT: Duration = Duration::from_secs(20);

/// Status codes of gRPC.
const UNKNOWN: u32 = 2;
const DEADLINE_EXCEEDED: u32 = 4;
pub const NOT_FOUND: u32 = 5;
pub const OUT_OF_RANGE: u32 = 11;
const UNAVAILABLE: u32 = 14;

/// The members that may get a request.
#[derive(Clone, Copy)]
pub enum Target {
    Only(usize),
    /// Each in turn, from this number modulo [`MEMBERS`] on.
    Any(u64),
}

/// Whether a kill or an election explains the error.
pub fn is_transient(error: &Error) -> bool {
    match error {
        Error::Connect { .. } | Error::Http(_) | Error::Deadline { .. } => true,
        Error::Status { code: UNKNOWN, message, .. } => message.contains("raft proposal dropped"),
        Error::Status { code, .. } => [DEADLINE_EXCEEDED, UNAVAILABLE].contains(code),
        _ => false,
    }
}

pub struct ClusterClient {
    pub urls: Vec<String>,
    connections: [Mutex<Option<Connection>>; MEMBERS],
}

impl ClusterClient {
    pub fn new(urls: Vec<String>) -> ClusterClient {
        ClusterClient { urls, connections: Default::default() }
    }

    /// Repeats a request after transient errors, for up to [`PATIENCE`]. Each attempt may take effect.
    pub async fn call<R: Message + Default>(
        &self,
        target: Target,
        path: &'static str,
        request: &impl Message,
    ) -> Result<R, Error> {
        decode(self.repeat(target, path, frame(request)).await?)
    }

    async fn repeat(&self, target: Target, path: &'static str, framed: Bytes) -> Result<Bytes, Error> {
        let began = Instant::now();
        let mut failures = 0;
        loop {
            let member = match target {
                Target::Only(member) => member,
                Target::Any(first) => (first as usize + failures) % MEMBERS,
            };
            match self.attempt(member, path, framed.clone()).await {
                Err(error) if is_transient(&error) && began.elapsed() < PATIENCE => failures += 1,
                result => return result,
            }
            if failures > 1 {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Sends a request once.
    pub async fn attempt(&self, member: usize, path: &'static str, framed: Bytes) -> Result<Bytes, Error> {
        let slot = &self.connections[member];
        let exchange = async {
            let open = slot.lock().clone();
            let connection = match open {
                Some(connection) => connection,
                None => {
                    let opened = Connection::open(&self.urls[member]).await?;
                    slot.lock().insert(opened).clone()
                }
            };
            connection.request(path, framed).await
        };
        let result = tokio::time::timeout(ATTEMPT, exchange).await;
        if matches!(result, Ok(Err(Error::Http(_)))) {
            *slot.lock() = None;
        }
        result.unwrap_or_else(|_| Err(Error::Deadline { what: format!("{path} at member {member}"), limit: ATTEMPT }))
    }
}
