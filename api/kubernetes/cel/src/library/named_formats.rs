//! Kubernetes' library of named formats: `format.dns1123Label().validate(text)`.

use std::sync::LazyLock;

use kelson_common::regexp::Regexp;

use super::declaration::{Invocation, Library};
use crate::error::Outcome;
use crate::names;
use crate::value::{List, Url, Value, time};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        format.dns{1123Label|1123Subdomain|1035Label}{|Prefix}() Format
        format.{qualifiedName|labelValue|uri|uuid|byte|date|datetime}() Format
        format.named(string) optional(Format); Format . validate(string) optional(list(string))",
    run,
};

/// The formats, each with the length of a pattern whose search costs the same.
pub const FORMATS: [(&str, u64); 13] = [
    ("dns1123Label", 30),
    ("dns1123Subdomain", 60),
    ("dns1035Label", 30),
    ("dns1123LabelPrefix", 30),
    ("dns1123SubdomainPrefix", 60),
    ("dns1035LabelPrefix", 30),
    ("qualifiedName", 60),
    ("labelValue", 40),
    ("uri", 1103),
    ("uuid", 70),
    ("byte", 84),
    ("date", 71),
    ("datetime", 71),
];

/// Effort of checking one byte of a text.
const CHECK_EFFORT: usize = 32;

/// A pattern for a whole text.
struct Pattern(Option<Regexp>);

macro_rules! patterns {
    ($($name:ident = $text:literal;)*) => {
        $(static $name: LazyLock<Pattern> = LazyLock::new(|| Pattern(Regexp::new(concat!("^(", $text, ")$")).ok()));)*
    };
}

patterns! {
    UUID = "[[:xdigit:]]{8}(-?[[:xdigit:]]{4}){3}-?[[:xdigit:]]{12}";
    BASE64 = "([[:alnum:]+/]{4})*[[:alnum:]+/]{2}(==|[[:alnum:]+/][[:alnum:]+/=])";
    CLOCK = r"([01]\d|2[0-3])(:[0-5]\d){2}(.\d+)?([zZ]|[+-]\d\d:\d\d)";
}

impl Pattern {
    fn matches(&self, text: &str) -> bool {
        self.0.as_ref().is_some_and(|regexp| regexp.is_match(text))
    }
}

/// What is wrong with a text.
pub fn problems(format: &str, text: &str) -> Vec<String> {
    if let Some(format) = format.strip_suffix("Prefix") {
        // A final dash, and the byte before it, count as a letter.
        let masked = text.strip_suffix('-').filter(|rest| !rest.is_empty());
        let masked = masked.map(|rest| format!("{}a", &rest[..rest.floor_char_boundary(rest.len() - 1)]));
        return problems(format, masked.as_deref().unwrap_or(text));
    }
    let unless = |holds: bool, problem: &str| Vec::from_iter((!holds).then(|| problem.to_string()));
    match format {
        "dns1123Subdomain" => names::dns_subdomain(text),
        "qualifiedName" => names::qualified_name(text),
        "dns1123Label" => names::dns_label(text),
        "dns1035Label" => names::dns_1035_label(text),
        "labelValue" => names::label_value(text),
        "uri" => Vec::from_iter(Url::parse_request(text).err()),
        "uuid" => unless(UUID.matches(text), "does not match the UUID format"),
        "byte" => unless(BASE64.matches(text), "invalid base64"),
        "date" => unless(time::parse_date(text).is_some(), "invalid date"),
        _ => {
            let mut parts = text.split(['t', 'T']);
            let has_date = parts.next().and_then(time::parse_date).is_some();
            unless(has_date && parts.next().is_some_and(|clock| CLOCK.matches(clock)), "invalid datetime")
        }
    }
}

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let named = |name: &str| FORMATS.iter().find(|(known, _)| *known == name).map(|(known, _)| Value::Format(known));
    match call.arguments {
        [Value::String(name)] => Ok(Value::optional(named(name))),
        [Value::Format(format), Value::String(text)] => {
            call.meter.work(text.len().saturating_mul(CHECK_EFFORT))?;
            let problems = problems(format, text);
            let list =
                (!problems.is_empty()).then(|| List::build(problems.into_iter().map(|it| call.text(it)), call.meter));
            Ok(Value::optional(list.transpose()?))
        }
        _ => call.name.strip_prefix("format.").and_then(named).map_or_else(|| call.mismatch(), Ok),
    }
}
