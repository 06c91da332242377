//! Decoded request headers. KV calls read them without an allocation.

use kelson_wire::http2::session::{FieldSink, HttpFields};

/// Headers of one field block. The buffer is reused for the next block.
#[derive(Debug, Default)]
pub(super) struct HeaderFields {
    texts: Vec<u8>,
    /// End of each name and of its value in `texts`.
    ends: Vec<(usize, usize)>,
}

impl FieldSink for HeaderFields {
    fn clear(&mut self) {
        self.texts.clear();
        self.ends.clear();
    }

    fn push(&mut self, name: &[u8], value: &[u8]) -> bool {
        self.texts.extend_from_slice(name);
        let middle = self.texts.len();
        self.texts.extend_from_slice(value);
        self.ends.push((middle, self.texts.len()));
        true
    }
}

impl HeaderFields {
    /// Names and values, beginning with the pseudo-header fields.
    pub(super) fn all(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut from = 0;
        self.ends.iter().map(move |(middle, end)| {
            let name = &self.texts[from..*middle];
            from = *end;
            (name, &self.texts[*middle..*end])
        })
    }

    /// The first value of a field; empty if there is none.
    pub(super) fn get(&self, wanted: &[u8]) -> &[u8] {
        self.all().find(|(name, _)| *name == wanted).map_or(&[], |(_, value)| value)
    }

    /// Converts the headers for services that do not depend on HTTP/2. Returns `None` if a value is invalid.
    pub(super) fn convert(&self) -> Option<HttpFields> {
        let mut converted = HttpFields::with_capacity(self.ends.len());
        // gRPC clients send any text as the authority, such as the path of a socket. The URI then has only a path.
        let is_valid = self.all().all(|(name, value)| converted.push(name, value) || name == b":authority");
        is_valid.then_some(converted)
    }
}

#[cfg(test)]
mod tests {
    use http::{Method, Request};

    use super::*;

    const GOOD: [(&str, &str); 3] = [(":method", "POST"), (":scheme", "http"), (":path", "/a?b")];

    fn with(more: &[(&str, &str)]) -> HeaderFields {
        let mut fields = HeaderFields::default();
        for (name, value) in [&GOOD, more].concat() {
            fields.push(name.as_bytes(), value.as_bytes());
        }
        fields
    }

    fn request(fields: &HeaderFields) -> Option<Request<()>> {
        fields.convert()?.into_request()
    }

    #[test]
    fn requests_are_taken_apart() {
        let fields = with(&[(":authority", "h:1"), ("content-length", "12"), ("x", "y"), ("x", "z")]);
        assert_eq!((fields.get(b":method"), fields.get(b":path")), (&b"POST"[..], &b"/a?b"[..]));
        let whole = request(&fields).unwrap();
        assert_eq!((whole.uri().to_string(), whole.method()), ("http://h:1/a?b".to_owned(), &Method::POST));
        assert_eq!(whole.headers().get_all("x").iter().collect::<Vec<_>>(), ["y", "z"]);

        for hostless in [&[][..], &[(":authority", "")], &[(":authority", "/run/etcd.sock")]] {
            assert_eq!(request(&with(hostless)).unwrap().uri(), "/a?b");
        }
        assert!(request(&with(&[("x", "a\nb")])).is_none());
    }

    #[test]
    fn a_block_replaces_the_previous_one() {
        let mut fields = with(&[]);
        fields.clear();
        assert!(fields.all().next().is_none());
    }
}
