//! `docker inspect` and `docker network inspect`.

use anyhow::Result;
use kelson_programs::flags::tool::ToolFlag;
use serde_json::Value;

use super::engine::Outcome;
use super::nodes::{NETWORK, Nodes};
use super::template::Template;
use super::{documents, engine};

const FLAGS: [ToolFlag; 2] = [
    ToolFlag::text("format", "TEMPLATE", "A template of Go, or json").short('f'),
    ToolFlag::text("type", "TYPE", "Only objects of this type"),
];

/// `kind` is the type of object that the command implies.
pub fn run(nodes: &Nodes, kind: Option<&str>, arguments: &[String]) -> Result<Outcome> {
    let Some(flags) = nodes.parse(&FLAGS, arguments)? else { return Ok(Outcome::ForEngine) };
    let kind = kind.or(flags.non_empty("type"));
    let own: Vec<Option<Value>> =
        flags.operands.iter().map(|name| own_document(nodes, kind, name)).collect::<Result<_>>()?;
    if own.iter().all(Option::is_none) {
        return Ok(Outcome::ForEngine);
    }

    let complete = |(own, name): (Option<Value>, &String)| own.map_or_else(|| engine::inspect(kind, name), Ok);
    let documents: Vec<Value> = own.into_iter().zip(&flags.operands).map(complete).collect::<Result<_>>()?;
    match flags.non_empty("format") {
        None => println!("{:#}", Value::Array(documents)),
        Some("json") => println!("{}", Value::Array(documents)),
        Some(format) => {
            let template = Template::parse(format)?;
            for document in &documents {
                println!("{}", template.render(document)?);
            }
        }
    }
    Ok(Outcome::Done(0))
}

/// `None` if the engine knows all about the object.
fn own_document(nodes: &Nodes, kind: Option<&str>, name: &str) -> Result<Option<Value>> {
    if matches!(kind, None | Some("container")) {
        if let Some(node) = nodes.find(name)? {
            return Ok(Some(documents::node(nodes, node)));
        }
        if let Some(member) = nodes.container(name) {
            let mut container = engine::inspect(Some("container"), name)?;
            if let Some(Value::Object(networks)) = container.pointer_mut("/NetworkSettings/Networks") {
                networks.insert(NETWORK.into(), documents::endpoint(&nodes.0, member));
            }
            return Ok(Some(container));
        }
    }
    Ok((matches!(kind, None | Some("network")) && documents::is_own_network(name))
        .then(|| documents::network(&nodes.0)))
}
