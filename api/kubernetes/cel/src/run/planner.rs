//! From a checked tree to the nodes that run. It folds the constants that cel-go folds, because they cost nothing.

use kelson_common::regexp::Regexp;

use super::interpreter;
use super::node::{CallNode, Element, Loop, Node, Path};
use crate::cost::Formula;
use crate::error::{EvaluationError, Outcome};
use crate::library;
use crate::meter::Meter;
use crate::syntax::{ACCUMULATOR, Call, Comprehension, Entry, Expr, ExprKind, Literal};
use crate::value::{Map, Value};

/// Units that the constants of an expression may cost.
const LIMIT: u64 = 1_000_000;
/// Bytes of a compiled pattern that are kept for each byte of its text. A larger one is compiled for each search.
const KEPT_PER_BYTE: usize = 64;

struct Planner<'e> {
    /// The variables around the node, with their slots.
    locals: Vec<(&'e str, usize)>,
    slots: usize,
    meter: Meter,
}

/// The root, and the number of slots.
pub fn plan(tree: &Expr) -> Outcome<(Node, usize)> {
    let mut planner = Planner { locals: Vec::new(), slots: 0, meter: Meter::new(LIMIT) };
    Ok((planner.node(tree)?, planner.slots))
}

fn constant(literal: &Literal) -> Value<'static> {
    match literal {
        Literal::Null => Value::Null,
        Literal::Bool(value) => Value::Bool(*value),
        Literal::Int(number) => Value::Int(*number),
        Literal::Uint(number) => Value::Uint(*number),
        Literal::Double(number) => Value::Double(*number),
        Literal::String(text) => text.clone().into(),
        Literal::Bytes(bytes) => Value::Bytes(bytes.as_slice().into()),
    }
}

fn is_constant(node: &Node) -> bool {
    matches!(node, Node::Constant(_))
}

fn path(root: Node, cost: u64) -> Box<Path> {
    Box::new(Path { root, steps: Vec::new(), cost, is_test: false })
}

/// A branch or an index. If it is a path, only its steps have a cost.
fn free(mut node: Node) -> Node {
    if let Node::Path(path) = &mut node {
        path.cost = 0;
    }
    node
}

fn with_step(operand: Node, key: Node, is_optional: bool) -> Box<Path> {
    let mut path = match operand {
        Node::Path(path) if !path.is_test => path,
        root => path(root, 1),
    };
    path.steps.push(Element { node: free(key), is_optional });
    path
}

impl<'e> Planner<'e> {
    fn slot(&self, name: &str) -> Option<usize> {
        self.locals.iter().rev().find(|(local, _)| *local == name).map(|(_, slot)| *slot)
    }

    fn declare(&mut self, name: &'e str) -> usize {
        self.locals.push((name, self.slots));
        self.slots += 1;
        self.slots - 1
    }

    fn fold(&self, node: &Node) -> Outcome<Node> {
        interpreter::run(node, 0, &|_| None, &self.meter).map(Node::Constant)
    }

    /// A list or map, as a constant if all its parts are constants.
    fn literal(&self, node: Node, is_constant: bool) -> Node {
        if is_constant { self.fold(&node).unwrap_or(node) } else { node }
    }

    fn node(&mut self, expr: &'e Expr) -> Outcome<Node> {
        let field = |name: &String| Node::Constant(name.clone().into());
        Ok(match &expr.kind {
            ExprKind::Literal(literal) => Node::Constant(constant(literal)),
            ExprKind::TypeName(name) => Node::Constant(Value::Type(name.as_str().into())),
            ExprKind::Name(name) => {
                Node::Path(path(self.slot(name).map_or_else(|| Node::Variable(name.clone()), Node::Local), 1))
            }
            ExprKind::Select(operand, name) => Node::Path(with_step(self.node(operand)?, field(name), false)),
            ExprKind::Has(operand, name) => {
                let path = with_step(self.node(operand)?, field(name), false);
                Node::Path(Box::new(Path { cost: 0, is_test: true, ..*path }))
            }
            ExprKind::Call(call) => self.call(call)?,
            ExprKind::List(entries) => {
                let elements = entries.iter().map(|entry| self.element(entry)).collect::<Outcome<Vec<_>>>()?;
                let all_constant = elements.iter().all(|element| is_constant(&element.node));
                self.literal(Node::List(elements), all_constant)
            }
            ExprKind::Map(entries) => {
                let entries = self.entries(entries)?;
                let all_constant = entries.iter().all(|(key, value)| is_constant(key) && is_constant(&value.node));
                self.literal(Node::Map(None, entries), all_constant)
            }
            ExprKind::Structure(name, fields) => Node::Map(Some(name.as_str().into()), self.entries(fields)?),
            ExprKind::Comprehension(comprehension) => self.comprehension(comprehension)?,
            ExprKind::Bind(name, value, body) => {
                let value = self.node(value)?;
                let slot = self.declare(name);
                let body = self.node(body)?;
                self.locals.pop();
                Node::Bind(slot, Box::new([value, body]))
            }
        })
    }

