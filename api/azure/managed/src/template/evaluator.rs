//! Evaluates the values of one template: expressions, parameters, variables, loops over properties, users' functions.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value};

use super::context::Context;
use super::expression::{self, Expression};
use super::fault::{Budget, Fault, Lookup, Outcome, field, has_text, invalid, property};
use super::functions::{COMPUTED, Call, index};

/// Most rounds of a `copy` loop, as in Azure.
pub(super) const MAX_COPIES: i64 = 800;
/// Deepest recursion through values, calls, variables and functions together. It bounds the stack.
const MAX_DEPTH: usize = 100;
/// Keys of a section that are searched without charge: Azure allows 256 parameters and 256 variables.
const FREE_KEYS: usize = 256;
/// Arguments of a call that its error may name. No function has a name at a later place.
const MAX_NAMES: usize = 4;

/// Values of parameters by name in lower case. `None` is one that is not known before the deployment.
pub type Arguments = BTreeMap<String, Option<Value>>;

/// One round of a `copy` loop.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub name: String,
    pub index: i64,
    /// Whether it copies a resource or an output, so that `copyIndex()` needs no name.
    pub is_outer: bool,
}

/// What the expressions at one place of a template see.
#[derive(Default)]
pub(super) struct Locals {
    pub rounds: Vec<Round>,
    /// Variables of lambdas, innermost last.
    pub lambda: Vec<(String, Value)>,
    /// In a user's function, its parameters by name in lower case.
    pub function: Option<Map<String, Value>>,
}

/// A template with its parameters.
#[derive(Default)]
pub struct Template {
    pub(super) source: Arc<Value>,
    pub(super) context: Context,
    pub(super) budget: Budget,
    pub(super) locals: Locals,
    /// Ids of resources by their symbolic name, loop name and name, in lower case.
    pub(super) names: HashMap<String, Vec<String>>,
    pub(super) arguments: Arguments,
    /// Evaluated parameters and variables. `None` while one is being evaluated.
    values: HashMap<String, Option<Value>>,
    results: HashMap<Lookup, Option<Value>>,
    depth: usize,
    /// What a look-up by name costs: a key in another letter case, or one that is absent, is found by reading all keys.
    pub(super) scan_cost: usize,
}

fn is_literal(expression: &Expression) -> bool {
    matches!(expression, Expression::Literal(_))
}

/// Removes a computed name from a message, which has it in quotes, and may have it in lower case.
fn hide_name(fault: Fault, name: &str) -> Fault {
    let Fault::Invalid(message) = fault else { return fault };
    let quoted = format!("'{name}'");
    Fault::Invalid(message.replace(&quoted, COMPUTED).replace(&quoted.to_lowercase(), COMPUTED))
}

/// The most keys of an object among the declarations of a template, down to `levels` below `value`.
fn widest(value: &Value, levels: usize) -> usize {
    let below = |inner: &Value| levels.checked_sub(1).map_or(0, |levels| widest(inner, levels));
    match value {
        Value::Object(fields) => fields.values().map(below).fold(fields.len(), usize::max),
        Value::Array(items) => items.iter().map(below).max().unwrap_or(0),
        _ => 0,
    }
}

/// The keys that a look-up of a parameter, a variable, a function or a resource may read beyond [`FREE_KEYS`].
fn scan_cost(source: &Value) -> usize {
    let loops = field(field(source, "variables"), "copy").as_array().into_iter().flatten();
    let loops = loops.map(|copy| widest(copy, 0).max(1)).sum();
    let sections = [("parameters", 1), ("resources", 1), ("functions", 5)];
    let costs = sections.into_iter().map(|(name, levels)| widest(field(source, name), levels));
    costs.fold(widest(source, 1).max(loops), usize::max).saturating_sub(FREE_KEYS)
}

impl Template {
    /// Checks the parameters against their declarations.
    pub fn new(source: Value, arguments: Arguments, context: Context, budget: Budget) -> Outcome<Template> {
        let source = Arc::new(budget.admit(source)?);
        let scan_cost = scan_cost(&source);
        let mut template = Template { source, context, budget, arguments, scan_cost, ..Template::default() };
        template.check_parameters()?;
        Ok(template)
    }

