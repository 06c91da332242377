//! Header blocks as the types of the `http` crate, with the rules of RFC 9113, section 8.

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{Method, Request, StatusCode, Uri, Version};

use crate::http2::hpack::{self, Indexing};
use crate::http2::{Decoder, Malformed};

/// Bytes that a field counts for besides its name and value.
const FIELD_OVERHEAD: usize = 32;
/// Fields that a header map has room for at first.
const USUAL_FIELDS: usize = 6;
/// First byte of a field that no intermediary may put into its table (RFC 7541, section 6.2.3).
const NEVER_INDEXED: u8 = 0x10;

/// A received header block.
#[derive(Default)]
pub(super) struct Fields {
    method: Option<Method>,
    scheme: Option<Scheme>,
    authority: Option<Authority>,
    path: Option<PathAndQuery>,
    status: Option<StatusCode>,
    headers: HeaderMap,
    /// The value of `content-length`.
    pub length: Option<u64>,
    is_malformed: bool,
    pub is_too_large: bool,
    /// Bytes as RFC 9113 counts them.
    pub size: usize,
}

impl Fields {
    /// Decodes a whole block. Fields beyond `limit` bytes are not kept.
    pub fn decode(decoder: &mut Decoder, block: &[u8], limit: usize) -> Result<Fields, Malformed> {
        let mut fields = Fields { headers: HeaderMap::with_capacity(USUAL_FIELDS), ..Fields::default() };
        let mut size = 0;
        decoder.decode(block, |name, value| {
            size += FIELD_OVERHEAD + name.len() + value.len();
            if size <= limit && fields.add(name, value).is_none() {
                fields.is_malformed = true;
            }
        })?;
        fields.is_too_large = size > limit;
        fields.size = size;
        Ok(fields)
    }

    /// `None` if the field is not allowed here.
    fn add(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
            field.replace(value).is_none().then_some(())
        }
        match name {
            [b':', ..] if !self.headers.is_empty() => None,
            b":method" => once(&mut self.method, Method::from_bytes(value).ok()?),
            b":scheme" => once(&mut self.scheme, Scheme::try_from(value).ok()?),
            b":authority" => once(&mut self.authority, Authority::try_from(value).ok()?),
            b":path" if !value.is_empty() => once(&mut self.path, PathAndQuery::try_from(value).ok()?),
            b":status" => once(&mut self.status, StatusCode::from_bytes(value).ok()?),
            _ => {
                let name = HeaderName::from_lowercase(name).ok()?;
                let value = HeaderValue::from_bytes(value).ok()?;
                if is_for_one_hop(&name, &value) {
                    return None;
                }
                if name == header::CONTENT_LENGTH {
                    let digits = value.to_str().ok().filter(|text| !text.starts_with('+'))?;
                    let length = digits.parse().ok()?;
                    if self.length.replace(length).is_some_and(|earlier| earlier != length) {
                        return None;
                    }
                }
                self.headers.try_append(name, value).ok().map(drop)
            }
        }
    }

    fn is_valid(&self) -> bool {
        !self.is_malformed && !self.is_too_large
    }

    pub fn has_request_fields(&self) -> bool {
        self.method.is_some() || self.scheme.is_some() || self.authority.is_some() || self.path.is_some()
    }

    /// `None` if the block is no valid request.
    pub fn into_request(self) -> Option<Request<()>> {
        let is_connect = self.method == Some(Method::CONNECT);
        let has_target = self.scheme.is_some() && self.path.is_some();
        let has_only_host = self.scheme.is_none() && self.path.is_none() && self.authority.is_some();
        if !self.is_valid() || self.status.is_some() || !(if is_connect { has_only_host } else { has_target }) {
            return None;
        }
        let mut uri = http::uri::Parts::default();
        uri.scheme = self.scheme.filter(|_| self.authority.is_some());
        (uri.authority, uri.path_and_query) = (self.authority, self.path);
        let mut request = Request::new(());
        *request.method_mut() = self.method?;
        *request.uri_mut() = Uri::from_parts(uri).ok()?;
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.headers;
        Some(request)
    }

    /// `None` if the block is no valid response.
    pub fn into_response(self) -> Option<(StatusCode, HeaderMap)> {
        let status = self.status.filter(|_| self.is_valid() && !self.has_request_fields())?;
        Some((status, self.headers))
    }

    /// `None` if the block has no valid trailers.
    pub fn into_trailers(self) -> Option<HeaderMap> {
        (self.is_valid() && self.status.is_none() && !self.has_request_fields()).then_some(self.headers)
    }
}

/// Whether a header describes an HTTP/1 connection. HTTP/2 forbids those.
fn is_for_one_hop(name: &HeaderName, value: &HeaderValue) -> bool {
    match name.as_str() {
        "connection" | "keep-alive" | "proxy-connection" | "transfer-encoding" | "upgrade" => true,
        "te" => value != "trailers",
        _ => false,
    }
}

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
        for (name, value) in headers.iter().filter(|(name, value)| !is_for_one_hop(name, value) && !is_listed(name)) {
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
