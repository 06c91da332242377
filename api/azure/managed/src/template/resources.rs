//! The resources of a template: loops, conditions, ids and dependencies; then their bodies, and the outputs.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::context::typed_path;
use super::evaluator::{Arguments, Locals, Round, Template};
use super::expression::is_bracketed;
use super::fault::{Fault, Outcome, field, has_text, invalid, property};
use super::parameters::type_name;
use crate::resource::deployment;

/// Most resources of a template, copies included, as in Azure.
const MAX_RESOURCES: usize = 800;
/// Keys of a resource that are no part of its request, in lower case.
const DIRECTIVES: &str = "type name apiversion dependson copy condition scope comments resources resourcegroup subscriptionid existing metadata";

/// One resource of a template, or one copy of it.
#[derive(Clone, Debug)]
pub struct Instance {
    /// Empty for a resource whose condition is false and whose name cannot be evaluated.
    pub id: String,
    /// False if its condition is, or if it only names an existing resource.
    pub is_deployed: bool,
    /// Places of the instances that come before it.
    pub depends_on: BTreeSet<usize>,
    definition: Arc<Value>,
    rounds: Vec<Round>,
    /// What `dependsOn` and `reference` may call it, in lower case.
    aliases: Vec<String>,
}

/// An evaluated value.
pub struct Body {
    pub value: Value,
    /// Whether it still has expressions, whose values are not known before the deployment.
    pub is_open: bool,
}

/// A nested deployment, ready to be run.
pub struct NestedDeployment {
    pub template: Value,
    pub arguments: Arguments,
    pub location: Option<String>,
}

/// Type and name of the resource around a child.
struct Parent {
    kind: String,
    name: String,
}

impl Instance {
    /// Whether it is a nested deployment.
    pub fn is_nested(&self) -> bool {
        has_text(&self.definition, "type", deployment::KIND)
    }

    /// The API version that the template names.
    pub fn api_version(&self) -> &Value {
        field(&self.definition, "apiVersion")
    }

    fn locals(&self) -> Locals {
        Locals { rounds: self.rounds.clone(), ..Locals::default() }
    }
}

impl Template {
    /// All resources with their dependencies, in the order of the template.
    pub fn instances(&mut self) -> Outcome<Vec<Instance>> {
        let source = self.source.clone();
        let definitions: Vec<(Option<&str>, &Value)> = match field(&source, "resources") {
            Value::Array(all) => all.iter().map(|definition| (None, definition)).collect(),
            Value::Object(all) => all.iter().map(|(symbol, definition)| (Some(symbol.as_str()), definition)).collect(),
            _ => return invalid("the required property 'resources' is missing"),
        };
        let mut all = Vec::new();
        let mut places: HashMap<String, Vec<usize>> = HashMap::new();
        for (at, (symbol, definition)) in definitions.into_iter().enumerate() {
            let first = all.len();
            let place = || format!("resource {}", symbol.map_or(at.to_string(), |symbol| format!("'{symbol}'")));
            let groups = self.expand(symbol, definition, &mut all).map_err(|fault| fault.at(place()))?;
            // Also the name of a loop without rounds is known.
            for group in groups {
                let own = (first..all.len()).filter(|at| *all[*at].definition == *definition);
                places.entry(group.to_lowercase()).or_default().extend(own);
            }
        }
        let mut deployed = BTreeSet::new();
        for (at, instance) in all.iter().enumerate() {
            if instance.is_deployed && !deployed.insert(instance.id.to_lowercase()) {
                return invalid(format!("the resource '{}' is defined multiple times", instance.id));
            }
            for alias in &instance.aliases {
                let known = places.entry(alias.clone()).or_default();
                self.budget.spend(self.scan_cost)?;
                // A symbolic name hides the name of another resource.
                if !known.contains(&at) && property(field(&source, "resources"), alias).is_none() {
                    known.push(at);
                }
            }
        }
        for at in (0..all.len()).filter(|at| all[*at].is_deployed).collect::<Vec<_>>() {
            let needed = self.dependencies(&all[at], &places).map_err(|fault| fault.at(&all[at].id))?;
            all[at].depends_on = needed.into_iter().filter(|other| *other != at).collect();
        }
        let ids = |places: Vec<usize>| {
            let mut ids: Vec<String> = places.into_iter().map(|at| all[at].id.to_lowercase()).collect();
            ids.dedup();
            ids
        };
        self.names = places.into_iter().map(|(name, places)| (name, ids(places))).collect();
        Ok(all)
    }

