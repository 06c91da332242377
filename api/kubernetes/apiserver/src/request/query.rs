//! Query parameters of requests.

use std::time::Duration;

use kelson_common::duration::GoDuration;
use percent_encoding::percent_decode_str;

use super::fields::{self, FieldRequirement};
use crate::status::{ApiResult, Cause, StatusError};

/// Decoded query parameters; of a repeated one the first counts, except where all are wanted.
#[derive(Clone, Debug, Default)]
pub struct Query {
    pairs: Vec<(String, String)>,
    /// `fieldSelector`, parsed; `None` if it is absent.
    fields: Option<Result<Vec<FieldRequirement>, String>>,
}

impl Query {
    /// Reads `a=1&b=2`. Text that is no UTF-8 is replaced, as Go does.
    pub fn parse(text: &str) -> Query {
        let decode = |part: &str| {
            let spaced = if part.contains('+') { part.replace('+', " ") } else { part.to_string() };
            match percent_decode_str(&spaced).decode_utf8_lossy() {
                std::borrow::Cow::Borrowed(same) if same.len() == spaced.len() => spaced,
                other => other.into_owned(),
            }
        };
        let mut query = Query::default();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, raw) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name);
            let value = decode(raw);
            if name == "fieldSelector" && query.fields.is_none() {
                query.fields = Some(check_encoding(raw).and_then(|()| fields::parse(&value)));
            }
            query.pairs.push((name, value));
        }
        query
    }

    /// The requirements of `fieldSelector`.
    ///
    /// # Errors
    /// 400 if it is malformed.
    pub fn fields(&self) -> ApiResult<&[FieldRequirement]> {
        match &self.fields {
            None => Ok(&[]),
            Some(parsed) => parsed.as_deref().map_err(|why| StatusError::bad_request(why.as_str())),
        }
    }

    /// The value of a parameter, empty if it is absent.
    pub fn get(&self, name: &str) -> &str {
        self.pairs.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    /// All values of a repeated parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether the parameter is there at all.
    pub fn has(&self, name: &str) -> bool {
        self.pairs.iter().any(|(key, _)| key == name)
    }

    /// A boolean. As in Go's conversion, only `0` and `false` in any case are false: the bare name (`?watch`) is true.
    pub fn flag(&self, name: &str) -> bool {
        self.all(name).next().is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
    }

    /// A whole number, `None` if it is absent or empty.
    ///
    /// # Errors
    /// 400 for anything else.
    pub fn number(&self, name: &str) -> ApiResult<Option<i64>> {
        match self.get(name) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| {
                StatusError::bad_request(format!("strconv.ParseInt: parsing \"{text}\": invalid syntax ({name})"))
            }),
        }
    }

    /// The time that the client gives the request, if it names a positive one.
    ///
    /// # Errors
    /// 400 if `timeout` is no duration.
    pub fn timeout(&self) -> ApiResult<Option<Duration>> {
        let text = self.get("timeout");
        if text.is_empty() {
            return Ok(None);
        }
        let parsed = GoDuration::parse(text).map_err(|error| {
            StatusError::bad_request(format!("invalid timeout specified in the request URL - {error}"))
        })?;
        Ok(parsed.non_negative().filter(|timeout| !timeout.is_zero()))
    }

    /// Whether nothing is to be stored.
    ///
    /// # Errors
    /// 422 for a value other than `All`.
    pub fn dry_run(&self) -> ApiResult<bool> {
        self.pairs.iter().filter(|(name, _)| name == "dryRun").try_fold(false, |_, (_, value)| check_dry_run(value))
    }
}

/// Refuses a value that Go drops from a query. A selector that grants access must also reach the server of an
/// aggregated API.
fn check_encoding(raw: &str) -> Result<(), String> {
    let is_escape =
        |rest: &str| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    if raw.contains(';') || !raw.split('%').skip(1).all(is_escape) {
        return Err("invalid URL escape in fieldSelector: write ';' as %3B and '%' as %25".into());
    }
    Ok(())
}

