//! Header blocks: names and values in one compressed stream per direction.

use std::io;

use miniz_oxide::inflate::TINFLStatus;
use miniz_oxide::inflate::core::DecompressorOxide;
use miniz_oxide::inflate::core::decompress;
use miniz_oxide::inflate::core::inflate_flags::TINFL_FLAG_HAS_MORE_INPUT;

use super::dictionary::DICTIONARY;

/// Names with their values. Names are in lower case.
pub(super) type Headers = Vec<(String, String)>;

/// Maximum size of a header block, in bytes, before compression.
const MAX_BLOCK: usize = 64 << 10;
/// Size of the history in bytes: a power of two, at least the 32 KiB of the format.
const WINDOW: usize = 64 << 10;
/// Bit of the second byte of a zlib stream: the stream starts with a dictionary.
const HAS_DICTIONARY: u8 = 0x20;

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("SPDY: {what}"))
}

/// Encodes header blocks. They are stored without compression: they are small and few.
#[derive(Default)]
pub(super) struct Encoder {
    has_begun: bool,
}

impl Encoder {
    /// Appends a header block to `out`.
    pub fn encode(&mut self, headers: &[(String, String)], out: &mut Vec<u8>) -> io::Result<()> {
        let mut block = (headers.len() as u32).to_be_bytes().to_vec();
        for text in headers.iter().flat_map(|(name, value)| [name, value]) {
            block.extend_from_slice(&(text.len() as u32).to_be_bytes());
            block.extend_from_slice(text.as_bytes());
        }
        let mut stored = if self.has_begun { Vec::new() } else { vec![0x78, 0x01] };
        append_stored(&block, &mut stored)?;
        // An empty block makes the other side deliver what it has.
        append_stored(&[], &mut stored)?;
        self.has_begun = true;
        out.append(&mut stored);
        Ok(())
    }
}

/// Appends a block of the deflate format without compression.
fn append_stored(content: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let length = u16::try_from(content.len()).map_err(|_| malformed("too many headers"))?;
    out.push(0);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&(!length).to_le_bytes());
    out.extend_from_slice(content);
    Ok(())
}

/// Decodes header blocks.
pub(super) struct Decoder {
    state: Box<DecompressorOxide>,
    window: Vec<u8>,
    position: usize,
    has_begun: bool,
}

impl Decoder {
    pub fn new() -> Decoder {
        Decoder { state: Box::default(), window: vec![0; WINDOW], position: 0, has_begun: false }
    }

    /// Decodes the compressed header block of one frame.
    ///
    /// # Errors
    /// It is malformed or too large. The connection cannot be used any more.
    pub fn decode(&mut self, mut input: &[u8]) -> io::Result<Headers> {
        if !std::mem::replace(&mut self.has_begun, true) {
            let [method, flags, rest @ ..] = input else { return Err(malformed("truncated headers")) };
            if method & 0xf != 8 || !(u16::from(*method) << 8 | u16::from(*flags)).is_multiple_of(31) {
                return Err(malformed("headers are not compressed with zlib"));
            }
            input = rest;
            if flags & HAS_DICTIONARY != 0 {
                input = rest.get(4..).ok_or_else(|| malformed("truncated headers"))?;
                // The decompressor takes no dictionary, and refers only to what it has written itself.
                let mut stored = Vec::new();
                append_stored(&DICTIONARY, &mut stored)?;
                self.inflate(&stored)?;
            }
        }
        parse(&self.inflate(input)?).ok_or_else(|| malformed("malformed headers"))
    }

    fn inflate(&mut self, mut input: &[u8]) -> io::Result<Vec<u8>> {
        let mut block = Vec::new();
        loop {
            let from = self.position;
            let (status, consumed, written) =
                decompress(&mut self.state, input, &mut self.window, from, TINFL_FLAG_HAS_MORE_INPUT);
            block.extend_from_slice(&self.window[from..from + written]);
            self.position = (from + written) % WINDOW;
            input = &input[consumed..];
            if block.len() > MAX_BLOCK {
                return Err(malformed("the headers are too large"));
            }
            match status {
                TINFLStatus::HasMoreOutput => {}
                TINFLStatus::NeedsMoreInput | TINFLStatus::Done => return Ok(block),
                _ => return Err(malformed("invalid compressed headers")),
            }
        }
    }
}

fn parse(mut block: &[u8]) -> Option<Headers> {
    let number = |block: &mut &[u8]| {
        let (head, rest) = block.split_first_chunk::<4>()?;
        *block = rest;
        usize::try_from(u32::from_be_bytes(*head)).ok()
    };
    let count = number(&mut block)?;
    let mut headers = Vec::new();
    for _ in 0..count {
        let mut text = || {
            let length = number(&mut block)?;
            let (head, rest) = block.split_at_checked(length)?;
            block = rest;
            Some(String::from_utf8_lossy(head).into_owned())
        };
        headers.push((text()?.to_lowercase(), text()?));
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_of_this_encoder_are_decoded() {
        let mut encoder = Encoder::default();
        let mut decoder = Decoder::new();
        for value in ["stdin", "", &"x".repeat(10_000)] {
            let headers = vec![("streamtype".to_string(), value.to_string())];
            let mut block = Vec::new();
            encoder.encode(&headers, &mut block).unwrap();
            assert_eq!(decoder.decode(&block).unwrap(), headers);
        }
        let large = vec![("a".to_string(), "x".repeat(70_000))];
        assert!(encoder.encode(&large, &mut Vec::new()).is_err());
    }

    /// Two blocks as kubectl sends them: compressed with the dictionary, the second with references to the first.
    #[test]
    fn blocks_of_go_are_decoded() {
        let mut decoder = Decoder::new();
        let mut decode = |text: &str| {
            let bytes: Vec<u8> =
                (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect();
            decoder.decode(&bytes).unwrap()
        };
        let header = |name: &str, value: &str| (name.to_string(), value.to_string());
        assert_eq!(decode(FIRST), [header("streamtype", "error")]);
        assert_eq!(decode(SECOND), [header("port", "80"), header("streamtype", "error")]);
    }

    const FIRST: &str = "78f9e3c6a7c26260606004a7b392a2d4c45c6851c29a0a0a6800000000ffff";
    const SECOND: &str = "02651c48d15c044ac64c1606381402000000ffff";

    #[test]
    fn malformed_blocks_are_errors() {
        for bytes in [&b""[..], b"\x78", b"\x00\x00abc", b"\x78\x01\xff\xff\xff", b"\x78\xbb\x00"] {
            assert!(Decoder::new().decode(bytes).is_err(), "{bytes:?}");
        }
    }
}
