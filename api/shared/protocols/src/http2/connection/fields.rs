//! Header blocks to send.

use http::Method;
use http::header::{self, HeaderMap, HeaderName};
use http::uri::Scheme;

use crate::http2::hpack::{self, Indexing};
use crate::http2::session::is_for_one_hop;

/// First byte of a field that no intermediary may put into its table (RFC 7541, section 6.2.3).
const NEVER_INDEXED: u8 = 0x10;

/// A header block to send. It uses neither the peer's table nor Huffman's code, so it is valid on any connection at any
/// time, and the peer only copies it.
pub(crate) struct Block(pub Vec<u8>);

impl Block {
    /// Room for the block of a usual request or response, in bytes.
    const USUAL_SIZE: usize = 512;

    pub fn new() -> Block {
        Block(Vec::with_capacity(Block::USUAL_SIZE))
    }

    pub fn request(method: &Method, scheme: &Scheme, authority: &str, path: &str) -> Block {
        let mut block = Block::new();
        block.add(":method", method.as_str());
        block.add(":scheme", scheme.as_str());
        block.add(":authority", authority);
        block.add(":path", path);
        block
    }

    pub fn add(&mut self, name: &str, value: impl AsRef<[u8]>) {
        hpack::literal(Indexing::None, name.as_bytes(), value.as_ref(), &mut self.0);
    }

    /// Adds `headers` without those of an HTTP/1 connection, and `length` as `content-length` unless they have one.
    pub fn add_all(&mut self, headers: &HeaderMap, length: Option<u64>) {
        let listed = headers.get(header::CONNECTION).and_then(|names| names.to_str().ok());
        let is_listed = |name: &HeaderName| {
            listed.is_some_and(|names| names.split(',').any(|other| other.trim().eq_ignore_ascii_case(name.as_str())))
        };
        for (name, value) in headers {
            if is_for_one_hop(name.as_ref(), value.as_bytes()) || is_listed(name) {
                continue;
            }
            let start = self.0.len();
            self.add(name.as_str(), value);
            if value.is_sensitive() {
                self.0[start] = NEVER_INDEXED;
            }
        }
        if let Some(length) = length.filter(|_| !headers.contains_key(header::CONTENT_LENGTH)) {
            self.add("content-length", itoa::Buffer::new().format(length));
        }
    }
}
