//! The version operand of `setup-envtest`, such as `1.36.x`, `~1.35.2` or `<=1.34!`.

use std::ops::{Bound, RangeBounds};

use kelson_programs::envtest::version::{Version, number};

/// A range of versions.
#[derive(Clone, Copy, Debug)]
pub struct Selector {
    lowest: Bound<Version>,
    highest: Bound<Version>,
    /// Whether a newer available version is preferred to an installed one.
    pub wants_latest: bool,
}

impl Selector {
    pub const LATEST: Selector = Selector { lowest: Bound::Unbounded, highest: Bound::Unbounded, wants_latest: true };

    pub fn parse(text: &str) -> Option<Selector> {
        let wants_latest = text.ends_with('!');
        let text = text.strip_suffix('!').unwrap_or(text);
        let (operator, numbers) = text.split_at(text.find(|letter: char| letter.is_ascii_digit())?);
        let mut numbers = numbers.splitn(3, '.');
        let major = number(numbers.next()?)?;
        let minor = number(numbers.next()?)?;
        let patch = match numbers.next() {
            None | Some("x" | "*") => None,
            Some(patch) => Some(number(patch)?),
        };

        let first = Version { major, minor, patch: patch.unwrap_or(0) };
        let last = Version { major, minor, patch: patch.unwrap_or(u32::MAX) };
        let (lowest, highest) = match operator {
            "" => (Bound::Included(first), Bound::Included(last)),
            "~" => (Bound::Included(first), Bound::Included(Version { patch: u32::MAX, ..last })),
            "<" => (Bound::Unbounded, Bound::Excluded(first)),
            "<=" => (Bound::Unbounded, Bound::Included(last)),
            _ => return None,
        };
        Some(Selector { lowest, highest, wants_latest })
    }

    pub fn matches(&self, version: Version) -> bool {
        (self.lowest, self.highest).contains(&version)
    }

    /// The version, if the range has only one.
    pub fn exact(&self) -> Option<Version> {
        match self.lowest {
            Bound::Included(version) if self.lowest == self.highest => Some(version),
            _ => None,
        }
    }

    /// One version of each served minor version in the range, the newest first.
    pub fn available(&self) -> Vec<Version> {
        self.candidates().into_iter().filter(|version| version.is_served()).collect()
    }

    /// Like [`Selector::available`], but with the versions that are not served.
    pub fn candidates(&self) -> Vec<Version> {
        let newest = Version::newest();
        let mut versions: Vec<Version> =
            (0..=newest.minor).map(|minor| Version { minor, patch: 0, ..newest }).collect();
        versions.push(newest);
        for bound in [self.lowest, self.highest] {
            if let Bound::Included(version) = bound
                && version.patch < u32::MAX
            {
                versions.push(version);
            }
        }
        versions.retain(|version| self.matches(*version));
        versions.sort_unstable();
        versions.reverse();
        versions.dedup_by_key(|version| version.minor);
        versions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_chooses_the_newest_served_version_in_its_range() {
        for (text, expected) in [
            ("1.35", "1.35.0"),
            ("1.35.x!", "1.35.0"),
            ("1.34.17", "1.34.17"),
            ("~1.35.2", "1.35.2"),
            ("<1.35", "1.34.0"),
            ("<=1.35.*", "1.35.0"),
            ("<=1.35.4", "1.35.4"),
            ("1.20", ""),
            ("2.35", ""),
        ] {
            assert_eq!(Selector::parse(text).unwrap().available().first().copied(), Version::parse(expected), "{text}");
        }
        for text in ["", "1", "v1.35", "1.035", "1.35.", "1.35.0.1", ">1.35", "1.x", "1.35!!", "1.+35"] {
            assert!(Selector::parse(text).is_none(), "{text}");
        }
    }
}
