//! Values of flags, by kind, read as Go's `flag` package and etcd's own kinds read them.

use kelson_common::duration::GoDuration;
use kelson_common::flags::Dialect::{Pflag, Standard};

use crate::features::Features;
use crate::url::Url;

/// What a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    /// Needs no value: `--flag` is `--flag=true`.
    Bool,
    /// An unsigned number of 64 bits, in any of Go's notations.
    Uint,
    /// An unsigned number of 32 bits.
    Uint32,
    /// A number of 64 bits.
    Int,
    Duration,
    Text,
    /// URLs separated by commas; the empty text changes nothing.
    Urls,
    /// The same, or `*`.
    Origins,
    /// Texts separated by commas, in order.
    List,
    /// Texts separated by commas, sorted, each once.
    Set,
    /// One of these.
    OneOf(&'static [&'static str]),
    /// Some of these, separated by commas.
    ManyOf(&'static [&'static str]),
    /// Feature gates.
    Features,
    /// A flag of the past: taken with or without a value, and of no effect.
    Ignored,
}

/// A value as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Bool(bool),
    Number(u64),
    Signed(i64),
    Duration(GoDuration),
    Text(String),
    Urls(Vec<Url>),
    List(Vec<String>),
    Features(Features),
    /// Leaves the default as it is.
    Unchanged,
}

impl FlagKind {
    /// Whether the flag stands without a value.
    pub fn is_switch(self) -> bool {
        matches!(self, FlagKind::Bool | FlagKind::Ignored)
    }

    /// Reads a value.
    ///
    /// # Errors
    /// The text that etcd puts behind `invalid value "…" for flag -…:`.
    pub fn parse(self, text: &str) -> Result<Value, String> {
        let list = || Standard.list(text);
        match self {
            FlagKind::Bool => Standard.boolean(text).map(Value::Bool),
            FlagKind::Uint => Standard.unsigned(text).map(Value::Number),
            FlagKind::Int => Standard.signed(text).map(Value::Signed),
            // etcd defines this kind itself, and passes on the error of `strconv` as pflag does.
            FlagKind::Uint32 => Pflag.unsigned::<u32>(text).map(|number| Value::Number(number.into())),
            FlagKind::Duration => Standard.duration(text).map(Value::Duration),
            FlagKind::Text => Ok(Value::Text(text.to_owned())),
            FlagKind::Urls if text.is_empty() => Ok(Value::Unchanged),
            FlagKind::Urls => Url::parse_list(text).map(Value::Urls),
            FlagKind::Origins if text == "*" => Ok(Value::List(vec!["*".to_owned()])),
            FlagKind::Origins => {
                let origins = Url::parse_list(text)?;
                Ok(Value::List(origins.iter().map(ToString::to_string).collect()))
            }
            FlagKind::List => Ok(Value::List(list())),
            FlagKind::Set => {
                let mut set = list();
                set.sort();
                set.dedup();
                Ok(Value::List(set))
            }
            FlagKind::OneOf(known) if known.contains(&text) => Ok(Value::Text(text.to_owned())),
            FlagKind::OneOf(_) => Err("invalid value".to_owned()),
            FlagKind::ManyOf(known) => match list().into_iter().find(|one| !known.contains(&one.as_str())) {
                Some(unknown) => Err(format!("invalid value {unknown:?}")),
                None => Ok(Value::List(list())),
            },
            FlagKind::Features => Features::parse(text).map(Value::Features),
            FlagKind::Ignored => Ok(Value::Unchanged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_gos() {
        for (text, number) in [("0", 0), ("10", 10), ("0x10", 16), ("010", 8), ("1_000", 1000), ("0b11", 3)] {
            assert_eq!(FlagKind::Uint.parse(text), Ok(Value::Number(number)), "{text}");
        }
        for text in ["", "-1", "abc", "1.5", "1__0", "_1", "1_", "08"] {
            assert_eq!(FlagKind::Uint.parse(text), Err("parse error".into()), "{text}");
        }
        assert_eq!(FlagKind::Uint.parse("99999999999999999999"), Err("value out of range".into()));
        assert_eq!(FlagKind::Int.parse("-5"), Ok(Value::Signed(-5)));
        assert_eq!(FlagKind::Int.parse("-9223372036854775808"), Ok(Value::Signed(i64::MIN)));
        let wide = "strconv.ParseUint: parsing \"99999999999\": value out of range";
        assert_eq!(FlagKind::Uint32.parse("99999999999"), Err(wide.into()));
    }

    #[test]
    fn lists_and_choices_are_etcds() {
        assert_eq!(FlagKind::Urls.parse(""), Ok(Value::Unchanged));
        assert_eq!(FlagKind::Set.parse("b,a,b"), Ok(Value::List(vec!["a".into(), "b".into()])));
        assert_eq!(FlagKind::List.parse("b,a"), Ok(Value::List(vec!["b".into(), "a".into()])));
        assert_eq!(FlagKind::OneOf(&["new"]).parse("old"), Err("invalid value".into()));
        assert_eq!(FlagKind::ManyOf(&["gone"]).parse("x"), Err("invalid value \"x\"".into()));
        assert_eq!(FlagKind::Origins.parse("*"), Ok(Value::List(vec!["*".into()])));
    }
}
