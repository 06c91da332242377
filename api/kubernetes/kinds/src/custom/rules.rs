//! `x-kubernetes-validations`: rules of a schema in CEL.
//!
//! A rule sees the value as `self`, and on an update the old one as `oldSelf`. A rule that names `oldSelf` applies only
//! where there is an old value, unless `optionalOldSelf` is set. Any other rule that an unchanged value breaks gives a
//! warning in place of an error (ratcheting).

use std::cell::{LazyCell, OnceCell};

use kelson_tree::Value;

use super::correlation::{OldElements, is_unchanged};
use super::field_path;
use super::schema::{Kind, Rule, Schema};
use crate::cel::types::Type;
use crate::cel::{self, Budget, EvaluationError, Expression, Scope};
use crate::validate::{Errors, FieldError, Path, Reason};

/// What one evaluation may cost, and all for an object.
pub(crate) const COSTS: Budget = Budget::new(1_000_000, 10_000_000);
/// Longest result of a `messageExpression`, in bytes.
const MAX_MESSAGE: usize = 5 * 1024;
/// Warnings for one object at most.
const MAX_WARNINGS: usize = 100;

/// The type of `self`, and of `oldSelf`, which can be optional.
pub(crate) fn variable_type(name: &str, value: &Type, is_old_optional: bool) -> Option<Type> {
    match name {
        "oldSelf" if is_old_optional => Some(value.clone().optional()),
        "self" | "oldSelf" => Some(value.clone()),
        _ => None,
    }
}

/// A value with its schema and its old value.
#[derive(Clone, Copy)]
struct Subject<'v> {
    value: &'v Value,
    old: Option<&'v Value>,
    schema: &'v Schema,
    is_resource: bool,
}

/// The nearest value around a subject that has an old value.
struct Correlated<'v> {
    subject: Subject<'v>,
    is_unchanged: OnceCell<bool>,
}

impl Correlated<'_> {
    fn is_unchanged(&self) -> bool {
        let Subject { value, old, schema, .. } = self.subject;
        *self.is_unchanged.get_or_init(|| old.is_some_and(|old| is_unchanged(value, old, schema)))
    }
}

struct Run<'r> {
    budget: &'r mut Budget,
    errors: &'r mut Errors,
    warnings: Vec<String>,
}

/// Runs the rules of the schema of a resource, and of everything below it. Returns the warnings.
pub fn check(value: &Value, old: Option<&Value>, schema: &Schema, errors: &mut Errors) -> Vec<String> {
    let subject = Subject { value, old, schema, is_resource: true };
    let correlated = old.map(|_| Correlated { subject, is_unchanged: OnceCell::new() });
    let mut run = Run { budget: &mut { COSTS }, errors, warnings: Vec::new() };
    let _ = run.walk(subject, correlated.as_ref(), &Path::ROOT);
    run.warnings
}

/// Runs the rules on a default: as an update that leaves it unchanged, and then as a creation.
pub(crate) fn check_default(
    default: &Value,
    schema: &Schema,
    is_resource: bool,
    path: &Path<'_>,
    budget: &mut Budget,
    errors: &mut Errors,
) {
    let known = errors.0.len();
    let whole = *budget;
    for old in [Some(default), None] {
        if errors.0.len() == known {
            let mut left = whole;
            let mut run = Run { budget: &mut left, errors, warnings: Vec::new() };
            let _ = run.walk(Subject { value: default, old, schema, is_resource }, None, path);
            *budget = budget.lower(left);
        }
    }
}

impl Rule {
    /// What messages call the rule.
    fn name(&self) -> &str {
        if self.message.is_empty() { self.rule.trim() } else { self.message.trim() }
    }

    /// The path of the field that errors name.
    fn field_path(&self, schema: &Schema, path: &Path<'_>) -> String {
        let mut below = String::new();
        let mut schema = Some(schema);
        for name in
            schema.and_then(|schema| field_path::find(schema, &self.field, true).ok()).into_iter().flat_map(|it| it.0)
        {
            below += &match schema.and_then(|schema| schema.properties.get(&name)) {
                None => format!("[{name}]"),
                Some(_) if below.is_empty() => name.clone(),
                Some(_) => format!(".{name}"),
            };
            schema = schema.and_then(|schema| schema.field(&name));
        }
        if below.is_empty() { shown(path) } else { shown(&path.field(&below)) }
    }
}

