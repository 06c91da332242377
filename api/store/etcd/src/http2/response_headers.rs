//! Encodes response headers. Nearly all responses need two headers, which the client keeps in its HPACK dynamic table.

use http::{HeaderMap, StatusCode};
use kelson_wire::http2::hpack::{self, Indexing};

/// Index of the newest entry in the dynamic table.
const NEWEST: usize = 62;
/// `:status: 200` in the static table.
const STATUS_OK: u8 = 0x88;

const CONTENT_TYPE: (&[u8], &[u8]) = (b"content-type", b"application/grpc");
const GRPC_STATUS: (&[u8], &[u8]) = (b"grpc-status", b"0");

/// Encoder state for one client. Each block has to be sent before the next one is encoded.
#[derive(Debug, Default)]
pub(super) struct ResponseHeaders {
    /// Number of entries that were added to the dynamic table.
    entries: usize,
    /// Entry of `content-type: application/grpc`.
    content_type: Option<usize>,
    /// Entry of `grpc-status: 0`.
    grpc_status: Option<usize>,
    /// Buffer for the current field block.
    block: Vec<u8>,
}

impl ResponseHeaders {
    /// Encodes a frequent header. Returns the number of its entry in the dynamic table.
    fn common(&mut self, (name, value): (&[u8], &[u8]), known: Option<usize>, has_table: bool) -> Option<usize> {
        match known {
            Some(at) if has_table => {
                hpack::indexed(NEWEST + self.entries - 1 - at, &mut self.block);
                known
            }
            None if has_table => {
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

    /// Encodes the headers of a successful gRPC response. `has_table`: whether the client has a dynamic table.
    pub(super) fn ok(&mut self, has_table: bool) -> &[u8] {
        self.block.clear();
        self.block.push(STATUS_OK);
        self.content_type = self.common(CONTENT_TYPE, self.content_type, has_table);
        &self.block
    }

    /// Encodes the trailers of a successful gRPC response.
    pub(super) fn ok_trailers(&mut self, has_table: bool) -> &[u8] {
        self.block.clear();
        self.grpc_status = self.common(GRPC_STATUS, self.grpc_status, has_table);
        &self.block
    }

    /// Encodes other headers. `status`: `None` for trailers.
    pub(super) fn other(&mut self, status: Option<StatusCode>, headers: &HeaderMap) -> &[u8] {
        self.block.clear();
        match status {
            None => {}
            Some(StatusCode::OK) => self.block.push(STATUS_OK),
            Some(other) => hpack::literal(Indexing::None, b":status", other.as_str().as_bytes(), &mut self.block),
        }
        for (name, value) in headers {
            hpack::literal(Indexing::None, name.as_str().as_bytes(), value.as_bytes(), &mut self.block);
        }
        &self.block
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::http2::Decoder;

    use super::*;

    /// Decodes a block as a client does.
    fn decoded(decoder: &mut Decoder, block: &[u8]) -> Vec<String> {
        let mut fields = Vec::new();
        let field =
            |name: &[u8], value: &[u8]| fields.push(format!("{}={}", name.escape_ascii(), value.escape_ascii()));
        decoder.decode(block, field).unwrap();
        fields
    }

    #[test]
    fn repeated_response_headers_are_indexed() {
        for rounds_with_table in [4, 0, 1] {
            let mut response_headers = ResponseHeaders::default();
            let mut decoder = Decoder::default();
            let mut sizes = Vec::new();
            for round in 0..4 {
                let has_table = round < rounds_with_table;
                if !has_table {
                    decoder = Decoder::default();
                }
                if round == 1 {
                    let other = response_headers.other(Some(StatusCode::NOT_FOUND), &HeaderMap::new());
                    assert_eq!(decoded(&mut decoder, other), [":status=404"]);
                }

                let head = response_headers.ok(has_table).to_vec();
                assert_eq!(decoded(&mut decoder, &head), [":status=200", "content-type=application/grpc"]);
                let trailers = response_headers.ok_trailers(has_table);
                assert_eq!(decoded(&mut decoder, trailers), ["grpc-status=0"]);
                sizes.push(head.len() + trailers.len());
            }
            assert_eq!(sizes[3], if rounds_with_table == 4 { 3 } else { sizes[2] });
        }
    }
}
