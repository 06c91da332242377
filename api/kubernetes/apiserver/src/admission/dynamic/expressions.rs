//! Expressions of webhooks and policies: their budgets, match conditions and composited variables.

use kelson_generic::config_file::aggregate;
use kelson_tree::Value;

use crate::cel::{self, Budget, EvaluationError, Expression, admission};

/// Cost of one expression at most, and of all expressions of a binding.
pub const BUDGET: Budget = Budget::new(1_000_000, 10_000_000);
/// Cost of the match conditions of one hook.
pub const MATCH_BUDGET: Budget = Budget::new(1_000_000, 2_500_000);

/// Parameters of a binding above which their evaluations leave the threads of the runtime.
pub const MANY_PARAMS: usize = 16;

/// Variables that have the same value in all expressions of a request.
pub struct RequestVariables<'a>(pub(super) Vec<(&'static str, cel::Value<'a>)>);

impl<'a> RequestVariables<'a> {
    fn get(&self, name: &str) -> Option<cel::Value<'a>> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.clone())
    }
}

/// An expression, or why it is none.
pub type CompiledExpression = Result<Expression, String>;

/// Compiles an expression.
pub fn compile(value: &Value) -> CompiledExpression {
    Expression::new(value.as_str().unwrap_or_default(), &admission::stored)
        .map_err(|error| format!("compilation error: {error}"))
}

/// `matchConditions`: the hook is only for requests for which all are true.
#[derive(Debug)]
pub struct MatchConditions(Vec<(String, CompiledExpression)>);

impl MatchConditions {
    pub fn parse(list: &Value) -> MatchConditions {
        let list = list.as_array().into_iter().flatten();
        let name = |condition: &Value| condition["name"].as_str().unwrap_or_default().to_string();
        MatchConditions(list.map(|condition| (name(condition), compile(&condition["expression"]))).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether all conditions are true.
    ///
    /// # Errors
    /// If some fail and no other one is false.
    pub fn hold<'v>(
        &self,
        facts: &RequestVariables<'v>,
        variables: &Variables<'v>,
        budget: &mut Budget,
    ) -> Result<bool, String> {
        let mut errors = Vec::new();
        for (name, condition) in &self.0 {
            let outcome = match condition {
                Ok(condition) => evaluate(condition, facts, variables, budget),
                Err(error) => Err(EvaluationError::new(error)),
            };
            if budget.is_spent() {
                return Err(Budget::SPENT.into());
            }
            match outcome {
                Ok(cel::Value::Bool(false)) => return Ok(false),
                Ok(cel::Value::Bool(true)) => {}
                Ok(_) => errors.push(format!("match condition {name:?} is not a boolean")),
                Err(error) => {
                    let source = condition.as_ref().map_or("", |condition| condition.source.as_str());
                    errors.push(format!("expression '{source}' resulted in error: {error}"));
                }
            }
        }
        if errors.is_empty() { Ok(true) } else { Err(aggregate(&errors)) }
    }
}

/// Evaluates an expression that may use the variables of its policy.
pub fn evaluate<'v>(
    expression: &Expression,
    facts: &RequestVariables<'v>,
    variables: &Variables<'v>,
    budget: &mut Budget,
) -> Result<cel::Value<'v>, EvaluationError> {
    expression.evaluate(
        &|name| if name == "variables" { Some(Ok(variables.0.clone())) } else { facts.get(name).map(Ok) },
        budget,
    )
}

/// The map `variables`. An error in it only concerns the expressions that use it.
pub struct Variables<'v>(pub(super) cel::Value<'v>);

impl Default for Variables<'_> {
    fn default() -> Self {
        Variables(cel::Value::from_entries([]))
    }
}
