//! The values that both Go packages know. Each error is the text that follows the flag's name in the message.

use super::Dialect;
use crate::duration::GoDuration;
use crate::strconv::{NumberError, parse_bool, parse_int, parse_uint};

impl Dialect {
    /// # Errors
    /// The text is no truth value.
    pub fn boolean(self, text: &str) -> Result<bool, String> {
        parse_bool(text).ok_or_else(|| self.explain("ParseBool", text, NumberError::Syntax))
    }

    /// # Errors
    /// The text is no integer, or does not fit into `T`.
    pub fn signed<T: TryFrom<i64>>(self, text: &str) -> Result<T, String> {
        parse_int(text).and_then(narrow).map_err(|error| self.explain("ParseInt", text, error))
    }

    /// # Errors
    /// The text is no integer without a sign, or does not fit into `T`.
    pub fn unsigned<T: TryFrom<u64>>(self, text: &str) -> Result<T, String> {
        parse_uint(text).and_then(narrow).map_err(|error| self.explain("ParseUint", text, error))
    }

    /// # Errors
    /// The text is no number.
    pub fn float(self, text: &str) -> Result<f64, String> {
        text.parse().map_err(|_| self.explain("ParseFloat", text, NumberError::Syntax))
    }

    /// # Errors
    /// The text is no duration.
    pub fn duration(self, text: &str) -> Result<GoDuration, String> {
        GoDuration::parse(text).map_err(|error| match self {
            Dialect::Standard => "parse error".into(),
            Dialect::Pflag => error.to_string(),
        })
    }

    /// Texts separated by commas. For `pflag`, the empty text has no element.
    pub fn list(self, text: &str) -> Vec<String> {
        if self == Dialect::Pflag && text.is_empty() {
            return Vec::new();
        }
        text.split(',').map(String::from).collect()
    }

    /// `pflag` passes on the error of a function of `strconv`, and `flag` shortens it.
    fn explain(self, function: &str, text: &str, error: NumberError) -> String {
        match (self, error) {
            (Dialect::Standard, NumberError::Syntax) => "parse error".into(),
            (Dialect::Standard, NumberError::Range) => "value out of range".into(),
            (Dialect::Pflag, NumberError::Syntax) => format!("strconv.{function}: parsing {text:?}: invalid syntax"),
            (Dialect::Pflag, NumberError::Range) => format!("strconv.{function}: parsing {text:?}: value out of range"),
        }
    }
}

fn narrow<W, T: TryFrom<W>>(wide: W) -> Result<T, NumberError> {
    T::try_from(wide).map_err(|_| NumberError::Range)
}
