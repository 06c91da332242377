//! Booleans, numbers and quoted strings in the notations of Go's `strconv` package.

/// Go's `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Why a number could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberError {
    /// The text is not a number.
    Syntax,
    /// The number does not fit into the type.
    Range,
}

/// Go's `strconv.ParseUint` with base 0: `0x`, `0b`, `0o`, a leading zero for octal, and `_` between digits.
///
/// # Errors
/// If the text is no such number, or needs more than 64 bits.
pub fn parse_uint(text: &str) -> Result<u64, NumberError> {
    let (radix, digits) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &text[2..]),
        [b'0', b'b' | b'B', ..] => (2, &text[2..]),
        [b'0', b'o' | b'O', ..] => (8, &text[2..]),
        [b'0', _, ..] => (8, &text[1..]),
        _ => (10, text),
    };
    // An underscore stands between digits, or between a prefix and its digits.
    let prefixed = radix != 10;
    let misplaced = digits.ends_with('_') || digits.contains("__") || digits.starts_with('_') && !prefixed;
    let plain: String = digits.chars().filter(|c| *c != '_').collect();
    if misplaced || plain.is_empty() || !plain.chars().all(|c| c.is_digit(radix)) {
        return Err(NumberError::Syntax);
    }
    u64::from_str_radix(&plain, radix).map_err(|_| NumberError::Range)
}

/// Go's `strconv.ParseInt` with base 0.
///
/// # Errors
/// As [`parse_uint`].
pub fn parse_int(text: &str) -> Result<i64, NumberError> {
    let (negative, digits) = split_sign(text);
    let magnitude = i128::from(parse_uint(digits)?);
    i64::try_from(if negative { -magnitude } else { magnitude }).map_err(|_| NumberError::Range)
}

/// Go's `strconv.Quote`. Of the code points beyond ASCII, those that Rust does not print are escaped.
pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for next in text.chars() {
        let point = u32::from(next);
        // Rust escapes combining marks only at the start of a text.
        let is_printed = || format!("a{next}").escape_debug().count() == 2;
        match next {
            '"' | '\\' => quoted.extend(['\\', next]),
            ' '..='~' => quoted.push(next),
            '\x07'..='\r' => quoted.extend(['\\', char::from(b"abtnvfr"[point as usize - 7])]),
            '\0'..='\x7f' => quoted.push_str(&format!("\\x{point:02x}")),
            _ if is_printed() => quoted.push(next),
            '\0'..='\u{ffff}' => quoted.push_str(&format!("\\u{point:04x}")),
            _ => quoted.push_str(&format!("\\U{point:08x}")),
        }
    }
    quoted + "\""
}

/// Go's `%g` with the fewest digits, for `f32` and `f64`.
pub fn format_float<F: std::fmt::Display + std::fmt::LowerExp>(number: F) -> String {
    let scientific = format!("{number:e}");
    let parts = scientific.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?)));
    match parts {
        Some((_, power)) if (-4..6).contains(&power) => number.to_string(),
        Some((digits, power)) => format!("{digits}e{power:+03}"),
        None if scientific == "inf" => "+Inf".into(),
        None => scientific.replace("inf", "Inf"),
    }
}

/// Whether `text` begins with a minus, and the text without its sign.
pub(crate) fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['-', '+']).unwrap_or(text))
}
