//! Media types: what a client accepts, and what it sends.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use kelson_kinds::validate;
use kelson_tree::Value;

use crate::protobuf;
use crate::status::{ApiResult, StatusError};

/// The shape in which objects go out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The objects themselves.
    Object,
    /// `Table`, of `meta.k8s.io/v1` or `v1beta1`.
    Table(&'static str),
    /// `PartialObjectMetadata`, of one of these versions.
    Metadata(&'static str),
    /// `PartialObjectMetadataList`, of one of these versions.
    MetadataList(&'static str),
    /// The fields that the agents of nodes may see. The server chooses this form, whatever the client accepts.
    NodeView,
}

/// What the response is to look like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accept {
    pub form: Form,
    pub encoding: Encoding,
}

pub(super) const JSON: Accept = Accept { form: Form::Object, encoding: Encoding::Json };

/// The forms that a path offers beside its objects in JSON and YAML.
#[derive(Clone, Copy, Debug)]
pub struct Offer {
    /// Whether the objects have a protobuf form.
    pub protobuf: bool,
    pub table: bool,
    pub metadata: bool,
}

impl Offer {
    /// For statuses and discovery.
    pub const PLAIN: Offer = Offer { protobuf: true, table: false, metadata: false };
}

/// Chooses among the media types in the `Accept` header that can be served: by their quality, then one without a
/// wildcard, then the first.
///
/// # Errors
/// 406 if there is none.
pub fn accept(headers: &HeaderMap, offer: Offer) -> ApiResult<Accept> {
    // Most requests have one of these.
    let is_json = |value: &HeaderValue| matches!(value.as_bytes(), b"application/json" | b"application/json, */*");
    if headers.get(header::ACCEPT).is_none_or(is_json) {
        return Ok(JSON);
    }
    let values = headers.get_all(header::ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    let mut ranges =
        values.flat_map(|value| value.split(',')).map(str::trim).filter(|range| !range.is_empty()).peekable();
    if ranges.peek().is_none() {
        return Ok(JSON);
    }
    let rank = |range: &str| {
        let quality = range.split(';').find_map(|part| part.trim().strip_prefix("q="));
        let quality = quality.map_or(1.0, |quality| quality.parse::<f32>().unwrap_or(0.0));
        (quality, !range.starts_with('*'), !range.contains("/*"))
    };
    let served = ranges.filter_map(|range| Some((acceptable(range, offer)?, rank(range))));
    served
        .reduce(|best, next| if next.1 > best.1 { next } else { best })
        .map(|(accept, _)| accept)
        .ok_or_else(|| StatusError::not_acceptable(format!("{ONLY}: application/json, application/yaml, {PROTOBUF}")))
}

const ONLY: &str = "only the following media types are accepted";

impl Accept {
    /// Checks that the encoding has a form for streams of events.
    ///
    /// # Errors
    /// 406 for YAML.
    pub fn check_stream(self) -> ApiResult<()> {
        if self.encoding != Encoding::Yaml {
            return Ok(());
        }
        Err(StatusError::not_acceptable(format!("{ONLY}: application/json;stream=watch, {PROTOBUF};stream=watch")))
    }
}

/// Whether the first media type that the client accepts is this one.
pub fn wants(headers: &HeaderMap, media_type: &str) -> bool {
    let first =
        headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).and_then(|value| value.split(',').next());
    first.is_some_and(|first| first.trim() == media_type)
}

fn acceptable(range: &str, offer: Offer) -> Option<Accept> {
    let mut parts = range.split(';').map(str::trim);
    let encoding = match parts.next()? {
        "application/json" | "*/*" | "*" | "application/*" => Encoding::Json,
        "application/yaml" => Encoding::Yaml,
        PROTOBUF => Encoding::Protobuf,
        _ => return None,
    };
    let mut kind = None;
    let mut group = None;
    let mut version = None;
    for part in parts {
        match part.split_once('=') {
            Some(("as", value)) => kind = Some(value),
            Some(("g", value)) => group = Some(value),
            Some(("v", value)) => version = Some(value),
            Some(("stream", value)) if !value.is_empty() && (value != "watch" || encoding == Encoding::Yaml) => {
                return None;
            }
            _ => {}
        }
    }
    let is_protobuf = encoding == Encoding::Protobuf;
    let version = match (group, version) {
        (None, None) if kind.is_none() => {
            return (offer.protobuf || !is_protobuf).then_some(Accept { form: Form::Object, encoding });
        }
        (Some("meta.k8s.io"), Some("v1")) => "meta.k8s.io/v1",
        (Some("meta.k8s.io"), Some("v1beta1")) => "meta.k8s.io/v1beta1",
        _ => return None,
    };
    let form = match kind? {
        "Table" if offer.table && !is_protobuf => Form::Table(version),
        "PartialObjectMetadata" if offer.metadata => Form::Metadata(version),
        "PartialObjectMetadataList" if offer.metadata => Form::MetadataList(version),
        _ => return None,
    };
    Some(Accept { form, encoding })
}

/// Media type of objects in protobuf.
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// The media type of a request body without its parameters; empty if there is none.
pub fn content_type(headers: &HeaderMap) -> &str {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    value.split(';').next().unwrap_or("").trim()
}

/// The forms of a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Yaml,
    Protobuf,
}

