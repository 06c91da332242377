//! ARM templates: the language of expressions, and the resources that a template describes. There is no input or
//! output here: an expression that needs a resource fails with a request for it, and is evaluated again afterwards.
//!
//! Specification: "Understand the structure and syntax of ARM templates" and "ARM template functions".

mod context;
mod evaluator;
mod expression;
mod fault;
mod functions;
pub(crate) mod jsonc;
mod lambdas;
mod parameters;
mod resources;
mod schema;

pub(crate) use context::Context;
pub(crate) use evaluator::{Arguments, Template};
pub(crate) use fault::{Budget, Fault, Lookup, field};
pub(crate) use resources::{Body, Instance, NestedDeployment, argument};
pub(crate) use schema::{Definition, DeploymentSettings};

/// Evaluates a template that needs no parameters, with every look-up of a resource left open. Returns the bodies of its
/// resources by id, and its outputs.
///
/// # Errors
/// What is wrong with the template.
pub fn expand(text: &str) -> Result<serde_json::Value, String> {
    let group = serde_json::json!({"id": "/subscriptions/s/resourceGroups/g", "name": "g", "location": "eastus"});
    let context = Context { subscription: "s".into(), group: Some(group), ..Context::default() };
    let expand = || {
        let mut template = Template::new(jsonc::parse(text)?, Arguments::new(), context, Budget::default())?;
        let mut resources = serde_json::Map::new();
        for instance in template.instances()?.iter().filter(|instance| instance.is_deployed) {
            resources.insert(instance.id.clone(), offline(&mut template, |template| template.body(instance))?.value);
        }
        Ok(serde_json::json!({"resources": resources, "outputs": offline(&mut template, Template::outputs)?.value}))
    };
    expand().map_err(|fault: Fault| fault.to_string())
}

fn offline(template: &mut Template, evaluate: impl Fn(&mut Template) -> Result<Body, Fault>) -> Result<Body, Fault> {
    loop {
        match evaluate(template) {
            Err(Fault::Needs(lookup)) => template.provide(lookup, None),
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests;
