//! The functions that take lambdas: `map(list, lambda('x', lambdaVariables('x').name))`.

use serde_json::{Map, Value};

use super::evaluator::Template;
use super::expression::Expression;
use super::fault::{Outcome, invalid};

impl Template {
    /// Calls a lambda. It may declare fewer variables than there are values.
    fn invoke(&mut self, lambda: &Expression, values: &[&Value]) -> Outcome {
        let parts = match lambda {
            Expression::Call(name, arguments) if name == "lambda" => arguments.split_last(),
            _ => None,
        };
        let Some((body, names)) = parts.filter(|(_, names)| (1..=values.len()).contains(&names.len())) else {
            return invalid(format!("a lambda with 1 to {} variables is expected", values.len()));
        };
        let mut variables = Vec::new();
        for (name, value) in names.iter().zip(values) {
            let Expression::Literal(Value::String(name)) = name else {
                return invalid("a lambda's variable needs a name");
            };
            variables.push((name.clone(), self.budget.admit(Value::clone(value))?));
        }
        let outer = self.locals.lambda.len();
        self.locals.lambda.extend(variables);
        let result = self.expression(body);
        self.locals.lambda.truncate(outer);
        result
    }

    fn test(&mut self, lambda: &Expression, values: &[&Value]) -> Outcome<bool> {
        self.invoke(lambda, values)?.as_bool().map_or_else(|| invalid("the lambda must return true or false"), Ok)
    }

    fn key(&mut self, lambda: &Expression, item: &Value) -> Outcome<String> {
        match self.invoke(lambda, &[item])? {
            Value::String(key) => Ok(key),
            _ => invalid("the lambda must return a string"),
        }
    }

    pub(super) fn with_lambdas(&mut self, name: &str, arguments: &[Expression]) -> Outcome {
        let wrong = || invalid(format!("the function '{name}' expects a collection and its lambdas"));
        let Some((input, rest)) = arguments.split_first() else { return wrong() };
        let items = match (name, self.expression(input)?, rest) {
            ("mapvalues", Value::Object(fields), [lambda]) => {
                return fields.into_iter().map(|(key, value)| Ok((key, self.invoke(lambda, &[&value])?))).collect();
            }
            (_, Value::Array(items), _) => items,
            _ => return wrong(),
        };
        let mut numbered = items.iter().enumerate().map(|(at, item)| (Value::from(at), item));
        match (name, rest) {
            ("map", [lambda]) => numbered.map(|(at, item)| self.invoke(lambda, &[item, &at])).collect(),
            ("filter", [lambda]) => {
                let kept = numbered.map(|(at, item)| Ok(self.test(lambda, &[item, &at])?.then(|| item.clone())));
                kept.filter_map(Outcome::transpose).collect()
            }
            ("reduce", [first, lambda]) => {
                let first = self.expression(first)?;
                numbered.try_fold(first, |sum, (at, item)| self.invoke(lambda, &[&sum, item, &at]))
            }
            ("sort", [lambda]) => {
                // A binary insertion is stable, and ends with any lambda, also one that is no order.
                let mut sorted: Vec<&Value> = Vec::new();
                for item in &items {
                    let mut low = 0;
                    let mut high = sorted.len();
                    while low < high {
                        let middle = low.midpoint(high);
                        if self.test(lambda, &[item, sorted[middle]])? { high = middle } else { low = middle + 1 }
                    }
                    self.budget.spend((sorted.len() - low) / 64)?;
                    sorted.insert(low, item);
                }
                Ok(sorted.into_iter().cloned().collect())
            }
            ("toobject", [key] | [key, _]) => {
                let mut object = Map::new();
                for item in &items {
                    let value = rest.get(1).map_or_else(|| Ok(item.clone()), |lambda| self.invoke(lambda, &[item]))?;
                    if object.insert(self.key(key, item)?, value).is_some() {
                        return invalid("the function 'toObject' has got the same key twice");
                    }
                }
                Ok(object.into())
            }
            ("groupby", [key]) => {
                let mut groups = std::collections::BTreeMap::<String, Vec<Value>>::new();
                for item in &items {
                    groups.entry(self.key(key, item)?).or_default().push(item.clone());
                }
                Ok(groups.into_iter().collect())
            }
            _ => wrong(),
        }
    }
}
