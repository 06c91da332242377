//! Received header blocks as the types of the `http` crate.

use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri, Version};

use super::fields::FieldSink;

/// Fields that a header map has room for at first.
const USUAL_FIELDS: usize = 6;

/// The fields of a received header block.
#[derive(Default)]
#[non_exhaustive]
pub struct HttpFields {
    method: Option<Method>,
    scheme: Option<Scheme>,
    authority: Option<Authority>,
    path: Option<PathAndQuery>,
    pub(crate) status: StatusCode,
    /// All fields except the pseudo-header fields.
    pub headers: HeaderMap,
}

impl HttpFields {
    pub fn with_capacity(headers: usize) -> HttpFields {
        HttpFields { headers: HeaderMap::with_capacity(headers), ..HttpFields::default() }
    }

    /// `None` if the fields are those of no request.
    pub fn into_request(self) -> Option<Request<()>> {
        let mut uri = http::uri::Parts::default();
        uri.scheme = self.scheme.filter(|_| self.authority.is_some());
        uri.authority = self.authority;
        uri.path_and_query = self.path;

        let mut request = Request::new(());
        *request.method_mut() = self.method?;
        *request.uri_mut() = Uri::from_parts(uri).ok()?;
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = self.headers;
        Some(request)
    }

    fn add(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        match name {
            b":method" => self.method = Some(Method::from_bytes(value).ok()?),
            b":scheme" => self.scheme = Some(Scheme::try_from(value).ok()?),
            b":authority" => self.authority = Some(Authority::try_from(value).ok()?),
            b":path" => self.path = Some(PathAndQuery::try_from(value).ok()?),
            b":status" => self.status = StatusCode::from_bytes(value).ok()?,
            _ => {
                let name = HeaderName::from_lowercase(name).ok()?;
                let value = HeaderValue::from_bytes(value).ok()?;
                self.headers.try_append(name, value).ok()?;
            }
        }
        Some(())
    }
}

impl FieldSink for HttpFields {
    fn clear(&mut self) {
        *self = HttpFields::with_capacity(USUAL_FIELDS);
    }

    fn push(&mut self, name: &[u8], value: &[u8]) -> bool {
        self.add(name, value).is_some()
    }
}
