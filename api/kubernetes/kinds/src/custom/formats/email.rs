//! Mail addresses (RFC 5322, section 3.4). Each function reads one element, and returns the text behind it.

use std::net::IpAddr;

/// One mailbox, with or without a name, or a group with exactly one.
pub fn is_email(text: &str) -> bool {
    let group = || comments(mailbox(phrase(text)?.strip_prefix(':')?)?)?.strip_prefix(';');
    mailbox(text).or_else(group).and_then(comments) == Some("")
}

fn spaces(text: &str) -> &str {
    text.trim_start_matches([' ', '\t'])
}

fn is_visible(letter: char) -> bool {
    letter.is_ascii_graphic() || !letter.is_ascii()
}

fn mailbox(text: &str) -> Option<&str> {
    address(text).or_else(|| address(phrase(text).unwrap_or(spaces(text)).strip_prefix('<')?)?.strip_prefix('>'))
}

/// `local@domain`.
fn address(text: &str) -> Option<&str> {
    let text = spaces(text);
    let rest = quoted(text).filter(|_| !text.starts_with("\"\"")).or_else(|| dot_atom(text))?;
    let domain = spaces(rest.strip_prefix('@')?);
    match domain.strip_prefix('[').and_then(|literal| literal.split_once(']')) {
        Some((ip, rest)) => ip.parse::<IpAddr>().is_ok().then_some(rest),
        None => dot_atom(domain),
    }
}

/// A display name: at least one word, with comments behind each.
fn phrase(text: &str) -> Option<&str> {
    let mut rest = word(spaces(text))?;
    loop {
        rest = comments(rest)?;
        let Some(after) = word(rest) else { return Some(rest) };
        rest = after;
    }
}

fn word(text: &str) -> Option<&str> {
    quoted(text).or_else(|| atom(text))
}

/// An atom with dots anywhere.
fn atom(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|letter| is_visible(letter) && !"()<>[]:;@\\,\"".contains(letter));
    (rest.len() < text.len()).then_some(rest)
}

fn dot_atom(text: &str) -> Option<&str> {
    atom(text).filter(|rest| text[..text.len() - rest.len()].split('.').all(|part| !part.is_empty()))
}

fn quoted(text: &str) -> Option<&str> {
    let mut letters = text.strip_prefix('"')?.chars();
    loop {
        let letter = match letters.next()? {
            '"' => return Some(letters.as_str()),
            '\\' => letters.next()?,
            letter => letter,
        };
        if !is_visible(letter) && letter != ' ' && letter != '\t' {
            return None;
        }
    }
}

/// Any number of spaces and comments, which may be nested.
fn comments(text: &str) -> Option<&str> {
    let mut letters = text.chars();
    let mut depth = 0_usize;
    loop {
        let rest = letters.as_str();
        match letters.next() {
            Some('(') => depth += 1,
            Some(' ' | '\t') => {}
            _ if depth == 0 => return Some(rest),
            Some(')') => depth -= 1,
            Some('\\') => _ = letters.next(),
            Some(_) => {}
            None => return None,
        }
    }
}