    fn element(&mut self, entry: &'e Entry) -> Outcome<Element> {
        Ok(Element { node: self.node(&entry.value)?, is_optional: entry.is_optional })
    }

    fn entries(&mut self, entries: &'e [Entry]) -> Outcome<Vec<(Node, Element)>> {
        let keyed = entries.iter().filter_map(|entry| Some((entry.key.as_ref()?, entry)));
        keyed.map(|(key, entry)| Ok((self.node(key)?, self.element(entry)?))).collect()
    }

    fn comprehension(&mut self, it: &'e Comprehension) -> Outcome<Node> {
        let range = self.node(&it.range)?;
        let initial = self.node(&it.initial)?;
        let outer = self.locals.len();
        let slot = self.declare(ACCUMULATOR);
        for variable in &it.variables {
            self.declare(variable);
        }
        let condition = self.node(&it.condition)?;
        let step = self.node(&it.step)?;
        let result = self.node(&it.result)?;
        self.locals.truncate(outer);
        let has_two_variables = it.variables.len() == 2;
        Ok(Node::Loop(Box::new(Loop { range, slot, has_two_variables, initial, condition, step, result })))
    }

    fn call(&mut self, call: &'e Call) -> Outcome<Node> {
        let name = call.function.as_str();
        let mut nodes = call.arguments.iter().map(|argument| self.node(argument)).collect::<Outcome<Vec<_>>>()?;
        let is_accumulator = |first: &Expr| matches!(&first.kind, ExprKind::Name(name) if name == ACCUMULATOR);
        let accumulator = call.arguments.first().filter(|first| is_accumulator(first)).and(self.slot(ACCUMULATOR));
        Ok(match (name, nodes.len(), accumulator) {
            ("_+_" | "cel.@mapInsert", _, Some(slot)) => Node::Accumulate(slot, nodes.split_off(1)),
            ("_?_:_", 3, _) => {
                let parts = [nodes.remove(0), free(nodes.remove(0)), free(nodes.remove(0))];
                Node::Path(path(Node::Conditional(Box::new(parts)), 0))
            }
            ("_&&_" | "_||_", 2, _) => Node::Logical(name == "_||_", Box::new([nodes.remove(0), nodes.remove(0)])),
            ("or" | "orValue", 2, _) => Node::Fallback(name == "orValue", Box::new([nodes.remove(0), nodes.remove(0)])),
            ("@not_strictly_false", 1, _) => Node::NotFalse(Box::new(nodes.remove(0))),
            ("_[_]" | "_[?_]" | "_?._", 2, _) => {
                Node::Path(with_step(nodes.remove(0), nodes.remove(0), name != "_[_]"))
            }
            _ => return self.function(call, nodes),
        })
    }

    fn function(&self, call: &Call, arguments: Vec<Node>) -> Outcome<Node> {
        let name = call.function.as_str();
        let Some(function) = library::find(name) else {
            return Ok(Node::Failure(EvaluationError::NoOverload(format!(": {name}").into())));
        };
        let mut candidates = call.overloads.clone();
        if candidates.is_empty() {
            let has_count = |index: &usize| function.overloads[*index].parameters.len() == arguments.len();
            candidates.extend((0..function.overloads.len()).filter(has_count));
        }
        let only = if let [only] = call.overloads[..] { function.overloads.get(only) } else { None };
        let mut node = CallNode { function, candidates, formula: Formula::of(name, only), arguments, pattern: None };
        match (name, node.arguments.as_slice()) {
            (
                "bool" | "bytes" | "double" | "duration" | "dyn" | "int" | "string" | "timestamp" | "type" | "uint",
                [only],
            ) if is_constant(only) => {
                return self.fold(&Node::Call(Box::new(node)));
            }
            ("matches" | "find" | "findAll", [_, Node::Constant(Value::String(pattern)), ..]) => {
                let regexp = Regexp::new(pattern).map_err(|error| EvaluationError::new(error.to_string()))?;
                self.meter.work(regexp.memory())?;
                node.pattern = (regexp.memory() <= KEPT_PER_BYTE * (pattern.len() + 8)).then_some(regexp);
            }
            ("@in", [_, Node::Constant(Value::List(list))]) if only.is_some() => {
                if list.len() == 0 {
                    return Ok(Node::Constant(Value::Bool(false)));
                }
                let elements = list.iter(&self.meter).collect::<Outcome<Vec<_>>>()?;
                if elements.iter().all(is_primitive) {
                    let mut set = Map::empty(None);
                    elements.into_iter().try_for_each(|key| set.set(key, Some(Value::Null), &self.meter))?;
                    (node.arguments[1], node.formula) = (Node::Constant(Value::Map(set)), Formula::Fixed(0));
                }
            }
            _ => {}
        }
        Ok(Node::Call(Box::new(node)))
    }
}

fn is_primitive(value: &Value<'_>) -> bool {
    matches!(value, Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Double(_) | Value::String(_))
}
