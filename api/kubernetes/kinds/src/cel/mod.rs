//! Expressions in CEL, as custom resources, admission policies and webhooks have them. The language is in `kelson_cel`;
//! here are the types of their variables, and the [`Budget`] that several evaluations share.

pub mod admission;
mod budget;
mod expression;
mod schema;
pub mod types;

pub use budget::Budget;
pub use expression::{Expression, check};
pub use kelson_cel::{
    AccessCheck, Answer, Checked, Declarations, Dialect, EvaluationError, Question, Scope, Sizes, Value, type_of_schema,
};

#[cfg(test)]
mod tests;
