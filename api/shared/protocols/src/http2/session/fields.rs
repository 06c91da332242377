//! The rules for the fields of a header block (RFC 9113, section 8).

use http::StatusCode;

use crate::http2::{Decoder, Reason};

/// Bytes that a field counts for besides its name and value.
const FIELD_OVERHEAD: usize = 32;

// The pseudo-header fields, as bits of a set.
const METHOD: u8 = 1;
const SCHEME: u8 = 1 << 1;
const AUTHORITY: u8 = 1 << 2;
const PATH: u8 = 1 << 3;
const STATUS: u8 = 1 << 4;

/// Whether a byte may be part of a name: those of tokens, without upper case.
static IS_NAME_BYTE: [bool; 256] = {
    let mut allowed = b"abcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~".as_slice();
    let mut table = [false; 256];
    while let [byte, rest @ ..] = allowed {
        table[*byte as usize] = true;
        allowed = rest;
    }
    table
};

/// Stores the fields of a header block in the form that a driver needs.
pub trait FieldSink {
    /// Begins a block.
    fn clear(&mut self);

    /// Adds a field whose name and position are valid, within the limit of the list. Returns whether its value is.
    fn push(&mut self, name: &[u8], value: &[u8]) -> bool;
}

/// What the protocol needs to know of a header block.
#[derive(Default)]
pub(super) struct BlockSummary {
    /// The set of its pseudo-header fields.
    pseudo: u8,
    has_regular: bool,
    is_connect: bool,
    status: Option<StatusCode>,
    /// The value of `content-length`.
    pub length: Option<u64>,
    /// Bytes as RFC 9113 counts them.
    pub size: usize,
    pub is_too_large: bool,
    pub is_malformed: bool,
}

impl BlockSummary {
    /// Decodes a whole block into `sink`. Fields beyond `limit` bytes are not kept.
    pub fn decode(
        decoder: &mut Decoder,
        block: &[u8],
        limit: usize,
        sink: &mut impl FieldSink,
    ) -> Result<BlockSummary, Reason> {
        let mut summary = BlockSummary::default();
        sink.clear();
        let decoded = decoder.decode(block, |name, value| {
            summary.size += FIELD_OVERHEAD + name.len() + value.len();
            summary.is_too_large = summary.size > limit;
            if !summary.is_too_large {
                let is_valid = summary.add(name, value).is_some() && sink.push(name, value);
                summary.is_malformed |= !is_valid;
            }
        });
        decoded.map(|()| summary).map_err(|_| Reason::Compression)
    }

    /// `None` if the field is not allowed here.
    #[inline]
    fn add(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        let field = match name {
            b":method" => METHOD,
            b":scheme" => SCHEME,
            b":authority" => AUTHORITY,
            b":path" => PATH,
            b":status" => STATUS,
            _ => return self.add_regular(name, value),
        };
        // Each pseudo-header field appears once, before all others.
        if self.has_regular || self.pseudo & field != 0 || (value.is_empty() && field != AUTHORITY) {
            return None;
        }

        self.pseudo |= field;
        match field {
            METHOD => self.is_connect = value == b"CONNECT",
            STATUS => self.status = Some(StatusCode::from_bytes(value).ok()?),
            _ => {}
        }
        Some(())
    }

    #[inline]
    fn add_regular(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        self.has_regular = true;
        let is_token = !name.is_empty() && name.iter().all(|byte| IS_NAME_BYTE[usize::from(*byte)]);
        if !is_token || is_for_one_hop(name, value) {
            return None;
        }

        if name == b"content-length" {
            let digits = std::str::from_utf8(value).ok().filter(|text| !text.starts_with('+'))?;
            let length = digits.parse().ok()?;
            if self.length.replace(length).is_some_and(|earlier| earlier != length) {
                return None;
            }
        }
        Some(())
    }

    #[inline]
    fn is_valid(&self) -> bool {
        !self.is_malformed && !self.is_too_large
    }

    pub fn has_request_fields(&self) -> bool {
        self.pseudo & !STATUS != 0
    }

    #[inline]
    pub fn is_request(&self) -> bool {
        let has_target = match self.is_connect {
            true => self.pseudo == METHOD | AUTHORITY,
            false => self.pseudo & !AUTHORITY == METHOD | SCHEME | PATH,
        };
        has_target && self.is_valid()
    }

    /// `None` if the block is no valid response.
    pub fn status(&self) -> Option<StatusCode> {
        self.status.filter(|_| self.pseudo == STATUS && self.is_valid())
    }

    pub fn is_trailers(&self) -> bool {
        self.pseudo == 0 && self.is_valid()
    }
}

/// Whether a header describes an HTTP/1 connection. HTTP/2 forbids those.
#[inline]
pub(crate) fn is_for_one_hop(name: &[u8], value: &[u8]) -> bool {
    match name {
        b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding" | b"upgrade" => true,
        b"te" => value != b"trailers",
        _ => false,
    }
}