    /// Gives the result of a look-up; `None` if it is not known before the deployment.
    pub fn provide(&mut self, lookup: Lookup, result: Option<Value>) {
        self.results.insert(lookup, result);
    }

    /// Evaluates all expressions in a value.
    pub(super) fn value(&mut self, value: &Value) -> Outcome {
        self.partial(value, None)
    }

    /// The same. With `is_open`, an expression whose value is not known stays as its text, and sets the flag.
    pub(super) fn partial(&mut self, value: &Value, is_open: Option<&std::cell::Cell<bool>>) -> Outcome {
        let result = self.deeper(|this| match value {
            Value::String(text) => {
                this.budget.spend(text.len())?;
                match (this.expression(&expression::parse(text)?), is_open) {
                    (Err(Fault::Unknown), Some(is_open)) => {
                        is_open.set(true);
                        Ok(value.clone())
                    }
                    (result, _) => result,
                }
            }
            Value::Array(items) => items.iter().map(|item| this.partial(item, is_open)).collect(),
            Value::Object(fields) => this.object(fields, is_open),
            _ => Ok(value.clone()),
        });
        self.budget.admit(result?)
    }

    fn object(&mut self, fields: &Map<String, Value>, is_open: Option<&std::cell::Cell<bool>>) -> Outcome {
        let mut object = Map::new();
        for (key, value) in fields {
            if let Some(loops) = value.as_array().filter(|_| key.eq_ignore_ascii_case("copy")) {
                for copy in loops {
                    let name = self.text(field(copy, "name"), "the name of a copy")?;
                    let items = self.copies(copy, &name, false, |this| this.partial(field(copy, "input"), is_open));
                    object.insert(name, items?.into());
                }
            } else {
                let name = self.text(&key.as_str().into(), "a key")?;
                object.insert(name, self.partial(value, is_open).map_err(|fault| fault.at(key))?);
            }
        }
        Ok(object.into())
    }

    /// Evaluates a value that must be a text.
    pub(super) fn text(&mut self, value: &Value, what: &str) -> Outcome<String> {
        match self.value(value)? {
            Value::String(text) => Ok(text),
            _ => invalid(format!("{what} must be a string")),
        }
    }

    /// Runs `each` once for every round of a loop.
    pub(super) fn copies<T>(
        &mut self,
        copy: &Value,
        name: &str,
        is_outer: bool,
        mut each: impl FnMut(&mut Template) -> Outcome<T>,
    ) -> Outcome<Vec<T>> {
        let count = self.value(field(copy, "count"))?.as_i64().filter(|count| (0..=MAX_COPIES).contains(count));
        let Some(count) = count else { return invalid(format!("the count of a copy must be from 0 to {MAX_COPIES}")) };
        let rounds = (0..count).map(|index| {
            self.locals.rounds.push(Round { name: name.into(), index, is_outer });
            let result = each(self);
            self.locals.rounds.pop();
            result
        });
        rounds.collect()
    }

    /// Runs `run` at another place of the template.
    pub(super) fn with<T>(&mut self, locals: Locals, run: impl FnOnce(&mut Template) -> T) -> T {
        let outer = std::mem::replace(&mut self.locals, locals);
        let result = run(self);
        self.locals = outer;
        result
    }

    fn deeper(&mut self, run: impl FnOnce(&mut Template) -> Outcome) -> Outcome {
        if self.depth >= MAX_DEPTH {
            return invalid(format!("values, variables and functions are nested more than {MAX_DEPTH} times"));
        }
        self.depth += 1;
        let result = run(self);
        self.depth -= 1;
        result
    }

    pub(super) fn expression(&mut self, expression: &Expression) -> Outcome {
        let result = self.deeper(|this| match expression {
            Expression::Literal(value) => Ok(value.clone()),
            Expression::Call(name, arguments) => this.call(name, arguments),
            Expression::Access(base, keys) => {
                let base = this.expression(base)?;
                let values = keys.iter().map(|key| this.expression(key)).collect::<Outcome<Vec<Value>>>()?;
                let mut steps = values.iter().zip(keys);
                steps.try_fold(&base, |value, (key, written)| index(value, key, is_literal(written))).cloned()
            }
        });
        self.budget.admit(result?)
    }

