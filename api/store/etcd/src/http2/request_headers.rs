//! Decoded request headers and their validation (RFC 9113, section 8).

use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, request::Parts};

/// Maximum size of the headers of a request, calculated as in HTTP/2, in bytes.
pub(super) const MAX_HEADERS: usize = 16 << 10;
/// Overhead per header in that calculation (RFC 9113, section 6.5.2).
const FIELD: usize = 32;

/// Headers of HTTP/1 connections, which are invalid in HTTP/2.
const CONNECTION: [&[u8]; 5] = [b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"];

/// Headers of one field block. The buffer is reused for the next block.
#[derive(Debug, Default)]
pub(super) struct HeaderFields {
    texts: Vec<u8>,
    /// End of each name and of its value in `texts`.
    ends: Vec<(usize, usize)>,
    size: usize,
}

/// A field block that is not complete.
pub(super) struct FieldBlock {
    pub(super) stream: u32,
    pub(super) ends_stream: bool,
    pub(super) itself: bool,
    pub(super) frames: usize,
    pub(super) bytes: Vec<u8>,
}

/// The headers of a request are invalid.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MalformedHeaders;

/// Pseudo-header fields and content length of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PseudoHeaders<'a> {
    pub(super) method: &'a [u8],
    pub(super) path: &'a [u8],
    pub(super) scheme: &'a [u8],
    pub(super) authority: &'a [u8],
    /// Value of `content-length`.
    pub(super) length: Option<u64>,
}

impl HeaderFields {
    pub(super) fn clear(&mut self) {
        self.texts.clear();
        self.ends.clear();
        self.size = 0;
    }

    /// Adds a header, within the size limit.
    pub(super) fn push(&mut self, name: &[u8], value: &[u8]) {
        self.size = self.size.saturating_add(FIELD + name.len() + value.len());
        if self.size <= MAX_HEADERS {
            self.texts.extend_from_slice(name);
            let middle = self.texts.len();
            self.texts.extend_from_slice(value);
            self.ends.push((middle, self.texts.len()));
        }
    }

    /// Whether the headers exceed the size limit.
    pub(super) fn too_many(&self) -> bool {
        self.size > MAX_HEADERS
    }

    fn all(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut from = 0;
        self.ends.iter().map(move |(middle, end)| {
            let name = &self.texts[from..*middle];
            from = *end;
            (name, &self.texts[*middle..*end])
        })
    }

    /// All headers except the pseudo-header fields.
    pub(super) fn headers(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.all().filter(|(name, _)| name[0] != b':')
    }

    /// Validates the headers and returns the pseudo-header fields.
    pub(super) fn target(&self) -> Result<PseudoHeaders<'_>, MalformedHeaders> {
        let mut target = PseudoHeaders::default();
        let mut plain = false;
        for (name, value) in self.all() {
            let field = match name {
                b":method" => &mut target.method,
                b":path" => &mut target.path,
                b":scheme" => &mut target.scheme,
                b":authority" => &mut target.authority,
                name => {
                    plain = true;
                    header(name, value)?;
                    if name == b"content-length" {
                        let length = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
                        target.length = Some(length.ok_or(MalformedHeaders)?);
                    }
                    continue;
                }
            };
            // Each pseudo-header field appears once, before all other headers.
            if plain || !field.is_empty() || (value.is_empty() && name != b":authority") {
                return Err(MalformedHeaders);
            }
            *field = value;
        }
        let is_complete = !target.method.is_empty() && !target.path.is_empty() && !target.scheme.is_empty();
        if is_complete { Ok(target) } else { Err(MalformedHeaders) }
    }

    /// Validates the headers as trailers.
    pub(super) fn trailers(&self) -> Result<HeaderMap, MalformedHeaders> {
        self.all().try_for_each(|(name, value)| header(name, value))?;
        self.map()
    }

    fn map(&self) -> Result<HeaderMap, MalformedHeaders> {
        let mut map = HeaderMap::with_capacity(self.ends.len());
        for (name, value) in self.headers() {
            let name = HeaderName::from_bytes(name).map_err(|_| MalformedHeaders)?;
            map.append(name, HeaderValue::from_bytes(value).map_err(|_| MalformedHeaders)?);
        }
        Ok(map)
    }

    /// Converts the headers for services that do not depend on HTTP/2.
    pub(super) fn parts(&self, target: &PseudoHeaders<'_>) -> Result<Parts, MalformedHeaders> {
        let path = PathAndQuery::try_from(target.path).map_err(|_| MalformedHeaders)?;
        let mut uri = http::uri::Parts::default();
        uri.path_and_query = Some(path.clone());
        // Without a valid authority, the URI consists of the path.
        if let (Ok(scheme), Ok(host)) = (Scheme::try_from(target.scheme), Authority::try_from(target.authority)) {
            (uri.scheme, uri.authority) = (Some(scheme), Some(host));
        }
        let (mut head, ()) = http::Request::new(()).into_parts();
        head.uri =
            Uri::from_parts(uri).or_else(|_| Uri::from_maybe_shared(path.to_string())).map_err(|_| MalformedHeaders)?;
        head.method = Method::from_bytes(target.method).map_err(|_| MalformedHeaders)?;
        head.version = http::Version::HTTP_2;
        head.headers = self.map()?;
        Ok(head)
    }
}

