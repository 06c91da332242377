//! Command lines as Go programs read them. Each program has its own table of flags, and its own help.

mod parser;
mod value;

pub use parser::CommandLineError;

/// The Go package whose syntax and messages apply. Both read `--name=value`, `--name value` and `--switch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// `flag`, as in etcd: one dash equals two, and the first operand ends the flags.
    Standard,
    /// `pflag`, as in Kubernetes: one dash precedes a letter (`-v2`), `_` in a name equals `-`, and operands may stand
    /// between flags.
    Pflag,
}
