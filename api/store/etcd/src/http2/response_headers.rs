//! Encodes response headers. Nearly all responses need two headers, which the client keeps in its HPACK dynamic table.

use http::{HeaderMap, StatusCode};
use kelson_wire::http2::DEFAULT_FRAME;
use kelson_wire::http2::frame::{Head, flag, kind};
use kelson_wire::http2::hpack::{self, Indexing};

/// Index of the newest entry in the dynamic table.
const NEWEST: usize = 62;
/// `:status: 200` in the static table.
const STATUS_OK: u8 = 0x88;

const CONTENT_TYPE: (&[u8], &[u8]) = (b"content-type", b"application/grpc");
const GRPC_STATUS: (&[u8], &[u8]) = (b"grpc-status", b"0");

/// Encoder state for one client.
#[derive(Debug)]
pub(super) struct ResponseHeaders {
    /// Whether the client has a dynamic table of the default size.
    has_dynamic_table: bool,
    /// Whether the next field block has to set the size of the dynamic table to 0.
    must_disable_table: bool,
    /// Number of entries that were added to the dynamic table.
    entries: usize,
    /// Entry of `content-type: application/grpc`.
    content_type: Option<usize>,
    /// Entry of `grpc-status: 0`.
    grpc_status: Option<usize>,
    /// Buffer for the current field block.
    block: Vec<u8>,
}

impl Default for ResponseHeaders {
    fn default() -> Self {
        Self {
            has_dynamic_table: true,
            must_disable_table: false,
            entries: 0,
            content_type: None,
            grpc_status: None,
            block: Vec::new(),
        }
    }
}

impl ResponseHeaders {
    /// Handles SETTINGS_HEADER_TABLE_SIZE.
    pub(super) fn resize(&mut self, bytes: u32) {
        // A smaller table is not worth the effort.
        if (bytes as usize) < hpack::DEFAULT_TABLE && self.has_dynamic_table {
            (self.has_dynamic_table, self.must_disable_table) = (false, true);
        }
    }

    fn begin(&mut self) {
        self.block.clear();
        if std::mem::take(&mut self.must_disable_table) {
            hpack::no_table(&mut self.block);
        }
    }

    /// Encodes a frequent header. Returns the number of its entry in the dynamic table.
    fn common(&mut self, (name, value): (&[u8], &[u8]), known: Option<usize>) -> Option<usize> {
        match known {
            Some(at) if self.has_dynamic_table => {
                hpack::indexed(NEWEST + self.entries - 1 - at, &mut self.block);
                known
            }
            None if self.has_dynamic_table => {
                hpack::literal(Indexing::Keep, name, value, &mut self.block);
                self.entries += 1;
                Some(self.entries - 1)
            }
            _ => {
                hpack::literal(Indexing::None, name, value, &mut self.block);
                known
            }
        }
    }

    /// Writes the headers of a successful gRPC response.
    pub(super) fn write_ok(&mut self, stream: u32, out: &mut Vec<u8>) {
        self.begin();
        self.block.push(STATUS_OK);
        self.content_type = self.common(CONTENT_TYPE, self.content_type);
        write(&self.block, flag::END_HEADERS, stream, DEFAULT_FRAME, out);
    }

    /// Writes the trailers of a successful gRPC response.
    pub(super) fn write_ok_trailers(&mut self, stream: u32, out: &mut Vec<u8>) {
        self.begin();
        self.grpc_status = self.common(GRPC_STATUS, self.grpc_status);
        write(&self.block, flag::END_HEADERS | flag::END_STREAM, stream, DEFAULT_FRAME, out);
    }

    /// Writes other headers. `status`: `None` for trailers.
    pub(super) fn write_headers(
        &mut self,
        stream: u32,
        status: Option<StatusCode>,
        headers: &HeaderMap,
        ended: bool,
        most: usize,
        out: &mut Vec<u8>,
    ) {
        self.begin();
        match status {
            None => {}
            Some(StatusCode::OK) => self.block.push(STATUS_OK),
            Some(other) => hpack::literal(Indexing::None, b":status", other.as_str().as_bytes(), &mut self.block),
        }
        for (name, value) in headers {
            hpack::literal(Indexing::None, name.as_str().as_bytes(), value.as_bytes(), &mut self.block);
        }
        write(&self.block, if ended { flag::END_STREAM } else { 0 } | flag::END_HEADERS, stream, most, out);
    }
}