    pub(super) fn condition(&mut self, expression: &Expression) -> Outcome<bool> {
        self.expression(expression)?.as_bool().map_or_else(|| invalid("a condition must be true or false"), Ok)
    }

    fn call(&mut self, name: &str, arguments: &[Expression]) -> Outcome {
        match (name, arguments) {
            ("if", [condition, then, otherwise]) => {
                let chosen = if self.condition(condition)? { then } else { otherwise };
                return self.expression(chosen);
            }
            ("and" | "or", [_, _, ..]) => {
                for argument in arguments {
                    if self.condition(argument)? == (name == "or") {
                        return Ok((name == "or").into());
                    }
                }
                return Ok((name == "and").into());
            }
            ("filter" | "map" | "mapvalues" | "reduce" | "sort" | "toobject" | "groupby", _) => {
                return self.with_lambdas(name, arguments);
            }
            _ => {}
        }
        let values = arguments.iter().map(|argument| self.expression(argument)).collect::<Outcome<Vec<Value>>>()?;
        self.apply(&Call { name, arguments: &values }).map_err(|fault| {
            let computed = values.iter().zip(arguments).filter(|(_, written)| !is_literal(written));
            computed.filter_map(|(value, _)| value.as_str()).take(MAX_NAMES).fold(fault, hide_name)
        })
    }

    fn apply(&mut self, call: &Call<'_>) -> Outcome {
        if self.scan_cost > 0 && (["parameters", "variables"].contains(&call.name) || call.name.contains('.')) {
            self.budget.spend(self.scan_cost)?;
        }
        match call.name {
            "parameters" => self.parameter(call.text(0)?),
            "variables" => self.variable(call.text(0)?),
            "copyindex" => self.copy_index(call),
            "lambdavariables" => {
                let name = call.text(0)?;
                let found = self.locals.lambda.iter().rfind(|(known, _)| known.eq_ignore_ascii_case(name));
                found.map_or_else(|| call.wrong("a variable of a lambda around it"), |(_, value)| Ok(value.clone()))
            }
            "reference" | "references" => self.reference(call),
            name if name.contains('.') => self.user_function(call),
            name if name.starts_with("list") => {
                let action = Some((name.into(), call.arguments.get(2).cloned().unwrap_or_default()));
                self.look_up(Lookup { id: self.id_of(call.text(0)?)?, action })
            }
            _ => self.context.call(call),
        }
    }

    /// Evaluates a parameter or a variable once.
    fn memoized(&mut self, kind: &str, name: &str, evaluate: impl FnOnce(&mut Template) -> Outcome) -> Outcome {
        let key = format!("{kind} '{}'", name.to_lowercase());
        match self.values.get(&key) {
            Some(Some(value)) => return Ok(value.clone()),
            Some(None) => return invalid(format!("the {key} depends on itself")),
            None => self.values.insert(key.clone(), None),
        };
        let result = self.with(Locals::default(), evaluate);
        match &result {
            Ok(value) => self.values.insert(key, Some(value.clone())),
            Err(_) => self.values.remove(&key),
        };
        result.map_err(|fault| fault.at(format_args!("{kind} '{name}'")))
    }

    pub(super) fn parameter(&mut self, name: &str) -> Outcome {
        if let Some(own) = &self.locals.function {
            let missing = || invalid(format!("the function has no parameter '{name}'"));
            return own.get(&name.to_lowercase()).cloned().map_or_else(missing, Ok);
        }
        let source = self.source.clone();
        self.memoized("parameter", name, |this| {
            let Some(declaration) = property(field(&source, "parameters"), name) else {
                return invalid("it is not declared");
            };
            let value = match (this.arguments.get(&name.to_lowercase()), property(declaration, "defaultValue")) {
                (Some(None), _) => return Err(Fault::Unknown),
                (Some(Some(value)), _) if !value.is_null() => value.clone(),
                (_, Some(default)) => this.value(default)?,
                (_, None) => Value::Null,
            };
            this.check_type(declaration, &value, 0).map(|()| value)
        })
    }