    /// Adds the instances of one definition. Returns the names for all of them together.
    fn expand(&mut self, symbol: Option<&str>, definition: &Value, all: &mut Vec<Instance>) -> Outcome<Vec<String>> {
        let shared = Arc::new(definition.clone());
        let mut groups: Vec<String> = symbol.map(String::from).into_iter().collect();
        match property(definition, "copy") {
            Some(copy) => {
                let name = self.text(field(copy, "name"), "the name of a copy")?;
                self.copies(copy, &name, true, |this| this.add(symbol, &shared, None, all))?;
                groups.push(name);
            }
            None => self.add(symbol, &shared, None, all)?,
        }
        groups.dedup_by(|one, other| one.eq_ignore_ascii_case(other));
        Ok(groups)
    }

    fn add(
        &mut self,
        symbol: Option<&str>,
        definition: &Arc<Value>,
        parent: Option<&Parent>,
        all: &mut Vec<Instance>,
    ) -> Outcome<()> {
        if all.len() >= MAX_RESOURCES {
            return invalid(format!("a template has at most {MAX_RESOURCES} resources"));
        }
        self.budget.admit(Value::clone(definition))?;
        let is_wanted = self.is_wanted(definition)?;
        let rounds = self.locals.rounds.clone();
        let mut aliases: Vec<String> =
            symbol.zip(rounds.last()).map(|(symbol, round)| format!("{symbol}[{}]", round.index)).into_iter().collect();
        let (id, own) = match self.identify(definition, parent) {
            Ok((id, own)) => (id, Some(own)),
            Err(Fault::Invalid(_)) if !is_wanted => (String::new(), None),
            Err(fault) => return Err(fault),
        };
        if let Some(own) = &own {
            let typed = id.rsplit_once("/providers/").map_or(id.as_str(), |(_, typed)| typed);
            let last = own.name.rsplit('/').next().unwrap_or_default();
            aliases.extend([id.as_str(), typed, &own.name, last].map(String::from));
        }
        // Each instance keeps its own copy of these texts.
        let kept = aliases.iter().map(String::len).chain(rounds.iter().map(|round| round.name.len()));
        self.budget.spend(id.len() + kept.sum::<usize>())?;
        let aliases = aliases.iter().map(|alias| alias.to_lowercase()).collect();
        let is_deployed = is_wanted && *field(definition, "existing") != true;
        let depends_on = BTreeSet::new();
        all.push(Instance { id, is_deployed, depends_on, definition: definition.clone(), rounds, aliases });
        for child in field(definition, "resources").as_array().into_iter().flatten().filter(|_| own.is_some()) {
            if property(child, "copy").is_some() {
                return invalid("a child resource cannot have a copy loop: define it at the top level");
            }
            self.add(None, &Arc::new(child.clone()), own.as_ref(), all)?;
        }
        Ok(())
    }

    fn is_wanted(&mut self, definition: &Value) -> Outcome<bool> {
        let Some(condition) = property(definition, "condition") else { return Ok(true) };
        self.value(condition)?.as_bool().map_or_else(|| invalid("a condition must be true or false"), Ok)
    }

