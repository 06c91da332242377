//! The expressions in `x-kubernetes-validations`, and what they may cost.
//!
//! An expression below lists and maps runs for each of their values. Both a single one and all of a schema have a
//! limit, for the largest object that the schema allows.

use kelson_tree::Value;

use crate::cel::types::Type;
use crate::cel::{self, Dialect, Sizes};
use crate::custom::field_path;
use crate::custom::rules::variable_type;
use crate::custom::{Kind, Schema};
use crate::validate::read::text;
use crate::validate::{Errors, FieldError, Path, Reason};

/// Highest estimated cost of an expression.
const MAX_COST: u64 = 10_000_000;
/// Highest estimated cost of all expressions of a schema.
const MAX_TOTAL: u64 = 100_000_000;
/// Expressions that are named if a schema is too expensive.
const MAX_NAMED: usize = 4;
const REASONS: [&str; 4] = ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];

/// Checks what does not depend on the expressions.
pub fn check_texts(rules: &[Value], schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    let has_breaks = |text: &str| text.contains(['\n', '\r']);
    let parsed = std::cell::LazyCell::new(|| Schema::compile(schema));
    for (rule, path) in path.items(rules) {
        let source = text(rule, "rule").trim();
        let message = text(rule, "message");
        let message_path = path.field("message");
        if source.is_empty() {
            errors.required(&path.field("rule"), "rule is not specified");
        } else if !message.is_empty() && message.trim().is_empty() {
            errors.invalid(&message_path, message, "must be non-empty if specified");
        } else if has_breaks(message.trim()) {
            errors.invalid(&message_path, message, "must not contain line breaks");
        } else if has_breaks(source) && message.is_empty() {
            errors.required(&message_path, "message must be specified if rule contains line breaks");
        }
        let expression = text(rule, "messageExpression");
        if !expression.is_empty() && expression.trim().is_empty() {
            errors.required(&path.field("messageExpression"), "messageExpression must be non-empty if specified");
        }
        let reason = text(rule, "reason");
        if !reason.is_empty() && !REASONS.contains(&reason) {
            errors.not_supported(&path.field("reason"), reason, &REASONS);
        }
        let field = text(rule, "fieldPath");
        let path = path.field("fieldPath");
        if !field.is_empty() && field.trim().is_empty() {
            errors.invalid(&path, field, "must be non-empty if specified");
        }
        if has_breaks(field) {
            errors.invalid(&path, field, "must not contain line breaks");
        }
        if !field.is_empty() && field_path::find(&parsed, field, true).is_err() {
            errors.invalid(&path, field, "must be a valid path");
        }
    }
}

/// The cost of all expressions of a schema.
#[derive(Default)]
pub struct TotalCost {
    cost: u64,
    /// The fields of the most expensive ones.
    highest: Vec<(u64, String)>,
}

impl TotalCost {
    fn add(&mut self, cost: u64, path: &Path<'_>) {
        self.cost = self.cost.saturating_add(cost);
        if cost >= MAX_TOTAL / 100 {
            let at = self.highest.partition_point(|(other, _)| *other >= cost);
            self.highest.insert(at, (cost, path.to_string()));
            self.highest.truncate(MAX_NAMED);
        }
    }

    pub fn check(&self, path: &Path<'_>, errors: &mut Errors) {
        if self.cost <= MAX_TOTAL {
            return;
        }
        for (_, field) in &self.highest {
            let detail = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
            let error =
                FieldError { field: field.clone(), reason: Reason::Forbidden, bad_value: None, detail: detail.into() };
            errors.0.push(error);
        }
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        errors.forbidden(path, too_expensive(what, self.cost, MAX_TOTAL));
    }
}

fn too_expensive(what: &str, cost: u64, limit: u64) -> String {
    let factor = cost as f64 / limit as f64;
    let factor = match factor {
        factor if factor > 100.0 => "more than 100x".to_string(),
        // One digit would say that nothing is wrong.
        factor if factor < 1.5 => format!("{factor:.6}x"),
        factor => format!("{factor:.1}x"),
    };
    format!(
        "{what} exceeds budget by factor of {factor} (try simplifying the rule, or adding maxItems, maxProperties, and \
         maxLength where arrays, maps, and strings are declared)"
    )
}

/// A schema with expressions on it or below it.
pub struct RuleScope<'s> {
    schema: &'s Schema,
    is_object: bool,
    /// Values of the schema that an object has at most; `None` if a list or map around them has no limit.
    count: Option<u64>,
}