fn shown(path: &Path<'_>) -> String {
    Some(path.to_string()).filter(|text| !text.is_empty()).unwrap_or_else(|| "<nil>".into())
}

/// An error that concerns a rule, not the value.
fn failure(field: String, schema: &Schema, detail: String) -> FieldError {
    FieldError { field, reason: Reason::Invalid, bad_value: Some(schema.kind.name().into()), detail }
}

impl Run<'_> {
    /// Checks a value and what it contains. `None`: nothing more is checked.
    fn walk<'v>(&mut self, subject: Subject<'v>, around: Option<&Correlated<'v>>, path: &Path<'_>) -> Option<()> {
        let Subject { value, old, schema, .. } = subject;
        if !schema.has_cel || value.is_null() {
            return Some(());
        }
        self.rules(subject, around, path)?;
        match (value, schema.items.as_deref()) {
            (Value::Object(fields), _) => {
                for (name, value) in fields {
                    let Some(inner) = schema.field(name) else { continue };
                    // The type of an object is never ratcheted.
                    let is_type = matches!(name.as_str(), "apiVersion" | "kind") && path.to_string().is_empty();
                    let old = old.and_then(|old| old.get(name));
                    let around = around.filter(|_| !is_type);
                    let part = Subject { value, old, schema: inner, is_resource: inner.embedded };
                    self.descend(part, around, &schema.path_of(name, path))?;
                }
            }
            // A stored list can outlast a change of its schema to an object. Its elements then have no type for rules.
            (Value::Array(elements), Some(items)) if schema.kind == Kind::Object && !items.cel.is_empty() => {
                let why = "rule compiler initialization error: failed to convert to declType for CEL validation rules";
                let first = elements.first().map(|_| failure(shown(&path.index(0)), items, why.into()));
                self.errors.0.extend(first);
            }
            (Value::Array(elements), Some(items)) if items.has_cel => {
                let before = OldElements::new(old, schema);
                for (at, element) in elements.iter().enumerate() {
                    let old = before.get(element);
                    let part = Subject { value: element, old, schema: items, is_resource: items.embedded };
                    self.descend(part, around, &path.index(at))?;
                }
            }
            _ => {}
        }
        Some(())
    }

    fn descend<'v>(&mut self, subject: Subject<'v>, around: Option<&Correlated<'v>>, path: &Path<'_>) -> Option<()> {
        let own = subject.old.and(around).map(|_| Correlated { subject, is_unchanged: OnceCell::new() });
        self.walk(subject, own.as_ref().or(around), path)
    }

    /// Runs the rules of one schema.
    fn rules(&mut self, subject: Subject<'_>, around: Option<&Correlated<'_>>, path: &Path<'_>) -> Option<()> {
        let Subject { value, old, schema, is_resource } = subject;
        let old = old.filter(|old| !old.is_null());
        let ty = LazyCell::new(|| cel::type_of_schema(schema, "selfType", is_resource, None).unwrap_or(Type::Dyn));
        for rule in &schema.cel {
            let compile = |source: &str| {
                let ty: &Type = &ty;
                Expression::new(source, &|name| variable_type(name, ty, rule.is_old_optional)).ok()
            };
            // A failure is not kept: it can be a lack of threads.
            let known = rule.expression.get();
            let Some(expression) = known.or_else(|| compile(&rule.rule).map(|new| rule.expression.get_or_init(|| new)))
            else {
                if !around.is_some_and(Correlated::is_unchanged) {
                    self.errors.0.push(failure(shown(path), schema, format!("rule compile error: {}", rule.name())));
                }
                continue;
            };
            let is_ratcheted = || !expression.is_transition && around.is_some_and(Correlated::is_unchanged);
            // A rule of an earlier release can fail on each value, which would stop all updates.
            if expression.is_transition && old.is_none() && !rule.is_old_optional
                || expression.has_mistakes && is_ratcheted()
            {
                continue;
            }
            let typed = |json| cel::Value::from_typed_tree(json, schema, is_resource);
            let scope = |name: &str| match name {
                "self" => Some(typed(value)),
                "oldSelf" if rule.is_old_optional => Some(old.map(typed).transpose().map(cel::Value::optional)),
                "oldSelf" => old.map(typed),
                _ => None,
            };
            let outcome = expression.evaluate(&scope, self.budget);
            let name = rule.name();
            let goes_on = !self.budget.is_spent() && !matches!(outcome, Err(EvaluationError::Cost));
            let detail = match outcome {
                _ if self.budget.is_spent() => Budget::SPENT.to_string(),
                Ok(cel::Value::Bool(true)) => continue,
                Ok(_) => {
                    let message = rule.message_of.get_or_init(|| compile(&rule.message_expression));
                    let detail = self.message(rule, message.as_ref(), &scope);
                    let goes_on = detail.is_ok();
                    let field = rule.field_path(schema, path);
                    let error = match detail {
                        Ok(detail) => broken(rule, subject, field, detail),
                        Err(too_expensive) => failure(field, schema, too_expensive),
                    };
                    match is_ratcheted() {
                        true if self.warnings.len() < MAX_WARNINGS => self.warnings.push(error.to_string()),
                        true => {}
                        false => self.errors.0.push(error),
                    }
                    (goes_on && !self.errors.is_full()).then_some(())?;
                    continue;
                }
                Err(error @ EvaluationError::Cost) => {
                    format!(
                        "'{error}': no further validation rules will be run due to call cost exceeds limit for rule: {name}"
                    )
                }
                Err(error @ EvaluationError::NoOverload(_)) => {
                    let why = "call arguments did not match a supported operator, function or macro signature";
                    format!("'{error}': {why} for rule: {name}")
                }
                Err(error) => format!("{error} evaluating rule: {name}"),
            };
            self.errors.0.push(failure(shown(path), schema, detail));
            (goes_on && !self.errors.is_full()).then_some(())?;
        }
        Some(())
    }

    /// The message of a broken rule.
    ///
    /// # Errors
    /// If its expression is too expensive.
    fn message(
        &mut self,
        rule: &Rule,
        expression: Option<&Expression>,
        scope: &Scope<'_, '_>,
    ) -> Result<String, String> {
        const STOPPED: &str = "no further validation rules will be run";

        let outcome = expression.map(|expression| expression.evaluate(scope, self.budget));
        if self.budget.is_spent() {
            return Err(format!("messageExpression evaluation failed due to running out of cost budget, {STOPPED}"));
        }
        if matches!(outcome, Some(Err(EvaluationError::Cost))) {
            let source = &rule.message_expression;
            return Err(format!("{STOPPED} due to call cost exceeds limit for messageExpression: {source:?}"));
        }
        let computed = outcome.and_then(Result::ok);
        Ok(match computed.as_ref().and_then(cel::Value::as_str).map(str::trim) {
            Some(text) if (1..=MAX_MESSAGE).contains(&text.len()) && !text.contains('\n') => text.into(),
            _ if rule.message.is_empty() => format!("failed rule: {}", rule.name()),
            _ => rule.name().into(),
        })
    }
}

