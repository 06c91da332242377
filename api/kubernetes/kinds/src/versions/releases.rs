//! `make generate` writes this file.

/// Minor and patch version of each release that the tables are made from, the oldest first.
pub const RELEASES: &[(u32, u32)] = &[(33, 13), (34, 4), (35, 12), (36, 3), (37, 3)];
