//! Text that people write: the encodings of files, and suggestions for misspelt words.

use std::borrow::Cow;

/// Reason why the content of a file is not text. The message includes the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// `line` counts from 1 and has the first invalid byte.
    #[error("line {line}: the text is not UTF-8; save the file as UTF-8")]
    Utf8 { line: usize },
    #[error("the text is not valid UTF-16; save the file as UTF-8")]
    Utf16,
}

/// Decodes UTF-8 with or without a byte order mark, or UTF-16 with one. The mark is removed; line ends are kept.
///
/// # Errors
/// If the content is invalid in its encoding.
pub fn decode(content: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    match content {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => {
            let bare = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(content);
            std::str::from_utf8(bare).map(Cow::Borrowed).map_err(|error| {
                let line = 1 + bare[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
                DecodeError::Utf8 { line }
            })
        }
    }
}

fn utf16(content: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, DecodeError> {
    let (pairs, rest) = content.as_chunks::<2>();
    let text = String::from_utf16(&pairs.iter().map(|pair| unit(*pair)).collect::<Vec<_>>());
    let text = text.ok().filter(|_| rest.is_empty());
    text.map(Cow::Owned).ok_or(DecodeError::Utf16)
}

/// The candidate that differs least from `word`, for "did you mean": at most a third of its letters differ.
pub fn closest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word: Vec<char> = word.to_lowercase().chars().take(MAX_COMPARED).collect();
    let distances = candidates.into_iter().map(|candidate| (distance(&word, candidate), candidate));
    let (distance, candidate) = distances.min_by_key(|(distance, _)| *distance)?;
    (distance <= word.len().div_ceil(3)).then_some(candidate)
}

/// Letters of a word that [`closest`] compares.
const MAX_COMPARED: usize = 64;

/// Edit distance (Levenshtein), without regard to case.
fn distance(word: &[char], candidate: &str) -> usize {
    let mut row: Vec<usize> = (0..=word.len()).collect();
    for (at, letter) in candidate.to_lowercase().chars().take(MAX_COMPARED).enumerate() {
        let mut diagonal = row[0];
        row[0] = at + 1;
        for column in 1..row.len() {
            let replaced = diagonal + usize::from(word[column - 1] != letter);
            diagonal = row[column];
            row[column] = replaced.min(row[column] + 1).min(row[column - 1] + 1);
        }
    }
    row[word.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_marked_encoding_is_read_and_others_are_named() {
        let text = "caf\u{e9}\r\n";
        let little: Vec<u8> = [0xff, 0xfe].into_iter().chain(text.encode_utf16().flat_map(u16::to_le_bytes)).collect();
        let big: Vec<u8> = [0xfe, 0xff].into_iter().chain(text.encode_utf16().flat_map(u16::to_be_bytes)).collect();
        for bytes in [text.as_bytes(), format!("\u{feff}{text}").as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
        assert!(decode(b"a\nb\xe9").unwrap_err().to_string().starts_with("line 2: "));
        assert!(decode(&little[..little.len() - 1]).unwrap_err().to_string().contains("UTF-16"));
    }

    #[test]
    fn a_near_miss_is_found_and_a_stranger_is_not() {
        let columns = ["PodStatus", "PodName", "Computer"];
        assert_eq!(closest("podstats", columns), Some("PodStatus"));
        assert_eq!(closest("Zone", columns), None);
    }
}
