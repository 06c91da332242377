//! Splits the body of a streaming request into JSON objects. Each becomes a message as soon as it is complete.

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, stream};
use http_body_util::BodyExt;
use prost_reflect::MessageDescriptor;
use tonic::Status;

use super::json;
use crate::grpc::body::RequestBody;

/// Reads JSON objects from a body.
pub(super) struct JsonObjects {
    body: RequestBody,
    kind: MessageDescriptor,
    max_bytes: usize,
    cut: ObjectSplitter,
}

impl JsonObjects {
    /// Reads messages of type `kind`, each at most `max_bytes` of JSON.
    pub(super) fn new(body: RequestBody, kind: MessageDescriptor, max_bytes: usize) -> Self {
        Self { body, kind, max_bytes, cut: ObjectSplitter::default() }
    }

    /// Stream of the messages. It ends after the first error.
    pub(super) fn messages(self) -> impl Stream<Item = Result<Vec<u8>, Status>> + Send {
        stream::try_unfold(self, |mut objects| async move {
            let next = objects.next().await?;
            Ok::<_, Status>(next.map(|message| (message, objects)))
        })
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        loop {
            if let Some(object) = self.cut.next().map_err(Status::invalid_argument)? {
                return json::to_message(&self.kind, &object).map(Some);
            }
            if self.cut.held() > self.max_bytes {
                return Err(too_large(self.max_bytes));
            }
            match self.body.frame().await {
                None if self.cut.held() == 0 => return Ok(None),
                None => return Err(Status::invalid_argument("unexpected EOF")),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.cut.push(&data);
                    }
                }
                Some(Err(error)) => return Err(Status::cancelled(error.to_string())),
            }
        }
    }
}

pub(super) fn too_large(max_bytes: usize) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max (the request's body vs. {max_bytes})"))
}

/// Splits a text into its outermost objects. Each byte is read once.
#[derive(Default)]
struct ObjectSplitter {
    held: BytesMut,
    /// Number of bytes of `held` that were read.
    seen: usize,
    depth: usize,
    in_text: bool,
    escaped: bool,
}

impl ObjectSplitter {
    fn push(&mut self, data: &[u8]) {
        self.held.extend_from_slice(data);
    }

    /// Bytes of incomplete objects.
    fn held(&self) -> usize {
        self.held.len()
    }

    /// Returns the next object if it is complete.
    fn next(&mut self) -> Result<Option<Bytes>, String> {
        if self.depth == 0 {
            let blank = self.held.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
            let _ = self.held.split_to(blank);
            match self.held.first() {
                None => return Ok(None),
                Some(b'{') => {}
                Some(other) => {
                    return Err(format!("invalid character {:?} looking for beginning of value", char::from(*other)));
                }
            }
        }
        while let Some(byte) = self.held.get(self.seen) {
            self.seen += 1;
            match byte {
                _ if std::mem::take(&mut self.escaped) => {}
                b'\\' if self.in_text => self.escaped = true,
                b'"' => self.in_text = !self.in_text,
                b'{' if !self.in_text => self.depth += 1,
                b'}' if !self.in_text => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return Ok(Some(self.held.split_to(std::mem::take(&mut self.seen)).freeze()));
                    }
                }
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Splits a text that arrives in pieces of `piece` bytes. Returns the objects, and whether something else follows.
#[cfg(any(test, feature = "fuzz"))]
pub(super) fn cut(text: &[u8], piece: usize) -> (Vec<Bytes>, bool) {
    let mut cut = ObjectSplitter::default();
    let mut objects = Vec::new();
    for piece in text.chunks(piece) {
        cut.push(piece);
        loop {
            match cut.next() {
                Ok(Some(object)) => objects.push(object),
                Ok(None) => break,
                Err(_) => return (objects, true),
            }
        }
    }
    (objects, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_cut_wherever_pieces_end() {
        let text = br#" {"a":{"b":"}\"{\\"}}{} {"c":1}
"#;
        for size in 1..text.len() {
            let mut cut = ObjectSplitter::default();
            let mut objects = Vec::new();
            for piece in text.chunks(size) {
                cut.push(piece);
                while let Some(object) = cut.next().unwrap() {
                    objects.push(object);
                }
            }
            assert_eq!(objects, [&br#"{"a":{"b":"}\"{\\"}}"#[..], b"{}", br#"{"c":1}"#], "pieces of {size}");
            assert_eq!(cut.held(), 0);
        }
    }

    #[test]
    fn other_values_than_objects_are_refused() {
        for text in [&b"xx"[..], b"[{}]", b"} {", b"1"] {
            let mut cut = ObjectSplitter::default();
            cut.push(text);
            assert!(cut.next().is_err(), "{text:?}");
        }
    }
}
