//! The last steps of a response to a client: the encoding of statuses and discovery, indentation, and gzip.

use std::io::Write;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream;
use http::{HeaderMap, HeaderValue, Response, header};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, StreamBody};
use kelson_common::strconv::parse_bool;
use kelson_wire::kube::{Body, BoxError, full};

use crate::registry::Subresource;
use crate::request::info::RequestInfo;
use crate::request::negotiation::{self, Encoding, Offer};
use crate::request::route::Route;
use crate::{Feature, FeatureGates};

/// Size in bytes above which a response is compressed, as in kube-apiserver.
const GZIP_THRESHOLD: u64 = 128 << 10;
/// Bytes that are indented or compressed in one step: about a millisecond of work.
const STEP: usize = 128 << 10;

/// An extension of responses that all have the same body. It keeps the compressed form of the first for the others.
#[derive(Clone, Default)]
pub struct KeptGzip(Arc<OnceLock<Bytes>>);

/// What a client wants done to a response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Presentation {
    /// Whether a successful response is one document, and no stream or the response of another server.
    is_document: bool,
    is_pretty: bool,
    accepts_gzip: bool,
}

impl Presentation {
    pub fn of(headers: &HeaderMap, info: &RequestInfo<'_>, gates: &FeatureGates) -> Presentation {
        let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok()).unwrap_or_default();
        let is_person =
            || ["curl", "Wget", "Mozilla/5.0"].iter().any(|agent| text(header::USER_AGENT).starts_with(agent));
        Presentation {
            is_document: match &info.route {
                Route::Resource(target) => {
                    info.verb != "watch" && !target.subresource.is_some_and(Subresource::is_stream)
                }
                Route::Bindings(_) | Route::CoreVersions | Route::Groups | Route::Group(_) | Route::Version => true,
                Route::GroupVersion(..) | Route::Root => true,
                _ => false,
            },
            is_pretty: match info.query.get("pretty") {
                "" => is_person() || text(header::ACCEPT).contains("pretty=1"),
                value => parse_bool(value) == Some(true),
            },
            accepts_gzip: gates.enabled(Feature::APIResponseCompression)
                && text(header::ACCEPT_ENCODING).split(',').any(|coding| coding.trim() == "gzip"),
        }
    }

    /// The response as the client wants it. `is_failure`: whether it is a `Status` of this server.
    pub fn apply(self, response: Response<Body>, is_failure: bool) -> Response<Body> {
        let is_wanted = (self.is_document || is_failure) && (self.is_pretty || self.accepts_gzip);
        if !is_wanted || response.headers().contains_key(header::CONTENT_ENCODING) || response.body().is_end_stream() {
            return response;
        }
        let (mut parts, mut body) = response.into_parts();
        let is_large = body.size_hint().exact().is_none_or(|length| length > GZIP_THRESHOLD);
        let mut kept = parts.extensions.remove::<KeptGzip>();
        if self.is_pretty && negotiation::content_type(&parts.headers) == "application/json" {
            kept = None;
            parts.headers.remove(header::CONTENT_LENGTH);
            body = filtered(body, Indenter::default());
        }
        if self.accepts_gzip && is_large {
            parts.headers.remove(header::CONTENT_LENGTH);
            parts.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            parts.headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
            body = match kept.as_ref().and_then(|kept| kept.0.get()) {
                Some(compressed) => full(compressed.clone()),
                None => filtered(body, Gzip::new(kept)),
            };
        }
        Response::from_parts(parts, body)
    }
}

/// A whole response in JSON, in the encoding that the request prefers. It stays JSON where there is no other form.
pub async fn encoded(request: &HeaderMap, response: Response<Body>) -> Response<Body> {
    let encoding = negotiation::accept(request, Offer::PLAIN).map_or(Encoding::Json, |accept| accept.encoding);
    if encoding == Encoding::Json
        || response.headers().get(header::CONTENT_TYPE).is_none_or(|media| media != "application/json")
    {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let text = body.collect().await.map(|collected| collected.to_bytes()).unwrap_or_default();
    let (body, encoding) = encoding.of_json(text);
    parts.extensions.remove::<KeptGzip>();
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(encoding.media_type()));
    Response::from_parts(parts, full(body))
}

/// Changes a body piece by piece.
trait BodyFilter: Send + 'static {
    fn write(&mut self, piece: &[u8]) -> std::io::Result<Vec<u8>>;
    fn finish(self) -> std::io::Result<Vec<u8>>;
}