impl Encoding {
    pub fn media_type(self) -> &'static str {
        match self {
            Encoding::Json => "application/json",
            Encoding::Yaml => "application/yaml",
            Encoding::Protobuf => PROTOBUF,
        }
    }

    /// JSON text in this encoding, or as it is if its kind has no such form. Returns the encoding that it has.
    pub fn of_json(self, text: Bytes) -> (Bytes, Encoding) {
        let parsed = || kelson_tree::parse(&text).ok();
        let encoded = match self {
            Encoding::Json => None,
            Encoding::Yaml => parsed().and_then(|value| kelson_common::yaml::from_json(&value.into()).ok()),
            Encoding::Protobuf => protobuf::encode_text(&text),
        };
        encoded.map_or((text, Encoding::Json), |encoded| (encoded.into(), self))
    }
}

/// The form that a request's media type announces.
///
/// # Errors
/// 415 for any other one.
pub fn encoding(headers: &HeaderMap) -> ApiResult<Encoding> {
    match content_type(headers) {
        "" | "application/json" => Ok(Encoding::Json),
        "application/yaml" | "text/yaml" | "application/x-yaml" => Ok(Encoding::Yaml),
        PROTOBUF => Ok(Encoding::Protobuf),
        _ => Err(StatusError::unsupported_media(
            "the body of the request was in an unknown format - accepted media types include: application/json, \
             application/yaml, application/vnd.kubernetes.protobuf",
        )),
    }
}

/// The refusal of malformed JSON.
pub fn malformed(error: serde_json::Error) -> StatusError {
    StatusError::bad_request(format!("couldn't get version/kind; json parse error: {error}"))
}

/// The refusal of malformed YAML.
pub fn malformed_yaml(error: impl std::fmt::Display) -> StatusError {
    StatusError::bad_request(error.to_string())
}

/// A request body as a tree.
///
/// # Errors
/// 400 for a malformed body, 415 for an unknown media type.
pub fn decode(headers: &HeaderMap, body: &Bytes) -> ApiResult<Value> {
    match encoding(headers)? {
        Encoding::Protobuf => protobuf::decode(body).map_err(|error| StatusError::bad_request(error.to_string())),
        Encoding::Json => serde_json::from_slice(body).map_err(malformed),
        Encoding::Yaml => validate::parse_strict_yaml(body).map(|(value, _)| value).map_err(malformed_yaml),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(text: &'static str) -> ApiResult<Accept> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, http::HeaderValue::from_static(text));
        accept(&headers, Offer { protobuf: true, table: true, metadata: true })
    }

    #[test]
    fn the_first_known_type_wins() {
        let kubectl = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
        assert_eq!(accepted(kubectl).unwrap().form, Form::Table("meta.k8s.io/v1"));
        let protobuf = Accept { form: Form::Object, encoding: Encoding::Protobuf };
        assert_eq!(accepted("application/vnd.kubernetes.protobuf, application/json").unwrap(), protobuf);
        assert_eq!(accepted("application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io, */*").unwrap(), JSON);
        assert_eq!(
            accepted("application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io").unwrap_err().code(),
            406
        );
        assert_eq!(accepted("application/yaml").unwrap().encoding, Encoding::Yaml);
        let metadata = accepted("application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1").unwrap();
        assert_eq!(metadata.form, Form::MetadataList("meta.k8s.io/v1"));
        assert_eq!(accept(&HeaderMap::new(), Offer::PLAIN).unwrap(), JSON);
        for preferring_yaml in ["application/json;q=0.5, application/yaml", "*/*, application/yaml"] {
            assert_eq!(accepted(preferring_yaml).unwrap().encoding, Encoding::Yaml);
        }
        for unknown in ["application", "application/json;g=meta.k8s.io;v=v1", "application/json;stream=other"] {
            assert_eq!(accepted(unknown).unwrap_err().code(), 406);
        }
    }
}
