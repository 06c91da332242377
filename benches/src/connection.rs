//! One HTTP/2 connection to a store, and gRPC calls on it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpStream;

use crate::error::Error;
use crate::frame::{Assembly, Keep, MessageSplitter};
use crate::transport::{End, Fields, Handle, Transport};

/// The gRPC methods that the load generator calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    Status,
}

impl Method {
    /// All methods, in the order of their declaration.
    const ALL: [Method; 10] = [
        Method::Range,
        Method::Put,
        Method::DeleteRange,
        Method::Txn,
        Method::Compact,
        Method::Watch,
        Method::LeaseGrant,
        Method::LeaseRevoke,
        Method::LeaseKeepAlive,
        Method::Status,
    ];

    /// Path of the HTTP/2 request.
    pub fn path(self) -> &'static str {
        match self {
            Method::Range => "/etcdserverpb.KV/Range",
            Method::Put => "/etcdserverpb.KV/Put",
            Method::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Method::Txn => "/etcdserverpb.KV/Txn",
            Method::Compact => "/etcdserverpb.KV/Compact",
            Method::Watch => "/etcdserverpb.Watch/Watch",
            Method::LeaseGrant => "/etcdserverpb.Lease/LeaseGrant",
            Method::LeaseRevoke => "/etcdserverpb.Lease/LeaseRevoke",
            Method::LeaseKeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
            Method::Status => "/etcdserverpb.Maintenance/Status",
        }
    }
}

/// A connection. Clones share it.
#[derive(Clone)]
pub struct Connection {
    transport: Transport,
    /// Request headers of each method, encoded once.
    heads: [Fields; Method::ALL.len()],
}

impl Connection {
    /// Connects to `http://HOST:PORT`. The current runtime drives the connection.
    ///
    /// # Errors
    /// If the URL has another form, or the address refuses the connection.
    pub async fn open(url: &str) -> Result<Connection, Error> {
        let address = url.strip_prefix("http://").ok_or_else(|| Error::Url(url.to_owned()))?.trim_end_matches('/');
        let text = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let heads = Method::ALL.map(|method| {
            let fields = [
                (":method", "POST"),
                (":scheme", "http"),
                (":path", method.path()),
                (":authority", address),
                ("content-type", "application/grpc"),
                ("te", "trailers"),
            ];
            fields.iter().map(|(name, value)| (text(name), text(value))).collect()
        });
        let connecting = async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Ok(socket)
        };
        let socket = connecting.await.map_err(|source| Error::Connect { address: address.to_owned(), source })?;
        Ok(Connection { transport: Transport::start(socket), heads })
    }

    /// Returns the same connection for calls that carry `grpc-timeout`: the server ends them after `limit`.
    pub fn with_timeout(&self, limit: Duration) -> Connection {
        // gRPC allows eight digits.
        let value = Bytes::from(format!("{}m", limit.as_millis().clamp(1, 99_999_999)));
        self.with_header("grpc-timeout", value)
    }

    /// Returns the same connection for calls that carry one more header.
    pub(crate) fn with_header(&self, name: &'static str, value: Bytes) -> Connection {
        let header = (Bytes::from(name), value);
        let heads = self.heads.clone().map(|head| head.iter().cloned().chain([header.clone()]).collect());
        Connection { transport: self.transport.clone(), heads }
    }

    /// [`Connection::unary`] for any method, by its path. The headers are assembled for each call.
    pub(crate) async fn request(&self, path: &'static str, mut framed: Bytes) -> Result<Bytes, Error> {
        let mut fields = self.heads[0].to_vec();
        fields.iter_mut().filter(|(name, _)| name == ":path").for_each(|(_, value)| *value = path.into());
        let stream = poll_fn(|task| self.transport.poll_open(task, &fields, &mut framed, true)).await?;
        response(&stream, path, Keep::Whole).await
    }

    async fn begin(&self, method: Method, mut framed: Bytes, finished: bool) -> Result<Handle, Error> {
        let fields = &self.heads[method as usize];
        poll_fn(|task| self.transport.poll_open(task, fields, &mut framed, finished)).await
    }

    /// Makes a call with one request, already framed, and one response.
    ///
    /// # Errors
    /// [`Error::Status`] if the server refuses the call, [`Error::Reset`] if it resets the stream, [`Error::Http`] if
    /// the connection breaks.
    pub async fn unary(&mut self, method: Method, framed: Bytes, keep: Keep) -> Result<Bytes, Error> {
        let stream = self.begin(method, framed, true).await?;
        response(&stream, method.path(), keep).await
    }

    /// Starts a call with many requests and many responses.
    ///
    /// # Errors
    /// [`Error::Http`] if the connection breaks.
    pub async fn stream(&mut self, method: Method, first: Bytes) -> Result<(Sending, Receiving), Error> {
        let stream = Arc::new(self.begin(method, first, false).await?);
        let receiving = Receiving { method, stream: stream.clone(), cutter: MessageSplitter::default() };
        Ok((Sending { stream }, receiving))
    }
}

/// Reads the only message of a response.
async fn response(stream: &Handle, method: &'static str, keep: Keep) -> Result<Bytes, Error> {
    let mut message = Assembly::new(keep);
    while let Some(part) = next_part(stream, method).await? {
        message.push(part);
    }
    Ok(message.finish())
}

/// The next part of a response. `None` after the status OK.
async fn next_part(stream: &Handle, method: &'static str) -> Result<Option<Bytes>, Error> {
    match poll_fn(|task| stream.poll_piece(task)).await? {
        Ok(part) => Ok(Some(part)),
        Err(End::Status(0, _)) => Ok(None),
        Err(End::Status(code, message)) => Err(Error::Status { method, code, message }),
        Err(End::Reset(reason)) => Err(Error::Reset { method, reason }),
    }
}

/// Sending half of a stream. The stream is reset when both halves are dropped.
pub struct Sending {
    stream: Arc<Handle>,
}

impl Sending {
    /// Sends one message, already framed. What exceeds the server's window waits in memory.
    ///
    /// # Errors
    /// If the connection is closed.
    pub fn send(&mut self, framed: Bytes) -> Result<(), Error> {
        self.stream.send(framed)
    }

    /// Half-closes the stream: no more messages follow.
    pub fn finish(&mut self) {
        self.stream.finish();
    }
}

/// Receiving half of a stream.
pub struct Receiving {
    method: Method,
    stream: Arc<Handle>,
    cutter: MessageSplitter,
}

impl Receiving {
    /// The next message, if it has already arrived.
    pub fn here(&mut self) -> Option<Bytes> {
        self.cutter.next()
    }

    /// Returns the rest of the body in unparsed parts.
    pub fn into_parts(self) -> Parts {
        Parts { method: self.method, stream: self.stream, first: self.cutter.rest().into() }
    }

    /// Waits for the next message. `None` after the server has ended the stream with status OK.
    ///
    /// # Errors
    /// [`Error::Status`] for another status, [`Error::Http`] if the connection breaks.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(message) = self.cutter.next() {
                return Ok(Some(message));
            }
            let Some(part) = next_part(&self.stream, self.method.path()).await? else { return Ok(None) };
            self.cutter.push(part);
        }
    }
}

/// Receiving half of a stream, in the parts in which the body arrives.
pub struct Parts {
    method: Method,
    stream: Arc<Handle>,
    first: VecDeque<Bytes>,
}

impl Parts {
    /// Waits for the next part. `None` after the server has ended the stream with status OK.
    ///
    /// # Errors
    /// As [`Receiving::next`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(first) = self.first.pop_front() {
            return Ok(Some(first));
        }
        next_part(&self.stream, self.method.path()).await
    }
}
