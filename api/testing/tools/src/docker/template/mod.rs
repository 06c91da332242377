//! The part of Go's `text/template` that scripts use with `--format`, on JSON. An error names what is missing.

mod functions;
mod parse;
#[cfg(test)]
mod tests;
mod tokens;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use self::functions::{call, is_true, show};
use self::parse::{Block, BlockKind, Node, Operand, Pipeline, Start};

pub struct Template(Vec<Node>);

impl Template {
    pub fn parse(text: &str) -> Result<Template> {
        parse::parse(text).map(Template).context("template parsing error")
    }

    pub fn render(&self, document: &Value) -> Result<String> {
        let mut renderer = Renderer { output: String::new(), variables: vec![("$".into(), document.clone())] };
        renderer.nodes(&self.0, document).context("template")?;
        Ok(renderer.output)
    }
}

struct Renderer {
    output: String,
    /// The innermost comes last.
    variables: Vec<(String, Value)>,
}

impl Renderer {
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<()> {
        for node in nodes {
            match node {
                Node::Text(text) => self.output += text,
                Node::Action { variables, pipeline } => {
                    let value = self.pipeline(pipeline, dot)?;
                    match variables.first() {
                        Some(name) => self.variables.push((name.clone(), value)),
                        None => self.output += &show(&value),
                    }
                }
                Node::Block(block) => {
                    let outer = self.variables.len();
                    self.block(block, dot)?;
                    self.variables.truncate(outer);
                }
            }
        }
        Ok(())
    }

    fn block(&mut self, block: &Block, dot: &Value) -> Result<()> {
        let value = self.pipeline(&block.pipeline, dot)?;
        if !is_true(&value) {
            return self.nodes(&block.otherwise, dot);
        }
        if block.kind != BlockKind::Range {
            self.variables.extend(block.variables.first().map(|name| (name.clone(), value.clone())));
            return self.nodes(&block.body, if block.kind == BlockKind::With { &value } else { dot });
        }

        let entries: Vec<(Value, Value)> = match value {
            Value::Array(items) => (0_usize..).map(Value::from).zip(items).collect(),
            Value::Object(fields) => fields.into_iter().map(|(name, field)| (name.into(), field)).collect(),
            other => bail!("range cannot iterate over {other}"),
        };
        for (key, item) in entries {
            // A single variable gets the item.
            self.variables.extend(block.variables.iter().rev().cloned().zip([item.clone(), key]));
            self.nodes(&block.body, &item)?;
        }
        Ok(())
    }

    fn pipeline(&self, pipeline: &Pipeline, dot: &Value) -> Result<Value> {
        let mut piped = None;
        for command in pipeline {
            let (first, rest) = command.split_first().context("a command is empty")?;
            let mut arguments: Vec<Value> = rest.iter().map(|one| self.operand(one, dot)).collect::<Result<_>>()?;
            arguments.extend(piped.take());
            piped = Some(match (&first.start, &first.fields[..], &arguments[..]) {
                (_, _, []) => self.operand(first, dot)?,
                (Start::Function(name), [], _) => call(name, &arguments)?,
                (Start::Dot, [method], [Value::String(name)]) if method == "Label" => label(dot, name),
                _ => bail!("only a function takes arguments"),
            });
        }
        Ok(piped.unwrap_or_default())
    }

    fn operand(&self, operand: &Operand, dot: &Value) -> Result<Value> {
        let start = match &operand.start {
            Start::Dot => dot.clone(),
            Start::Literal(value) => value.clone(),
            Start::Group(pipeline) => self.pipeline(pipeline, dot)?,
            Start::Function(name) => call(name, &[])?,
            Start::Variable(name) => {
                let found = self.variables.iter().rfind(|(known, _)| known == name);
                found.with_context(|| format!("undefined variable {name}"))?.1.clone()
            }
        };
        operand.fields.iter().try_fold(start, |value, name| field(&value, name))
    }
}

/// The fields of Go's structures begin with a capital letter. Another name is the key of a map, which may be absent.
fn field(value: &Value, name: &str) -> Result<Value> {
    let fields = value.as_object().with_context(|| format!("cannot read the field {name} of {}", show(value)))?;
    let found = fields.get(name).or_else(|| fields.get("Id").filter(|_| name == "ID"));
    let known: Vec<&str> = fields.keys().map(String::as_str).collect();
    ensure!(
        found.is_some() || !name.starts_with(char::is_uppercase),
        "no field {name}; there are {}",
        known.join(", ")
    );
    Ok(found.cloned().unwrap_or_default())
}

/// The method `.Label` of an entry of `docker ps`, whose labels are one text.
fn label(row: &Value, name: &str) -> Value {
    let labels = row.get("Labels").and_then(Value::as_str).unwrap_or_default();
    labels.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default().into()
}
