//! Expansion of words: variables, commands, arithmetic and file names.

use super::{Input, Output, Session, Streams};
use crate::shell::syntax::{Part, Word, arithmetic};

/// Maximum length of an expanded word in bytes.
const MAX_WORD: usize = 1 << 20;
/// Maximum number of words of a command.
const MAX_WORDS: usize = 10_000;

impl Session {
    fn variable(&self, name: &str) -> String {
        match name {
            "?" => self.status.to_string(),
            "$" => "1".into(),
            "#" => (self.arguments.len().saturating_sub(1)).to_string(),
            "@" | "*" => self.arguments.get(1..).unwrap_or_default().join(" "),
            "PWD" => self.directory.clone(),
            _ if let Ok(number) = name.parse::<usize>() => self.arguments.get(number).cloned().unwrap_or_default(),
            _ => self.variables.iter().find(|(known, _)| known == name).map_or(String::new(), |found| found.1.clone()),
        }
    }

    /// The text of a word.
    pub(super) async fn expand(&mut self, word: &Word) -> String {
        let mut out = String::new();
        for part in &word.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Var(name, fallback) => {
                    let value = self.variable(name);
                    out.push_str(if value.is_empty() { fallback } else { &value });
                }
                Part::Arithmetic(text) => {
                    let value = arithmetic::evaluate(text, &|name| self.variable(name)).unwrap_or(0);
                    out.push_str(&value.to_string());
                }
                Part::Command(text) => {
                    let (output, buffer) = Output::buffer();
                    let streams = Streams { input: Input::Empty, output, errors: Output::Null };
                    let arguments = self.arguments.clone();
                    self.status = Box::pin(self.nested(text, arguments, &streams)).await;
                    let printed = buffer.map(|buffer| std::mem::take(&mut *buffer.lock())).unwrap_or_default();
                    out.push_str(String::from_utf8_lossy(&printed).trim_end_matches('\n'));
                }
            }
            if out.len() > MAX_WORD {
                break;
            }
        }
        out
    }

    /// The arguments of a command: unquoted results are split at blanks, and patterns are replaced by file names.
    pub(super) async fn expand_all(&mut self, words: &[Word]) -> Vec<String> {
        let mut out = Vec::with_capacity(words.len());
        for word in words {
            let text = self.expand(word).await;
            if word.quoted {
                out.push(text);
                continue;
            }
            let parts: Vec<&str> =
                if word.literal().is_some() { vec![&text] } else { text.split_whitespace().collect() };
            for part in parts {
                match self.matching_files(part) {
                    files if files.is_empty() => out.push(part.to_string()),
                    files => out.extend(files),
                }
            }
            out.truncate(MAX_WORDS);
        }
        out
    }

    /// Files that match a pattern in its last segment.
    fn matching_files(&self, pattern: &str) -> Vec<String> {
        let (directory, name) = pattern.rsplit_once('/').map_or(("", pattern), |(directory, name)| (directory, name));
        if !name.contains(['*', '?']) {
            return Vec::new();
        }
        let start = if pattern.contains('/') { format!("{directory}/") } else { String::new() };
        let listed = self.list(&self.path(if start == "/" { "/" } else { directory })).unwrap_or_default();
        let is_shown = |file: &&String| name.starts_with('.') || !file.starts_with('.');
        let matching = listed.iter().filter(is_shown).filter(|file| is_match(name.as_bytes(), file.as_bytes()));
        matching.map(|file| format!("{start}{file}")).collect()
    }
}

/// Matches `*` and `?`, in time proportional to the product of the lengths.
pub(in crate::shell) fn is_match(pattern: &[u8], text: &[u8]) -> bool {
    let mut at = 0;
    let mut position = 0;
    let mut retry = None;
    while position < text.len() {
        match pattern.get(at) {
            Some(b'*') => {
                retry = Some((at, position));
                at += 1;
            }
            Some(byte) if *byte == b'?' || *byte == text[position] => {
                at += 1;
                position += 1;
            }
            _ => {
                // The last star takes one byte more.
                let Some((star, from)) = retry else { return false };
                retry = Some((star, from + 1));
                at = star + 1;
                position = from + 1;
            }
        }
    }
    pattern[at..].iter().all(|byte| *byte == b'*')
}
