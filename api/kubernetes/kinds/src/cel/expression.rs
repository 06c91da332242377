//! Checks new expressions, and runs stored ones.

use kelson_cel::types::Type;
use kelson_cel::{Checked, Declarations, Dialect, EvaluationError, Program, Scope, Value};

use super::budget::Budget;
use crate::long_work;

/// Bytes of an expression above which its compilation leaves the thread of the runtime.
const LONG: usize = 1024;

/// Checks a new expression. `accept` looks at the type of its value. `what` names the expression in an error.
///
/// # Errors
/// The mistakes in the words of Kubernetes, or the error of `accept`.
pub fn check(
    source: &str,
    declarations: &Declarations<'_>,
    dialect: Dialect,
    what: &str,
    accept: impl FnOnce(&Type) -> Result<(), String>,
) -> Result<Checked, String> {
    long_work::run_if(source.len() > LONG, || {
        let checked = Checked::in_version(source, declarations, dialect, crate::versions::current());
        let checked =
            checked.map_err(|error| format!("{what} compilation failed: {error}").trim_start().to_string())?;
        accept(&checked.ty)?;
        let what = if what.is_empty() { "program" } else { what };
        Program::new(&checked).map_err(|error| format!("{what} instantiation failed: {error}"))?;
        Ok(checked)
    })
}

/// A stored expression that is ready to run. Earlier releases accepted some expressions with mistakes of types, so
/// those show only in an evaluation.
#[derive(Debug)]
pub struct Expression {
    pub source: String,
    program: Program,
    /// Whether a new expression with this source would be refused.
    pub has_mistakes: bool,
    /// Whether it uses `oldSelf`.
    pub is_transition: bool,
    /// The fields that it selects from `variables`; `None` if it may look at all of them.
    pub variables: Option<Vec<String>>,
    /// Whether it may look at the `managedFields` of `object`.
    pub reads_entries: bool,
}

impl Expression {
    /// Compiles an expression.
    ///
    /// # Errors
    /// The syntax error, or that of a constant.
    pub fn new(source: &str, declarations: &Declarations<'_>) -> Result<Expression, String> {
        long_work::run_if(source.len() > LONG, || {
            let checked = Checked::new(source, declarations, Dialect::Stored)?;
            Ok(Expression {
                source: source.to_string(),
                program: Program::new(&checked).map_err(|error| error.to_string())?,
                has_mistakes: checked.has_mistakes,
                is_transition: checked.uses("oldSelf"),
                variables: checked.fields_of("variables"),
                reads_entries: checked.may_read("object", &["metadata", "managedFields"]),
            })
        })
    }

    /// Evaluates the expression.
    ///
    /// # Errors
    /// The budget is used up, or the expression fails on these values.
    pub fn evaluate<'v>(&self, scope: &Scope<'_, 'v>, budget: &mut Budget) -> Result<Value<'v>, EvaluationError> {
        budget.run(&self.program, scope)
    }
}
