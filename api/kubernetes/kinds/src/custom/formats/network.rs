//! Host names and hardware addresses.

use super::is_hex;
use crate::patterns;

fn is_in_class(letter: char, class: &str) -> bool {
    patterns::compile(class).regex.as_ref().is_ok_and(|regex| regex.is_match(letter.encode_utf8(&mut [0; 4])))
}

fn is_letter(letter: char) -> bool {
    if letter.is_ascii() { letter.is_ascii_alphabetic() } else { is_in_class(letter, r"\pL") }
}

/// Labels may have the letters and symbols of Unicode.
fn is_label_letter(letter: char) -> bool {
    match letter.is_ascii() {
        true => letter.is_ascii_alphanumeric() || "$+<=>^`|~".contains(letter),
        false => is_in_class(letter, r"[\pL\pS]"),
    }
}

/// A name without dots may have a dash only as its second character. The last of several labels has only letters.
pub fn is_hostname(text: &str) -> bool {
    if text.len() > 255 || text.split('.').any(|label| label.is_empty() || label.len() > 63) {
        return false;
    }
    let Some((labels, last)) = text.rsplit_once('.') else {
        return text.chars().enumerate().all(|(at, letter)| is_label_letter(letter) || (at == 1 && letter == '-'));
    };
    let is_label = |label: &str| {
        label.trim_matches('-') == label && label.chars().all(|letter| letter == '-' || is_label_letter(letter))
    };
    labels.split('.').all(is_label) && last.chars().count() >= 2 && last.chars().all(is_letter)
}

/// 6, 8 or 20 bytes: separated by colons or dashes, in pairs separated by dots, or without separators.
pub fn is_mac(text: &str) -> bool {
    let (separator, width) = match text.as_bytes() {
        [_, _, b':', ..] => (':', 2),
        [_, _, b'-', ..] => ('-', 2),
        [_, _, _, _, b'.', ..] => ('.', 4),
        _ => ('.', text.len()),
    };
    let groups = || text.split(separator);
    groups().all(|group| group.len() == width && is_hex(group)) && matches!(groups().count() * width, 12 | 16 | 40)
}
