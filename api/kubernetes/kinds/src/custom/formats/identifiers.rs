//! Formats that consist of digits and separators.

use super::{is_hex, is_space};

/// Base64 with padding. The empty string is none.
pub fn is_base64(text: &str) -> bool {
    let data = text.trim_end_matches('=');
    !data.is_empty()
        && text.len().is_multiple_of(4)
        && text.len() - data.len() <= 2
        && data.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'+' || byte == b'/')
}

/// Each dash is optional. `version` is the first digit of the third group.
pub fn is_uuid(text: &str, version: Option<u8>) -> bool {
    let mut rest = text;
    for (at, length) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if at > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        let Some((group, after)) = rest.split_at_checked(length).filter(|(group, _)| is_hex(group)) else {
            return false;
        };
        let first = group.as_bytes()[0];
        let fits = match (at, version) {
            (2, Some(version)) => first == version,
            (3, Some(b'4' | b'5')) => b"89abAB".contains(&first),
            _ => true,
        };
        if !fits {
            return false;
        }
        rest = after;
    }
    rest.is_empty()
}

/// The digits of an ISBN. `X` is 10.
fn isbn_digits(text: &str) -> Option<Vec<u32>> {
    let letters = text.chars().filter(|letter| *letter != '-' && !is_space(*letter));
    letters.map(|letter| if letter == 'X' { Some(10) } else { letter.to_digit(10) }).collect()
}

pub fn is_isbn10(text: &str) -> bool {
    isbn_digits(text).is_some_and(|digits| {
        digits.len() == 10
            && !digits[..9].contains(&10)
            && digits.iter().zip(1..).map(|(digit, weight)| digit * weight).sum::<u32>().is_multiple_of(11)
    })
}

pub fn is_isbn13(text: &str) -> bool {
    isbn_digits(text).is_some_and(|digits| {
        let weighted = digits.iter().zip([1, 3].into_iter().cycle()).map(|(digit, weight)| digit * weight);
        digits.len() == 13 && !digits.contains(&10) && weighted.sum::<u32>().is_multiple_of(10)
    })
}

/// A number of a known issuer with Luhn's checksum. All characters but digits are ignored.
pub fn is_credit_card(text: &str) -> bool {
    let digits: Vec<u32> = text.chars().filter_map(|letter| letter.to_digit(10)).collect();
    let has_issuer = matches!(
        (digits.len(), digits.as_slice()),
        (13 | 16, [4, ..])
            | (14, [3, 0, 0..=5, ..] | [3, 6 | 8, ..])
            | (15, [3, 4 | 7, ..] | [2, 1, 3, 1, ..] | [1, 8, 0, 0, ..])
            | (16, [5, 1..=5, ..] | [6, 0, 1, 1, ..] | [6 | 3, 5, ..])
    );
    let weighted = digits.iter().rev().zip([1, 2].into_iter().cycle()).map(|(digit, weight)| digit * weight);
    has_issuer && weighted.map(|product| product / 10 + product % 10).sum::<u32>().is_multiple_of(10)
}

/// `123-45-6789`, also with spaces.
pub fn is_social_security_number(text: &str) -> bool {
    let fits = |(at, byte): (usize, u8)| if at == 3 || at == 6 { b"- ".contains(&byte) } else { byte.is_ascii_digit() };
    text.len() == 11 && text.bytes().enumerate().all(fits)
}

pub fn is_hex_color(text: &str) -> bool {
    let digits = text.strip_prefix('#').unwrap_or(text);
    matches!(digits.len(), 3 | 6) && is_hex(digits)
}

/// `rgb(0, 128, 255)`, without leading zeros.
pub fn is_rgb_color(text: &str) -> bool {
    let is_channel = |text: &str| text.parse::<u8>().is_ok_and(|channel| channel.to_string() == text);
    text.strip_prefix("rgb(").and_then(|rest| rest.strip_suffix(')')).is_some_and(|channels| {
        channels.split(',').count() == 3 && channels.split(',').all(|one| is_channel(one.trim_matches(is_space)))
    })
}