    fn variable(&mut self, name: &str) -> Outcome {
        let source = self.source.clone();
        let variables = field(&source, "variables");
        self.memoized("variable", name, |this| {
            let mut loops = field(variables, "copy").as_array().into_iter().flatten();
            match (loops.find(|copy| has_text(copy, "name", name)), property(variables, name)) {
                (Some(copy), _) => {
                    this.copies(copy, name, false, |this| this.value(field(copy, "input"))).map(Value::from)
                }
                (None, Some(value)) => this.value(value),
                (None, None) => invalid("it is not declared"),
            }
        })
    }

    fn copy_index(&self, call: &Call<'_>) -> Outcome {
        let name = call.arguments.first().and_then(Value::as_str);
        let at = usize::from(name.is_some());
        let offset = if call.arguments.len() > at { call.int(at)? } else { 0 };
        let is_meant = |round: &&Round| name.map_or(round.is_outer, |name| round.name.eq_ignore_ascii_case(name));
        match self.locals.rounds.iter().rfind(is_meant) {
            Some(round) => Ok(round.index.saturating_add(offset).into()),
            None => call.wrong("a copy loop around it, and the name of that unless it copies a resource"),
        }
    }

    fn user_function(&mut self, call: &Call<'_>) -> Outcome {
        let source = self.source.clone();
        let (namespace, member) = call.name.rsplit_once('.').unwrap_or_default();
        let is_it = |one: &&Value| has_text(one, "namespace", namespace);
        self.budget.spend(field(&source, "functions").as_array().map_or(0, Vec::len) * 16)?;
        let mut spaces = field(&source, "functions").as_array().into_iter().flatten().filter(is_it);
        let Some(function) = spaces.find_map(|space| property(field(space, "members"), member)) else {
            return invalid(format!("the template function '{}' is not valid", call.name));
        };
        let declared = field(function, "parameters").as_array().map(Vec::as_slice).unwrap_or_default();
        if declared.len() != call.arguments.len() {
            return call.wrong(&format!("{} arguments", declared.len()));
        }
        let names = declared.iter().map(|one| field(one, "name").as_str().unwrap_or_default().to_lowercase());
        let locals =
            Locals { function: Some(names.zip(call.arguments.iter().cloned()).collect()), ..Locals::default() };
        self.with(locals, |this| this.value(field(field(function, "output"), "value")))
    }

    /// The id that a look-up means: its argument, or that of the only resource of the template with this name.
    fn id_of(&self, name: &str) -> Outcome<String> {
        let name = name.to_lowercase();
        match self.names.get(&name).map(Vec::as_slice) {
            Some([id]) => Ok(id.clone()),
            _ if name.starts_with('/') => Ok(name),
            None if name.split_once('/').is_some_and(|(namespace, _)| namespace.contains('.')) => {
                Ok(format!("{}/providers/{name}", self.context.scope(None, None).to_lowercase()))
            }
            _ => invalid(format!("the template has no resource '{name}', or more than one")),
        }
    }

    fn look_up(&self, lookup: Lookup) -> Outcome {
        match self.results.get(&lookup) {
            Some(result) => result.clone().ok_or(Fault::Unknown),
            None => Err(Fault::Needs(lookup)),
        }
    }

    fn reference(&mut self, call: &Call<'_>) -> Outcome {
        let is_full = call.arguments.iter().skip(1).filter_map(Value::as_str).any(|it| it.eq_ignore_ascii_case("full"));
        let read = |id: String| {
            let resource = self.budget.admit(self.look_up(Lookup { id, action: None })?)?;
            Ok(if is_full { resource } else { field(&resource, "properties").clone() })
        };
        if call.name == "reference" {
            return read(self.id_of(call.text(0)?)?);
        }
        let Some(ids) = self.names.get(&call.text(0)?.to_lowercase()) else { return call.wrong("a symbolic name") };
        ids.iter().cloned().map(read).collect()
    }
}
