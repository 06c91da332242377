//! Standard input and output of commands.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::file_system::FileSystem;

/// Maximum size of what one stage of a pipeline passes on, and of input that is read whole, in bytes.
const MAX_BUFFER: usize = 64 << 20;

/// Data that a client sends, and what was read too much for a line.
pub(crate) struct ClientInput {
    chunks: mpsc::Receiver<Bytes>,
    rest: BytesMut,
}

impl ClientInput {
    async fn receive(&mut self) -> Option<Bytes> {
        self.chunks.recv().await.filter(|chunk| !chunk.is_empty())
    }
}

/// Standard input. Clones read from the same position.
#[derive(Clone)]
pub(crate) enum Input {
    Empty,
    Client(Arc<tokio::sync::Mutex<ClientInput>>),
}

impl Input {
    /// Input from a client. An empty chunk is the end for one reader, like Control-D on a terminal.
    pub fn client(chunks: mpsc::Receiver<Bytes>) -> Input {
        Input::Client(Arc::new(tokio::sync::Mutex::new(ClientInput { chunks, rest: BytesMut::new() })))
    }

    /// Input that is known already.
    pub fn bytes(content: Vec<u8>) -> Input {
        // Without a sender the channel has ended.
        let (_, chunks) = mpsc::channel(1);
        let rest = BytesMut::from(Bytes::from(content));
        Input::Client(Arc::new(tokio::sync::Mutex::new(ClientInput { chunks, rest })))
    }

    /// The next data; `None` at the end.
    pub async fn chunk(&self) -> Option<Bytes> {
        let Input::Client(client) = self else { return None };
        let mut client = client.lock().await;
        if client.rest.is_empty() { client.receive().await } else { Some(client.rest.split().freeze()) }
    }

    /// The next line with its end; `None` at the end.
    pub async fn line(&self) -> Option<Bytes> {
        let Input::Client(client) = self else { return None };
        let mut client = client.lock().await;
        let mut searched = 0;
        loop {
            if let Some(end) = client.rest[searched..].iter().position(|byte| *byte == b'\n') {
                return Some(client.rest.split_to(searched + end + 1).freeze());
            }
            searched = client.rest.len();
            match client.receive().await {
                Some(chunk) if searched < MAX_BUFFER => client.rest.extend_from_slice(&chunk),
                _ if client.rest.is_empty() => return None,
                _ => return Some(client.rest.split().freeze()),
            }
        }
    }

    /// Everything up to the end.
    pub async fn all(&self) -> Vec<u8> {
        let mut all = Vec::new();
        while let Some(chunk) = self.chunk().await {
            let free = MAX_BUFFER - all.len();
            all.extend_from_slice(&chunk[..chunk.len().min(free)]);
        }
        all
    }
}

/// Standard output or standard error.
#[derive(Clone)]
pub(crate) enum Output {
    Null,
    /// A client. With a terminal each line starts at the left border.
    Client(mpsc::Sender<Bytes>, bool),
    Buffer(Arc<Mutex<Vec<u8>>>),
    File(Arc<Mutex<FileSystem>>, String),
}

impl Output {
    /// Output that is collected.
    pub fn buffer() -> (Output, Option<Arc<Mutex<Vec<u8>>>>) {
        let buffer = Arc::new(Mutex::new(Vec::new()));
        (Output::Buffer(buffer.clone()), Some(buffer))
    }

    /// Writes data. Waits for a slow client. Without a reader the data is dropped.
    pub async fn write(&self, data: &[u8]) {
        match self {
            Output::Null => {}
            Output::Client(sender, is_terminal) => {
                let data = if *is_terminal { with_returns(data) } else { Bytes::copy_from_slice(data) };
                if !data.is_empty() {
                    let _ = sender.send(data).await;
                }
            }
            Output::Buffer(buffer) => {
                let mut buffer = buffer.lock();
                let free = MAX_BUFFER - buffer.len();
                buffer.extend_from_slice(&data[..data.len().min(free)]);
            }
            Output::File(files, path) => {
                // A full file system shows in the file's size.
                let _ = files.lock().append(path, data);
            }
        }
    }
}

/// Puts a carriage return before each line end.
fn with_returns(data: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(data.len() + 8);
    for byte in data {
        if *byte == b'\n' {
            out.push(b'\r');
        }
        out.push(*byte);
    }
    out.into()
}

/// The three standard streams.
#[derive(Clone)]
pub(crate) struct Streams {
    pub input: Input,
    pub output: Output,
    pub errors: Output,
}

impl Streams {
    /// Writes a line to standard error, and returns `status`.
    pub async fn fail(&self, status: i32, message: String) -> i32 {
        self.errors.write((message + "\n").as_bytes()).await;
        status
    }
}
