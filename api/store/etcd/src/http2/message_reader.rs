//! Reads the message of a unary call from the pieces of its body.

use bytes::{Bytes, BytesMut};
use tonic::Status;

use crate::grpc::body::PREFIX_LEN;

/// Reads the first message of a request body.
///
/// A message in a single piece is not copied. Further messages are validated and ignored, as in Go's gRPC library.
#[derive(Debug, Default)]
pub(crate) struct MessageReader {
    first: First,
    prefix: [u8; PREFIX_LEN],
    /// Received bytes of an incomplete prefix.
    have: usize,
    /// Missing bytes of the current message.
    left: usize,
    /// Number of messages.
    messages: u64,
    /// Received bytes of messages.
    bytes: u64,
}

#[derive(Debug, Default)]
enum First {
    #[default]
    Nothing,
    Part(BytesMut),
    Whole(Bytes),
}

impl MessageReader {
    /// Adds data of the body. `most`: maximum size of a message, in bytes.
    ///
    /// # Errors
    /// The status of the call for a compressed or too large message.
    pub(crate) fn push(&mut self, mut data: Bytes, most: usize) -> Result<(), Status> {
        while !data.is_empty() {
            if self.left > 0 {
                let part = data.split_to(self.left.min(data.len()));
                self.left -= part.len();
                self.bytes += part.len() as u64;
                self.keep(part);
                continue;
            }
            if self.have == 0 && data.len() >= PREFIX_LEN {
                self.prefix.copy_from_slice(&data.split_to(PREFIX_LEN));
            } else {
                let part = data.split_to((PREFIX_LEN - self.have).min(data.len()));
                self.prefix[self.have..self.have + part.len()].copy_from_slice(&part);
                self.have += part.len();
                if self.have < PREFIX_LEN {
                    break;
                }
                self.have = 0;
            }
            self.begin(most)?;
        }
        Ok(())
    }

    /// Handles a complete prefix.
    fn begin(&mut self, most: usize) -> Result<(), Status> {
        self.messages += 1;
        let [flag, length @ ..] = self.prefix;
        match flag {
            0 => {}
            1 => return Err(Status::internal("grpc: compressed flag set with identity or empty encoding")),
            flag => return Err(Status::internal(format!("grpc: received unexpected payload format {flag}"))),
        }
        let length = u32::from_be_bytes(length) as usize;
        if length > most {
            let text = format!("grpc: received message larger than max ({length} vs. {most})");
            return Err(Status::resource_exhausted(text));
        }
        self.left = length;
        if length == 0 && matches!(self.first, First::Nothing) {
            self.first = First::Whole(Bytes::new());
        }
        Ok(())
    }

    /// Keeps data of the first message.
    fn keep(&mut self, part: Bytes) {
        match &mut self.first {
            First::Whole(_) => {}
            First::Nothing if self.left == 0 => self.first = First::Whole(part),
            // Allocates only for the received data, not for the announced length.
            First::Nothing => self.first = First::Part(BytesMut::from(&part[..])),
            First::Part(parts) => {
                parts.extend_from_slice(&part);
                if self.left == 0 {
                    self.first = First::Whole(std::mem::take(parts).freeze());
                }
            }
        }
    }

    /// Bytes that are held in copies.
    pub(crate) fn buffered_bytes(&self) -> usize {
        match &self.first {
            First::Part(parts) => parts.len(),
            _ => 0,
        }
    }

    /// Number of messages, and of message bytes.
    pub(crate) fn message_counts(&self) -> (u64, u64) {
        (self.messages, self.bytes)
    }

    /// Returns the message at the end of the body.
    ///
    /// # Errors
    /// The status of a call with an incomplete body.
    pub(crate) fn end(&mut self) -> Result<Bytes, Status> {
        if self.left > 0 || self.have > 0 {
            return Err(Status::internal("Unexpected EOF decoding stream."));
        }
        match std::mem::take(&mut self.first) {
            First::Whole(message) => Ok(message),
            _ => Err(Status::internal("Missing request message.")),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn framed(messages: &[&[u8]]) -> Vec<u8> {
        let frame = |message: &&[u8]| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        messages.iter().flat_map(frame).collect()
    }

    fn gather(body: &[u8], size: usize) -> Result<(Bytes, (u64, u64)), Status> {
        let mut gather = MessageReader::default();
        for piece in body.chunks(size.max(1)) {
            gather.push(Bytes::copy_from_slice(piece), 1000)?;
        }
        let counted = gather.message_counts();
        gather.end().map(|message| (message, counted))
    }

    #[test]
    fn the_first_message_is_found_wherever_pieces_are_cut() {
        for messages in [&[&b"hello"[..]][..], &[b""], &[b"", b"x"], &[b"one", b"two", b""], &[&[7; 1000]]] {
            let body = framed(messages);
            let bytes: usize = messages.iter().map(|message| message.len()).sum();
            for size in 1..=body.len() {
                let (message, counted) = gather(&body, size).unwrap();
                assert_eq!((&message[..], counted), (messages[0], (messages.len() as u64, bytes as u64)));
            }
        }
    }

    #[test]
    fn a_message_in_one_piece_is_not_copied() {
        let body = Bytes::from(framed(&[b"hello"]));
        let mut gather = MessageReader::default();
        gather.push(body.clone(), 1000).unwrap();
        assert_eq!(gather.end().unwrap().as_ptr(), body[PREFIX_LEN..].as_ptr());
    }

    #[test]
    fn memory_is_allocated_only_for_received_data() {
        let mut gather = MessageReader::default();
        let promised = 1 << 30;
        gather.push([&[0][..], &(promised as u32).to_be_bytes(), b"abc"].concat().into(), promised).unwrap();
        assert_eq!(gather.buffered_bytes(), 3);
        let First::Part(parts) = &gather.first else { panic!("a part") };
        assert!(parts.capacity() < 1000);
    }

    #[test]
    fn errors_equal_those_of_go_grpc() {
        let error = |body: &[u8]| {
            (1..=body.len().max(1)).for_each(|size| assert!(gather(body, size).is_err()));
            let status = gather(body, 100_000).unwrap_err();
            (status.code(), status.message().to_owned())
        };
        assert_eq!(error(b""), (Code::Internal, "Missing request message.".to_owned()));
        for early in [&b"\0"[..], b"\0\0\0\0\x02x", b"\0\0\0\0\0\0\0"] {
            assert_eq!(error(early), (Code::Internal, "Unexpected EOF decoding stream.".to_owned()));
        }
        let large = "grpc: received message larger than max (1001 vs. 1000)".to_owned();
        assert_eq!(error(b"\0\0\0\x03\xe9"), (Code::ResourceExhausted, large));
        assert!(error(b"\x01\0\0\0\0").1.contains("identity or empty encoding"));
        assert!(error(b"\x02\0\0\0\0").1.contains("unexpected payload format 2"));
    }
}