fn broken(rule: &Rule, subject: Subject<'_>, field: String, detail: String) -> FieldError {
    let value = (!matches!(subject.schema.kind, Kind::Object | Kind::Array)).then(|| subject.value.into());
    let (reason, bad_value, detail) = match rule.reason.as_str() {
        "FieldValueRequired" => (Reason::Required, None, detail),
        "FieldValueForbidden" => (Reason::Forbidden, None, detail),
        "FieldValueDuplicate" => (Reason::Duplicate, value, String::new()),
        _ => (Reason::Invalid, value, detail),
    };
    FieldError { field, reason, bad_value, detail }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    /// The errors, and then the warnings.
    fn findings(schema: &Value, value: &Value, old: Option<&Value>) -> Vec<String> {
        let mut errors = Errors::default();
        let warnings = check(value, old, &Schema::compile(schema), &mut errors);
        let warnings = warnings.iter().map(|warning| format!("warning {warning}"));
        errors.0.iter().map(|error| format!("{}|{}", error.field, error.detail)).chain(warnings).collect()
    }

    #[test]
    fn rules_see_the_value_and_the_old_one() {
        let schema = json!({
            "type": "object",
            "properties": {
                "min": {"type": "integer"}, "max": {"type": "integer"}, "a-b": {"type": "string"}, "wait": {"type": "string"},
                "class": {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "is immutable"}]},
            },
            "x-kubernetes-validations": [
                {"rule": "self.min <= self.max", "messageExpression": "'min is ' + string(self.min)"},
                {"rule": "!has(self.a__dash__b) || self.a__dash__b.startsWith('x')"},
                {"rule": "!has(self.wait) || duration(self.wait) > duration('1m')", "fieldPath": ".wait"},
            ],
        });
        let found = |value: Value, old: Option<Value>| findings(&schema, &value, old.as_ref());
        let good = json!({"min": 1, "max": 2, "a-b": "xy", "class": "c"});
        assert_eq!(found(good.clone(), None), Vec::<String>::new());
        assert_eq!(found(json!({"min": 3, "max": 2}), None), ["<nil>|min is 3"]);
        let changed = json!({"min": 1, "max": 2, "a-b": "y", "class": "d"});
        let failed = "failed rule: !has(self.a__dash__b) || self.a__dash__b.startsWith('x')";
        assert_eq!(found(changed.clone(), Some(good)), [&format!("<nil>|{failed}"), "class|is immutable"]);
        assert_eq!(found(changed.clone(), Some(changed)), [format!("warning <nil>: Invalid value: {failed}")]);
        let short = found(json!({"min": 1, "max": 2, "wait": "5s"}), None);
        assert_eq!(short, ["wait|failed rule: !has(self.wait) || duration(self.wait) > duration('1m')"]);
    }

    #[test]
    fn errors_have_the_paths_of_keys_and_the_messages_of_rules() {
        let positive =
            json!({"type": "integer", "x-kubernetes-validations": [{"rule": "6 / self > 1", "message": " small "}]});
        let schema = json!({
            "type": "object",
            "properties": {"ports": {"type": "object", "additionalProperties": positive}},
            "x-kubernetes-validations": [{"rule": "false", "fieldPath": ".ports['a.b']", "messageExpression": "'a\\nb'"}],
        });
        let want =
            ["ports[a.b]|failed rule: false", "ports[a]|division by zero evaluating rule: small", "ports[b]|small"];
        assert_eq!(findings(&schema, &json!({"ports": {"a": 0, "b": 9}}), None), want);
    }

    #[test]
    fn an_element_without_an_identity_is_ratcheted_with_its_list() {
        let items = json!({"type": "integer", "x-kubernetes-validations": [{"rule": "self > 0", "message": "m"}]});
        let schema =
            json!({"type": "object", "properties": {"a": {"type": "array", "items": items}, "b": {"type": "integer"}}});
        let old = json!({"a": [0]});
        assert_eq!(findings(&schema, &json!({"a": [0], "b": 1}), Some(&old)), ["warning a[0]: Invalid value: 0: m"]);
        assert_eq!(findings(&schema, &json!({"a": [0, 1]}), Some(&old)), ["a[0]|m"]);
    }

    #[test]
    fn a_rule_for_the_items_of_an_object_fails_on_a_stored_list() {
        let items = json!({"type": "integer", "x-kubernetes-validations": [{"rule": "self > 0"}]});
        let schema = json!({"type": "object", "properties": {"a": {"type": "object", "items": items}}});
        let stored = json!({"a": [1]});
        let why = "rule compiler initialization error: failed to convert to declType for CEL validation rules";
        assert_eq!(findings(&schema, &stored, Some(&stored)), [format!("a[0]|{why}")]);
        assert_eq!(findings(&schema, &json!({"a": {}}), Some(&stored)), Vec::<String>::new());
    }

    #[test]
    fn a_stored_rule_with_an_unknown_function_leaves_unchanged_values_alone() {
        let number = json!({"type": "integer", "x-kubernetes-validations": [{"rule": "math.abs(self) < 5"}]});
        let schema = json!({"type": "object", "properties": {"a": number}});
        assert_eq!(findings(&schema, &json!({"a": 1}), Some(&json!({"a": 1}))), Vec::<String>::new());
        assert!(findings(&schema, &json!({"a": 2}), Some(&json!({"a": 1})))[0].contains("no such overload: abs"));
    }

    #[test]
    fn an_expensive_rule_is_stopped() {
        let schema = json!({
            "type": "object",
            "properties": {"list": {"type": "array", "items": {"type": "string"}}},
            "x-kubernetes-validations": [{"rule": "self.list.all(x, self.list.all(y, x == y))"}],
        });
        let found = findings(&schema, &json!({"list": vec!["x".repeat(1000); 2_000]}), None);
        assert!(found[0].contains("call cost exceeds limit"), "{found:?}");
    }
}
