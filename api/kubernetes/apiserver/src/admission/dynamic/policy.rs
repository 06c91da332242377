//! Validating and mutating policies with their bindings, compiled.

use std::collections::{BTreeMap, BTreeSet};

use kelson_tree::Value;

use super::constraints::MatchConstraints;
use super::expressions::{CompiledExpression, MatchConditions, RequestVariables, Variables, compile, evaluate};
use crate::cel::{Budget, EvaluationError, Expression};

/// A binding of a policy.
pub struct Binding {
    pub name: String,
    pub(super) matcher: Option<MatchConstraints>,
    pub(super) param_ref: Value,
    /// `Deny`, `Audit`, `Warn`.
    pub actions: Vec<String>,
}

/// A policy with its bindings.
pub struct Policy {
    pub name: String,
    pub(super) matcher: MatchConstraints,
    pub ignores_failure: bool,
    /// `apiVersion` and `kind` of parameters.
    pub(super) param_kind: Option<(String, String)>,
    /// Names and expressions of the variables that other expressions use.
    variables: Vec<(String, Value)>,
    pub conditions: MatchConditions,
    /// `validations` and `auditAnnotations`, or `mutations`.
    pub spec: Value,
    /// The expressions of `spec`, by their texts.
    expressions: BTreeMap<String, CompiledExpression>,
    pub bindings: Vec<Binding>,
    /// Whether it wants to see changes that others make after it.
    pub reinvoked: bool,
}

impl Policy {
    pub fn parse(policy: &Value, bindings: &[Value]) -> Policy {
        let spec = &policy["spec"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
        let name = text(&policy["metadata"]["name"]);
        let strings = |value: &Value| value.as_array().into_iter().flatten().map(text).collect();
        let own = bindings.iter().filter(|binding| binding["spec"]["policyName"] == name.as_str());
        let bindings = own.map(|binding| Binding {
            name: text(&binding["metadata"]["name"]),
            matcher: binding["spec"].get("matchResources").filter(|one| one.is_object()).map(MatchConstraints::parse),
            param_ref: binding["spec"]["paramRef"].clone(),
            actions: strings(&binding["spec"]["validationActions"]),
        });
        let mut expressions = BTreeMap::new();
        collect(spec, &mut expressions);
        let used: Option<Vec<_>> =
            expressions.values().flatten().map(|expression| expression.variables.as_ref()).collect();
        let used: Option<BTreeSet<&String>> = used.map(|used| used.into_iter().flatten().collect());
        let variables = spec["variables"].as_array().into_iter().flatten();
        let variables = variables.map(|one| (text(&one["name"]), one["expression"].clone()));
        let variables = variables.filter(|(name, _)| used.as_ref().is_none_or(|used| used.contains(name))).collect();
        let param_kind = Some(&spec["paramKind"]).filter(|kind| kind.is_object());
        Policy {
            matcher: MatchConstraints::parse(&spec["matchConstraints"]),
            ignores_failure: spec["failurePolicy"] == "Ignore",
            param_kind: param_kind.map(|kind| (text(&kind["apiVersion"]), text(&kind["kind"]))),
            variables,
            conditions: MatchConditions::parse(&spec["matchConditions"]),
            spec: spec.clone(),
            expressions,
            bindings: bindings.collect(),
            reinvoked: spec["reinvocationPolicy"] == "IfNeeded",
            name,
        }
    }

    pub fn is_bound(&self) -> bool {
        !self.bindings.is_empty()
    }

    /// The expression with this text.
    pub fn expression(&self, source: &Value) -> Result<&Expression, String> {
        let found = self.expressions.get(source.as_str().unwrap_or_default());
        found.map_or_else(|| Err("the expression is empty".into()), |compiled| compiled.as_ref().map_err(Clone::clone))
    }

    /// The values of the variables that `spec` uses. Each can use those before it.
    pub fn variables<'v>(&self, facts: &RequestVariables<'v>, budget: &mut Budget) -> Variables<'v> {
        let mut values = Variables::default();
        for (name, source) in &self.variables {
            let value = self
                .expression(source)
                .and_then(|expression| evaluate(expression, facts, &values, budget).map_err(|error| error.to_string()));
            let value = value.map_err(|error| format!("composited variable {name:?} fails to evaluate: {error}"));
            values.0.add_entry(name.as_str().into(), value.map_err(EvaluationError::new));
        }
        values
    }
}

/// Parses every expression below a value.
fn collect(value: &Value, expressions: &mut BTreeMap<String, CompiledExpression>) {
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                if let (true, Value::String(source)) = (name.ends_with("xpression"), value) {
                    if !source.is_empty() {
                        expressions.entry(source.into()).or_insert_with(|| compile(value));
                    }
                } else {
                    collect(value, expressions);
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| collect(value, expressions)),
        _ => {}
    }
}
