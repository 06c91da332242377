//! The simulated shell.
//!
//! - [`syntax`] parses command lines.
//! - [`commands`] has the table of commands, and their implementations.
//! - [`session`] runs a command line of `kubectl exec`: in real time, with streams and a file system.
//! - [`script`] runs the command of a container: in virtual time, so that its end and its log are computed on demand
//!   and a running container needs no task and no buffer.

mod commands;
#[cfg(test)]
mod examples;
mod script;
pub(crate) mod session;
mod syntax;

pub(crate) use commands::{program_name, sleep_duration, unescape};
pub(crate) use script::{FileChange, Interpreter, RunEvent, Script, ScriptEnvironment, compile, sets_errexit};
