//! Events of a YAML text.
//!
//! The parser panics on two kinds of valid input: a comma directly behind a tag, and a block scalar without a final
//! line break. It gets an equivalent text without them.

use std::io::Cursor;

use libyaml_safer::{Encoding, Error, Event, EventData, Parser, ScalarStyle, Scanner, TokenData};

/// Depth of brackets at which the search for scalars ends. The time for each token grows with the depth, and no
/// caller accepts a deeper text.
const MAX_SCANNED_DEPTH: usize = 128;

/// Returns the events of a UTF-8 text, up to its end or the first error. The lines of their marks count from 0.
pub fn events(yaml: &[u8]) -> impl Iterator<Item = Result<Event, Error>> + use<> {
    let text = insert_spaces(yaml, &commas_behind_tags(yaml));
    let last_line = yaml.rsplit(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    // Offset at which a block scalar ends if it contains the added line break.
    let padded_end = (!last_line.trim_ascii().is_empty()).then_some(text.len() as u64);
    let mut parser = Parser::new();
    parser.set_encoding(Encoding::Utf8);
    parser.set_input(Cursor::new(text));
    let mut has_ended = false;
    std::iter::from_fn(move || {
        let mut next = (!has_ended).then(|| parser.parse())?;
        has_ended = !next.as_ref().is_ok_and(|event| !matches!(event.data, EventData::StreamEnd));
        if let Ok(event) = &mut next
            && Some(event.end_mark.index) == padded_end
            && let EventData::Scalar { value, style: ScalarStyle::Literal | ScalarStyle::Folded, .. } = &mut event.data
            && value.ends_with('\n')
        {
            value.pop();
        }
        Some(next)
    })
}

/// Returns the text with a space before each of the ascending offsets, and with a final line break.
fn insert_spaces(yaml: &[u8], offsets: &[usize]) -> Vec<u8> {
    let mut text = Vec::with_capacity(yaml.len() + offsets.len() + 1);
    let mut copied = 0;
    for &offset in offsets {
        text.extend_from_slice(&yaml[copied..offset]);
        text.push(b' ');
        copied = offset;
    }
    text.extend_from_slice(&yaml[copied..]);
    if !text.ends_with(b"\n") {
        text.push(b'\n');
    }
    text
}

/// Returns the offsets of all commas that can end a tag, except those in scalars, which a space would change.
fn commas_behind_tags(yaml: &[u8]) -> Vec<usize> {
    let candidates = commas_behind_exclamation_marks(yaml);
    if candidates.is_empty() {
        return candidates;
    }
    // A colon before a space would end a plain scalar. A letter in its place is valid in scalars and in tags.
    let mut probe = yaml.to_vec();
    for comma in candidates.iter().filter(|comma| yaml[*comma - 1] == b':') {
        probe[comma - 1] = b'a';
    }
    let mut scanner = Scanner::new();
    scanner.set_encoding(Encoding::Utf8);
    scanner.set_input(Cursor::new(insert_spaces(&probe, &candidates)));
    // Each space moves the later ones by one byte.
    let mut spaces = (0..).zip(candidates).map(|(before, comma)| (before + comma as u64, comma)).peekable();
    let mut commas = Vec::new();
    let mut depth = 0usize;
    while depth <= MAX_SCANNED_DEPTH
        && spaces.peek().is_some()
        && let Ok(token) = Scanner::scan(&mut scanner)
    {
        match token.data {
            TokenData::FlowSequenceStart | TokenData::FlowMappingStart => depth += 1,
            TokenData::FlowSequenceEnd | TokenData::FlowMappingEnd => depth = depth.saturating_sub(1),
            TokenData::Scalar { .. } => {
                while let Some((space, comma)) = spaces.next_if(|(space, _)| *space < token.end_mark.index) {
                    if space < token.start_mark.index {
                        commas.push(comma);
                    }
                }
            }
            TokenData::StreamEnd => break,
            _ => {}
        }
    }
    commas.extend(spaces.map(|(_, comma)| comma));
    commas
}

/// Returns the offsets of the commas that end a word with `!`. A comma between `!<` and `>` is part of the tag.
fn commas_behind_exclamation_marks(yaml: &[u8]) -> Vec<usize> {
    let mut commas = Vec::new();
    let mut in_tag = false;
    let mut is_verbatim = false;
    for (offset, byte) in yaml.iter().enumerate() {
        match byte {
            b'!' => (in_tag, is_verbatim) = (true, yaml.get(offset + 1) == Some(&b'<')),
            b'>' => is_verbatim = false,
            b',' if in_tag && !is_verbatim => {
                commas.push(offset);
                in_tag = false;
            }
            _ if byte.is_ascii_whitespace() => in_tag = false,
            _ => {}
        }
    }
    commas
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scalars(yaml: &str) -> Vec<String> {
        let value = |event: Result<Event, Error>| match event.unwrap().data {
            EventData::Scalar { value, .. } => Some(value),
            _ => None,
        };
        events(yaml.as_bytes()).filter_map(value).collect()
    }

    #[test]
    fn a_comma_may_follow_a_tag() {
        assert_eq!(scalars("[!a, b, !!str,c, !<d>,e]"), ["", "b", "", "c", "", "e"]);
        assert_eq!(scalars("\u{feff}# é!,\r\n['é!,', !a,\"!<\",!b,c]"), ["é!,", "", "!<", "", "c"]);
        assert_eq!(scalars("!<tag:yaml.org,2002:str> a"), ["a"]);
    }

    #[test]
    fn commas_in_scalars_are_unchanged() {
        assert_eq!(scalars("a: Hi!, you\nb: \"x!y,z\"\nc: |\n  !,\n"), ["a", "Hi!, you", "b", "x!y,z", "c", "!,\n"]);
    }

    #[test]
    fn a_colon_before_a_comma_stays_in_its_scalar_or_tag() {
        assert_eq!(scalars("a: x!y:,z\nb: [!c:,d]"), ["a", "x!y:,z", "b", "", "d"]);
    }

    #[test]
    fn a_block_scalar_needs_no_final_line_break() {
        for (yaml, value) in [
            ("a: |\n  x\n  y", "x\ny"),
            ("a: >\n  x\n  y", "x y"),
            ("a: |-\n  x", "x"),
            ("a: |\n  x\n", "x\n"),
            ("a: |\n  x\n ", "x\n"),
            ("a: |\n  x\n# end", "x\n"),
            ("a: |", ""),
        ] {
            assert_eq!(scalars(yaml), ["a", value], "{yaml:?}");
        }
    }

    #[test]
    fn short_texts_end_with_the_stream_or_an_error() {
        let alphabet = b"[!,<>|\"\\ \n";
        for number in 0..alphabet.len().pow(4) {
            let text: Vec<u8> = (0..4).map(|at| alphabet[number / alphabet.len().pow(at) % alphabet.len()]).collect();
            let last = events(&text).last().unwrap();
            assert!(last.is_err() || last.is_ok_and(|event| matches!(event.data, EventData::StreamEnd)));
        }
    }
}