/// Whether a `dryRun` entry is valid: `All`, or nothing.
pub fn check_dry_run(value: &str) -> ApiResult<bool> {
    match value {
        "" => Ok(false),
        "All" => Ok(true),
        other => {
            let message = format!("Unsupported value: {other:?}: supported values: \"All\"");
            let cause = Cause::new("FieldValueNotSupported", "dryRun", message);
            Err(StatusError::invalid_kind("meta.k8s.io", "CreateOptions", "", vec![cause]))
        }
    }
}

/// How a read's `resourceVersion` is to be understood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// At least as new as the moment of the request.
    Current,
    /// Whatever the cache has.
    Any,
    /// Not older than this revision.
    AtLeast(i64),
    /// Exactly this revision.
    Exact(i64),
}

/// A `resourceVersion` parameter as a number; `None` if it is empty. One beyond what a revision can be is the largest.
///
/// # Errors
/// 400 for anything but a number of at most 64 bits.
pub fn resource_version(text: &str) -> ApiResult<Option<i64>> {
    if text.is_empty() {
        return Ok(None);
    }
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse::<u64>() {
        Ok(number) if digits => Ok(Some(i64::try_from(number).unwrap_or(i64::MAX))),
        _ => {
            let why = if digits { "value out of range" } else { "invalid syntax" };
            Err(StatusError::bad_request(format!(
                "invalid resource version: resourceVersion: Invalid value: {text:?}: strconv.ParseUint: parsing \
                 {text:?}: {why}"
            )))
        }
    }
}

impl Freshness {
    /// Reads `resourceVersion` and `resourceVersionMatch` of a list whose options are checked.
    ///
    /// # Errors
    /// 400 for a malformed version.
    pub fn of_list(query: &Query, limited: bool) -> ApiResult<Freshness> {
        Ok(match (query.get("resourceVersionMatch"), resource_version(query.get("resourceVersion"))?) {
            (_, None) => Freshness::Current,
            (_, Some(0)) => Freshness::Any,
            ("Exact", Some(version)) => Freshness::Exact(version),
            ("", Some(version)) if limited => Freshness::Exact(version),
            (_, Some(version)) => Freshness::AtLeast(version),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let query = Query::parse("watch&labelSelector=a%3Db+c&limit=5&dryRun=All&x=false");
        assert!(query.flag("watch") && !query.flag("x") && !query.flag("y"));
        assert_eq!(query.get("labelSelector"), "a=b c");
        assert_eq!(query.number("limit").unwrap(), Some(5));
        assert!(query.dry_run().unwrap());
        assert_eq!(Query::parse("dryRun=Some").dry_run().unwrap_err().code(), 422);
        assert_eq!(Query::parse("limit=x").number("limit").unwrap_err().code(), 400);
    }

    #[test]
    fn resource_version_rules() {
        let of = |text: &str| Freshness::of_list(&Query::parse(text), text.contains("limit"));
        assert_eq!(of("").unwrap(), Freshness::Current);
        assert_eq!(of("resourceVersion=0").unwrap(), Freshness::Any);
        assert_eq!(of("resourceVersion=7").unwrap(), Freshness::AtLeast(7));
        assert_eq!(of("resourceVersion=7&limit=2").unwrap(), Freshness::Exact(7));
        assert_eq!(of("resourceVersion=7&resourceVersionMatch=Exact").unwrap(), Freshness::Exact(7));
        assert_eq!(of("resourceVersion=07").unwrap(), Freshness::AtLeast(7));
        assert_eq!(of("resourceVersion=9223372036854775808").unwrap(), Freshness::AtLeast(i64::MAX));
        for (bad, why) in [
            ("soon", "invalid syntax"),
            ("-1", "invalid syntax"),
            ("%2B1", "invalid syntax"),
            ("18446744073709551616", "value out of range"),
        ] {
            let failure = of(&format!("resourceVersion={bad}")).expect_err(bad);
            assert_eq!(failure.code(), 400, "{bad}");
            assert!(failure.message().starts_with("invalid resource version: resourceVersion: Invalid value: \""));
            assert!(failure.message().ends_with(why), "{}", failure.message());
        }
    }
}
