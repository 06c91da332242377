//! Decimal numbers of price lists as integers, so that no price is rounded when it is read.

/// Parses a decimal number into units of 10^-`digits`. `decimal` is the decimal mark. Spreadsheets write small numbers
/// with an exponent: `9.03E-02`.
///
/// # Errors
/// What is wrong with the text: no number, a negative one, more digits than are kept, or two kinds of marks.
pub fn parse(text: &str, digits: u32, decimal: char) -> Result<i64, String> {
    let other = if decimal == ',' { '.' } else { ',' };
    if text.contains(other) {
        let hint = "write it without thousands separators";
        return Err(format!("{text:?} has a {other:?} where the decimal mark is {decimal:?}; {hint}"));
    }
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: i32 = exponent.parse().ok().filter(|exponent| (-9..=9).contains(exponent)).unwrap_or(i32::MAX);
    let has_digits = number.contains(|letter: char| letter.is_ascii_digit());
    if exponent != 0 && exponent != i32::MAX && has_digits {
        return parse(&shifted(number, exponent, decimal), digits, decimal);
    }
    let (whole, fraction) = text.split_once(decimal).unwrap_or((text, ""));
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() && fraction.is_empty() || !is_number(whole) || !is_number(fraction) {
        return Err(format!("{text:?} is not a plain number such as 0.192"));
    }
    let fraction = fraction.trim_end_matches('0');
    let kept = digits as usize;
    if fraction.len() > kept {
        return Err(format!("{text:?} has more than {digits} digits behind the decimal mark"));
    }
    let all = format!("{whole}{fraction:0<kept$}");
    all.parse().map_err(|_| format!("{text:?} is too large"))
}

/// A number without its exponent: the decimal mark moves instead.
fn shifted(number: &str, exponent: i32, decimal: char) -> String {
    let (whole, fraction) = number.split_once(decimal).unwrap_or((number, ""));
    let places = exponent.unsigned_abs() as usize;
    if exponent < 0 {
        let padded = format!("{whole:0>width$}", width = places + 1);
        let (whole, moved) = padded.split_at(padded.floor_char_boundary(padded.len() - places));
        return format!("{whole}{decimal}{moved}{fraction}");
    }
    let padded = format!("{fraction:0<places$}");
    let (moved, fraction) = padded.split_at(padded.floor_char_boundary(places));
    format!("{whole}{moved}{decimal}{fraction}")
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn numbers_are_exact_and_mistakes_are_named() {
        assert_eq!(parse("0.0903", 9, '.'), Ok(90_300_000));
        assert_eq!(parse("0,0903", 9, ','), Ok(90_300_000));
        assert_eq!(parse("218.75", 2, '.'), Ok(21_875));
        assert_eq!(parse(".5", 1, '.'), Ok(5));
        assert_eq!((parse("9.03E-02", 9, '.'), parse("1,5e+1", 1, ',')), (Ok(90_300_000), Ok(150)));
        assert_eq!(parse("2.500", 1, '.'), Ok(25));
        for (text, why) in [
            ("", "not a plain number"),
            ("-1", "not a plain number"),
            ("1e99", "not a plain number"),
            ("e3", "not a plain number"),
            ("$1", "not a plain number"),
            ("1,234.5", "thousands separators"),
            ("0.125", "more than 2 digits"),
            ("99999999999999999999", "too large"),
        ] {
            assert!(parse(text, 2, '.').unwrap_err().contains(why), "{text}");
        }
    }
}
