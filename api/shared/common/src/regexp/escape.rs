//! The parts of a pattern that stand for one character: escapes and classes. Each function takes the rest of the
//! pattern, and moves it behind what it reads.

use super::class::Class;
use super::error::{BAD_ESCAPE, BAD_RANGE, RegexpError};

/// Ranges of a class in brackets above which they are merged, so that repeated items take no memory.
const MAX_UNMERGED: usize = 4096;

pub fn next_char(rest: &mut &str) -> Option<char> {
    let mut chars = rest.chars();
    let next = chars.next();
    *rest = chars.as_str();
    next
}

/// Moves behind `prefix` if the rest begins with it.
pub fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// Reads a backslash and what follows it as one code point.
pub fn code_point(rest: &mut &str) -> Result<u32, RegexpError> {
    let start = *rest;
    next_char(rest);
    let octal = |rest: &str| rest.chars().next().and_then(|digit| digit.to_digit(8));
    let point = match next_char(rest) {
        None => return Err(RegexpError::new("trailing backslash at end of expression", "")),
        // A single other digit would be a back reference.
        Some(first @ '0'..='7') if first == '0' || octal(rest).is_some() => {
            let mut point = first.to_digit(8);
            for _ in 0..2 {
                let Some(digit) = octal(rest) else { break };
                point = point.map(|point| point * 8 + digit);
                next_char(rest);
            }
            point
        }
        Some('x') => hexadecimal(rest),
        Some('a') => Some(7),
        Some('t') => Some(9),
        Some('n') => Some(10),
        Some('v') => Some(11),
        Some('f') => Some(12),
        Some('r') => Some(13),
        Some(other) => (other.is_ascii() && !other.is_ascii_alphanumeric()).then_some(other.into()),
    };
    point.ok_or_else(|| RegexpError::between(BAD_ESCAPE, start, rest))
}

fn hexadecimal(rest: &mut &str) -> Option<u32> {
    if !skip(rest, "{") {
        let high = next_char(rest)?;
        let low = next_char(rest)?;
        return Some(high.to_digit(16)? * 16 + low.to_digit(16)?);
    }
    let mut point = None;
    loop {
        match next_char(rest)? {
            '}' => return point,
            digit => point = Some(point.unwrap_or(0) * 16 + digit.to_digit(16)?),
        }
        if point > Some(char::MAX.into()) {
            return None;
        }
    }
}

/// Reads a class such as `\d` or `\p{Greek}`, if the rest begins with one.
pub fn named_class(rest: &mut &str, ignores_case: bool) -> Result<Option<Class>, RegexpError> {
    let start = *rest;
    let &[b'\\', letter, ..] = start.as_bytes() else { return Ok(None) };
    let is_negated = letter.is_ascii_uppercase();
    if let Some(class) = Class::perl(letter) {
        *rest = &start[2..];
        return Ok(Some(class.adjusted(ignores_case, is_negated)));
    }
    if !matches!(letter, b'p' | b'P') {
        return Ok(None);
    }
    *rest = &start[2..];
    let mut name = if skip(rest, "{") {
        let (name, after) = rest.split_once('}').ok_or_else(|| RegexpError::new(BAD_RANGE, start))?;
        *rest = after;
        name
    } else {
        next_char(rest);
        &start[2..start.len() - rest.len()]
    };
    let is_negated = is_negated != skip(&mut name, "^");
    let class = Class::unicode(name).ok_or_else(|| RegexpError::between(BAD_RANGE, start, rest))?;
    Ok(Some(class.adjusted(ignores_case, is_negated)))
}

/// Reads a class such as `[:alpha:]`, if the rest begins with one.
fn posix_class(rest: &mut &str, ignores_case: bool) -> Result<Option<Class>, RegexpError> {
    /// Bytes in which the end is searched. Without a bound, many `[:` take quadratic time.
    const MAX_NAME: usize = 256;
    let Some(inner) = rest.strip_prefix("[:") else { return Ok(None) };
    let Some(end) = inner.as_bytes().windows(2).take(MAX_NAME).position(|pair| pair == b":]") else { return Ok(None) };
    let mut name = &inner[..end];
    let after = &inner[end + 2..];
    let is_negated = skip(&mut name, "^");
    let class = Class::posix(name).ok_or_else(|| RegexpError::between(BAD_RANGE, rest, after))?;
    *rest = after;
    Ok(Some(class.adjusted(ignores_case, is_negated)))
}

/// Reads a class in brackets.
pub fn bracketed_class(rest: &mut &str, ignores_case: bool) -> Result<Class, RegexpError> {
    let start = *rest;
    next_char(rest);
    let is_negated = skip(rest, "^");
    let member = |rest: &mut &str| match rest.starts_with('\\') {
        true => code_point(rest),
        false => next_char(rest).map(u32::from).ok_or_else(|| RegexpError::new("missing closing ]", start)),
    };
    let mut ranges = Vec::new();
    let mut merged = 0;
    // The first member can be a closing bracket.
    loop {
        let item = *rest;
        let named = match posix_class(rest, ignores_case)? {
            None => named_class(rest, ignores_case)?,
            class => class,
        };
        let class = match named {
            Some(class) => class,
            None => {
                let first = member(rest)?;
                let is_range = rest.len() > 1 && !rest.starts_with("-]") && skip(rest, "-");
                let last = if is_range { member(rest)? } else { first };
                if last < first {
                    return Err(RegexpError::between(BAD_RANGE, item, rest));
                }
                Class::new(vec![(first, last)]).adjusted(ignores_case, false)
            }
        };
        ranges.extend_from_slice(class.ranges());
        if skip(rest, "]") {
            return Ok(Class::new(ranges).adjusted(false, is_negated));
        }
        if ranges.len() > 2 * merged + MAX_UNMERGED {
            ranges = Class::new(ranges).ranges().to_vec();
            merged = ranges.len();
        }
    }
}
