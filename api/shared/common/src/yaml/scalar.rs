//! The types of scalars in YAML 1.1, as go-yaml 2 has them. Timestamps and numbers in base 60 stay strings.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use chrono::{DateTime, NaiveDate, NaiveDateTime};

use super::document::ConversionError;
use crate::strconv;

pub const TAG_PREFIX: &str = "tag:yaml.org,2002:";

#[derive(Clone, Debug, PartialEq)]
pub enum Scalar<'t> {
    Null,
    Bool(bool),
    Int(i64),
    /// Above the range of `Int`.
    Uint(u64),
    Float(f64),
    String(Cow<'t, str>),
}

impl<'t> Scalar<'t> {
    /// The value of a scalar without quotes and tag.
    pub fn plain(text: &'t str) -> Scalar<'t> {
        match text {
            "" | "~" | "null" | "Null" | "NULL" => Scalar::Null,
            "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => Scalar::Bool(true),
            "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => Scalar::Bool(false),
            ".nan" | ".NaN" | ".NAN" => Scalar::Float(f64::NAN),
            ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Scalar::Float(f64::INFINITY),
            "-.inf" | "-.Inf" | "-.INF" => Scalar::Float(f64::NEG_INFINITY),
            _ => number(text).unwrap_or(Scalar::String(text.into())),
        }
    }

    /// The value of a scalar with a tag. An unknown tag makes a string.
    pub fn tagged(text: &'t str, tag: &str) -> Result<Scalar<'t>, ConversionError> {
        let wanted = tag.strip_prefix(TAG_PREFIX).unwrap_or_default();
        match wanted {
            "binary" => binary(text),
            "timestamp" if is_timestamp(text) => Ok(Scalar::String(text.into())),
            "null" | "bool" | "int" | "float" | "timestamp" => match Scalar::plain(text) {
                Scalar::Int(number) if wanted == "float" => Ok(Scalar::Float(number as f64)),
                value if value.tag() == wanted => Ok(value),
                value => {
                    Err(ConversionError::yaml(format!("cannot decode !!{} `{text}` as a !!{wanted}", value.tag())))
                }
            },
            _ => Ok(Scalar::String(text.into())),
        }
    }

    fn tag(&self) -> &'static str {
        match self {
            Scalar::Null => "null",
            Scalar::Bool(_) => "bool",
            Scalar::Int(_) | Scalar::Uint(_) => "int",
            Scalar::Float(_) => "float",
            Scalar::String(_) => "str",
        }
    }
}

fn number(text: &str) -> Option<Scalar<'static>> {
    let float = |digits: &str| digits.parse().ok().filter(|number: &f64| number.is_finite()).map(Scalar::Float);
    match text.as_bytes() {
        // Behind a leading point, an underscore has to be between digits.
        bytes @ [b'.', ..] => {
            let is_digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
            let is_separated = text.match_indices('_').all(|(at, _)| is_digit(at - 1) && is_digit(at + 1));
            float(&text.replace('_', "")).filter(|_| is_separated)
        }
        [b'0'..=b'9' | b'+' | b'-', ..] => {
            let digits = text.replace('_', "");
            let signed_binary = || i64::from_str_radix(digits.strip_prefix("0b")?, 2).ok();
            let integer = strconv::parse_int(&digits).ok().or_else(signed_binary).map(Scalar::Int);
            integer.or_else(|| strconv::parse_uint(&digits).ok().map(Scalar::Uint)).or_else(|| float(&digits))
        }
        _ => None,
    }
}

fn binary(text: &str) -> Result<Scalar<'static>, ConversionError> {
    let lenient = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    let bytes = GeneralPurpose::new(&base64::alphabet::STANDARD, lenient).decode(text.replace(['\r', '\n'], ""));
    let bytes = bytes.map_err(|_| ConversionError::yaml("!!binary value contains invalid base64 data"))?;
    // Go replaces each invalid byte, not each invalid sequence.
    let chunks = bytes.utf8_chunks().map(|chunk| chunk.valid().to_string() + &"\u{fffd}".repeat(chunk.invalid().len()));
    Ok(Scalar::String(chunks.collect::<String>().into()))
}

pub fn is_timestamp(text: &str) -> bool {
    let has_year = matches!(text.as_bytes(), [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'-', ..]);
    let with_zone = || text.replacen('t', "T", 1).replacen('Z', "+00:00", 1);
    has_year
        && (NaiveDate::parse_from_str(text, "%Y-%m-%d").is_ok()
            || NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S%.f").is_ok()
            || DateTime::parse_from_str(&with_zone(), "%Y-%m-%dT%H:%M:%S%.f%:z").is_ok())
}
