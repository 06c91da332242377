//! Versions of Semantic Versioning 2.0.0, with the messages of the Go library that Kubernetes uses.

use kelson_common::strconv::quote;

/// A version without its build metadata, which counts neither for equality nor for the order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Semver {
    pub(crate) numbers: [u64; 3],
    /// A release comes after its pre-releases.
    is_release: bool,
    pre_release: Vec<Identifier>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identifier {
    Number(u64),
    Word(String),
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Reads digits. `what` names them in a message.
fn number(digits: &str, what: &str) -> Result<u64, String> {
    if digits.len() > 1 && digits.starts_with('0') {
        return Err(format!("{what} must not contain leading zeroes {}", quote(digits)));
    }
    let problem = if digits.is_empty() { "invalid syntax" } else { "value out of range" };
    digits.parse().map_err(|_| format!("strconv.ParseUint: parsing {}: {problem}", quote(digits)))
}

fn word<'t>(text: &'t str, what: &str) -> Result<&'t str, String> {
    match text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        _ if text.is_empty() => Err(format!("{what} is empty")),
        true => Ok(text),
        false => Err(format!("Invalid character(s) found in {} {}", what.to_lowercase(), quote(text))),
    }
}

fn split(text: &str, separator: char) -> (&str, Vec<&str>) {
    text.split_once(separator).map_or((text, Vec::new()), |(before, after)| (before, after.split('.').collect()))
}

impl Semver {
    /// Reads a version in the strict form.
    ///
    /// # Errors
    /// The text has another form.
    pub fn parse(text: &str) -> Result<Semver, String> {
        let [major, minor, rest] = text.splitn(3, '.').collect::<Vec<_>>()[..] else {
            return Err(
                if text.is_empty() { "Version string empty" } else { "No Major.Minor.Patch elements found" }.into()
            );
        };
        let (rest, build) = split(rest, '+');
        let (patch, pre_release) = split(rest, '-');
        let part = |digits: &str, what: &str| match is_number(digits) {
            true => number(digits, what),
            false => Err(format!("Invalid character(s) found in {} {}", what.to_lowercase(), quote(digits))),
        };
        let numbers = [part(major, "Major number")?, part(minor, "Minor number")?, part(patch, "Patch number")?];
        let identifier = |text: &str| match !text.is_empty() && is_number(text) {
            true => number(text, "Numeric PreRelease version").map(Identifier::Number),
            false => word(text, "Prerelease").map(|word| Identifier::Word(word.into())),
        };
        let pre_release: Vec<Identifier> = pre_release.into_iter().map(identifier).collect::<Result<_, _>>()?;
        build.into_iter().try_for_each(|text| word(text, "Build meta data").map(drop))?;
        Ok(Semver { numbers, is_release: pre_release.is_empty(), pre_release })
    }

    /// Reads a version that may have a leading `v` and leading zeros, and lack its last numbers.
    pub(crate) fn parse_normalized(text: &str) -> Result<Semver, String> {
        let trimmed = |part: &str| match part.trim_start_matches('0') {
            _ if part.len() < 2 => part.to_string(),
            rest if rest.starts_with(|next: char| next.is_ascii_digit()) => rest.to_string(),
            rest => format!("0{rest}"),
        };
        let mut parts: Vec<String> = text.strip_prefix('v').unwrap_or(text).splitn(3, '.').map(trimmed).collect();
        if parts.len() < 3 && parts.last().is_some_and(|last| last.contains(['+', '-'])) {
            return Err("short version cannot contain PreRelease/Build meta data".into());
        }
        parts.resize(3, "0".into());
        Semver::parse(&parts.join("."))
    }

    /// The bytes that a comparison reads.
    pub(crate) fn len(&self) -> usize {
        let length = |identifier: &Identifier| if let Identifier::Word(word) = identifier { word.len() } else { 0 };
        self.pre_release.iter().map(|identifier| size_of::<Identifier>() + length(identifier)).sum()
    }
}