fn filtered(body: Body, filter: impl BodyFilter) -> Body {
    let pieces = stream::try_unfold((body, Bytes::new(), Some(filter)), |(mut body, mut rest, filter)| async move {
        let Some(mut filter) = filter else { return Ok::<_, BoxError>(None) };
        loop {
            if rest.is_empty() {
                match body.frame().await {
                    Some(frame) => rest = frame?.into_data().unwrap_or_default(),
                    None => return Ok(Some((Frame::data(Bytes::from(filter.finish()?)), (body, rest, None)))),
                }
            }
            let piece = filter.write(&rest.split_to(rest.len().min(STEP)))?;
            if !rest.is_empty() {
                tokio::task::yield_now().await;
            }
            if !piece.is_empty() {
                return Ok(Some((Frame::data(piece.into()), (body, rest, Some(filter)))));
            }
        }
    });
    StreamBody::new(pieces).boxed_unsync()
}

struct Gzip {
    encoder: GzEncoder<Vec<u8>>,
    /// Where to keep the result, and its pieces so far.
    kept: Option<(KeptGzip, Vec<u8>)>,
}

impl Gzip {
    fn new(kept: Option<KeptGzip>) -> Gzip {
        Gzip { encoder: GzEncoder::new(Vec::new(), Compression::fast()), kept: kept.map(|kept| (kept, Vec::new())) }
    }
}

impl BodyFilter for Gzip {
    fn write(&mut self, piece: &[u8]) -> std::io::Result<Vec<u8>> {
        self.encoder.write_all(piece)?;
        let compressed = std::mem::take(self.encoder.get_mut());
        if let Some((_, pieces)) = &mut self.kept {
            pieces.extend_from_slice(&compressed);
        }
        Ok(compressed)
    }

    fn finish(self) -> std::io::Result<Vec<u8>> {
        let last = self.encoder.finish()?;
        if let Some((kept, pieces)) = self.kept {
            kept.0.get_or_init(|| [&pieces[..], &last].concat().into());
        }
        Ok(last)
    }
}

/// Deepest level that is indented further. It bounds the growth of a response.
const MAX_INDENT: usize = 40;

/// Indents JSON text as Go does, with two spaces.
#[derive(Default)]
struct Indenter {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether the last byte opened an object or array. An empty one stays on its line.
    has_opened: bool,
}

impl Indenter {
    fn new_line(&self, out: &mut Vec<u8>) {
        out.push(b'\n');
        out.resize(out.len() + 2 * self.depth.min(MAX_INDENT), b' ');
    }
}

impl BodyFilter for Indenter {
    fn write(&mut self, piece: &[u8]) -> std::io::Result<Vec<u8>> {
        let mut out = Vec::with_capacity(piece.len() * 2);
        for &byte in piece {
            if self.is_in_string {
                self.is_in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                out.push(byte);
                continue;
            }
            if byte.is_ascii_whitespace() {
                continue;
            }
            let closes = matches!(byte, b'}' | b']');
            self.depth = self.depth.saturating_sub(closes.into());
            if closes != self.has_opened {
                self.new_line(&mut out);
            }
            out.push(byte);
            (self.has_opened, self.is_in_string) = (matches!(byte, b'{' | b'['), byte == b'"');
            self.depth += usize::from(self.has_opened);
            match byte {
                b',' => self.new_line(&mut out),
                b':' => out.push(b' '),
                _ => {}
            }
        }
        Ok(out)
    }

    fn finish(self) -> std::io::Result<Vec<u8>> {
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_kept_compressed_form_serves_only_clients_that_want_the_same_text() {
        let text = kelson_tree::json!((0..100_000).collect::<Vec<_>>());
        let kept = KeptGzip::default();
        let read = async |is_pretty: bool| {
            let mut response = crate::status::json(text.clone());
            response.extensions_mut().insert(kept.clone());
            let response = Presentation { is_document: true, is_pretty, accepts_gzip: true }.apply(response, false);
            let is_reused = response.body().size_hint().exact().is_some();
            let body = response.into_body().collect().await.unwrap().to_bytes();
            (std::io::read_to_string(flate2::read::GzDecoder::new(&body[..])).unwrap(), is_reused)
        };

        assert!(read(true).await == (format!("{text:#}"), false));
        assert!(read(false).await == (text.to_string(), false));
        assert!(read(false).await == (text.to_string(), true));
        assert!(read(true).await == (format!("{text:#}"), false));
    }

    #[test]
    fn indentation_does_not_depend_on_the_pieces() {
        let value = kelson_tree::json!({"a": [1, {"b": "x\\\"{,:] "}, [], {}], "c": {"d": null}, "e\\": ""});
        for size in [1, 3, 100] {
            let mut indenter = Indenter::default();
            let text = value.to_string();
            let pieces =
                text.as_bytes().chunks(size).flat_map(|piece| BodyFilter::write(&mut indenter, piece).unwrap());
            assert_eq!(String::from_utf8(pieces.collect()).unwrap(), format!("{value:#}"));
        }
    }
}
