//! The command of a container, run in virtual time. Its syntax tree is compiled once for all pods of a template.
//!
//! A script differs from a session in what it assumes: the image has every program and every file outside of `/tmp`,
//! and a program that is not simulated succeeds.

mod compiler;
mod dispatch;
mod environment;
mod expansion;
mod interpreter;
#[cfg(test)]
mod tests;

pub(crate) use compiler::{Script, compile};
pub(crate) use dispatch::sets_errexit;
pub(crate) use environment::ScriptEnvironment;
pub(crate) use interpreter::{FileChange, Interpreter, RunEvent};