/// Validates one header.
fn header(name: &[u8], value: &[u8]) -> Result<(), MalformedHeaders> {
    let lower = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"!#$%&'*+-.^_`|~".contains(byte);
    if name.is_empty() || !name.iter().all(lower) || CONNECTION.contains(&name) {
        return Err(MalformedHeaders);
    }
    if name == b"te" && value != b"trailers" { Err(MalformedHeaders) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(pairs: &[(&str, &str)]) -> HeaderFields {
        let mut fields = HeaderFields::default();
        pairs.iter().for_each(|(name, value)| fields.push(name.as_bytes(), value.as_bytes()));
        fields
    }

    const GOOD: [(&str, &str); 4] =
        [(":method", "POST"), (":scheme", "http"), (":path", "/a?b"), (":authority", "h:1")];

    fn with(more: &[(&str, &str)]) -> HeaderFields {
        fields(&[&GOOD, more].concat())
    }

    #[test]
    fn requests_are_taken_apart() {
        let fields = with(&[("content-length", "12"), ("x", "y"), ("x", "z"), ("te", "trailers")]);
        let target = fields.target().unwrap();
        assert_eq!((target.method, target.path, target.length), (&b"POST"[..], &b"/a?b"[..], Some(12)));
        let parts = fields.parts(&target).unwrap();
        assert_eq!((parts.uri.to_string(), &parts.method), ("http://h:1/a?b".to_owned(), &Method::POST));
        assert_eq!(parts.headers.get_all("x").iter().collect::<Vec<_>>(), ["y", "z"]);
        let hostless = fields_without_host();
        assert_eq!(hostless.parts(&hostless.target().unwrap()).unwrap().uri, "/a?b");
    }

    fn fields_without_host() -> HeaderFields {
        fields(&GOOD[..3])
    }

    #[test]
    fn malformed_headers_are_refused() {
        for missing in 0..3 {
            let rest: Vec<_> =
                GOOD.iter().enumerate().filter(|(at, _)| *at != missing).map(|(_, pair)| *pair).collect();
            assert!(fields(&rest).target().is_err());
        }
        for more in [
            (":method", "GET"),
            (":status", "200"),
            (":other", "x"),
            ("Upper", "x"),
            ("", "x"),
            ("sp ace", "x"),
            ("connection", "close"),
            ("upgrade", "h2c"),
            ("te", "gzip"),
            ("content-length", "many"),
        ] {
            assert!(with(&[more]).target().is_err(), "{more:?}");
        }
        let behind = fields(&[&[("x", "y")], &GOOD[..]].concat());
        assert!(behind.target().is_err(), "HTTP/2's own come first");
        assert!(fields(&[("x", "y")]).trailers().is_ok() && fields(&[(":path", "/")]).trailers().is_err());
    }

    #[test]
    fn no_more_headers_are_kept_than_allowed() {
        let mut fields = HeaderFields::default();
        let value = [b'v'; 1000];
        for _ in 0..100 {
            fields.push(b"name", &value);
        }
        assert!(fields.too_many() && fields.texts.len() <= MAX_HEADERS);
        fields.clear();
        assert!(!fields.too_many() && fields.all().next().is_none());
    }
}
