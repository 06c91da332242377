//! From the source of an expression to its tree.

mod issues;
mod lexer;
mod macros;
mod parser;
mod tree;

pub use issues::{Issue, report};
pub use macros::ACCUMULATOR;
pub use parser::{levels, parse};
pub use tree::{Call, Comprehension, Entry, Expr, ExprKind, Literal};
