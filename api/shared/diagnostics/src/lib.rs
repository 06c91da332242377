//! The pages of Go's programs with which an administrator looks into a running process.
//!
//! | module | content |
//! |---|---|
//! | `pages` | `/debug/pprof` and `/debug/flags` |
//! | `profile` | the CPU profiler |
//!
//! Only the program depends on this crate. It passes [`answer`] to `kelson_wire::debug_pages`.
//!
//! This crate is internal: its items can change in any release.

mod pages;
mod profile;

pub use pages::answer;
