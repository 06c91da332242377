//! Expressions in CEL that configuration files have. Each sees one variable.

use kelson_schema::cel::types::Type;
use kelson_schema::cel::{self, Budget, Dialect, Expression};
use kelson_schema::validate::{Errors, Path};
use serde_json::Value;

/// The cost of one evaluation at most, as in Kubernetes.
const BUDGET: Budget = Budget::new(1_000_000, 1_000_000);

/// The variable of some expressions.
pub(crate) struct Variable {
    pub name: &'static str,
    pub ty: Type,
}

pub(crate) struct ConfigExpression {
    variable: &'static str,
    expression: Expression,
}

impl Variable {
    /// Compiles an expression with a value of any type, or adds its mistake.
    pub fn compile(&self, source: &str, path: &Path<'_>, errors: &mut Errors) -> Option<ConfigExpression> {
        self.compile_as(source, false).map_err(|why| errors.invalid(path, source, why)).ok()
    }

    /// The same for one that is true or false.
    pub fn compile_condition(&self, source: &str, path: &Path<'_>, errors: &mut Errors) -> Option<ConfigExpression> {
        self.compile_as(source, true).map_err(|why| errors.invalid(path, source, why)).ok()
    }

    fn compile_as(&self, source: &str, is_condition: bool) -> Result<ConfigExpression, String> {
        let declarations = |name: &str| (name == self.name).then(|| self.ty.clone());
        let accept = |ty: &Type| match is_condition && !ty.is(&Type::Bool) {
            true => Err("must evaluate to bool".into()),
            false => Ok(()),
        };
        cel::check(source, &declarations, Dialect::Base, "", accept)?;
        Ok(ConfigExpression { variable: self.name, expression: Expression::new(source, &declarations)? })
    }
}

impl ConfigExpression {
    pub fn source(&self) -> &str {
        &self.expression.source
    }

    /// The value, which is null, a boolean, a string, or a list of strings.
    pub fn evaluate(&self, variable: &Value) -> Result<Value, String> {
        let failed = |why: &dyn std::fmt::Display| format!("expression '{}' resulted in error: {why}", self.source());
        let scope = |name: &str| (name == self.variable).then(|| Ok(cel::Value::from_json(variable)));
        let mut budget = BUDGET;
        let value = self.expression.evaluate(&scope, &mut budget).map_err(|error| failed(&error))?;
        let is_plain =
            matches!(value, cel::Value::Null | cel::Value::Bool(_) | cel::Value::String(_) | cel::Value::List(_));
        is_plain.then(|| value.to_json()).flatten().ok_or_else(|| failed(&format!("it is a {}", value.type_name())))
    }

    pub fn holds(&self, variable: &Value) -> Result<bool, String> {
        self.evaluate(variable)?
            .as_bool()
            .ok_or_else(|| format!("expression '{}' must return a boolean", self.source()))
    }
}

/// A structure with string fields of these names, and other fields.
pub(crate) fn record(name: &str, strings: &[&str], others: &[(&str, Type)]) -> Type {
    let strings = strings.iter().map(|field| ((*field).to_string(), Type::String));
    let others = others.iter().map(|(field, ty)| ((*field).to_string(), ty.clone()));
    cel::types::structure(&format!("kubernetes.{name}"), strings.chain(others).collect())
}