impl<'s> RuleScope<'s> {
    pub fn root(schema: &'s Schema) -> RuleScope<'s> {
        RuleScope { schema, is_object: true, count: Some(1) }
    }

    fn inner(&self, schema: &'s Schema) -> RuleScope<'s> {
        let rules = self.schema.rules.as_ref();
        let most = match self.schema.kind {
            Kind::Array => rules.and_then(|rules| rules.max_items),
            Kind::Object if self.schema.additional.is_some() => rules.and_then(|rules| rules.max_properties),
            _ => Some(1),
        };
        let count = self.count.zip(most).map(|(count, most)| count.saturating_mul(most as u64));
        RuleScope { schema, is_object: schema.embedded, count }
    }

    pub fn property(&self, name: &str) -> Option<RuleScope<'s>> {
        self.schema.properties.get(name).map(|property| self.inner(property))
    }

    pub fn values(&self) -> Option<RuleScope<'s>> {
        self.schema.additional.as_deref().map(|values| self.inner(values))
    }

    pub fn items(&self) -> Option<RuleScope<'s>> {
        self.schema.items.as_deref().map(|items| self.inner(items))
    }

    /// Checks the expressions of this schema. `uncorrelated`: a list around them whose elements have no old values.
    pub fn check(
        &self,
        rules: &[Value],
        uncorrelated: Option<&Path<'_>>,
        path: &Path<'_>,
        total: &mut TotalCost,
        errors: &mut Errors,
    ) {
        let value = cel::type_of_schema(self.schema, "selfType", self.is_object, None);
        let sizes = Sizes::in_version(self.schema, self.is_object, crate::versions::current());
        let Some((value, sizes)) = value.zip(sizes) else { return };
        let count = self.count.unwrap_or_else(|| sizes.most_in_request());
        for (rule, path) in path.items(rules) {
            if errors.is_full() {
                return;
            }
            let is_old_optional = rule.get("optionalOldSelf") == Some(&Value::Bool(true));
            let compile = |source: &str, what: &str, wanted: Type, refusal: &str| {
                let accept = |ty: &Type| if ty.is(&wanted) { Ok(()) } else { Err(refusal.to_string()) };
                cel::check(source, &|name| variable_type(name, &value, is_old_optional), Dialect::Base, what, accept)
            };
            let mut limit = |name: &str, what: &str, cost: u64, errors: &mut Errors| {
                let path = path.field(name);
                if cost > MAX_COST {
                    errors.forbidden(&path, too_expensive(what, cost, MAX_COST));
                }
                total.add(cost, &path);
            };
            let source = text(rule, "rule");
            let uses_old = match compile(source, "", Type::Bool, "cel expression must evaluate to a bool") {
                Ok(checked) => {
                    let cost = checked.highest_cost(&sizes).saturating_mul(count);
                    limit("rule", "estimated rule cost", cost, errors);
                    let message = text(rule, "messageExpression");
                    if !message.is_empty() {
                        let refusal = "messageExpression must evaluate to a string";
                        match compile(message, "messageExpression", Type::String, refusal) {
                            Ok(message) => {
                                let cost = message.highest_cost(&sizes);
                                limit("messageExpression", "estimated messageExpression cost", cost, errors);
                            }
                            Err(detail) => refuse(rule, &path.field("messageExpression"), &detail, errors),
                        }
                    }
                    checked.uses("oldSelf")
                }
                Err(detail) => {
                    refuse(rule, &path.field("rule"), &detail, errors);
                    false
                }
            };
            match (uses_old, uncorrelated, rule.get("optionalOldSelf")) {
                (true, Some(list), _) => {
                    let detail =
                        format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {list}");
                    errors.invalid(&path.field("rule"), source, detail);
                }
                (false, _, Some(set)) if !set.is_null() => {
                    let detail = "may not be set if oldSelf is not used in rule";
                    errors.invalid(&path.field("optionalOldSelf"), set.clone(), detail);
                }
                _ => {}
            }
        }
    }
}

/// Refuses a rule as a whole, which the message shows with Go's names.
fn refuse(rule: &Value, path: &Path<'_>, detail: &str, errors: &mut Errors) {
    let shown = [
        ("Rule", "rule", Value::from("")),
        ("Message", "message", Value::from("")),
        ("MessageExpression", "messageExpression", Value::from("")),
        ("Reason", "reason", Value::Null),
        ("FieldPath", "fieldPath", Value::from("")),
        ("OptionalOldSelf", "optionalOldSelf", Value::Null),
    ];
    let shown = shown.map(|(name, field, none)| {
        let value = rule.get(field).unwrap_or(&none).to_string();
        format!("{name:?}:{}", value.replace('&', "\\u0026").replace('<', "\\u003c").replace('>', "\\u003e"))
    });
    let detail = format!("{{{}}}: {detail}", shown.join(","));
    errors.0.push(FieldError { field: path.to_string(), reason: Reason::Invalid, bad_value: None, detail });
}
