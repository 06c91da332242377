//! Streams between members, and their purposes.

use std::{future::Future, io, pin::Pin};

use tokio::io::{AsyncRead, AsyncWrite};

/// First bytes of every stream between members. No HTTP request starts like this.
pub const GREETING: &[u8] = b"KELSON/1\n";

/// A stream between two members.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

/// A connection that is being opened.
pub type Dialing<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Connection>>> + Send + 'a>>;

/// Opens streams to other members. Tasks that it spawns run on the node's own thread, so they must not block.
pub trait Dial: Send + Sync + 'static {
    /// Opens a stream to the member with this peer URL. The caller applies a timeout.
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a>;
}

/// Purpose of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Numbered calls with responses in any order.
    Calls = 1,
    /// Log replication from one leader, with responses in order.
    Appends = 2,
    /// A snapshot.
    State = 3,
    /// A query for the members, by a caller that does not know the cluster ID.
    Ask = 4,
    /// The state of the called member, for a caller with damaged data.
    Fetch = 5,
}

impl Purpose {
    pub(crate) fn of(byte: u8) -> Option<Purpose> {
        let all = [Purpose::Calls, Purpose::Appends, Purpose::State, Purpose::Ask, Purpose::Fetch];
        all.into_iter().find(|purpose| *purpose as u8 == byte)
    }
}

/// An error for data that violates the protocol.
pub(crate) fn broken(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}
