//! Commands of the simulated shell. `table.rs` lists all of them by name.
//!
//! | file | commands |
//! |---|---|
//! | `print.rs` | `echo`, `printf`, `date`, `seq`, `env` and others that only print |
//! | `filters.rs` | `grep`, `awk`, `cut`, `head`, `tail`, `sort`, `tr`, `uniq`, `wc` |
//! | `conditions.rs` | `test`, `[` |
//! | `sleep.rs` | `sleep` |
//! | `files.rs`, `tar.rs` | `cat`, `ls`, `cp`, `rm`, `find`, `tar` and others, on the file system of `kubectl exec` |
//!
//! A new command that prints or filters is one function and one row of the table. Built-in commands such as `cd` and
//! `exit` change the state of a run, and are in `session/dispatch.rs` and `script/dispatch.rs`.

pub(super) mod conditions;
mod files;
mod filters;
mod print;
mod sleep;
mod table;
mod tar;

pub(super) use filters::{FilterArguments, FilterFunction};
pub(super) use print::ProcessInfo;
pub(crate) use print::{program_name, unescape};
pub(crate) use sleep::sleep_duration;
pub(super) use table::{Builtin, CommandKind, exit_code};
