//! The minor versions of Kubernetes that are served.
//!
//! Generated tables hold all versions at once. A line that only some of them have ends in a mark with inclusive
//! ranges: ` @35-`, ` @-36` or ` @34-34,36-`. A rule that changed without a feature gate asks [`since`].

mod releases;
pub(crate) mod wording;

pub use releases::RELEASES;

use crate::features::FeatureGates;

/// The minor version of the request that this task handles; outside of requests the newest.
pub fn current() -> u32 {
    FeatureGates::current().emulated_minor()
}

/// Whether the [`current`] version is 1.`minor` or later.
pub fn since(minor: u32) -> bool {
    current() >= minor
}

/// The lines of a generated table that hold in Kubernetes 1.`minor`, without their marks.
pub fn lines(text: &str, minor: u32) -> impl Iterator<Item = &str> {
    text.lines().map(VersionSet::of_line).filter_map(move |(line, versions)| versions.contains(minor).then_some(line))
}

/// The position of a minor version in [`RELEASES`], or that of the nearest one.
pub(crate) fn position(minor: u32) -> usize {
    (minor.saturating_sub(RELEASES[0].0) as usize).min(RELEASES.len() - 1)
}

/// Some of the served versions: one bit for each [`position`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionSet(u16);

impl VersionSet {
    pub const NONE: VersionSet = VersionSet(0);
    pub const ALL: VersionSet = VersionSet((1 << RELEASES.len()) - 1);

    /// Reads the ranges of a mark.
    pub fn parse(ranges: &str) -> Option<VersionSet> {
        let bound = |text: &str, open: u32| if text.is_empty() { Some(open) } else { text.parse().ok() };
        let mut set = VersionSet::NONE;
        for range in ranges.split(',') {
            let (first, last) = range.split_once('-')?;
            for at in position(bound(first, 0)?)..=position(bound(last, u32::MAX)?) {
                set.0 |= 1 << at;
            }
        }
        Some(set)
    }

    /// A line without its mark, and the versions that have it.
    pub fn of_line(line: &str) -> (&str, VersionSet) {
        let marked = line.rsplit_once(" @").and_then(|(line, ranges)| Some((line, VersionSet::parse(ranges)?)));
        marked.unwrap_or((line, VersionSet::ALL))
    }

    pub fn contains(self, minor: u32) -> bool {
        self.0 & (1 << position(minor)) != 0
    }
}

#[cfg(test)]
mod tests;
