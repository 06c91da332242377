//! Removes the values of Secrets from texts. It keeps only their digests, because it passes between processes.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

use serde::{Deserialize, Serialize};

/// Shortest value that is looked for outside of its Secret, in bytes. Shorter ones occur in any text by chance.
const MIN_PIECE: usize = 4;

/// Longer lines are looked for in pieces of this many bytes, which bounds the work for each byte of a text.
const MAX_PIECE: usize = 24;

pub(super) const HIDDEN: &str = "<secret>";

/// Equal in all processes of one program. No report shows it.
pub(super) fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

/// The length and digest of each piece.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Secrets(BTreeSet<(usize, u64)>);

impl Secrets {
    /// Adds each line of the value, also as JSON escapes it.
    pub fn insert(&mut self, value: &str) {
        for line in value.lines().map(str::trim).filter(|line| line.len() >= MIN_PIECE) {
            let quoted = serde_json::Value::from(line).to_string();
            let escaped = &quoted[1..quoted.len() - 1];
            let escaped_by_go = escaped.replace('&', "\\u0026").replace('<', "\\u003c").replace('>', "\\u003e");
            for form in [line, escaped, &escaped_by_go].map(str::as_bytes) {
                let length = form.len().min(MAX_PIECE);
                let pieces = form.chunks_exact(length).chain([&form[form.len() - length..]]);
                self.0.extend(pieces.map(|piece| (length, digest(piece))));
            }
        }
    }

    pub fn extend(&mut self, other: &Secrets) {
        self.0.extend(&other.0);
    }

    pub fn redact(&self, text: &str) -> String {
        let mut is_hidden = vec![false; text.len()];
        for length in BTreeSet::from_iter(self.0.iter().map(|(length, _)| *length)) {
            for (start, window) in text.as_bytes().windows(length).enumerate() {
                if self.0.contains(&(length, digest(window))) {
                    is_hidden[start..start + length].fill(true);
                }
            }
        }

        let mut redacted = String::with_capacity(text.len());
        for (at, letter) in text.char_indices() {
            if !is_hidden[at] {
                redacted.push(letter);
            } else if !redacted.ends_with(HIDDEN) {
                redacted.push_str(HIDDEN);
            }
        }
        redacted
    }
}
