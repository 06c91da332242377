//! The Common Expression Language as Kubernetes 1.37 has it: cel-go's language, checks and costs, with the libraries of
//! the API server's base environment.
//!
//! [`Checked::new`] parses an expression and works out its types, [`Checked::highest_cost`] estimates what it may cost,
//! and [`Program`] runs it. Whether an expression is accepted, and when it is stopped, depends on details of cel-go's
//! type inference and cost model that no Rust library has, so all stages are here.

mod check;
mod cost;
pub mod device;
mod error;
mod library;
mod meter;
pub mod names;
mod run;
mod schema;
mod stack;
mod syntax;
pub mod types;
mod value;

pub use check::{Checked, Declarations, Dialect};
pub use cost::Sizes;
pub use error::EvaluationError;
pub use meter::Meter;
pub use run::{Program, Scope};
pub use schema::{SchemaFacts, SchemaKind, ValueSchema, type_of_schema};
#[doc(hidden)]
pub use value::borrowed::go_type;
pub use value::{AccessCheck, Answer, Quantity, Question, Semver, Value};

#[cfg(test)]
#[path = "../../../shared/common/src/recorded.rs"]
mod recorded;
#[cfg(test)]
mod tests;
