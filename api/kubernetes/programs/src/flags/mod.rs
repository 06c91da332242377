//! Flags in the style of Kubernetes' programs: tables, their values, help, and the log that they configure.

pub(crate) mod commandline;
pub mod embedded;
pub mod help;
pub(crate) mod log;
pub(crate) mod run;
pub mod table;
pub mod tool;
pub mod value;
pub(crate) mod values;
pub(crate) mod warnings;