/// Writes a field block in as many frames as necessary.
fn write(block: &[u8], flags: u8, stream: u32, most: usize, out: &mut Vec<u8>) {
    let mut rest = block;
    let mut kind = kind::HEADERS;
    let mut first = flags & flag::END_STREAM;
    loop {
        let (part, behind) = rest.split_at(rest.len().min(most));
        let last = if behind.is_empty() { flag::END_HEADERS } else { 0 };
        out.extend_from_slice(&Head { length: part.len(), kind, flags: first | last, stream }.bytes());
        out.extend_from_slice(part);
        if behind.is_empty() {
            return;
        }
        (rest, kind, first) = (behind, kind::CONTINUATION, 0);
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use kelson_wire::http2::{Decoder, frame};

    use super::*;

    type Decoded = Vec<(u8, u8, Vec<(String, String)>)>;

    /// Decodes frames as a client does.
    fn decoded(decoder: &mut Decoder, mut frames: &[u8]) -> Decoded {
        let mut decoded = Decoded::new();
        let mut block = Vec::new();
        let mut begun = None;
        while let Some(head) = Head::read(frames) {
            let (payload, rest) = frames[frame::HEAD..].split_at(head.length);
            frames = rest;
            block.extend_from_slice(payload);
            let (kind, flags) = *begun.get_or_insert((head.kind, head.flags));
            assert_eq!(head.kind == kind::CONTINUATION, block.len() > payload.len());
            if head.has(flag::END_HEADERS) {
                let mut fields = Vec::new();
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                decoder.decode(&block, |name, value| fields.push((text(name), text(value)))).unwrap();
                decoded.push((kind, flags | head.flags, fields));
                block.clear();
                begun = None;
            }
        }
        assert!(frames.is_empty() && block.is_empty());
        decoded
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn repeated_response_headers_are_indexed() {
        for resize in [None, Some(0), Some(1)] {
            let mut response_headers = ResponseHeaders::default();
            let mut decoder = Decoder::default();
            let mut sizes = Vec::new();
            for round in 0..4 {
                if resize == Some(round) {
                    response_headers.resize(100);
                    response_headers.resize(4096);
                }
                let mut out = Vec::new();
                if round == 1 {
                    response_headers.write_headers(
                        1,
                        Some(StatusCode::NOT_FOUND),
                        &HeaderMap::new(),
                        false,
                        100,
                        &mut out,
                    );
                    let other = decoded(&mut decoder, &out);
                    assert_eq!(other, [(kind::HEADERS, flag::END_HEADERS, vec![pair(":status", "404")])]);
                    out.clear();
                }
                response_headers.write_ok(1, &mut out);
                response_headers.write_ok_trailers(1, &mut out);
                sizes.push(out.len());
                let head = vec![pair(":status", "200"), pair("content-type", "application/grpc")];
                let expected = [
                    (kind::HEADERS, flag::END_HEADERS, head),
                    (kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, vec![pair("grpc-status", "0")]),
                ];
                assert_eq!(decoded(&mut decoder, &out), expected);
            }
            assert_eq!(sizes[3], if resize.is_none() { 2 * frame::HEAD + 3 } else { sizes[2] });
        }
    }

    #[test]
    fn headers_go_on_where_a_frame_ends() {
        let value = "v".repeat(500);
        let headers = HeaderMap::from_iter([(http::header::ETAG, HeaderValue::from_str(&value).unwrap())]);
        for (status, ended) in [(Some(StatusCode::OK), false), (None, true)] {
            let mut out = Vec::new();
            ResponseHeaders::default().write_headers(3, status, &headers, ended, 100, &mut out);
            let [(kind, flags, fields)] = &decoded(&mut Decoder::default(), &out)[..] else { panic!("one block") };
            assert_eq!((*kind, flags & flag::END_STREAM == flag::END_STREAM), (kind::HEADERS, ended));
            assert_eq!(fields.last(), Some(&pair("etag", &value)));
        }
    }
}