    fn optional_text(&mut self, definition: &Value, name: &str) -> Outcome<Option<String>> {
        let text = property(definition, name).map(|value| self.text(value, name)).transpose()?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    fn identify(&mut self, definition: &Value, parent: Option<&Parent>) -> Outcome<(String, Parent)> {
        let mut kind = self.text(field(definition, "type"), "the type")?;
        let mut name = self.text(field(definition, "name"), "the name")?;
        if let Some(parent) = parent.filter(|_| !kind.contains('.')) {
            kind = format!("{}/{kind}", parent.kind);
            name = format!("{}/{name}", parent.name);
        }
        let subscription = self.optional_text(definition, "subscriptionId")?;
        let group = self.optional_text(definition, "resourceGroup")?;
        let base = match (&subscription, &group) {
            (Some(subscription), None) => format!("/subscriptions/{subscription}"),
            _ => self.context.scope(subscription.as_deref(), group.as_deref()),
        };
        let path = typed_path(&kind, &[&name])?;
        let id = match self.optional_text(definition, "scope")? {
            _ if kind.eq_ignore_ascii_case("Microsoft.Resources/resourceGroups") => {
                self.context.scope(subscription.as_deref(), Some(&name))
            }
            Some(scope) if scope.starts_with('/') => format!("{}/providers/{path}", scope.trim_end_matches('/')),
            Some(scope) => format!("{base}/providers/{scope}/providers/{path}"),
            None => format!("{base}/providers/{path}"),
        };
        Ok((id, Parent { kind, name }))
    }

    fn dependencies(&mut self, instance: &Instance, places: &HashMap<String, Vec<usize>>) -> Outcome<Vec<usize>> {
        let names = self.with(instance.locals(), |this| this.value(field(&instance.definition, "dependsOn")))?;
        let mut needed = Vec::new();
        for name in names.as_array().into_iter().flatten() {
            let Some(found) = name.as_str().and_then(|name| places.get(&name.to_lowercase())) else {
                return invalid(format!("the resource {name} in dependsOn is not defined in the template"));
            };
            self.budget.spend(found.len() * size_of::<usize>())?;
            needed.extend(found);
        }
        Ok(needed)
    }

    /// The body of the request for a resource.
    pub fn body(&mut self, instance: &Instance) -> Outcome<Body> {
        let mut fields: Map<String, Value> = instance.definition.as_object().cloned().unwrap_or_default();
        fields.retain(|key, _| !DIRECTIVES.split(' ').any(|directive| directive.eq_ignore_ascii_case(key)));
        let is_open = Cell::new(false);
        let value = self.with(instance.locals(), |this| this.partial(&fields.into(), Some(&is_open)));
        Ok(Body { value: value.map_err(|fault| fault.at(&instance.id))?, is_open: is_open.get() })
    }

    /// The template and the parameters of a nested deployment.
    pub fn nested(&mut self, instance: &Instance) -> Outcome<NestedDeployment> {
        let nested = self.with(instance.locals(), |this| this.nested_here(&instance.definition));
        nested.map_err(|fault| fault.at(&instance.id))
    }

    fn nested_here(&mut self, definition: &Value) -> Outcome<NestedDeployment> {
        let properties = field(definition, "properties");
        let Some(template) = property(properties, "template") else {
            return invalid("a nested deployment needs its template inline: a region follows no templateLink");
        };
        if self.optional_text(properties, "mode")?.is_some_and(|mode| !mode.eq_ignore_ascii_case("Incremental")) {
            return invalid("the mode of a nested deployment must be Incremental");
        }
        let scope = self.optional_text(field(properties, "expressionEvaluationOptions"), "scope")?;
        let is_inner =
            scope.map_or(field(&self.source, "resources").is_object(), |one| one.eq_ignore_ascii_case("inner"));
        let mut arguments = Arguments::new();
        let location = self.optional_text(definition, "location")?;
        if !is_inner {
            let mut template = self.value(template)?;
            template.as_object_mut().into_iter().for_each(|fields| fields.retain(|key, _| key != "parameters"));
            escape(&mut template);
            return Ok(NestedDeployment { template, arguments, location });
        }
        let mut given = field(properties, "parameters").clone();
        if !given.is_object() {
            given = self.value(&given)?;
            escape(&mut given);
        }
        for (name, parameter) in given.as_object().into_iter().flatten() {
            let value = match self.value(parameter) {
                Ok(parameter) => Some(argument(name, &parameter)?),
                Err(Fault::Unknown) => None,
                Err(fault) => return Err(fault.at(name)),
            };
            arguments.insert(name.to_lowercase(), value);
        }
        Ok(NestedDeployment { template: template.clone(), arguments, location })
    }

    /// The outputs with their types, secure values included.
    pub fn outputs(&mut self) -> Outcome<Body> {
        let source = self.source.clone();
        let is_open = Cell::new(false);
        let mut outputs = Map::new();
        for (name, output) in field(&source, "outputs").as_object().into_iter().flatten() {
            let evaluate = |this: &mut Template| {
                if !this.is_wanted(output)? {
                    return Ok(None);
                }
                let value = match property(output, "copy") {
                    Some(copy) => {
                        this.copies(copy, name, true, |this| this.partial(field(copy, "input"), Some(&is_open)))?.into()
                    }
                    None => this.partial(field(output, "value"), Some(&is_open))?,
                };
                if !is_open.get() && !value.is_null() {
                    this.check_type(output, &value, 0)?;
                }
                Ok(Some(json!({"type": this.output_type(output), "value": value})))
            };
            let output = evaluate(self).map_err(|fault: Fault| fault.at(format_args!("output '{name}'")))?;
            outputs.extend(output.map(|output| (name.clone(), output)));
        }
        Ok(Body { value: outputs.into(), is_open: is_open.get() })
    }

    fn output_type(&self, output: &Value) -> &'static str {
        let target = field(output, "$ref").as_str().and_then(|path| self.source.pointer(path.trim_start_matches('#')));
        let mut declaration = target.unwrap_or(output).as_object().cloned().unwrap_or_default();
        declaration.retain(|key, _| !key.eq_ignore_ascii_case("value") && !key.eq_ignore_ascii_case("copy"));
        type_name(&declaration.into())
    }
}

/// The value of one item of `parameters`.
pub fn argument(name: &str, parameter: &Value) -> Outcome {
    match property(parameter, "value") {
        Some(value) => Ok(value.clone()),
        None if property(parameter, "reference").is_some() => {
            invalid(format!("the parameter '{name}' refers to a key vault, and a region keeps no secrets"))
        }
        None => invalid(format!("the parameter '{name}' must be an object with a value")),
    }
}

/// Keeps evaluated texts from being taken for expressions.
fn escape(value: &mut Value) {
    match value {
        Value::String(text) if is_bracketed(text) => text.insert(0, '['),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(fields) => fields.values_mut().for_each(escape),
        _ => {}
    }
}
